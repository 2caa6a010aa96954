//! Takes a host from a fresh system to a running daemon.

use std::{
    net::{IpAddr, SocketAddr},
    path::PathBuf,
    time::UNIX_EPOCH,
};

use clap::Args;
use jaco_client::{Client, NodeGoal};
use jaco_model::model::{ClusterStatus, NodeName, is_public_address};

use super::{HostFacts, Package, Packages, RootShell, docker::DockerSetup};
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
    /// Install and start the distribution's Docker where it is missing, without asking.
    #[arg(long)]
    pub install_docker: bool,
    /// Open the ports of the cluster and the ingress in ufw or firewalld.
    #[arg(long)]
    pub open_firewall: bool,
    /// Node name [default: the host name].
    #[arg(long, value_name = "NAME")]
    pub node_name: Option<NodeName>,
    /// Address at which other nodes reach the host; also changes a member's address [default: detected].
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
            _ if facts.has_cluster_data => None,
            Ok(package) if package.is_installed(&facts)? => None,
            Ok(package) => Some(package),
            // The installed version will do, because the operator has named no package.
            Err(_) if facts.installed_format.is_some() && args.package.is_empty() => None,
            Err(error) => return Err(error),
        };
        if let Some(package) = &package {
            package.check_libc(&shell, &facts)?;
        }

        // The daemon prefers a private address, which a cluster on public addresses may not reach.
        let mut advertise = args.advertise_addr;
        if advertise.is_none()
            && peer.is_some_and(is_public_address)
            && !facts.configures("advertise_addr")
        {
            advertise = facts.source_address.filter(|source| is_public_address(*source));
        }

        Ok(Self { shell, facts, cluster, package, advertise })
    }

    /// Returns whether the host belonged to a cluster when it was checked.
    pub(crate) fn is_member(&self) -> bool {
        self.facts.has_cluster_data
    }

    /// Refuses the options that cannot take effect on this host, and warns of what will not work.
    pub(crate) fn review(
        &self,
        args: &HostArgs,
        packages: &Packages,
        out: &Output,
    ) -> Result<(), Error> {
        if self.is_member() {
            if let Some(name) = &args.node_name
                && let Some(status) = &self.facts.status
                && status.node != name.as_str()
            {
                return Err(self.shell.refuse(
                    &format!("it is the node {}, and a member keeps its name", status.node),
                    "leave out --node-name, or remove the node and add it again",
                ));
            }
            if !args.package.is_empty()
                && let Ok(package) = packages.choose(&self.shell, &self.facts)
                && !package.is_installed(&self.facts)?
            {
                let advice = "`jaco cluster upgrade --package` installs another one";
                self.warn(&format!("a member keeps its package; {advice}"), out);
            }
        }

        let assigned = &self.facts.addresses.assigned;
        if let Some(address) = args.advertise_addr
            && !address.is_loopback()
            && !assigned.is_empty()
            && !assigned.contains(&address)
        {
            let condition = "so other nodes reach it there only through NAT";
            self.warn(&format!("none of its interfaces has {address}, {condition}"), out);
        }
        if let Some(obstacle) = self.facts.find_read_only_volumes() {
            self.warn(&format!("{}; {}", obstacle.problem, obstacle.hint), out);
        }
        Ok(())
    }

    /// Installs, configures and starts Docker and the daemon. A member keeps its version and its
    /// configuration. The operator must have [agreed](confirm_docker_setup) to changes of Docker.
    pub(crate) async fn prepare(
        &self,
        args: &HostArgs,
        out: &Output,
    ) -> Result<ClusterStatus, Error> {
        if let Some(setup) = self.facts.plan_docker_setup() {
            self.set_up_docker(setup, out).await?;
        }
        if let Some(package) = &self.package {
            package.install(&self.shell, out).await?;
        }

        if !self.is_member() {
            if let Some(name) = &args.node_name {
                self.configure("node_name", name.as_str(), out).await?;
            }
            if let Some(address) = self.advertise {
                self.configure("advertise_addr", &address.to_string(), out).await?;
            }
        }

        self.check_ports(args, out).await?;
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

    async fn set_up_docker(&self, setup: DockerSetup, out: &Output) -> Result<(), Error> {
        if let DockerSetup::Install(package) = setup {
            let call = ["install_docker", package.manager, package.name];
            self.shell.run(&format!("installing {}", package.name), &call, &[], out).await?;
        }
        self.shell.run("starting Docker", &["start_docker"], &[], out).await?;

        // Only a running engine reports its version.
        match self.shell.inspect(None, out).await?.find_engine_obstacle() {
            Some(obstacle) => Err(self.shell.refuse(&obstacle.problem, obstacle.hint)),
            None => Ok(()),
        }
    }

    /// Sets the address that the daemon of a member advertises from its next start on.
    pub(super) async fn advertise(&self, address: IpAddr, out: &Output) -> Result<(), Error> {
        let call = ["write_setting", "advertise_addr", &address.to_string()];
        self.shell.run(&format!("setting advertise_addr to {address}"), &call, &[], out).await?;
        Ok(())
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

    pub(super) fn warn(&self, message: &str, out: &Output) {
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

/// Obtains the operator's consent if Docker must be installed or started on any of the hosts.
pub(crate) fn confirm_docker_setup(
    hosts: &[CheckedHost],
    args: &HostArgs,
    out: &mut Output,
) -> Result<(), Error> {
    let mut problems = Vec::new();
    let mut actions = Vec::new();
    for host in hosts {
        let name = host.shell.destination.host();
        match host.facts.plan_docker_setup() {
            Some(DockerSetup::Install(package)) => {
                problems.push(format!("{name}: Docker is not installed"));
                actions.push(format!("install the distribution's {} on {name}", package.name));
            }
            Some(DockerSetup::Start) => {
                problems.push(format!("{name}: Docker is not running"));
                actions.push(format!("start Docker on {name}"));
            }
            None => {}
        }
    }
    if actions.is_empty() || args.install_docker {
        return Ok(());
    }

    let actions = actions.join(", and ");
    if out.can_ask() && out.confirm(&format!("JACO needs Docker. May it {actions}?")) {
        return Ok(());
    }
    let hint = format!("repeat the command with --install-docker to {actions}");
    Err(Error::refused(problems.join("; "), hint))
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
