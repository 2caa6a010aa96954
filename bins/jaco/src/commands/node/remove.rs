//! Implements `jaco node remove`, which drains a node and removes it from the cluster.

use clap::Args;
use jaco_client::{
    Client, NodeGoal, SshDestination,
    context::{Contexts, Environment},
};
use jaco_model::model::NodeName;
use serde::Serialize;

use super::{
    volumes::{warn_about_copies, warn_about_trash, warn_about_volumes},
    wait::wait,
};
use crate::{
    args::{change::WaitFlag, complete},
    commands::volume::transfers::move_data,
    error::Error,
    output::Output,
};

/// The arguments of `jaco node remove`.
#[derive(Debug, Args)]
#[command(
    after_help = "A node that is down cannot be drained; use --force to remove it. Removing the \
                  last node with --force deletes the cluster."
)]
pub struct RemoveArgs {
    /// Node to remove.
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: NodeName,
    /// Abandon replicas that cannot be moved; their volumes stay on the node.
    #[arg(long)]
    pub force: bool,
    /// First move the node's volumes and their services to other nodes, and wait for that.
    #[arg(long)]
    pub move_data: bool,
    /// Node that gets the volumes (default: the node with a volume's standing copy, or else the one
    /// with the fewest volumes).
    #[arg(long, value_name = "NODE", requires = "move_data", add = complete::nodes())]
    pub to: Option<NodeName>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

#[derive(Serialize)]
struct NodeRemovalReport<'a> {
    node: &'a NodeName,
    removing: bool,
}

/// Removes the node from the cluster and from the context. With `--wait`, waits until it has left the cluster.
///
/// # Errors
/// `unknown_node`, `drain_blocked`, or when the node was not removed in time.
pub async fn run(
    args: &RemoveArgs,
    context: Option<(&str, &Environment)>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    // The moves take a while, in which the operator can still interrupt the removal.
    warn_about_trash(&args.node, client, out).await;
    if args.move_data {
        move_data(&args.node, args.to.clone(), client, out).await?;
    }
    let consequence = format!(
        "If {} is removed, the data stays on its host but leaves the cluster, \
         and the services that use it start with empty volumes on other nodes, \
         or wait for a restore or a promotion if they have backups or copies.",
        args.node
    );
    warn_about_volumes(&args.node, &consequence, client, out).await;
    warn_about_copies(&args.node, client, out).await;
    let nodes = if context.is_some() { client.nodes().await? } else { Vec::new() };

    client.remove_node(&args.node, args.force).await?;
    let removed = nodes.iter().map(|row| &row.node).find(|node| node.name == args.node);
    if let Some(((name, env), node)) = context.zip(removed) {
        let hosts = [node.name.to_string(), node.facts.api_addr.ip().to_string()];
        if let Err(error) = forget_server(name, &hosts, env) {
            out.warn(&format!("{} stays a server of the context {name}: {error}", args.node));
        }
    }
    out.result(&NodeRemovalReport { node: &args.node, removing: true }, |out| {
        out.line(&format!("{} is being removed", args.node))
    })?;
    out.flush()?;
    if let Some(limit) = args.wait.limit() {
        wait(&args.node, NodeGoal::Gone, limit, client, out).await?;
        out.say(&format!("{} was removed from the cluster", args.node));
    }
    Ok(())
}

/// Removes the SSH server of a host from a context, unless it is the only server.
fn forget_server(context: &str, hosts: &[String], env: &Environment) -> Result<(), Error> {
    let mut all = Contexts::load(env)?;
    let Some(saved) = all.contexts.get_mut(context) else { return Ok(()) };
    let is_removed = |server: &String| {
        SshDestination::from_server(server)
            .is_some_and(|to| hosts.iter().any(|host| host == to.host()))
    };

    if saved.servers.iter().any(is_removed) && !saved.servers.iter().all(is_removed) {
        saved.servers.retain(|server| !is_removed(server));
        all.store(env)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use jaco_client::context::Context;

    use super::*;

    #[test]
    fn a_removed_host_leaves_the_context_unless_it_is_the_last() {
        let home = tempfile::tempdir().unwrap();
        let env = Environment::new([("HOME", home.path().display().to_string())], "/nonexistent");
        let servers = ["ssh://root@node1", "ssh://root@10.0.0.2", "ssh://node3"];
        let mut all = Contexts::load(&env).unwrap();
        all.contexts.insert("prod".to_owned(), Context::new(servers, "token"));
        all.store(&env).unwrap();

        for (host, first_left) in [("node1", 1), ("10.0.0.2", 2), ("node3", 2)] {
            forget_server("prod", &[host.to_owned()], &env).unwrap();
            assert_eq!(
                Contexts::load(&env).unwrap().contexts["prod"].servers,
                servers[first_left..]
            );
        }
    }
}
