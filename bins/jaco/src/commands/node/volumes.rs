//! Lists the volumes of a node before a command takes the node away from their services.

use std::{collections::BTreeSet, fmt::Write as _, time::Duration};

use jaco_client::{Client, Error};
use jaco_model::model::{
    CopyRole, NodeName, VolumeCopy, VolumeDetails, VolumeExposure, VolumeKind, VolumeRef,
};

use crate::{
    output::{Output, Printable, style, table::one_line},
    resources::{exposure::describe_loss, volumes::format_users, warn_if_failed},
};

/// Time limit for each request. Operators remove nodes that are down, so the list must not wait for
/// them.
const LIST_TIMEOUT: Duration = Duration::from_secs(5);

/// Prints the volumes that are bound to a node, followed by `consequence`. Prints nothing if there
/// are none, and never fails.
pub(super) async fn warn_about_volumes(
    node: &NodeName,
    consequence: &str,
    client: &Client,
    out: &Output,
) {
    let recorded = match list(node, false, client).await {
        Ok(volumes) if volumes.is_empty() => return,
        Ok(volumes) => volumes,
        Err(error) => {
            if let Some(failure) = describe_failure(&format!("the volumes of {node}"), &error) {
                out.warn(Printable::from_lines(&format!("{failure}\n{consequence}")));
            }
            return;
        }
    };

    // Measuring needs the node. If it does not respond, the volumes are listed without sizes.
    let volumes = list(node, true, client).await.unwrap_or(recorded);
    let exposure = limit_time(client.exposure()).await;
    let exposure = warn_if_failed("the data that would be lost", exposure, out);

    let noun = if volumes.len() == 1 { "volume" } else { "volumes" };
    let mut text = format!("{node} has {} {noun}:\n", volumes.len());
    for volume in &volumes {
        let size = volume.size_bytes.map(|n| format!(" ({})", style::bytes(n))).unwrap_or_default();
        let users = match format_users(volume).as_slice() {
            [] => "not in use".to_owned(),
            users => format!("used by {}", users.join(", ")),
        };
        let is_same = |exposed: &&VolumeExposure| {
            exposed.volume.id == volume.id && exposed.node.as_ref() == Some(node)
        };
        let loss = exposure.volumes.iter().find(is_same).map(|exposed| {
            format!("; without {node}, {} is lost", describe_loss(&exposed.if_node_lost, out.now()))
        });
        let loss = loss.unwrap_or_default();
        let _ = writeln!(text, "  {}{size}, {users}{loss}", one_line(&volume.id));
    }
    out.warn(Printable::from_lines(&(text + consequence)));
}

/// Prints the copies on a node that may have data which exists nowhere else. Never fails.
pub(super) async fn warn_about_copies(node: &NodeName, client: &Client, out: &Output) {
    let subject = format!("the copies on {node}");
    let copies = list_or_warn(&subject, client.volume_copies(), out).await;

    for copy in copies.iter().filter(|copy| copy.node == *node) {
        if matches!(copy.role, CopyRole::Previous | CopyRole::Diverged) {
            out.warn(&format!(
                "{node} has the {} copy {} of {}; it stays on the host, and is listed again if \
                 that joins the cluster",
                copy.role,
                copy.id,
                VolumeRef::join(&copy.volumes)
            ));
        }
    }
}

/// Prints the trash of a node, which cannot be undeleted once the node has left. Never fails.
pub(super) async fn warn_about_trash(node: &NodeName, client: &Client, out: &Output) {
    let trash = list_or_warn(&format!("the trash of {node}"), client.trash(), out).await;

    let own = trash.iter().filter(|copy| copy.node == *node);
    let volumes = BTreeSet::from_iter(own.flat_map(|copy| &copy.volumes).map(|volume| &*volume.id));
    if !volumes.is_empty() {
        out.warn(&format!(
            "the trash of {node} has {}, which cannot be undeleted once {node} is removed; \
             the data stays on the host, and is listed as copies if that joins the cluster",
            Vec::from_iter(volumes).join(", ")
        ));
    }
}

async fn list(
    node: &NodeName,
    measure: bool,
    client: &Client,
) -> Result<Vec<VolumeDetails>, Error> {
    let mut volumes = limit_time(client.volume_details(measure)).await?;
    volumes.retain(|volume| volume.summary.node == *node && volume.kind != VolumeKind::Network);
    Ok(volumes)
}

/// Returns the listed copies, or says that they are unknown. Silence would mean that there are none.
async fn list_or_warn(
    subject: &str,
    request: impl Future<Output = Result<Vec<VolumeCopy>, Error>>,
    out: &Output,
) -> Vec<VolumeCopy> {
    let response = limit_time(request).await;
    if let Some(failure) = response.as_ref().err().and_then(|e| describe_failure(subject, e)) {
        out.warn(&failure);
    }
    response.unwrap_or_default()
}

/// Returns the warning for a list that has failed, unless it needs none.
fn describe_failure(subject: &str, error: &Error) -> Option<String> {
    // The request that follows reports an unreachable cluster.
    if matches!(error, Error::Connect { .. } | Error::NoServer { .. }) {
        return None;
    }
    Some(format!("cannot list {subject}: {}", one_line(&error.to_string())))
}

async fn limit_time<T>(request: impl Future<Output = Result<T, Error>>) -> Result<T, Error> {
    let response = tokio::time::timeout(LIST_TIMEOUT, request).await;
    response.unwrap_or(Err(Error::Timeout { after: LIST_TIMEOUT }))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_list_that_takes_too_long_is_a_warning() {
        let error = Error::Timeout { after: LIST_TIMEOUT };

        let warning = describe_failure("the trash of node-b", &error).unwrap();

        assert!(warning.starts_with("cannot list the trash of node-b: "), "{warning}");
    }
}
