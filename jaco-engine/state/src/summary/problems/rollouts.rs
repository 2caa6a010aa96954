//! Finds the problem of a deployment's last rollout, and decides whether to advise a rollback.

use std::time::Duration;

use jaco_model::{
    error::ErrorCode,
    model::{
        Intent, Mode, OperatorAction, ProblemKind, ProblemSubject, Remedy, Replica, RevisionOrigin,
        Rollout, RolloutPhase, ServiceName, Timestamp, units,
    },
};

use super::{Symptom, repos::choose_apply, services::DeploymentCheck};
use crate::state::{StoredService, UndoneUpdate, list_weakened_addresses, was_rolled_back};

/// The time for which a rollout that was rolled back stays a problem.
const ROLLBACK_NOTICE: Duration = Duration::from_hours(24);
/// The time after a rollout within which a new problem is put down to it.
pub(super) const SUSPICION_TIME: Duration = Duration::from_mins(10);

fn has_failed(rollout: &Rollout) -> bool {
    matches!(rollout.phase, RolloutPhase::Paused | RolloutPhase::Failed)
}

impl DeploymentCheck<'_> {
    /// Returns the last rollout if it has changed the revision. A restart has not, so its failure is
    /// reported for its services.
    fn find_update(&self) -> Option<&Rollout> {
        let rollout = self.row.rollout.as_ref()?;
        (rollout.to == self.row.revision && rollout.from != rollout.to).then_some(rollout)
    }

    /// Returns the last update, even if a restart has replaced its rollout since.
    fn recall_update(&self) -> Option<Rollout> {
        if let Some(update) = self.find_update() {
            return Some(update.clone());
        }

        let restart = self.row.rollout.clone()?;
        let applied = self.state.revision_before_scaling(&self.row.name, self.row.revision)?;
        let from =
            self.state.stored_revision(&self.row.name, applied.number.checked_sub(1)?)?.number;
        Some(Rollout { from, started_at: applied.at, ended_at: Some(applied.at), ..restart })
    }

    fn is_restored(&self) -> bool {
        let applied = self.state.revision_before_scaling(&self.row.name, self.row.revision);
        applied.is_some_and(|revision| matches!(revision.origin, RevisionOrigin::AutoRollback(_)))
    }

    pub(super) fn check_rollout(&self) -> Option<Symptom> {
        if self.is_restored() { self.check_undone_update() } else { self.check_failed_update() }
    }

    fn check_undone_update(&self) -> Option<Symptom> {
        let UndoneUpdate { revision, reason } = self.state.find_undone_update(self.row)?;
        let began = self.state.revision_before_scaling(&self.row.name, self.row.revision)?.at;
        let is_old = self.now.since(began).max(began.since(self.now)) >= ROLLBACK_NOTICE;

        let symptom = match self.describe_lost_guards(revision) {
            // The operator may rely on them, so time does not end this.
            Some(lost) => {
                let verdict = "was rolled back, and so were its guards";
                self.describe_failure(revision, verdict, &format!("{reason}; {lost}"), began)
            }
            None if is_old => return None,
            None => self.describe_failure(revision, "was rolled back", &reason, began),
        };
        let undone = self.state.stored_revision(&self.row.name, revision);
        let effect = match undone.and_then(|revision| revision.update.as_ref()) {
            // An apply would install the same images, but without a safety point.
            Some(update) if update.is_abandoned => return Some(symptom),
            Some(_) => "ends this, and keeps the data as it is",
            None => "ends this, once your files are corrected or reverted",
        };
        Some(symptom.with_remedies(self.suggest_apply(effect)))
    }

    /// Says which addresses admit more clients than in a revision that was rolled back.
    fn describe_lost_guards(&self, undone: u64) -> Option<String> {
        let undone = self.state.stored_revision(&self.row.name, undone)?;
        let active = self.state.active_revision(&self.row.name)?;
        let weakened = list_weakened_addresses(&undone.routes, &active.routes);

        let (first, others) = weakened.split_first()?;
        let mut text = format!("more clients are now admitted to {first}");
        if !others.is_empty() {
            text.push_str(&format!(" and {} more", others.len()));
        }
        Some(text)
    }

    fn check_failed_update(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let rollout = self.find_update()?;
        let reason = rollout.reason.as_ref()?;

        // The revision may have come to run after all.
        let is_settled = |replica: &Replica| {
            self.state.is_current(replica) && (replica.is_running() || replica.is_completed())
        };
        let replicas = self.state.replicas_of(name);
        let mut wanted =
            replicas.filter(|replica| replica.intent == Intent::Run && replica.tick.is_none());
        if !has_failed(rollout)
            || wanted.all(|replica| is_settled(replica) || self.state.task(&replica.id).is_some())
        {
            return None;
        }

        let since = rollout.ended_at.unwrap_or(self.now);
        let symptom = self
            .describe_failure(rollout.to, "has failed", reason, since)
            .with_remedies(self.suggest_rollback(rollout))
            .with_remedies(self.suggest_apply("tries again, with your corrected files"));
        Some(symptom)
    }

    fn describe_failure(
        &self,
        revision: u64,
        verdict: &str,
        reason: &str,
        since: Timestamp,
    ) -> Symptom {
        let name = &self.row.name;
        let subject = ProblemSubject::Rollout(name.clone());
        let mut title = format!("Revision {revision} of {name} {verdict}");
        let stored = self.state.stored_revision(name, revision);
        let update = stored.and_then(|revision| revision.update.as_ref());
        let mut remedies = Vec::from_iter(self.suggest_data_rollback());
        remedies.extend(self.suggest_earlier_data_rollback());
        if let Some(update) = update {
            title =
                format!("The update of {name} ({}) has failed", units::join(update.builds.keys()));
            if update.is_abandoned {
                let only = update
                    .builds
                    .keys()
                    .find(|service| self.state.is_excepted_from_updates(name, service));
                remedies.push(
                    self.suggest_update(only.cloned(), "tries again, once the cause is corrected"),
                );
            }
        } else if let Some(commit) = stored.and_then(|revision| revision.commit.as_ref()) {
            title.push_str(&format!(": {commit}"));
        }
        // The code of an error is for scripts.
        let cause = reason.replace(&format!("{}: ", ErrorCode::ContainerExited), "");
        let logs = OperatorAction::ShowLogs { deployment: name.clone(), service: None };
        Symptom::new(ProblemKind::RolloutFailed, subject, title, since)
            .with_remedies(remedies)
            .with_advice(cause, logs)
            .with_output(self.find_replica_with_output(revision))
            .affecting([name])
    }

    /// Returns the subject of the failed rollout that has created a replica, if there is one.
    pub(super) fn find_failed_rollout(&self, replica: &Replica) -> Option<ProblemSubject> {
        let rollout = self.find_update()?;
        let has_created = if self.is_restored() {
            rollout.phase == RolloutPhase::RollingBack && replica.revision == rollout.from
        } else {
            has_failed(rollout) && replica.revision == rollout.to
        };
        has_created.then(|| ProblemSubject::Rollout(self.row.name.clone()))
    }

    /// Finds a replica of a revision whose last output is known, even if it has been removed.
    fn find_replica_with_output(&self, revision: u64) -> Option<&Replica> {
        let name = &self.row.name;
        let replicas = self.state.failed_replicas_of(name).chain(self.state.replicas_of(name));
        replicas
            .map(|replica| &**replica)
            .find(|replica| replica.revision == revision && replica.log_tail.is_some())
    }

    /// Advises to apply the files again. A preview is applied under another name.
    pub(super) fn suggest_apply(&self, effect: &str) -> Option<Remedy> {
        if self.state.preview(&self.row.name).is_some() {
            return None;
        }

        // An image that no node has may be one that only a build delivers.
        let builds = self
            .state
            .replicas_of(&self.row.name)
            .any(|replica| replica.observed.pull_failures > 0);
        Some(Remedy::new(choose_apply(self.state, &self.row.name, builds), effect))
    }

    /// Advises rollbacks for a problem that has begun just after an update. If it concerns one
    /// `service`, the update must have changed it, or it must have data that others can damage.
    pub(super) fn blame_update(
        &self,
        service: Option<&ServiceName>,
        since: Timestamp,
    ) -> Vec<Remedy> {
        let Some(rollout) = &self.recall_update() else {
            // A stop erases the rollout, and an operator who sees an update go wrong may well stop it.
            return Vec::from_iter(self.suggest_recent_safety_point(since));
        };
        let end = rollout.ended_at.unwrap_or(self.now).after(SUSPICION_TIME);
        if !(rollout.started_at..end).contains(&since) {
            return Vec::new();
        }

        let is_changed = service
            .is_none_or(|name| self.list_changed(rollout).any(|(changed, _)| changed == name));
        let mut remedies = Vec::new();
        if is_changed {
            remedies.extend(self.suggest_rollback(rollout));
            remedies.extend(self.suggest_data_rollback());
        } else if service.is_some_and(|name| self.writes_data(name)) {
            // The rollout may be a rollback, days after the safety point was taken.
            remedies.extend(self.suggest_recent_safety_point(since));
        }
        remedies
    }

    fn writes_data(&self, service: &ServiceName) -> bool {
        let name = &self.row.name;
        let Some(planned) = self.state.active_service(name, service) else { return false };
        !self.state.list_written_data(name, service, &planned.schedule).is_empty()
    }

    /// Advises to restore the safety point if a problem began within a day of its update.
    fn suggest_recent_safety_point(&self, since: Timestamp) -> Option<Remedy> {
        let point = self.state.find_safety_point(&self.row.name, None)?;
        let applied = self.state.stored_revision(&self.row.name, point.guarded)?;
        let is_recent = (applied.at..applied.at.after(ROLLBACK_NOTICE)).contains(&since);
        self.suggest_data_rollback().filter(|_| is_recent)
    }

    /// Advises to restore the revision before an update, unless that may not be able to read the
    /// data any more: a migration or a database has been updated too.
    fn suggest_rollback(&self, rollout: &Rollout) -> Option<Remedy> {
        let deployment = &self.row.name;
        let applied = self.state.revision_before_scaling(deployment, self.row.revision)?;
        let may_have_migrated = |(_, new): (_, &StoredService)| {
            let is_migration = new.schedule.mode == Mode::Job && new.schedule.cron.is_none();
            is_migration || !new.schedule.written_data().is_empty()
        };
        if applied.origin != RevisionOrigin::Apply
            || rollout.phase == RolloutPhase::Rolling
            || was_rolled_back(self.state, deployment, rollout.from)
            || self.list_changed(rollout).any(may_have_migrated)
        {
            return None;
        }

        let revision = self.state.stored_revision(deployment, rollout.from)?.number;
        let action = OperatorAction::Rollback { deployment: deployment.clone(), revision };
        Some(Remedy::new(action, "restores the revision that ran before the last update"))
    }

    /// Lists the services that a rollout has added, or has given another container.
    fn list_changed(
        &self,
        rollout: &Rollout,
    ) -> impl Iterator<Item = (&ServiceName, &StoredService)> {
        let name = &self.row.name;
        let before = self.state.stored_revision(name, rollout.from);
        let services =
            self.state.active_revision(name).into_iter().flat_map(|revision| &revision.services);
        services.filter(move |(service, new)| {
            let old = before.and_then(|revision| revision.services.get(*service));
            old.is_none_or(|old| old.container != new.container)
        })
    }
}
