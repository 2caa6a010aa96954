//! Implements `jaco cluster init user@host`, which installs JACO on a host and creates a cluster there.

use std::{net::SocketAddr, time::Duration};

use jaco_client::{
    Builder, Client, SshDestination, Trust,
    context::{Context, Contexts, Environment},
};
use serde::{Deserialize, Serialize};

use super::{init::InitArgs, recovery_key};
use crate::{
    commands::context,
    error::Error,
    hosts::{CheckedHost, Packages, RootShell, check_cluster, report_exposure},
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
    name.map(context::check_name).transpose()?;
    let packages = Packages::find(&args.setup.package)?;
    let saved = Contexts::load(env)?.contexts;
    let host = CheckedHost::check(
        RootShell::open(destination, None, out).await?,
        &args.setup,
        &packages,
        None,
        out,
    )
    .await?;
    let is_own =
        |context: &Context| host.cluster.is_some() && context.ca_fingerprint == host.cluster;
    let known = saved.iter().find(|(_, context)| is_own(context));
    let is_new = host.cluster.is_none() || host.facts.has("unclaimed");
    if !is_new && known.is_none() {
        return Err(host.shell.refuse("it already belongs to a cluster", "to use that cluster, run `jaco token issue` there and `jaco context add` here; to leave it, run `jaco node remove` in it"));
    }
    if let Some(name) = name.filter(|name| saved.get(*name).is_some_and(|context| !is_own(context)))
    {
        return Err(Error::refused(
            format!("the context {name} belongs to another cluster"),
            "choose another name with --context",
        ));
    }
    let node = host.prepare(&args.setup, out).await?.node;
    let mut free = [node.clone()]
        .into_iter()
        .chain((2..=saved.len() + 1).map(|n| format!("{node}-{n}")))
        .filter(|name| !saved.contains_key(name));
    let name = name
        .map(str::to_owned)
        .or(known.map(|(name, _)| name.clone()))
        .or_else(|| free.next())
        .unwrap_or_default();
    let context = match known.filter(|_| !is_new) {
        Some((_, context)) => save(&name, context.clone(), env)?,
        None => create(&host, &args.name, &name, env, out).await?,
    };
    check_cluster(&[node.parse()?], &builder(&context).lazy().await?, out).await?;
    out.say(&format!(
        "The current context is {name}. To add hosts, run `jaco node add user@host`."
    ));
    Ok(())
}

async fn create(
    host: &CheckedHost,
    token_name: &str,
    name: &str,
    env: &Environment,
    out: &mut Output,
) -> Result<Context, Error> {
    let made = host
        .shell
        .run("creating the cluster", &["init_cluster", token_name], &[], out)
        .await?
        .decode("secrets");
    let made = made.ok_or_else(|| {
        host.shell.refuse("the result cannot be read", "it is in /run/jaco-init.json on the host")
    })?;
    let made = NewCluster { context: name.to_owned(), ..made };
    let mut context = Context::new([made.api_addr.to_string()], &made.token);
    context.ca_fingerprint = Some(made.ca_fingerprint.clone());
    if !matches!(tokio::time::timeout(DIRECT_TIMEOUT, builder(&context).connect()).await, Ok(Ok(_)))
    {
        host.shell.say(
            &format!("{} is not reachable from here, so the context uses SSH", made.api_addr),
            out,
        );
        context.servers.clear();
    }
    context.servers.push(host.tunnel(made.api_addr));
    let context = save(name, context, env)?;
    out.result(&made, |out| {
        out.line(&format!("Cluster:      {}", made.cluster_id))?;
        out.line(&format!("Node:         {}", made.node))?;
        made.recovery_key.iter().try_for_each(|key| out.line(&format!("Recovery key: {key}")))
    })?;
    out.flush()?;
    match made.recovery_key {
        Some(_) => out.say(&format!("{} It will not be shown again.", recovery_key::ADVICE)),
        None => out.warn("there is no recovery key; `jaco cluster set recovery-key` creates one"),
    }
    report_exposure(made.api_addr, out);
    host.shell.run("erasing the token and the recovery key", &["forget_secrets"], &[], out).await?;
    Ok(context)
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
