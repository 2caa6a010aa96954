//! Implements `jaco cluster init user@host`, which installs JACO on a host and creates a cluster
//! there.

use std::{
    collections::BTreeMap,
    net::{IpAddr, SocketAddr},
    slice,
    time::Duration,
};

use jaco_client::{
    Builder, Client, SshDestination, Trust,
    context::{Context, Contexts, Environment},
};
use jaco_model::model::NodeName;
use serde::{Deserialize, Serialize};

use super::{init::InitArgs, recovery_key};
use crate::{
    commands::context,
    dial::share_ssh_logins,
    error::Error,
    hosts::{
        AddressChecker, CheckedHost, Packages, RootShell, check_cluster, confirm_docker_setup,
        report_exposure,
    },
    output::Output,
};

/// Time for the API port to respond before it is considered closed.
const DIRECT_TIMEOUT: Duration = Duration::from_secs(2);

/// The result of `jaco cluster init` on the host.
#[derive(Serialize, Deserialize)]
struct NewCluster {
    cluster_id: String,
    node: String,
    api_addr: SocketAddr,
    token: String,
    ca_fingerprint: String,
    ca_pem: String,
    recovery_key: Option<String>,
    #[serde(default)]
    context: String,
}

/// Creates the cluster, and saves it as the current context. Continues an interrupted run.
pub(crate) async fn run(
    destination: &SshDestination,
    args: &InitArgs,
    name: Option<&str>,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    if let Some(name) = name {
        context::check_name(name)?;
    }
    let packages = Packages::find(&args.setup.package)?;
    let saved = Contexts::load(env)?.contexts;

    let shell = RootShell::open(destination, None, out).await?;
    let host = CheckedHost::check(shell, &args.setup, &packages, None, out).await?;

    let is_own =
        |context: &Context| host.cluster.is_some() && context.ca_fingerprint == host.cluster;
    let known = saved.iter().find(|(_, context)| is_own(context));
    let is_new = host.cluster.is_none() || host.facts.has_unclaimed_secrets;
    if !is_new && known.is_none() {
        return Err(host.shell.refuse(
            "it already belongs to a cluster",
            "to use that cluster, run `jaco token issue` there and `jaco context add` here; \
         to leave it, run `jaco node remove` in it",
        ));
    }
    if let Some(name) = name
        && saved.get(name).is_some_and(|context| !is_own(context))
    {
        return Err(Error::refused(
            format!("the context {name} belongs to another cluster"),
            "choose another name with --context",
        ));
    }

    host.review(&args.setup, &packages, out)?;
    confirm_docker_setup(slice::from_ref(&host), &args.setup, out)?;

    let status = host.prepare(&args.setup, out).await?;
    let node: NodeName = status.node.parse()?;

    let name = match (name, known) {
        (Some(name), _) => name.to_owned(),
        (None, Some((name, _))) => name.clone(),
        (None, None) => find_free_name(node.as_str(), &saved),
    };
    let requested = args.setup.advertise_addr;
    let context = match known {
        Some((_, context)) if !is_new => {
            let mut context = context.clone();
            // Since the first run, the operator may have opened the firewall.
            if let Some(member) = status.members.iter().find(|member| member.name == node) {
                add_servers(&mut context, &host, member.address, requested, out).await;
            }
            save(&name, context, env)?
        }
        _ => create(&host, args, &name, env, out).await?,
    };

    let client = share_ssh_logins(builder(&context), &context.servers, env).lazy().await?;
    let mut checker = AddressChecker::new(&context.servers, &client);
    let address = checker.settle_address(&host, &node, requested, &client, out).await?;
    if is_new || requested.is_some() {
        report_exposure(address, out);
    }
    check_cluster(&[node], &client, out).await?;
    out.say(&format!(
        "The current context is {name}. To add hosts, run `jaco node add user@host`."
    ));
    Ok(())
}

/// Names a new context after its node, with a number if that name is taken.
fn find_free_name(node: &str, saved: &BTreeMap<String, Context>) -> String {
    let mut name = node.to_owned();
    let mut number = 1;
    while saved.contains_key(&name) {
        number += 1;
        name = format!("{node}-{number}");
    }
    name
}

async fn create(
    host: &CheckedHost,
    args: &InitArgs,
    name: &str,
    env: &Environment,
    out: &mut Output,
) -> Result<Context, Error> {
    let call = ["init_cluster", &args.name];
    let report = host.shell.run("creating the cluster", &call, &[], out).await?;
    let made = report.decode("secrets").ok_or_else(|| {
        host.shell.refuse("the result cannot be read", "it is in /run/jaco-init.json on the host")
    })?;
    let made = NewCluster { context: name.to_owned(), ..made };

    let mut context = Context::new(Vec::<String>::new(), &made.token);
    context.ca_fingerprint = Some(made.ca_fingerprint.clone());
    add_servers(&mut context, host, made.api_addr, args.setup.advertise_addr, out).await;
    let context = save(name, context, env)?;

    out.result(&made, |out| {
        out.line(&format!("Cluster:      {}", made.cluster_id))?;
        out.line(&format!("Node:         {}", made.node))?;
        if let Some(key) = &made.recovery_key {
            out.line(&format!("Recovery key: {key}"))?;
        }
        Ok(())
    })?;
    out.flush()?;
    match made.recovery_key {
        Some(_) => out.say(&format!("{} It will not be shown again.", recovery_key::ADVICE)),
        None => out.warn("there is no recovery key; `jaco cluster set recovery-key` creates one"),
    }

    // The host keeps the secrets until they are saved and shown, so an interrupted run can fetch
    // them again.
    host.shell.run("erasing the token and the recovery key", &["forget_secrets"], &[], out).await?;
    Ok(context)
}

/// Adds the servers through which this machine reaches a host: a direct address if the context has
/// none and one works, and SSH.
async fn add_servers(
    context: &mut Context,
    host: &CheckedHost,
    api: SocketAddr,
    requested: Option<IpAddr>,
    out: &Output,
) {
    if context.servers.iter().all(|server| SshDestination::from_server(server).is_some()) {
        let advertised = SocketAddr::new(requested.unwrap_or(api.ip()), api.port());
        match find_direct_server(context, host, advertised).await {
            Some(server) => context.servers.insert(0, server),
            None => {
                let problem = format!("port {} is not reachable from here", api.port());
                host.shell.say(&format!("{problem}, so the context uses SSH"), out);
            }
        }
    }

    let tunnel = host.tunnel(api);
    if !context.servers.contains(&tunnel) {
        context.servers.push(tunnel);
    }
}

/// Returns an address at which a node of the context's cluster responds to this machine.
async fn find_direct_server(
    context: &Context,
    host: &CheckedHost,
    advertised: SocketAddr,
) -> Option<String> {
    let mut trial = context.clone();
    trial.servers = vec![advertised.to_string()];
    // Rented servers advertise an address in a private network, and SSH uses their public one.
    if let Some(name) = host.shell.find_direct_host().await {
        trial.servers.push(format!("{name}:{}", advertised.port()));
    }

    let client = tokio::time::timeout(DIRECT_TIMEOUT, builder(&trial).connect()).await;
    Some(client.ok()?.ok()?.current_server())
}

fn save(name: &str, context: Context, env: &Environment) -> Result<Context, Error> {
    let mut all = Contexts::load(env)?;
    all.contexts.insert(name.to_owned(), context.clone());
    all.current = Some(name.to_owned());
    all.store(env)?;
    Ok(context)
}

fn builder(context: &Context) -> Builder {
    let trust = Trust::Fingerprint(context.ca_fingerprint.clone().unwrap_or_default());
    Client::builder().servers(&context.servers).token(context.token.clone()).trust(trust)
}
