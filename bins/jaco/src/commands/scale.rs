//! Implements `jaco scale`, which sets the number of replicas of services.

use std::{collections::BTreeMap, str::FromStr};

use clap::Args;
use jaco_client::{Client, Goal, Hazard, Scale};
use jaco_model::model::{DeploymentName, ServiceName};

use crate::{
    args::{
        change::{self, WaitFlag},
        complete,
        hazards::AllowFlag,
        target::Target,
    },
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The arguments of `jaco scale`.
#[derive(Debug, Args)]
pub struct ScaleArgs {
    /// Services and their new replica counts. All services must belong to the same deployment.
    #[arg(required = true, value_name = "[DEPLOYMENT/]SERVICE=N", add = complete::targets())]
    pub to: Vec<String>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub allow: AllowFlag,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub wait: WaitFlag,
}

/// Scales the services. With `--wait`, waits until they have as many replicas and the others are gone.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`.
pub async fn run(
    args: &ScaleArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut qualified = args.to.clone();
    if args.to.iter().any(|arg| !arg.contains('/'))
        && let Some(deployment) = project.find_name(client).await?
    {
        for arg in qualified.iter_mut().filter(|arg| !arg.contains('/')) {
            *arg = format!("{deployment}/{arg}");
        }
    }
    let (deployment, replicas) = parse(&qualified)?;
    let sizes: Vec<_> = replicas.iter().map(|(s, n)| format!("{s} to {n}")).collect();
    let done = format!("Scaled {deployment}: {}", sizes.join(", "));
    scale(&deployment, &replicas, &done, &args.allow, &args.wait, client, out).await
}

/// Sets the replica counts, prints `done`, and waits if requested.
pub(super) async fn scale(
    deployment: &DeploymentName,
    replicas: &BTreeMap<ServiceName, u32>,
    done: &str,
    allow: &AllowFlag,
    wait: &WaitFlag,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let send = |allowed: Vec<Hazard>| async move {
        client.scale_with_warnings(deployment, Scale::from(replicas).with_allowed(allowed)).await
    };
    let (changed, warnings) = allow.send_or_ask(out, send).await?;
    out.data_warnings(&warnings);
    change::report(deployment, changed, done, out)?;
    let Some(limit) = wait.limit() else { return Ok(()) };
    let mut goal = change::build_wait(deployment, Goal::Running, Some(changed.revision), limit);
    // A wait is for one service or for the whole deployment.
    goal.service = replicas.keys().next().cloned().filter(|_| replicas.len() == 1);
    change::wait_for_replicas(&goal, replicas, client, out).await
}

fn parse(args: &[String]) -> Result<(DeploymentName, BTreeMap<ServiceName, u32>), Error> {
    let mut replicas = BTreeMap::new();
    let mut deployment: Option<DeploymentName> = None;
    for arg in args {
        let bad = || Error::ScaleTarget(arg.clone());
        let (target, count) = arg.rsplit_once('=').ok_or_else(bad)?;
        let Target { deployment: of, service } = Target::from_str(target)?;
        replicas.insert(service.ok_or_else(bad)?, count.parse().map_err(|_| bad())?);
        match &deployment {
            Some(first) if *first != of => {
                return Err(Error::TwoDeployments(first.to_string(), of.to_string()));
            }
            _ => deployment = Some(of),
        }
    }
    // Clap requires at least one argument.
    let deployment = deployment.ok_or_else(|| Error::ScaleTarget(String::new()))?;
    Ok((deployment, replicas))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn several_services_of_one_deployment() {
        let args = ["shop/web=3".to_owned(), "shop/api=0".to_owned()];
        let (deployment, replicas) = parse(&args).unwrap();
        assert_eq!(deployment, "shop");
        let sizes: Vec<_> = replicas.into_iter().map(|(s, n)| (s.to_string(), n)).collect();
        assert_eq!(sizes, [("api".to_owned(), 0), ("web".to_owned(), 3)]);
        for bad in [&["shop=3"][..], &["shop/web"], &["shop/web=-1"], &["a/b=1", "c/d=1"]] {
            let args: Vec<_> = bad.iter().map(ToString::to_string).collect();
            assert!(parse(&args).is_err(), "{bad:?}");
        }
    }
}
