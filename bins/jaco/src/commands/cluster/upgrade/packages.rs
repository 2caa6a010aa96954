//! Finds the host and the package of each node for `jaco cluster upgrade --package`.

use std::{collections::BTreeMap, path::PathBuf};

use jaco_api::model::{ClusterStatus, NodeName, release_numbers};
use jaco_client::{Client, SshDestination};

use super::observe::observe_nodes;
use crate::{
    error::Error,
    hosts::{Package, Packages, RootShell},
    output::Output,
};

/// The nodes that do not have their package yet.
pub(super) type PendingHosts = BTreeMap<NodeName, (RootShell, Package)>;

/// Checks that every node can be upgraded, and changes nothing.
pub(super) async fn find_pending(
    paths: &[PathBuf],
    hosts: &[SshDestination],
    client: &Client,
    out: &Output,
) -> Result<PendingHosts, Error> {
    let packages = Packages::find(paths)?;
    let cluster = client.cluster_status().await?.ca_fingerprint;
    let mut missing: BTreeMap<_, _> = observe_nodes(client)
        .await?
        .into_iter()
        .map(|node| (node.upgrade.node, node.upgrade.version.version))
        .collect();
    let mut found = Vec::<(NodeName, RootShell, Option<Package>)>::new();
    let mut failure = None;
    for destination in hosts {
        if missing.is_empty() {
            break;
        }
        // A context may still list the host of a removed node.
        let opened =
            RootShell::open(destination, found.last().map(|(_, shell, _)| shell), out).await;
        let Ok(shell) = opened.map_err(|error| failure = Some(error)) else { continue };
        let facts = shell.run("checking the host", &["inspect"], &[], out).await?;
        let status = facts
            .decode::<ClusterStatus>("status")
            .filter(|status| status.ca_fingerprint == cluster);
        let Some((name, version)) =
            status.and_then(|status| missing.remove_entry(&status.node.parse::<NodeName>().ok()?))
        else {
            continue;
        };
        let package = packages.choose(&shell, &facts)?;
        if release_numbers(&package.version) < release_numbers(&version) {
            return Err(shell.refuse(
                &format!("it runs {version}, which is newer than {}", package.version),
                "choose a newer package",
            ));
        }
        found.push((name, shell, (!package.is_installed(&facts)?).then_some(package)));
    }
    match missing.keys().next() {
        Some(name) => Err(failure.unwrap_or_else(|| {
            Error::refused(
                format!("no known host runs the node {name}"),
                "name it with --host user@host, and check that jacod runs there",
            )
        })),
        None => Ok(found
            .into_iter()
            .filter_map(|(name, shell, package)| Some((name, (shell, package?))))
            .collect()),
    }
}
