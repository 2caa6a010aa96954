//! Finds the replicas for a copy that names a service.

use jaco_client::{ApiError, Client, ErrorCode, ReplicaTarget, StatusQuery};
use jaco_model::model::ReplicaState;

use super::{CpArgs, Side};
use crate::{
    args::target::Container,
    error::Error,
    output::Output,
    project::{ProjectArgs, check_services},
};

/// Returns the source and destination of each copy. As in Compose, files are read from one replica
/// of a service, and written to all of them.
pub(super) async fn list_copies(
    args: &CpArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &Output,
) -> Result<Vec<(Side, Side)>, Error> {
    let from = Side::parse(&args.source);
    let to = Side::parse(&args.destination);
    // Opposite a replica, a name with a colon is a local file.
    if matches!(from, Side::Container(..)) || matches!(to, Side::Container(..)) {
        return Ok(vec![(from, to)]);
    }

    let (name, path, is_source) = match (split(&args.source), split(&args.destination)) {
        (Some((name, path)), None) => (name, path, true),
        (None, Some((name, path))) => (name, path, false),
        _ => return Err(Error::CopySides),
    };
    let mut replicas = list_replicas(&project.resolve(name, client).await?, client).await?;
    if is_source {
        replicas.truncate(1);
    } else if from == Side::Stdio && replicas.len() > 1 {
        let hint = format!("name one of them: {}", replicas.join(", "));
        return Err(Error::usage("standard input cannot be copied to several replicas", hint));
    }
    out.say(&format!("Using {}", replicas.join(", ")));

    let mut copies = Vec::new();
    for replica in &replicas {
        let side = Side::parse(&format!("{replica}:{path}"));
        if is_source {
            copies.push((side, to.clone()));
        } else {
            copies.push((from.clone(), side));
        }
    }
    Ok(copies)
}

/// Splits `SERVICE:PATH`. An argument that begins like a path is local, even if it has a colon.
fn split(text: &str) -> Option<(&str, &str)> {
    text.split_once(':').filter(|(name, _)| !name.starts_with(['/', '.']))
}

/// Lists the replicas that have a container: running replicas first, then the newest.
async fn list_replicas(container: &Container, client: &Client) -> Result<Vec<String>, Error> {
    let ReplicaTarget::Service(deployment, service) = container.target() else {
        return Ok(vec![container.to_string()]);
    };
    check_services(&deployment, std::slice::from_ref(&service), client).await?;

    let query =
        StatusQuery { deployment: Some(deployment), service: Some(service), consistent: false };
    let view = client.status(&query).await?;

    let is_gone = |state| {
        matches!(state, ReplicaState::Lost | ReplicaState::Stopping | ReplicaState::Stopped)
    };
    let mut replicas: Vec<_> =
        view.replicas().filter(|r| r.container.is_some() && !is_gone(r.state)).collect();
    replicas.sort_by_key(|r| std::cmp::Reverse((r.state == ReplicaState::Running, r.since)));
    if replicas.is_empty() {
        let message = format!("no replica of {container} has a container");
        return Err(Error::Client(ApiError::new(ErrorCode::ReplicaNotRunning, message).into()));
    }
    Ok(replicas.iter().map(|replica| replica.id.to_string()).collect())
}
