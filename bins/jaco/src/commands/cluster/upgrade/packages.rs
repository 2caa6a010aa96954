//! Finds the host and the package of each node for `jaco cluster upgrade --package`.

use std::{collections::BTreeMap, path::PathBuf};

use jaco_client::{Client, SshDestination};
use jaco_model::model::{NodeName, release_numbers};

use super::observe::observe_nodes;
use crate::{
    error::Error,
    hosts::{Package, Packages, RootShell},
    output::Output,
};

/// The nodes that do not have their package yet.
pub(super) type PendingHosts = BTreeMap<NodeName, (RootShell, Package)>;

/// A node and the connection to its host.
struct ReachedNode {
    name: NodeName,
    shell: RootShell,
    /// Absent if the host has its package already.
    package: Option<Package>,
}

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

    let mut reached = Vec::<ReachedNode>::new();
    let mut last_failure = None;
    for destination in hosts {
        if missing.is_empty() {
            break;
        }

        // A context may still list the host of a removed node.
        let previous = reached.last().map(|node| &node.shell);
        let shell = match RootShell::open(destination, previous, out).await {
            Ok(shell) => shell,
            Err(error) => {
                last_failure = Some(error);
                continue;
            }
        };

        let facts = shell.inspect(None, out).await?;
        let Some(status) = &facts.status else { continue };
        if status.ca_fingerprint != cluster {
            continue;
        }
        let Ok(name) = status.node.parse::<NodeName>() else { continue };
        let Some(version) = missing.remove(&name) else { continue };

        let package = packages.choose(&shell, &facts)?;
        if release_numbers(&package.version) < release_numbers(&version) {
            return Err(shell.refuse(
                &format!("it runs {version}, which is newer than {}", package.version),
                "choose a newer package",
            ));
        }
        package.check_libc(&shell, &facts)?;
        let package = if package.is_installed(&facts)? { None } else { Some(package) };
        reached.push(ReachedNode { name, shell, package });
    }

    if let Some(name) = missing.keys().next() {
        return Err(last_failure.unwrap_or_else(|| {
            Error::refused(
                format!("no known host runs the node {name}"),
                "name it with --host user@host, and check that jacod runs there",
            )
        }));
    }

    let mut pending = PendingHosts::new();
    for ReachedNode { name, shell, package } in reached {
        if let Some(package) = package {
            pending.insert(name, (shell, package));
        }
    }
    Ok(pending)
}
