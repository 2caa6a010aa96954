//! Implements `jaco cluster init user@host`, which installs JACO on a host and creates a cluster
//! there.

use std::{collections::BTreeMap, net::SocketAddr, time::Duration};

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

    let node = host.prepare(&args.setup, out).await?.node;

    let name = match (name, known) {
        (Some(name), _) => name.to_owned(),
        (None, Some((name, _))) => name.clone(),
        (None, None) => find_free_name(&node, &saved),
    };
    let context = match known {
        Some((_, context)) if !is_new => save(&name, context.clone(), env)?,
        _ => create(&host, &args.name, &name, env, out).await?,
    };

    let node = node.parse()?;
    let client = builder(&context).lazy().await?;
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
    token_name: &str,
    name: &str,
    env: &Environment,
    out: &mut Output,
) -> Result<Context, Error> {
    let call = ["init_cluster", token_name];
    let report = host.shell.run("creating the cluster", &call, &[], out).await?;
    let made = report.decode("secrets").ok_or_else(|| {
        host.shell.refuse("the result cannot be read", "it is in /run/jaco-init.json on the host")
    })?;
    let made = NewCluster { context: name.to_owned(), ..made };

    let mut context = Context::new([made.api_addr.to_string()], &made.token);
    context.ca_fingerprint = Some(made.ca_fingerprint.clone());
    let direct = tokio::time::timeout(DIRECT_TIMEOUT, builder(&context).connect());
    let is_reachable = matches!(direct.await, Ok(Ok(_)));
    if !is_reachable {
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
    report_exposure(made.api_addr, out);

    // The host keeps the secrets until they are saved and shown, so an interrupted run can fetch
    // them again.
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
