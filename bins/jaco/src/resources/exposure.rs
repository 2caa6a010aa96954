//! Shows what the loss of hosts would cost each application.

use std::collections::{BTreeMap, BTreeSet};

use jaco_client::Client;
use jaco_model::model::{
    DeploymentName, DrillResult, ExpectedLoss, Exposure, NodeCondition, ProtectionLimit,
    ProtectionStep, Timestamp, VolumeExposure, VolumeRef, VolumeState,
};

use crate::{
    error::Error,
    output::{Output, style, table::Table},
};

/// The number of volumes that a cell names.
const MAX_NAMED_VOLUMES: usize = 2;

/// Describes a loss, for the place before "would be lost".
pub(crate) fn describe_loss(loss: &ExpectedLoss, now: Timestamp) -> String {
    match loss {
        ExpectedLoss::Nothing => "nothing".to_owned(),
        ExpectedLoss::Since(point) => {
            let place = point.node.as_ref().map(|node| format!(" on {node}")).unwrap_or_default();
            format!("the last {} ({}{place})", style::age(now, point.taken_at), point.source)
        }
        ExpectedLoss::Everything => "everything".to_owned(),
        _ => "unknown".to_owned(),
    }
}

/// Describes the worst loss among the volumes of an application.
fn describe_worst(
    volumes: &[&VolumeExposure],
    select: impl Fn(&VolumeExposure) -> &ExpectedLoss,
    now: Timestamp,
) -> String {
    let (bare, others): (Vec<&VolumeExposure>, Vec<&VolumeExposure>) =
        volumes.iter().partition(|exposed| *select(exposed) == ExpectedLoss::Everything);

    if !bare.is_empty() && !others.is_empty() {
        let ids =
            Vec::from_iter(BTreeSet::from_iter(bare.iter().map(|exposed| &*exposed.volume.id)));
        let (named, rest) = ids.split_at(ids.len().min(MAX_NAMED_VOLUMES));
        let more =
            if rest.is_empty() { String::new() } else { format!(" and {} more", rest.len()) };
        return format!("all of {}{more}", named.join(", "));
    }

    // A loss without a recovery point sorts first.
    let losses = volumes.iter().map(|exposed| select(exposed));
    let worst = losses.min_by_key(|loss| loss.recovery_point().map(|point| point.taken_at));
    describe_loss(worst.unwrap_or(&ExpectedLoss::Nothing), now)
}

fn find_drill_result<'a>(exposure: &'a Exposure, name: &DeploymentName) -> Option<&'a DrillResult> {
    exposure.drills.iter().find(|drill| drill.deployment == *name)?.result.as_ref()
}

fn describe_drill(result: Option<&DrillResult>, now: Timestamp) -> String {
    let Some(result) = result else { return "never".to_owned() };
    let verdict = if result.error.is_some() { "failed" } else { "passed" };
    format!("{verdict} {} ago", style::age(now, result.ended_at))
}

/// Groups the volumes in use by their applications. Data whose owner does without backups counts
/// only if the application has no other.
fn group_by_application(exposure: &Exposure) -> BTreeMap<&DeploymentName, Vec<&VolumeExposure>> {
    let mut applications: BTreeMap<_, Vec<_>> = BTreeMap::new();
    for volume in exposure.volumes.iter().filter(|volume| !volume.services.is_empty()) {
        applications.entry(&volume.volume.deployment).or_default().push(volume);
    }

    let is_wanted = |volume: &&VolumeExposure| volume.limit != Some(ProtectionLimit::Off);
    for volumes in applications.values_mut() {
        if volumes.iter().any(is_wanted) {
            volumes.retain(is_wanted);
        }
    }
    applications
}

/// Prints a row for each application and one for the cluster, and then what backups leave out.
pub(crate) fn print(exposure: &Exposure, out: &mut Output) -> Result<(), Error> {
    let now = out.now();
    out.result(exposure, |out| {
        let mut table =
            Table::new(&["APPLICATION", "LOST WITH ITS NODE", "LOST WITH ALL NODES", "LAST DRILL"]);
        for (name, volumes) in group_by_application(exposure) {
            table.row([
                name.as_str().into(),
                describe_worst(&volumes, |exposed| &exposed.if_node_lost, now).into(),
                describe_worst(&volumes, |exposed| &exposed.if_all_lost, now).into(),
                describe_drill(find_drill_result(exposure, name), now).into(),
            ]);
        }
        table.row([
            "(cluster state)".into(),
            describe_loss(&exposure.cluster.if_node_lost, now).into(),
            describe_loss(&exposure.cluster.if_all_lost, now).into(),
            "".into(),
        ]);
        let table = table.render(out);
        out.text(&table)
    })?;
    out.flush()?;

    let mut left_out = BTreeSet::new();
    for volume in exposure.volumes.iter().filter(|volume| !volume.services.is_empty()) {
        left_out.extend(volume.limit.map(|limit| (&volume.volume.id, limit.explain())));
    }
    for (id, reason) in left_out {
        out.say(&format!("Backups leave out {id}, because {reason}."));
    }
    Ok(())
}

/// Names the volumes that are missing or whose nodes are down, and returns whether an outage is under way.
pub(crate) async fn warn_of_outages(exposure: &Exposure, client: &Client, out: &Output) -> bool {
    let nodes = client.nodes().await.unwrap_or_default().into_iter().map(|summary| summary.node);
    // A node without a leader lists all nodes as down, and that has a warning of its own.
    if out.outdated.is_set() {
        return true;
    }

    let mut has_outage = false;
    for name in nodes.filter(|node| node.condition == NodeCondition::Down).map(|node| node.name) {
        let is_there = |exposed: &&VolumeExposure| exposed.node.as_ref() == Some(&name);
        let volumes =
            exposure.volumes.iter().filter(is_there).map(|exposed| exposed.volume.clone());
        let volumes = VolumeRef::join(&Vec::from_iter(volumes));
        if !volumes.is_empty() {
            has_outage = true;
            out.warn(&format!(
                "{name} is down, and has {volumes}; `jaco status` shows the way back"
            ));
        }
    }

    for volume in client.volume_details(false).await.unwrap_or_default() {
        if volume.state == VolumeState::Missing && !volume.users.is_empty() {
            has_outage = true;
            out.warn(&format!("{} is missing; `jaco problems` shows how to recover it", volume.id));
        }
    }
    has_outage
}

/// Prints the step that helps most, if there is one.
pub(crate) fn suggest_next_step(exposure: &Exposure, out: &Output) {
    let of_volumes = exposure.volumes.iter().filter_map(|volume| volume.next_step);
    let steps: Vec<_> = of_volumes.chain(exposure.cluster.next_step).collect();

    if steps.contains(&ProtectionStep::SetUp) {
        out.say("Next: `jaco protect --to s3://HOST/BUCKET` backs everything up each night.");
    } else if steps.contains(&ProtectionStep::BackUp) {
        out.say("Next: `jaco protect --now` takes the backups that the target lacks.");
    } else if let Some(untried) = exposure.volumes.iter().find(|exposed| {
        let result = find_drill_result(exposure, &exposed.volume.deployment);
        exposed.limit.is_none()
            && !exposed.services.is_empty()
            && result.is_none_or(|result| result.error.is_some())
    }) {
        let name = &untried.volume.deployment;
        out.say(&format!("Next: `jaco protect --drill {name}` tests whether its backups work."));
    }
}
