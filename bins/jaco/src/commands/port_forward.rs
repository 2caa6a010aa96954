//! Implements `jaco port-forward`, which forwards local ports to a container through the daemon.

use std::{
    net::{IpAddr, SocketAddr},
    str::FromStr,
    time::Duration,
};

use clap::Args;
use jaco_client::{Client, ReplicaTarget, StatusQuery};
use jaco_model::error::{ApiError, ErrorCode};
use serde::Serialize;
use tokio::{
    net::{TcpListener, TcpStream},
    task::JoinSet,
};

use crate::{
    args::{complete, target::Container},
    error::Error,
    output::{Output, StderrWriter},
    project::ProjectArgs,
};

/// Delay after a connection could not be accepted.
const ACCEPT_RETRY_DELAY: Duration = Duration::from_millis(100);

/// The arguments of `jaco port-forward`.
#[derive(Debug, Args)]
pub struct PortForwardArgs {
    /// Service or replica to forward to. For a service, connections go to its running replicas.
    #[arg(value_name = "DEPLOYMENT/SERVICE|REPLICA", add = complete::containers())]
    pub container: String,
    /// Container ports to forward. Use LOCAL:REMOTE to listen on a different local port, or
    /// 0:REMOTE to pick a free port.
    #[arg(required = true, value_name = "[LOCAL:]REMOTE")]
    pub ports: Vec<Ports>,
    /// Local address to listen on.
    #[arg(long, value_name = "ADDRESS", default_value = "127.0.0.1")]
    pub address: IpAddr,
}

/// A local port and a port of a container: `[<local>:]<remote>`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Ports {
    local: u16,
    remote: u16,
}

/// The text is not a pair of ports.
#[derive(Debug, thiserror::Error)]
#[error("ports are written [<local>:]<remote>, numbers up to 65535")]
pub struct InvalidPorts;

impl FromStr for Ports {
    type Err = InvalidPorts;
    fn from_str(text: &str) -> Result<Self, InvalidPorts> {
        let number = |text: &str| text.parse::<u16>().map_err(|_| InvalidPorts);
        let ports = match text.split_once(':') {
            Some(("", remote)) => Self { local: 0, remote: number(remote)? },
            Some((local, remote)) => Self { local: number(local)?, remote: number(remote)? },
            None => Self { local: number(text)?, remote: number(text)? },
        };
        if ports.remote == 0 { Err(InvalidPorts) } else { Ok(ports) }
    }
}

/// A forwarded port, as it is printed.
#[derive(Debug, Serialize)]
struct ForwardedPortReport {
    local: SocketAddr,
    target: String,
    port: u16,
}

/// Forwards connections until the program is interrupted. If a connection cannot be made, prints the reason
/// and closes it. The next connection chooses a replica again, so replicas may be replaced meanwhile.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`, `replica_not_found`, or when an address is already in use.
pub async fn run(
    args: &PortForwardArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let container: Container = project.resolve(&args.container, client).await?;
    let target = container.target();
    check_target(client, &target).await?;
    // No container has port 0, so this only asks whether the caller may forward at all.
    if let Err(error) = client.forward(&target, 0).await
        && error.code() == Some(ErrorCode::PermissionDenied)
    {
        return Err(error.into());
    }
    let mut listening = JoinSet::new();
    for ports in &args.ports {
        let address = SocketAddr::new(args.address, ports.local);
        let failed = |source| Error::Listen { address, source };
        let listener = TcpListener::bind(address).await.map_err(failed)?;
        let local = listener.local_addr().map_err(failed)?;
        let shown =
            ForwardedPortReport { local, target: container.to_string(), port: ports.remote };
        out.item(&shown, |out| {
            out.line(&format!("{local} -> {} port {}", shown.target, shown.port))
        })?;
        let forward = Forward {
            client: client.clone(),
            target: target.clone(),
            port: ports.remote,
            stderr: out.stderr(),
            verbose: out.verbose,
        };
        listening.spawn(forward.accept(listener));
    }
    tokio::select! {
        interrupted = tokio::signal::ctrl_c() => interrupted.map_err(Error::Terminal),
        Some(_) = listening.join_next() => Ok(()),
    }
}

/// Checks that the target exists. It need not run yet.
async fn check_target(client: &Client, target: &ReplicaTarget) -> Result<(), Error> {
    let (deployment, service) = match target {
        ReplicaTarget::Replica(id) => {
            client.replica(id).await?;
            return Ok(());
        }
        ReplicaTarget::Service(deployment, service) => (deployment, service),
    };
    let query = StatusQuery { deployment: Some(deployment.clone()), ..StatusQuery::default() };
    let view = client.status(&query).await?;
    let mut services = view.deployments().flat_map(|d| &d.services);
    if services.any(|s| s.name == *service) {
        return Ok(());
    }
    let message = format!("deployment {deployment} has no service {service}");
    Err(jaco_client::Error::Api(ApiError::new(ErrorCode::ServiceNotFound, message)).into())
}

/// Forwards the connections of one local port.
#[derive(Clone)]
struct Forward {
    client: Client,
    target: ReplicaTarget,
    port: u16,
    stderr: StderrWriter,
    verbose: bool,
}

impl Forward {
    /// Accepts connections forever and starts a task for each.
    async fn accept(self, listener: TcpListener) {
        let mut connections = JoinSet::new();
        loop {
            tokio::select! {
                accepted = listener.accept() => match accepted {
                    Ok((stream, from)) => drop(connections.spawn(self.clone().carry(stream, from))),
                    Err(error) => {
                        // The usual cause is too many open files. Existing connections continue.
                        self.stderr.warn(&format!("cannot accept a connection: {error}"));
                        tokio::time::sleep(ACCEPT_RETRY_DELAY).await;
                    }
                },
                Some(_) = connections.join_next() => {}
            }
        }
    }

    async fn carry(self, stream: TcpStream, from: SocketAddr) {
        // Sends small messages at once.
        let _ = stream.set_nodelay(true);
        let forwarded = match self.client.forward(&self.target, self.port).await {
            Ok(forwarded) => forwarded,
            Err(error) => {
                let why = format!("cannot connect {from} to the container: {error}");
                return self.stderr.warn(&why);
            }
        };
        if self.verbose {
            let place = &forwarded.place;
            let to = format!("{}@{} port {}", place.replica, place.node, self.port);
            self.stderr.say(&format!("{from} -> {to}"));
        }
        if let Err(error) = forwarded.carry(stream).await {
            self.stderr.warn(&format!("the connection of {from} was lost: {error}"));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ports_are_one_or_two_numbers() {
        for (text, local, remote) in
            [("80", 80, 80), ("8080:80", 8080, 80), (":80", 0, 80), ("0:80", 0, 80)]
        {
            assert_eq!(text.parse::<Ports>().unwrap(), Ports { local, remote }, "{text}");
        }
        for bad in ["", "0", "80:", "80:0", "x", "70000", "1:2:3"] {
            assert!(bad.parse::<Ports>().is_err(), "{bad}");
        }
    }
}
