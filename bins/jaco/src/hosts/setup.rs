//! Takes a host from a fresh system to a running daemon.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::UNIX_EPOCH,
};

use clap::Args;
use jaco_api::model::{ClusterStatus, NodeName, is_public_address};
use jaco_client::{Client, NodeGoal};

use super::{HostFacts, Package, Packages, RootShell, facts::PORTS};
use crate::{
    commands::{apply::DEFAULT_WAIT, doctor, node::wait::wait},
    error::Error,
    output::Output,
};

/// The options for setting up a host over SSH.
#[derive(Debug, Args)]
#[group(requires = "host")]
pub struct HostArgs {
    /// Package to install, or a directory of packages (repeatable) [default: the directory of this program].
    #[arg(long, value_name = "PATH")]
    pub package: Vec<PathBuf>,
    /// Open the ports of the cluster and the ingress in ufw or firewalld.
    #[arg(long)]
    pub open_firewall: bool,
    /// Node name [default: the host name].
    #[arg(long, value_name = "NAME")]
    pub node_name: Option<NodeName>,
    /// Address at which other nodes reach the host [default: detected].
    #[arg(long, value_name = "IP")]
    pub advertise_addr: Option<IpAddr>,
}

/// A host that can become a node, or already is one. Nothing has changed on it yet.
pub(crate) struct CheckedHost {
    pub(crate) shell: RootShell,
    pub(crate) facts: HostFacts,
    /// The CA fingerprint of the cluster that it belongs to.
    pub(crate) cluster: Option<String>,
    package: Option<Package>,
    advertise: Option<IpAddr>,
}

impl CheckedHost {
    /// Checks a host. `peer` is a node of the cluster that it will join.
    pub(crate) async fn check(
        shell: RootShell,
        args: &HostArgs,
        packages: &Packages,
        peer: Option<IpAddr>,
        out: &Output,
    ) -> Result<Self, Error> {
        let facts = shell
            .run(
                "checking the host",
                &["inspect", &peer.map(|ip| ip.to_string()).unwrap_or_default()],
                &[],
                out,
            )
            .await?;
        let cluster =
            facts.decode::<ClusterStatus>("status").and_then(|status| status.ca_fingerprint);
        if facts.has("member") && !facts.has("status") {
            return Err(shell.refuse(
                "it has the data of a cluster, but jacod is not running",
                "start jacod, or purge JACO from the host (docs/operations/uninstall.md)",
            ));
        }
        if let Some((problem, hint)) =
            facts.find_obstacle(UNIX_EPOCH.elapsed().unwrap_or_default().as_secs())
        {
            return Err(shell.refuse(&problem, hint));
        }
        let package = match packages.choose(&shell, &facts) {
            _ if cluster.is_some() => None,
            Ok(package) => (!package.is_installed(&facts)?).then_some(package),
            Err(_) if facts.has("installed") && args.package.is_empty() => None,
            Err(error) => return Err(error),
        };
        // The daemon prefers a private address, which a cluster on public addresses may not reach.
        let public = facts.get("source").parse().ok().filter(|own| {
            is_public_address(*own)
                && peer.is_some_and(is_public_address)
                && !facts.configures("advertise_addr")
        });
        Ok(Self { shell, facts, cluster, package, advertise: args.advertise_addr.or(public) })
    }

    /// Installs, configures and starts the daemon. A member keeps its version and its configuration.
    pub(crate) async fn prepare(
        &self,
        args: &HostArgs,
        out: &Output,
    ) -> Result<ClusterStatus, Error> {
        let Self { shell, facts, .. } = self;
        let warn = |text: &str| out.warn(&format!("{}: {text}", shell.destination.host()));
        if let Some(package) = &self.package {
            package.install(shell, out).await?;
        }
        let name = args.node_name.iter().map(|name| ("node_name", name.to_string()));
        for (key, value) in name.chain(self.advertise.map(|ip| ("advertise_addr", ip.to_string())))
        {
            if self.cluster.is_none() {
                shell
                    .run(
                        &format!("setting {key} to {value}"),
                        &["configure", key, &value],
                        &[],
                        out,
                    )
                    .await?;
            }
        }
        let ports: Vec<_> = PORTS
            .iter()
            .filter(|(.., key)| !facts.configures(key))
            .map(|(port, protocol, _)| format!("{port}/{protocol}"))
            .collect();
        match facts.get("firewall") {
            "" => {}
            firewall if args.open_firewall => {
                let call: Vec<_> =
                    ["open_firewall"].into_iter().chain(ports.iter().map(String::as_str)).collect();
                shell
                    .run(&format!("opening {} in {firewall}", ports.join(", ")), &call, &[], out)
                    .await?;
            }
            firewall => warn(&format!(
                "{firewall} must allow {}; --open-firewall opens them",
                ports.join(", ")
            )),
        }
        if let Some((problem, hint)) = facts.find_used_port(&PORTS) {
            warn(&format!("{problem}; {hint}"));
        }
        if !facts.has("manager") {
            warn("without systemd or OpenRC, nothing starts jacod at boot");
        }
        let started = shell.run("starting jacod", &["start_daemon"], &[], out).await?;
        started.decode("status").ok_or_else(|| {
            shell.refuse(
                "the status of jacod cannot be read",
                "install a newer version with --package",
            )
        })
    }

    /// Returns the server through which a context reaches the node over SSH.
    pub(crate) fn tunnel(&self, api: SocketAddr) -> String {
        let destination = self.shell.destination.clone();
        if self.facts.configures("listen_addr") { destination.with_api(api) } else { destination }
            .to_string()
    }
}

/// Waits for new nodes, and runs `jaco doctor` on them.
pub(crate) async fn check_cluster(
    nodes: &[NodeName],
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut reports = Vec::new();
    for node in nodes {
        wait(node, NodeGoal::Ready, DEFAULT_WAIT, client, out).await?;
    }
    for node in nodes {
        out.say(&format!("{node} is ready; running `jaco doctor`"));
        reports.extend(client.diagnose(Some(node), true).await?);
    }
    doctor::warn_of_failures(&reports, out);
    doctor::judge(&reports)
}

/// Explains the ports of a node that has a public address.
pub(crate) fn report_exposure(address: SocketAddr, out: &Output) {
    if is_public_address(address.ip()) {
        out.say(&format!(
            "{} is a public address. Unless a firewall blocks them, these ports are exposed:",
            address.ip()
        ));
        out.say(&format!(
            "  API (TCP {}): TLS, and a token or a node's certificate",
            address.port()
        ));
        out.say("  Raft (TCP 7001 by default): TLS with a node's certificate");
        out.say("  mesh (UDP 51820 by default): WireGuard with a node's key");
    }
}
