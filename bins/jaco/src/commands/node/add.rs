//! Implements `jaco node add`, which installs JACO on hosts and joins them to the cluster.

use std::{net::SocketAddr, time::Duration};

use clap::Args;
use jaco_client::{
    Client, SshDestination,
    context::{Contexts, Environment},
};
use jaco_model::model::{NodeName, NodeStatus};

use super::issue_join_token::issue_token;
use crate::{
    error::Error,
    hosts::{
        AddressChecker, CheckedHost, HostArgs, Packages, RootShell, check_cluster,
        confirm_docker_setup, report_exposure,
    },
    output::Output,
};

const TOKEN_TTL: Duration = Duration::from_mins(10);

/// The arguments of `jaco node add`.
#[derive(Debug, Args)]
#[command(after_help = "All hosts are checked before any is changed. After an interruption, \
                        run the command again.")]
pub struct AddArgs {
    /// Hosts to add. The user must be root, or allowed to use sudo.
    #[arg(value_name = "USER@HOST", required = true)]
    pub host: Vec<SshDestination>,
    /// Add the host as a witness, which votes but runs no replicas and takes no traffic.
    #[arg(long)]
    pub witness: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub setup: HostArgs,
}

/// Adds the hosts one after another, and saves them as servers of the context.
///
/// # Errors
/// When a host is unsuitable, belongs to another cluster, or fails a check.
pub async fn run(
    args: &AddArgs,
    context: Option<(&str, &Environment)>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    if args.host.len() > 1
        && (args.setup.node_name.is_some() || args.setup.advertise_addr.is_some())
    {
        return Err(Error::usage(
            "--node-name and --advertise-addr describe a single host",
            "add the hosts one at a time",
        ));
    }

    let packages = Packages::find(&args.setup.package)?;
    // This also checks the permission before a host is changed.
    let cluster = issue_token(args.witness, Some(Duration::from_secs(1)), client).await?;
    let peer = cluster.peer.parse().ok().map(|peer: SocketAddr| peer.ip());
    // A node that is down must not prevent its replacement.
    let mut members: Vec<_> = client.nodes().await?.into_iter().map(|row| row.node).collect();
    members
        .retain(|node| node.status == NodeStatus::Ready || Some(node.facts.api_addr.ip()) == peer);
    let mut checker = AddressChecker::new(&list_servers(context)?, client);

    let mut hosts = Vec::<CheckedHost>::new();
    for destination in &args.host {
        let previous = hosts.last().map(|host| &host.shell);
        let shell = RootShell::open(destination, previous, out).await?;
        let host = CheckedHost::check(shell, &args.setup, &packages, peer, out).await?;
        if host.cluster.as_ref().is_some_and(|fingerprint| *fingerprint != cluster.ca_fingerprint) {
            return Err(host.shell.refuse(
                "it belongs to another cluster",
                "run `jaco node remove` in that cluster first",
            ));
        }
        host.review(&args.setup, &packages, out)?;
        if !host.is_member() {
            checker.check_members(&host, &members, out).await?;
        }
        hosts.push(host);
    }
    confirm_docker_setup(&hosts, &args.setup, out)?;

    let mut nodes = Vec::new();
    for host in hosts {
        let name = join(&host, args, client, out).await?;
        let requested = args.setup.advertise_addr;
        let address = checker.settle_address(&host, &name, requested, client, out).await?;
        report_exposure(address, out);
        if let Some((context, env)) = context {
            add_server(context, host.tunnel(address), env)?;
        }
        nodes.push(name);
    }

    check_cluster(&nodes, client, out).await?;
    out.result(&nodes, |out| {
        for name in &nodes {
            out.line(&format!("Added node: {name}"))?;
        }
        Ok(())
    })
}

async fn join(
    host: &CheckedHost,
    args: &AddArgs,
    client: &Client,
    out: &Output,
) -> Result<NodeName, Error> {
    let status = host.prepare(&args.setup, out).await?;
    let name = status.node.parse()?;
    if status.initialized {
        if args.witness && !client.edge_status().await?.is_witness(&name) {
            return Err(host.shell.refuse(
                "it is a server of this cluster",
                "to make it a witness, run `jaco node remove` first",
            ));
        }
        return Ok(name);
    }

    let issued = issue_token(args.witness, Some(TOKEN_TTL), client).await?;
    let call = ["join_cluster", &issued.peer, &issued.token];
    let mut joined = host.shell.run(&format!("joining as {name}"), &call, &[], out).await;

    // The error code arrives as part of what `jaco node join` has printed on the host.
    if let Err(Error::Host { reasons, hint, .. }) = &mut joined
        && reasons.concat().contains("node_already_member")
    {
        "choose another name with --node-name, or remove the old node".clone_into(hint);
    }
    joined?;
    Ok(name)
}

fn list_servers(context: Option<(&str, &Environment)>) -> Result<Vec<String>, Error> {
    let Some((name, env)) = context else { return Ok(Vec::new()) };
    Ok(Contexts::load(env)?.take(name)?.servers)
}

fn add_server(name: &str, server: String, env: &Environment) -> Result<(), Error> {
    let mut all = Contexts::load(env)?;
    if let Some(context) = all.contexts.get_mut(name)
        && !context.servers.contains(&server)
    {
        context.servers.push(server);
        all.store(env)?;
    }
    Ok(())
}
