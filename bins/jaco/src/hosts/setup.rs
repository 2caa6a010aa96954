//! Takes a host from a fresh system to a running daemon.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::UNIX_EPOCH,
};

use clap::Args;
use jaco_api::model::{ClusterStatus, NodeName, is_public_address};
use jaco_client::{Client, NodeGoal};

use super::{HostFacts, Package, Packages, RootShell};
use crate::{
    commands::{apply::DEFAULT_WAIT, doctor, node::wait::wait},
    error::Error,
    output::Output,
};

/// The options for setting up a host over SSH.
#[derive(Debug, Args)]
#[group(requires = "host")]
pub struct HostArgs {
    /// Package to install, or a directory of packages (repeatable) [default: the directory of this
    /// program].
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
        let facts = shell.inspect(peer, out).await?;
        if facts.has_cluster_data && !facts.is_daemon_running {
            return Err(shell.refuse(
                "it has the data of a cluster, but jacod is not running",
                "start jacod, or purge JACO from the host (docs/operations/uninstall.md)",
            ));
        }
        let now = UNIX_EPOCH.elapsed().unwrap_or_default().as_secs();
        if let Some(obstacle) = facts.find_obstacle(now) {
            return Err(shell.refuse(&obstacle.problem, obstacle.hint));
        }

        let cluster = facts.status.as_ref().and_then(|status| status.ca_fingerprint.clone());
        let package = match packages.choose(&shell, &facts) {
            // A member keeps its version.
            _ if cluster.is_some() => None,
            Ok(package) if package.is_installed(&facts)? => None,
            Ok(package) => Some(package),
            // The installed version will do, because the operator has named no package.
            Err(_) if facts.installed_format.is_some() && args.package.is_empty() => None,
            Err(error) => return Err(error),
        };

        // The daemon prefers a private address, which a cluster on public addresses may not reach.
        let mut advertise = args.advertise_addr;
        if advertise.is_none()
            && peer.is_some_and(is_public_address)
            && !facts.configures("advertise_addr")
        {
            advertise = facts.source_address.filter(|own| is_public_address(*own));
        }

        Ok(Self { shell, facts, cluster, package, advertise })
    }

    /// Installs, configures and starts the daemon. A member keeps its version and its
    /// configuration.
    pub(crate) async fn prepare(
        &self,
        args: &HostArgs,
        out: &Output,
    ) -> Result<ClusterStatus, Error> {
        if let Some(package) = &self.package {
            package.install(&self.shell, out).await?;
        }

        if self.cluster.is_none() {
            if let Some(name) = &args.node_name {
                self.configure("node_name", name.as_str(), out).await?;
            }
            if let Some(address) = self.advertise {
                self.configure("advertise_addr", &address.to_string(), out).await?;
            }
        }

        self.check_ports(args, out).await?;
        if let Some(obstacle) = self.facts.find_read_only_volumes() {
            self.warn(&format!("{}; {}", obstacle.problem, obstacle.hint), out);
        }
        if !self.facts.has_service_manager {
            self.warn("without systemd or OpenRC, nothing starts jacod at boot", out);
        }

        let started = self.shell.run("starting jacod", &["start_daemon"], &[], out).await?;
        started.decode("status").ok_or_else(|| {
            self.shell.refuse(
                "the status of jacod cannot be read",
                "install a newer version with --package",
            )
        })
    }

    /// Sets a key in jacod.yaml.
    async fn configure(&self, key: &str, value: &str, out: &Output) -> Result<(), Error> {
        let activity = format!("setting {key} to {value}");
        self.shell.run(&activity, &["configure", key, value], &[], out).await?;
        Ok(())
    }

    /// Opens the default ports in the firewall if the operator has asked for it, and warns of ports
    /// that will not work.
    async fn check_ports(&self, args: &HostArgs, out: &Output) -> Result<(), Error> {
        let ports = self.facts.list_default_ports();

        if let Some(firewall) = &self.facts.firewall {
            let names: Vec<String> = ports.iter().map(ToString::to_string).collect();
            let list = names.join(", ");
            if args.open_firewall {
                let mut call = vec!["open_firewall"];
                call.extend(names.iter().map(String::as_str));
                self.shell.run(&format!("opening {list} in {firewall}"), &call, &[], out).await?;
            } else {
                self.warn(
                    &format!("{firewall} must allow {list}; --open-firewall opens them"),
                    out,
                );
            }
        }

        if let Some(obstacle) = self.facts.find_used_port(&ports) {
            self.warn(&format!("{}; {}", obstacle.problem, obstacle.hint), out);
        }
        Ok(())
    }

    fn warn(&self, message: &str, out: &Output) {
        out.warn(&format!("{}: {message}", self.shell.destination.host()));
    }

    /// Returns the server through which a context reaches the node over SSH.
    pub(crate) fn tunnel(&self, api: SocketAddr) -> String {
        let mut destination = self.shell.destination.clone();
        if self.facts.configures("listen_addr") {
            destination = destination.with_api(api);
        }
        destination.to_string()
    }
}

/// Waits for new nodes, and runs `jaco doctor` on them.
pub(crate) async fn check_cluster(
    nodes: &[NodeName],
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    // Each node's checks involve the others, so all must be ready first.
    for node in nodes {
        wait(node, NodeGoal::Ready, DEFAULT_WAIT, client, out).await?;
    }

    let mut reports = Vec::new();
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
