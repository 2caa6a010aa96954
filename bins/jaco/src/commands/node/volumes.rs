//! Lists the volumes of a node before a command takes the node away from their services.

use std::{collections::BTreeSet, fmt::Write as _, time::Duration};

use jaco_api::model::{CopyRole, NodeName, VolumeDetails, VolumeExposure, VolumeKind, VolumeRef};
use jaco_client::{Client, Error, ErrorCode};

use crate::{
    output::{Output, Printable, style, table::one_line},
    resources::{exposure::describe_loss, volumes::format_users},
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
        // The request that follows reports an unreachable cluster.
        Err(Error::Connect { .. } | Error::NoServer { .. }) => return,
        Err(error) if error.code() == Some(ErrorCode::VersionMismatch) => return,
        Err(error) => {
            let text = format!(
                "cannot list the volumes of {node}: {}\n{consequence}",
                one_line(&error.to_string())
            );
            return out.warn(Printable::from_lines(&text));
        }
    };

    // Measuring needs the node. If it does not respond, the volumes are listed without sizes.
    let volumes = list(node, true, client).await.unwrap_or(recorded);
    // Nodes before 0.1.3 cannot tell what would be lost.
    let exposure = tokio::time::timeout(LIST_TIMEOUT, client.exposure()).await;
    let exposure = exposure.ok().and_then(Result::ok).unwrap_or_default();

    let noun = if volumes.len() == 1 { "volume" } else { "volumes" };
    let mut text = format!("{node} has {} {noun}:\n", volumes.len());
    for volume in &volumes {
        let size = volume.size_bytes.map(|n| format!(" ({})", style::bytes(n))).unwrap_or_default();
        let users = match format_users(volume).as_slice() {
            [] => "not in use".to_owned(),
            users => format!("used by {}", users.join(", ")),
        };
        let is_same =
            |own: &&VolumeExposure| own.volume.id == volume.id && own.node.as_ref() == Some(node);
        let loss = exposure.volumes.iter().find(is_same).map(|own| {
            format!("; without {node}, {} is lost", describe_loss(&own.if_node_lost, out.now()))
        });
        let loss = loss.unwrap_or_default();
        let _ = writeln!(text, "  {}{size}, {users}{loss}", one_line(&volume.id));
    }
    out.warn(Printable::from_lines(&(text + consequence)));
}

/// Prints the copies on a node that may have data which exists nowhere else. Never fails.
pub(super) async fn warn_about_copies(node: &NodeName, client: &Client, out: &Output) {
    let Ok(Ok(copies)) = tokio::time::timeout(LIST_TIMEOUT, client.volume_copies()).await else {
        return;
    };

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
    let Ok(Ok(trash)) = tokio::time::timeout(LIST_TIMEOUT, client.trash()).await else { return };

    let own = trash.iter().filter(|copy| copy.node == *node);
    let volumes = BTreeSet::from_iter(own.flat_map(|copy| &copy.volumes).map(|own| &*own.id));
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
    let response = tokio::time::timeout(LIST_TIMEOUT, client.volume_details(measure)).await;
    let mut volumes = response.map_err(|_| Error::Timeout { after: LIST_TIMEOUT })??;
    volumes.retain(|volume| volume.summary.node == *node && volume.kind != VolumeKind::Network);
    Ok(volumes)
}
