//! Describes what an action will do.

use jaco_client::{
    ApiError, Error, ErrorCode, Hazard, PromoteOptions,
    model::{
        DeploymentName, Mode, OperatorAction, ServiceDefinition, ServiceName, UpdateOrder, units,
    },
};
use maud::{Html, html};

use super::{
    Action, drains, modes, read_move_options, read_restore_options,
    volumes::{self, describe_promotion, plan_backup, plan_transfer},
};
use crate::{
    html::differences,
    pages::updates::read_updates,
    visit::{ServiceSelection, Visit, refuse},
};

/// The contents of the page that asks for confirmation.
#[derive(Default)]
pub(super) struct ActionPlan {
    pub(super) steps: Vec<String>,
    pub(super) details: Html,
    /// The fields that tie the action to what was shown.
    pub(super) fixed: Vec<(&'static str, String)>,
    /// The action for a dry run. Transfers are described by dry runs of their own.
    pub(super) request: Option<OperatorAction>,
    /// The reason why the action cannot be confirmed as it is.
    pub(super) obstacle: Option<Error>,
}

impl ActionPlan {
    pub(super) fn new(request: OperatorAction) -> Self {
        Self { request: Some(request), ..Self::default() }
    }

    pub(super) fn with_step(mut self, step: impl Into<String>) -> Self {
        self.add_step(step);
        self
    }

    pub(super) fn add_step(&mut self, step: impl Into<String>) {
        self.steps.push(step.into());
    }
}

pub(super) async fn plan(action: Action, visit: &Visit, name: &str) -> Result<ActionPlan, Error> {
    let mut plan = Box::pin(describe(action, visit, name)).await?;
    let Some(request) = &plan.request else { return Ok(plan) };

    match visit.client.dry_run(request).await {
        Ok(warnings) => {
            for warning in warnings {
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
        Action::Stop => Ok(modes::plan_stop(name.parse()?)),
        Action::Start => Ok(modes::plan_start(name.parse()?)),
        Action::BeginMaintenance => Ok(modes::plan_maintenance(name.parse()?)),
        Action::EndMaintenance => Ok(modes::plan_end_of_maintenance(name.parse()?)),
        Action::ExtendPreview => modes::plan_extension(visit, name.parse()?).await,
        Action::DeletePreview => modes::plan_deletion(visit, name.parse()?).await,
        Action::SyncRepo => Ok(modes::plan_sync(name.parse()?)),
        Action::Silence => Ok(modes::plan_silence(name)),
        Action::Unsilence => {
            Ok(ActionPlan::new(OperatorAction::Silence { problem: name.to_owned() })
                .with_step("The targets hear of this problem again."))
        }
        Action::TestTarget => {
            Ok(ActionPlan::new(OperatorAction::TestNotification { target: name.to_owned() })
                .with_step(format!("{name} gets a test message.")))
        }
        Action::TestBackupTarget => Ok(ActionPlan::new(OperatorAction::TestBackupTarget)
            .with_step("Every node that is up tries the targets of backups.")),
        Action::Drain => Box::pin(drains::plan_drain(visit, &name.parse()?)).await,
        Action::DrainWithData => Box::pin(drains::plan_evacuation(visit, &name.parse()?)).await,
        Action::Uncordon => Ok(drains::plan_uncordon(name.parse()?)),
        Action::RestoreLost => volumes::plan_recovery(visit, name.parse()?).await,
        Action::Undelete => Ok(volumes::plan_undelete(name, visit.fields.text("copy"))),
        Action::Drill => Ok(volumes::plan_drill(name.parse()?)),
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
    services: Vec<(ServiceName, ServiceDefinition)>,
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
        let chosen = points
            .iter()
            .find(|point| revision.map_or(point.is_default, |to| point.revision == to));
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

fn describe_restart(schedule: &ServiceDefinition) -> &'static str {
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
