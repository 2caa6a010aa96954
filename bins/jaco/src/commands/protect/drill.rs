//! Implements `jaco protect --drill`.

use std::time::Duration;

use jaco_client::Client;
use jaco_model::model::{DeploymentName, Drill, DrillResult, DrillStage};

use crate::{
    error::Error,
    output::{Output, style},
};

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(super) async fn run(
    deployments: &[DeploymentName],
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let queued = client.start_drills(deployments).await?;
    if queued.is_empty() {
        let hint = "`jaco protect` shows the applications with data";
        return Err(Error::refused("no application has a volume that JACO backs up", hint));
    }

    let mut ended = Vec::new();
    for drill in queued {
        ended.push(follow(drill, client, out).await?);
    }
    let results =
        || ended.iter().filter_map(|drill| Some((&drill.deployment, drill.result.as_ref()?)));

    out.result(&ended, |out| {
        results().try_for_each(|(name, result)| out.line(&describe(name, result, out)))
    })?;
    out.flush()?;
    for (name, result) in results().filter(|(_, result)| !result.left_out.is_empty()) {
        out.say(&format!("The drill of {name} has not started {}.", result.left_out.join(", ")));
    }

    let failed = results().filter(|(_, result)| result.error.is_some());
    let failed: Vec<_> = failed.map(|(name, _)| name.as_str()).collect();
    let Some(first) = failed.first() else { return Ok(()) };
    Err(Error::refused(
        format!("the drill of {} has failed", failed.join(", ")),
        format!("remove the cause, run `jaco volume backup {first} --wait`, and drill again"),
    ))
}

/// Prints the stages of a drill until it has ended.
async fn follow(requested: Drill, client: &Client, out: &Output) -> Result<Drill, Error> {
    let name = &requested.deployment;
    let mut shown = DrillStage::Queued;
    loop {
        let drills = client.exposure().await?.drills;
        let Some(drill) = drills.into_iter().find(|drill| drill.deployment == *name) else {
            return Err(Error::refused(format!("{name} was deleted"), "its drill has no result"));
        };
        // Another node may not know of the request yet.
        if drill.stage == DrillStage::Ended && drill.requested_at >= requested.requested_at {
            return Ok(drill);
        }

        if std::mem::replace(&mut shown, drill.stage) != drill.stage {
            match drill.stage {
                DrillStage::Restoring => out.say(&format!("{name}: restoring the newest backups")),
                DrillStage::Starting => out.say(&format!("{name}: starting the services")),
                DrillStage::Removing => out.say(&format!("{name}: removing the copy")),
                _ => {}
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn describe(name: &DeploymentName, result: &DrillResult, out: &Output) -> String {
    match (&result.error, result.backed_up_at) {
        (Some(error), _) => format!("{name} has failed its drill: {error}"),
        (None, Some(at)) => {
            format!("{name} runs on its backups, which are {} old", style::age(out.now(), at))
        }
        (None, None) => format!("{name} runs"),
    }
}
