//! Shows the images of services beside their tags, and safety points.

use jaco_client::{Client, UpdateQuery};
use jaco_model::model::{
    DeploymentName, DeploymentUpdates, ImageUpdate, ImageUpdateState, SafetyPoint, shorten_digest,
    units,
};

use crate::{
    error::Error,
    output::{
        Output,
        style::{age, upper},
        table::Table,
    },
};

/// Returns what the cluster knows about the updates of a deployment.
pub(crate) async fn read_updates(
    name: &DeploymentName,
    client: &Client,
) -> Result<DeploymentUpdates, Error> {
    let found = client.updates(&UpdateQuery::new().with_deployment(name)).await?.pop();
    Ok(found.unwrap_or_else(|| DeploymentUpdates::new(name.clone())))
}

pub(crate) fn format_digest(digest: Option<&String>) -> &str {
    digest.map_or("", |digest| shorten_digest(digest))
}

/// Fails if the registry of one of these images could not be asked.
pub(crate) fn require_checked<'a>(
    images: impl IntoIterator<Item = &'a ImageUpdate>,
) -> Result<(), Error> {
    let failed = images.into_iter().filter(|image| image.state == ImageUpdateState::Error);
    let mut reasons = Vec::from_iter(failed.filter_map(|image| image.reason.clone()));
    if reasons.is_empty() {
        return Ok(());
    }

    let message = format!("{} could not be checked", units::count(reasons.len(), "service"));
    reasons.sort();
    reasons.dedup();
    Err(Error::UpdatesIncomplete { message, reasons })
}

pub(crate) fn build_safety_point_table(points: &[SafetyPoint], out: &Output) -> Table {
    let mut table = Table::new(&["SAFETY POINT", "TAKEN", "EXPIRES", "VOLUMES", "NOTE"]);
    for point in points {
        let lack =
            (!point.left_out.is_empty()).then(|| format!("lacks {}", units::join(&point.left_out)));
        table.row([
            format!("revision {}", point.revision).into(),
            format!("{} ago", age(out.now(), point.taken_at)).into(),
            format!("in {}", age(point.expires_at, out.now())).into(),
            units::join(&point.volumes).into(),
            point.obstacle.clone().or(lack).unwrap_or_default().into(),
        ]);
    }
    table
}

/// The image of one service.
#[derive(serde::Serialize)]
pub(crate) struct ImageRow<'a> {
    pub(crate) deployment: &'a DeploymentName,
    #[serde(flatten)]
    pub(crate) image: &'a ImageUpdate,
}

pub(crate) fn build_image_table(rows: &[ImageRow<'_>], out: &Output) -> Table {
    let mut table =
        Table::new(&["SERVICE", "IMAGE", "STATE", "CURRENT", "AVAILABLE", "SEEN", "NOTE"]);
    for ImageRow { deployment, image } in rows {
        let seen = image.first_seen_at.map(|at| format!("{} ago", age(out.now(), at)));
        table.row([
            format!("{deployment}/{}", image.service).into(),
            image.image.split('@').next().unwrap_or_default().into(),
            upper(&image.state).into(),
            format_digest(image.current_digest.as_ref()).into(),
            format_digest(image.available_digest.as_ref()).into(),
            seen.unwrap_or_default().into(),
            image.reason.clone().unwrap_or_default().into(),
        ]);
    }
    table
}
