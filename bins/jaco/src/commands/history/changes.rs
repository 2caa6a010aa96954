//! Summarizes what each revision changed. Prints no values except images and replica counts.

use std::collections::BTreeSet;

use futures::future::try_join_all;
use jaco_client::{Client, ErrorCode, RevisionSummary};
use jaco_manifest::diff;
use jaco_model::model::{Change, DeploymentName, Difference};

use crate::error::Error;

/// Returns the lines that describe each revision. The revisions are ordered newest first.
pub(super) async fn describe_all(
    deployment: &DeploymentName,
    revisions: &[RevisionSummary],
    client: &Client,
) -> Result<Vec<Vec<String>>, Error> {
    let fetch = |secrets| {
        try_join_all(
            revisions.iter().map(move |r| client.deployment(deployment, Some(r.number), secrets)),
        )
    };
    // Masked documents do not reveal which variable has changed, but viewers get no others.
    let fetched = match fetch(true).await {
        Err(error) if error.code() == Some(ErrorCode::PermissionDenied) => fetch(false).await?,
        other => other?,
    };

    let mut all = Vec::new();
    for (newer, older) in fetched.iter().zip(fetched.iter().skip(1)) {
        let differences = diff(Some(&older.document), &newer.document, false);
        let mut lines: Vec<_> = differences.iter().map(describe).collect();
        if lines.is_empty() {
            lines.push("no visible changes".to_owned());
        }
        if older.revision + 1 != newer.revision {
            lines.push(format!("(compared with revision {})", older.revision));
        }
        all.push(lines);
    }

    let is_first = revisions.last().is_some_and(|oldest| oldest.number == 1);
    let origin = if is_first { "created" } else { "oldest stored revision" };
    all.push(vec![origin.to_owned()]);
    Ok(all)
}

fn describe(difference: &Difference) -> String {
    // Most changes concern services, so their names stand alone.
    let subject = difference.service().map_or_else(|| difference.subject.clone(), String::from);
    let fields = difference.fields.iter().map(|(path, values)| match (path.as_str(), values) {
        ("image", (_, Some(new))) => format!("image {}", new.split('@').next().unwrap_or(new)),
        ("replicas", (Some(old), Some(new))) => format!("replicas {old}→{new}"),
        _ if path.starts_with("environment.") => path.clone(),
        _ => path.split(['.', '[']).next().unwrap_or(path).to_owned(),
    });
    let fields = Vec::from_iter(fields.collect::<BTreeSet<_>>()).join(", ");
    match difference.change {
        Change::Added => format!("{subject} added"),
        Change::Removed => format!("{subject} removed"),
        Change::Changed if fields.is_empty() => format!("{subject} changed"),
        Change::Changed => format!("{subject}: {fields}"),
    }
}
