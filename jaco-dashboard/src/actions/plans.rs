//! Describes what an action will do.

use jaco_client::{
    Error, ErrorCode, StatusQuery,
    model::{Mode, NodeName, ServiceSchedule, UpdateOrder, VolumeRef, VolumeState, units},
};
use maud::{Markup, html};

use super::{Action, parse_service, read_move_options, read_restore_options};
use crate::{
    html::{chip, differences},
    visit::{Visit, refuse},
};

#[derive(Default)]
pub(super) struct ActionPlan {
    pub(super) steps: Vec<String>,
    pub(super) details: Markup,
    /// The fields that tie the action to what was shown.
    pub(super) fixed: Vec<(&'static str, String)>,
    pub(super) obstacle: Option<Error>,
}

pub(super) async fn plan(action: Action, visit: &Visit, name: &str) -> Result<ActionPlan, Error> {
    if action == Action::BackUp {
        visit
            .client
            .deployment(&name.split('/').next().unwrap_or_default().parse()?, None, false)
            .await?;
    }
    let steps = match action {
        Action::Drain => return Box::pin(plan_drain(visit, &name.parse()?)).await,
        Action::Move | Action::Restore => return plan_transfer(action, visit, name).await,
        Action::Uncordon => vec![format!("{name} takes new replicas again. Replicas that have left it stay where they are.")],
        Action::BackUp => vec![
            format!("{name} is backed up together with the other volumes of its services, or dumped if jaco.yaml has a `dump` command."),
            "Unless it is a dump, its writers are paused for a moment, or restarted if it has `consistency: stop`.".to_owned(),
            "Older backups are then deleted according to `keep`.".to_owned(),
        ],
        _ => return plan_change(action, visit, name).await,
    };
    Ok(ActionPlan { steps, ..ActionPlan::default() })
}

fn describe_restart(schedule: &ServiceSchedule) -> &'static str {
    match schedule {
        ServiceSchedule { cron: Some(_), .. } => "keeps its schedule",
        ServiceSchedule { mode: Mode::Job, .. } => "is a job, and runs again",
        _ if schedule.update.order == UpdateOrder::StopFirst => {
            "stops each replica before its replacement starts"
        }
        _ => "starts a replacement before it stops each replica",
    }
}

async fn plan_change(action: Action, visit: &Visit, name: &str) -> Result<ActionPlan, Error> {
    let (deployment, only) = parse_service(name)?;
    let current = visit.client.deployment(&deployment, None, false).await?;
    let services: Vec<_> = current
        .document
        .services
        .iter()
        .filter(|(name, _)| only.iter().all(|only| only == *name))
        .map(|(name, (schedule, _))| (name, schedule))
        .collect();
    let (_, first) = services
        .first()
        .ok_or_else(|| refuse(ErrorCode::ServiceNotFound, format!("there is no service {name}")))?;
    let mut plan = ActionPlan {
        fixed: vec![("revision", current.revision.to_string())],
        ..ActionPlan::default()
    };
    let writers = services
        .iter()
        .filter(|(_, schedule)| !schedule.written_data().is_empty())
        .map(|(name, _)| name);
    match action {
        Action::Restart => plan.steps.extend(
            services
                .iter()
                .map(|(name, schedule)| format!("`{name}` {}.", describe_restart(schedule))),
        ),
        Action::Scale => {
            plan.steps.push(format!("{name} has {} now. Missing replicas are started and surplus ones are stopped; the others keep running.", units::count(first.replicas as usize, "replica")));
            plan.steps.extend(writers.map(|name| format!("`{name}` writes to a volume. Several replicas of a database would corrupt its data.")));
            plan.steps
                .push("The next `jaco apply` returns to the number in your files.".to_owned());
            plan.details = html! { label { "Replicas" input type="number" name="replicas" min="0" value=(first.replicas) required; } };
        }
        Action::RollBack => {
            let to = visit.fields.require("to")?;
            let changes = visit.client.diff_revisions(&deployment, current.revision, to).await?;
            plan.steps.push(format!("A new revision restores revision {to} through a rolling update. Your files do not change."));
            let affected = writers.filter(|name| {
                changes.iter().any(|change| change.subject == format!("service {name}"))
            });
            plan.steps.extend(affected.map(|name| format!("`{name}` keeps its current data, which the older version may not be able to read.")));
            plan.details = differences(&changes);
        }
        _ => plan.steps.push(format!(
            "{name} runs once now, with its own command and volumes. Its schedule does not change."
        )),
    }
    Ok(plan)
}

async fn plan_drain(visit: &Visit, node: &NodeName) -> Result<ActionPlan, Error> {
    let query = StatusQuery::default();
    let (_, status, mut volumes) = tokio::try_join!(
        visit.client.node(node),
        visit.client.status(&query),
        visit.client.volume_details(false)
    )?;
    volumes.retain(|volume| volume.summary.node == *node && volume.state == VolumeState::InUse);
    let steps = vec![format!("{node} takes no new replicas until you uncordon it."), "These replicas are replaced on other nodes. If one of them has nowhere to go, nothing changes.".to_owned()];
    let details = html! {
        div { @for replica in status.replicas().filter(|replica| replica.node == *node) { (chip(replica, &replica.id)) } }
        @for volume in &volumes { div.tools { (Action::Move.button(visit, &volume.id)) (volume.id) " ties its services to this node, so move it first." } }
    };
    Ok(ActionPlan { steps, details, ..ActionPlan::default() })
}

async fn plan_transfer(action: Action, visit: &Visit, name: &str) -> Result<ActionPlan, Error> {
    let client = &visit.client;
    let requested = visit.fields.parse::<NodeName>("to")?;
    let mut plan = ActionPlan::default();
    let planned = if action == Action::Move {
        client.volume(name).plan_move(&read_move_options(visit)?).await
    } else {
        client.volume(name).plan_restore(&read_restore_options(visit)?).await
    };
    let nodes = client.nodes().await?;
    let chosen = planned.as_ref().ok().map(|transfer| &transfer.to).or(requested.as_ref());
    plan.details = html! { div { small { "Target node" } nav.periods aria-label="Target node" {
        @for node in nodes.iter().map(|row| &row.node.name) {
            a href=(visit.link_with("to", node.as_str())) aria-current=[(chosen == Some(node)).then_some("true")] { (node) }
        }
    } } };
    let transfer = match planned {
        Err(error)
            if matches!(error.code(), Some(ErrorCode::TransferFailed | ErrorCode::DiskFull)) =>
        {
            return Ok(ActionPlan { obstacle: Some(error), ..plan });
        }
        other => other?,
    };
    let volumes = VolumeRef::join(&transfer.volumes);
    let size = units::bytes(transfer.total_bytes);
    let to = &transfer.to;
    plan.steps.push(match &transfer.backup {
        Some(backup) => format!("{volumes} ({size}) on {to} returns to the backup of {}. Later writes are no longer in it.", backup.taken_at),
        None => format!("{volumes} ({size}) is copied from {} to {to}, with about {} of downtime at the end.", transfer.from, units::span(transfer.expected_downtime.to_std())),
    });
    plan.steps.extend(
        transfer
            .services
            .iter()
            .map(|service| format!("`{service}` is stopped, and started again on {to}.")),
    );
    plan.steps.extend(
        transfer
            .reason
            .iter()
            .map(|warning| format!("Note that {warning}."))
            .chain(["The previous data stays for a week.".to_owned()]),
    );
    plan.fixed.extend(
        transfer
            .backup
            .iter()
            .map(|backup| ("at", backup.taken_at.to_string()))
            .chain([("to", to.to_string())]),
    );
    Ok(plan)
}
