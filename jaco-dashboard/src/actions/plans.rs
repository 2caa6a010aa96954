//! Describes what an action will do.

use jaco_client::{
    ApiError, Error, ErrorCode, Hazard, PromoteOptions, StatusQuery,
    model::{
        DeploymentName, Mode, NodeName, OperatorAction, ServiceName, ServiceSchedule, UpdateOrder,
        VolumeRef, VolumeState, VolumeTransfer, units,
    },
};
use maud::{Markup, html};

use super::{Action, deployment_part, read_move_options, read_restore_options, read_target_node};
use crate::{
    html::{chip, current_if, differences},
    pages::updates::read_updates,
    visit::{ServiceSelection, Visit, if_supported, refuse},
};

/// The contents of the page that asks for confirmation.
#[derive(Default)]
pub(super) struct ActionPlan {
    pub(super) steps: Vec<String>,
    pub(super) details: Markup,
    /// The fields that tie the action to what was shown.
    pub(super) fixed: Vec<(&'static str, String)>,
    /// The action for a dry run. Transfers are described by dry runs of their own.
    request: Option<OperatorAction>,
    /// The reason why the action cannot be confirmed as it is.
    pub(super) obstacle: Option<Error>,
}

impl ActionPlan {
    fn new(request: OperatorAction) -> Self {
        Self { request: Some(request), ..Self::default() }
    }

    fn add_step(&mut self, step: impl Into<String>) {
        self.steps.push(step.into());
    }
}

pub(super) async fn plan(action: Action, visit: &Visit, name: &str) -> Result<ActionPlan, Error> {
    let mut plan = Box::pin(describe(action, visit, name)).await?;
    let Some(request) = &plan.request else { return Ok(plan) };

    match if_supported(visit.client.dry_run(request).await) {
        Ok(warnings) => {
            for warning in warnings.unwrap_or_default() {
                match Hazard::from_warning(&warning) {
                    Some(hazard) => plan.obstacle = Some(refuse_hazard(hazard, &warning.message)),
                    None => plan.steps.push(format!("Note that {}.", warning.message)),
                }
            }
        }
        Err(error) if error.is_transient() && error.code() != Some(ErrorCode::NoLeader) => {
            return Err(error);
        }
        Err(error) => plan.obstacle = Some(error),
    }
    Ok(plan)
}

/// Data must not be put at risk with one click.
fn refuse_hazard(hazard: Hazard, description: &str) -> Error {
    let hint = format!("only the command line accepts this, with `--allow {hazard}`");
    ApiError::new(ErrorCode::ConfirmationRequired, description).with("hint", hint).into()
}

async fn describe(action: Action, visit: &Visit, name: &str) -> Result<ActionPlan, Error> {
    let client = &visit.client;

    match action {
        Action::Restart => Ok(SelectedServices::read(visit, name).await?.plan_restart()),
        Action::Scale => Ok(SelectedServices::read(visit, name).await?.plan_scale(name)),
        Action::RollBack => SelectedServices::read(visit, name).await?.plan_rollback(visit).await,
        Action::Update => Ok(SelectedServices::read(visit, name).await?.plan_update(name)),
        Action::RollBackWithData => {
            SelectedServices::read(visit, name).await?.plan_data_rollback(visit).await
        }
        Action::Run => Ok(SelectedServices::read(visit, name).await?.plan_run(name)),
        Action::EndMaintenance => Ok(plan_end_of_maintenance(name.parse()?)),
        Action::Drain => Box::pin(plan_drain(visit, &name.parse()?)).await,
        Action::Uncordon => Ok(plan_uncordon(name.parse()?)),
        Action::BackUp => plan_backup(visit, name).await,
        Action::Move => {
            let dry_run = client.volume(name).plan_move(&read_move_options(visit)?).await;
            plan_transfer(visit, dry_run).await
        }
        Action::Restore => {
            let dry_run = client.volume(name).plan_restore(&read_restore_options(visit)?).await;
            plan_transfer(visit, dry_run).await
        }
        Action::Promote => {
            let transfer = client.volume(name).plan_promotion(&PromoteOptions::new()).await?;
            Ok(describe_promotion(&transfer))
        }
    }
}

/// The services that an action concerns, in the current revision. There is at least one.
struct SelectedServices {
    deployment: DeploymentName,
    /// `None` if all services are selected.
    service: Option<ServiceName>,
    revision: u64,
    services: Vec<(ServiceName, ServiceSchedule)>,
}

impl SelectedServices {
    async fn read(visit: &Visit, name: &str) -> Result<Self, Error> {
        let selection = ServiceSelection::parse(name)?;
        let current = visit.client.deployment(&selection.deployment, None, false).await?;

        let mut services = Vec::new();
        for (service, (schedule, _)) in current.document.services {
            if selection.includes(&service) {
                services.push((service, schedule));
            }
        }
        if services.is_empty() {
            return Err(refuse(ErrorCode::ServiceNotFound, format!("there is no service {name}")));
        }

        let ServiceSelection { deployment, service } = selection;
        Ok(Self { deployment, service, revision: current.revision, services })
    }

    /// Returns an empty plan that is valid only for the current revision.
    fn begin_plan(&self, request: OperatorAction) -> ActionPlan {
        let fixed = vec![("revision", self.revision.to_string())];
        ActionPlan { fixed, ..ActionPlan::new(request) }
    }

    /// Lists the services that write to volumes.
    fn list_writers(&self) -> impl Iterator<Item = &ServiceName> {
        let writers = self.services.iter().filter(|(_, s)| !s.written_data().is_empty());
        writers.map(|(name, _)| name)
    }

    fn plan_restart(&self) -> ActionPlan {
        let mut plan = self.begin_plan(OperatorAction::Restart {
            deployment: self.deployment.clone(),
            service: self.service.clone(),
        });
        for (name, schedule) in &self.services {
            plan.add_step(format!("`{name}` {}.", describe_restart(schedule)));
        }
        plan
    }

    fn plan_scale(&self, name: &str) -> ActionPlan {
        let (service, schedule) = &self.services[0];
        // The user has yet to choose the number.
        let mut plan = self.begin_plan(OperatorAction::Scale {
            deployment: self.deployment.clone(),
            service: service.clone(),
            replicas: schedule.replicas,
        });

        plan.add_step(format!(
            "{name} has {} now. Missing replicas are started and surplus ones are stopped; \
             the others keep running.",
            units::count(schedule.replicas as usize, "replica")
        ));
        for writer in self.list_writers() {
            plan.add_step(format!(
                "`{writer}` writes to a volume. \
                 Several replicas of a database would corrupt its data."
            ));
        }
        plan.add_step("The next `jaco apply` returns to the number in your files.");

        plan.details = html! {
            label {
                "Replicas"
                input type="number" name="replicas" min="0" value=(schedule.replicas) required;
            }
        };
        plan
    }

    async fn plan_rollback(&self, visit: &Visit) -> Result<ActionPlan, Error> {
        let to = visit.fields.require("to")?;
        let changes = visit.client.diff_revisions(&self.deployment, self.revision, to).await?;
        let changed: Vec<_> = changes.iter().filter_map(|change| change.service()).collect();

        let deployment = self.deployment.clone();
        let mut plan = self.begin_plan(OperatorAction::Rollback { deployment, revision: to });
        plan.add_step(format!(
            "A new revision restores revision {to} through a rolling update. \
             Your files do not change."
        ));
        for writer in self.list_writers().filter(|writer| changed.contains(writer)) {
            plan.add_step(format!(
                "`{writer}` keeps its current data, \
                 which the older version may not be able to read."
            ));
        }

        plan.details = differences(&changes);
        Ok(plan)
    }

    fn plan_update(&self, name: &str) -> ActionPlan {
        let deployment = &self.deployment;
        let mut plan = self.begin_plan(OperatorAction::Update {
            deployment: deployment.clone(),
            service: self.service.clone(),
        });
        plan.add_step(format!(
            "The data of {deployment} is copied into a safety point. \
             If that fails, nothing is updated."
        ));
        plan.add_step(format!(
            "{name} gets the images to which its tags point now, through a rolling update. \
             Services with the same image are updated together."
        ));
        for writer in self.list_writers() {
            plan.add_step(format!(
                "If `{writer}` gets a newer image, it is unavailable while it restarts."
            ));
        }
        plan
    }

    async fn plan_data_rollback(&self, visit: &Visit) -> Result<ActionPlan, Error> {
        let revision = visit.fields.parse("to")?;
        let deployment = self.deployment.clone();
        let mut plan = self.begin_plan(OperatorAction::RollbackWithData { deployment, revision });

        // Without such a safety point, the dry run explains the refusal.
        let points = read_updates(visit, &self.deployment).await?.safety_points;
        let chosen =
            points.iter().find(|own| revision.map_or(own.is_default, |to| own.revision == to));
        let Some(point) = chosen else { return Ok(plan) };

        plan.add_step(format!(
            "Revision {} is restored, with the data that {} had {}.",
            point.revision,
            units::join(&point.volumes),
            point.taken_at
        ));
        plan.add_step("All later writes are set aside, and kept until you delete them.");
        plan.add_step("Clients get the maintenance page until the data is back.");
        let changes =
            visit.client.diff_revisions(&self.deployment, self.revision, point.revision).await?;
        if !changes.is_empty() {
            plan.details = differences(&changes);
        }
        Ok(plan)
    }

    fn plan_run(&self, name: &str) -> ActionPlan {
        let mut plan = self.begin_plan(OperatorAction::Run {
            deployment: self.deployment.clone(),
            service: self.services[0].0.clone(),
        });
        plan.add_step(format!(
            "{name} runs once now, with its own command and volumes. Its schedule does not change."
        ));
        plan
    }
}

fn describe_restart(schedule: &ServiceSchedule) -> &'static str {
    if schedule.cron.is_some() {
        "keeps its schedule"
    } else if schedule.mode == Mode::Job {
        "is a job, and runs again"
    } else if schedule.update.order == UpdateOrder::StopFirst {
        "stops each replica before its replacement starts"
    } else {
        "starts a replacement before it stops each replica"
    }
}

async fn plan_drain(visit: &Visit, node: &NodeName) -> Result<ActionPlan, Error> {
    // The first call fails if there is no such node.
    let query = StatusQuery::default();
    let (_, status, mut volumes) = tokio::try_join!(
        visit.client.node(node),
        visit.client.status(&query),
        visit.client.volume_details(false)
    )?;
    volumes.retain(|volume| volume.summary.node == *node && volume.state == VolumeState::InUse);

    let mut plan = ActionPlan::new(OperatorAction::Drain { node: node.clone() });
    plan.add_step(format!("{node} takes no new replicas until you uncordon it."));
    plan.add_step("These replicas are replaced on other nodes.");

    plan.details = html! {
        div {
            @for replica in status.replicas().filter(|replica| replica.node == *node) {
                (chip(replica, &replica.id))
            }
        }
        @for volume in &volumes {
            div.tools {
                (Action::Move.button(visit, &volume.id))
                (volume.id) " ties its services to this node, so move it first."
            }
        }
    };
    Ok(plan)
}

fn plan_end_of_maintenance(deployment: DeploymentName) -> ActionPlan {
    let step = format!("The clients of {deployment} reach its services again.");
    let mut plan = ActionPlan::new(OperatorAction::EndMaintenance { deployment });
    plan.add_step(step);
    plan
}

fn plan_uncordon(node: NodeName) -> ActionPlan {
    let mut plan = ActionPlan::new(OperatorAction::Uncordon { node: node.clone() });
    plan.add_step(format!(
        "{node} takes new replicas again. Replicas that have left it stay where they are."
    ));
    plan
}

async fn plan_backup(visit: &Visit, volume: &str) -> Result<ActionPlan, Error> {
    // A node before 0.1.3 has no dry run, so this checks that the user may see the deployment.
    visit.client.deployment(&deployment_part(volume).parse()?, None, false).await?;

    let mut plan = ActionPlan::new(OperatorAction::BackUp { volume: volume.into() });
    plan.add_step(format!(
        "{volume} is backed up together with the other volumes of its services, \
         or dumped if jaco.yaml has a `dump` command."
    ));
    plan.add_step(
        "Unless it is a dump, its writers are paused for a moment, \
         or restarted if it has `consistency: stop`.",
    );
    plan.add_step("Older backups are then deleted according to `keep`.");
    Ok(plan)
}

/// Describes a move or a restore by the result of its dry run.
async fn plan_transfer(
    visit: &Visit,
    dry_run: Result<VolumeTransfer, Error>,
) -> Result<ActionPlan, Error> {
    let target = match &dry_run {
        Ok(transfer) => Some(transfer.to.clone()),
        Err(_) => read_target_node(visit)?,
    };
    let details = render_node_choice(visit, target.as_ref()).await?;

    match dry_run {
        Ok(transfer) => Ok(ActionPlan { details, ..describe_transfer(&transfer) }),
        // Another node may be able to take the volume, so the choice stays on the page.
        Err(error)
            if matches!(error.code(), Some(ErrorCode::TransferFailed | ErrorCode::DiskFull)) =>
        {
            Ok(ActionPlan { details, obstacle: Some(error), ..ActionPlan::default() })
        }
        Err(error) => Err(error),
    }
}

async fn render_node_choice(visit: &Visit, chosen: Option<&NodeName>) -> Result<Markup, Error> {
    let nodes = visit.client.nodes().await?;

    Ok(html! {
        div {
            small { "Target node" }
            nav.periods aria-label="Target node" {
                @for node in nodes.iter().map(|row| &row.node.name) {
                    @let url = visit.link_with("to", node.as_str());
                    a href=(url) aria-current=[current_if(chosen == Some(node))] { (node) }
                }
            }
        }
    })
}

fn describe_promotion(transfer: &VolumeTransfer) -> ActionPlan {
    let volumes = VolumeRef::join(&transfer.volumes);
    let VolumeTransfer { from, to, .. } = transfer;
    let mut plan = ActionPlan::default();

    plan.add_step(format!("The copy of {volumes} on {to} replaces the data on {from}."));
    if let Some(loss) = &transfer.reason {
        plan.add_step(format!("Note that {loss}."));
    }
    for service in &transfer.services {
        plan.add_step(format!("`{service}` starts on {to}."));
    }
    plan.add_step(format!(
        "Unless the volume has `failover`, make sure that {from} is off. \
         A host that is only cut off keeps running its containers."
    ));
    plan.add_step(format!("If {from} returns, its data is kept as a diverged copy."));
    plan
}

fn describe_transfer(transfer: &VolumeTransfer) -> ActionPlan {
    let volumes = VolumeRef::join(&transfer.volumes);
    let size = units::bytes(transfer.total_bytes);
    let to = &transfer.to;
    let mut plan = ActionPlan::default();

    plan.add_step(match &transfer.backup {
        Some(backup) => format!(
            "{volumes} ({size}) on {to} returns to the backup of {}. \
             Later writes are no longer in it.",
            backup.taken_at
        ),
        None => format!(
            "{volumes} ({size}) is copied from {} to {to}, with about {} of downtime at the end.",
            transfer.from,
            units::span(transfer.expected_downtime.to_std())
        ),
    });
    for service in &transfer.services {
        plan.add_step(format!("`{service}` is stopped, and started again on {to}."));
    }
    if let Some(warning) = &transfer.reason {
        plan.add_step(format!("Note that {warning}."));
    }
    plan.add_step("The previous data stays for a week.");

    // Without these, the cluster might choose a newer backup or another node than the page shows.
    if let Some(backup) = &transfer.backup {
        plan.fixed.push(("at", backup.taken_at.to_string()));
    }
    plan.fixed.push(("to", to.to_string()));

    plan
}
