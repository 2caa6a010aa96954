//! An operator who knows nothing but the remedies.

use jaco_client::{
    DeploymentRestoreOptions, Error, PromoteOptions, RestoreOptions, TaskOptions,
    VolumeBackupOptions,
};
use jaco_engine::testing::cluster::{EPOCH, host_name};
use jaco_model::model::{
    Availability, ClusterProblem, OperatorAction as Action, ProblemKind, Remedy, Span, Timestamp,
};

use super::{
    ReportsRun, is_own,
    project::{DEPLOYMENT, Release},
};
use crate::{
    invariants::{Checked, Violation},
    ledger::select_volumes,
};

impl ReportsRun<'_> {
    /// Runs the first remedy that changes something and has not been tried. Returns whether there
    /// was one.
    pub(super) async fn follow_advice(
        &mut self,
        problems: &[ClusterProblem],
    ) -> Result<bool, Violation> {
        let mut remedies = problems.iter().flat_map(|problem| &problem.remedies);
        let is_new =
            |remedy: &&Remedy| self.own.tried.iter().all(|tried| tried.action != remedy.action);
        let advised = remedies.find(|remedy| !remedy.action.is_inspection() && is_new(remedy));
        let last_resort = self.give_up_foreign_data(problems);
        let Some(remedy) = advised.or(last_resort.as_ref().filter(is_new)) else {
            return Ok(false);
        };

        self.note(format_args!("the operator runs {remedy}"));
        self.own.tried.push(remedy.clone());
        // What the remedies may cost is checked afterwards.
        let affected = problems.iter().flat_map(|problem| &problem.deployments);
        for deployment in affected.map(|name| name.as_str()).chain([DEPLOYMENT]) {
            self.world.ledger.writes.open(select_volumes(deployment));
        }
        match Box::pin(self.perform(remedy)).await {
            Ok(()) => Ok(true),
            Err(error) => Err(Violation {
                invariant: "a remedy is accepted",
                what: format!("{remedy}: {error}"),
            }),
        }
    }

    /// Returns the removal of a lost host on which only other workloads wait. The cluster never
    /// advises to give up data that has no copy.
    fn give_up_foreign_data(&self, problems: &[ClusterProblem]) -> Option<Remedy> {
        let outages = problems.iter().filter(|problem| problem.kind == ProblemKind::NodeDown);
        let mut waiting = outages.flat_map(|problem| &problem.deployments).peekable();
        let site = &self.world.site;
        let lost = site.hosts().find(|at| site.is_listed(*at) && !site.is_reachable(*at))?;
        let node = host_name(lost);

        // A stopped or deleted deployment does not wait for its data.
        let state = site.state();
        let records = state.volume_records().map(|record| &record.volume);
        let mut held = records.filter(|volume| state.node_name(volume.node) == node);
        let mut copies = state.copies().filter(|copy| copy.node == node);
        let has_foreign_data = waiting.peek().is_some()
            || held.any(|volume| !is_own(volume.deployment.as_str()))
            || copies.any(|copy| !is_own(copy.volumes[0].deployment.as_str()));

        let is_last_resort = has_foreign_data && waiting.all(|name| !is_own(name.as_str()));
        is_last_resort.then(|| Remedy::new(Action::AbandonNode { node }, "gives its data up"))
    }

    async fn perform(&mut self, remedy: &Remedy) -> Result<(), Error> {
        let client = self.client();
        let allowed = remedy.allow.iter().copied();
        match &remedy.action {
            Action::Apply { .. } => self.apply(Release::Good(self.own.last_good)).await,
            Action::Restart { deployment, service } => {
                client.restart(deployment, service.as_slice()).await.map(drop)
            }
            Action::Rollback { deployment, revision } => {
                // The revision may be from before a change of the number of replicas.
                let state = self.world.site.state();
                let restored = state.stored_revision(deployment, *revision);
                let web = restored.and_then(|restored| restored.services.get("web"));
                if let Some(web) = web.filter(|_| *deployment == *DEPLOYMENT) {
                    self.own.project.replicas = web.schedule.replicas;
                }
                client.rollback(deployment, Some(*revision)).await.map(drop)
            }
            Action::Run { deployment, service } => {
                let mut options = TaskOptions::default();
                options.detach = true;
                client.create_task(deployment, service, options).await.map(drop)
            }
            Action::Uncordon { node } => {
                client.set_availability(node, Availability::Active, false).await.map(drop)
            }
            Action::AbandonNode { node } => client.remove_node(node, true).await,
            Action::BackUp { volume } => client
                .volume(volume.clone())
                .start_backup(&VolumeBackupOptions::new())
                .await
                .map(drop),
            Action::Promote { volume } => client
                .volume(volume.clone())
                .start_promotion(&PromoteOptions::new())
                .await
                .map(drop),
            Action::Restore { volume } => {
                let options = RestoreOptions::new().with_allowed(allowed);
                client.volume(volume.clone()).start_restore(&options).await.map(drop)
            }
            Action::RestoreLost { deployment } => {
                let options =
                    DeploymentRestoreOptions::new().with_only_lost(true).with_allowed(allowed);
                client.start_deployment_restore(deployment, &options).await.map(drop)
            }
            Action::RemoveCopy { copy } => client.remove_copy(copy.clone()).await,
            other => panic!("no incident calls for `{other}`"),
        }
    }

    /// Checks that the remedies have cost no more than they have announced.
    pub(super) fn check_costs(&self) -> Checked {
        let broken =
            |what| Err(Violation { invariant: "remedies lose no more than they announce", what });

        // A release that the operator has asked to undo is the only one that may be missing.
        let has_rolled_back =
            self.own.tried.iter().any(|tried| matches!(tried.action, Action::Rollback { .. }));
        let oldest = self.own.last_good - u32::from(has_rolled_back && self.own.is_release_suspect);
        for container in self.own.application.list_containers("web") {
            let release = container.release.and_then(|text| text.parse::<u32>().ok());
            if release < Some(oldest) {
                return broken(format!(
                    "release {release:?} runs, and {} is good",
                    self.own.last_good
                ));
            }
        }

        // An announced time is read from the clock of a host.
        let skew = self.world.site.largest_skew();
        for loss in self.own.database.take_losses() {
            let is_announced = |remedy: &Remedy| match read_announced_loss(&remedy.effect) {
                Some(AnnouncedLoss::Period(span)) => {
                    loss.acknowledged - loss.first <= span.to_std() + skew * 2
                }
                Some(AnnouncedLoss::Since(time)) => EPOCH.after(loss.first + skew) >= time,
                None => false,
            };
            if !self.own.tried.iter().any(is_announced) {
                return broken(format!("{loss:?} after {:?}", self.own.tried));
            }
        }
        Ok(())
    }
}

enum AnnouncedLoss {
    Period(Span),
    Since(Timestamp),
}

/// Reads the effect of a remedy as a person would.
fn read_announced_loss(effect: &str) -> Option<AnnouncedLoss> {
    if let Some((_, rest)) = effect.split_once("loses up to ") {
        return rest.split_once(" of writes")?.0.parse().ok().map(AnnouncedLoss::Period);
    }
    let (_, rest) = effect.split_once("loses the writes since ")?;
    rest.split(';').next()?.parse().ok().map(AnnouncedLoss::Since)
}
