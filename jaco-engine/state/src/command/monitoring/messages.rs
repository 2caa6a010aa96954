//! Decides which targets get a message, and queues it for them.

use jaco_model::{
    error::ErrorCode,
    model::{
        AuditType, ClusterProblem, DeployNotice, DeploymentName, Notification, NotificationKind,
        QueuedMessage, Timestamp,
    },
};

use crate::{
    command::rejection::Rejection,
    state::{MonitoringState, StoredTarget, Transaction, covers, payload},
    summary::problems::find_recovered_deployment,
};

const MAX_TARGETS: usize = 20;
/// A target that stays unreachable loses its oldest messages.
const MAX_PENDING: usize = 200;
/// The number of URLs that the message about a deploy lists.
const MAX_URLS: usize = 5;

impl StoredTarget {
    fn queue(&mut self, message: impl Into<QueuedMessage>) {
        if self.kind != NotificationKind::Heartbeat {
            self.outbox.push_back(message.into());
        }
        self.outbox.drain(..self.outbox.len().saturating_sub(MAX_PENDING));
    }

    /// Returns whether a problem passes its filter.
    #[must_use]
    pub fn accepts(&self, problem: &ClusterProblem) -> bool {
        let filter = &self.filter;
        let is_covered = |name: &DeploymentName| covers(&filter.deployments, name.as_str());
        (filter.deployments.is_empty() || problem.deployments.iter().any(is_covered))
            && (problem.is_critical || !filter.critical_only)
            && (filter.previews || !problem.is_preview)
    }

    fn queue_problem(&mut self, problem: &ClusterProblem, is_resolved: bool, at: Timestamp) {
        if !self.accepts(problem) {
            return;
        }

        // A team must not be advised to give up the writes of another.
        let mut problem = problem.clone();
        problem.remedies.retain(|remedy| {
            let recovered = find_recovered_deployment(&remedy.action);
            recovered.is_none_or(|name| covers(&self.filter.deployments, name))
        });
        self.queue(Notification { at, is_resolved, problem });
    }
}

impl MonitoringState {
    /// Sends a problem to the targets that have not got it yet. If it has been announced before,
    /// these are the ones that it reaches by having become critical, or by affecting more deployments.
    pub(super) fn announce(&mut self, problem: &ClusterProblem, at: Timestamp) {
        if self.targets.is_empty() {
            return;
        }

        let earlier = self.replace_announced(problem);
        for target in self.targets.values_mut() {
            if !earlier.as_ref().is_some_and(|earlier| target.accepts(earlier)) {
                target.queue_problem(&self.announced[&problem.id], false, at);
            }
        }
    }

    /// Sends a new version of an announced problem to all of its targets.
    pub(super) fn correct(&mut self, problem: &ClusterProblem, at: Timestamp) {
        if self.announced.contains_key(&problem.id) {
            self.replace_announced(problem);
            self.remind(&problem.id, at);
        }
    }

    /// Stores a problem as announced, and returns its earlier version.
    fn replace_announced(&mut self, problem: &ClusterProblem) -> Option<ClusterProblem> {
        let mut problem = problem.clone();

        // The resolution must reach every target that got either version.
        if let Some(earlier) = self.announced.get(&problem.id) {
            problem.is_critical |= earlier.is_critical;
            problem.deployments.extend(earlier.deployments.iter().cloned());
        }
        self.announced.insert(problem.id.clone(), problem)
    }

    /// Sends an announced problem again, unless it is about to be closed.
    pub(super) fn remind(&mut self, id: &str, at: Timestamp) {
        let is_ending =
            |problem: &ClusterProblem| problem.recovered_at.or(problem.ended_at).is_some();
        if self.find_open(id).is_some_and(is_ending) {
            return;
        }
        let Some(problem) = self.announced.get(id) else { return };
        for target in self.targets.values_mut() {
            target.queue_problem(problem, false, at);
        }
    }

    /// Tells the targets that have got a problem that it is over. `record` has the time of its end.
    pub(super) fn resolve(&mut self, id: &str, record: Option<&ClusterProblem>, at: Timestamp) {
        let Some(mut problem) = self.announced.remove(id) else { return };
        problem.remedies.clear();
        problem.recovered_at = record.and_then(|record| record.recovered_at);
        problem.ended_at = record.and_then(|record| record.ended_at);

        for target in self.targets.values_mut() {
            target.queue_problem(&problem, true, at);
        }
    }
}

/// Sends the message that the last applied revision of a deployment runs.
pub(super) fn announce_deploy(tx: &mut Transaction<'_>, name: &DeploymentName, number: u64) {
    let view = tx.view();
    let Some(revision) = view.stored_revision(name, number).cloned() else { return };
    let is_preview = view.preview(name).is_some();

    let mut notified = view.monitoring().notified_deploys.clone();
    notified.retain(|name, _| view.deployment(name).is_some());
    if notified.insert(name.clone(), revision.at) == Some(revision.at) {
        return;
    }

    let notice = DeployNotice {
        at: tx.at(),
        deployment: name.clone(),
        revision: number,
        author: revision.actor.identity.to_string(),
        commit: revision.commit.clone(),
        urls: revision.routes.iter().take(MAX_URLS).map(|route| route.url()).collect(),
    };
    let state = tx.edit_monitoring();
    state.notified_deploys = notified;
    for target in state.targets.values_mut() {
        let filter = &target.filter;
        let is_covered = covers(&filter.deployments, name.as_str());
        if filter.deploys && is_covered && (filter.previews || !is_preview) {
            target.queue(QueuedMessage::Deploy(notice.clone()));
        }
    }
}

pub(super) fn set_target(
    tx: &mut Transaction<'_>,
    name: &str,
    new: Option<StoredTarget>,
) -> Result<(), Rejection> {
    let at = tx.at();
    let wanted_deploys = tx.view().monitoring().wants_deploys();
    let state = tx.edit_monitoring();
    let audit_type = match new {
        Some(_) => AuditType::NotificationTargetAdd,
        None => AuditType::NotificationTargetRemove,
    };

    let refuse = |message| Err(Rejection::new(ErrorCode::ValidationFailed, message));
    match (state.targets.remove(name), new) {
        (None, None) => return refuse(format!("there is no notification target {name}")),
        (None, Some(_)) if state.targets.len() >= MAX_TARGETS => {
            return refuse(format!("a cluster has at most {MAX_TARGETS} notification targets"));
        }
        (old, Some(mut new)) => {
            for message in old.iter().flat_map(|old| &old.outbox) {
                new.queue(message.clone());
            }
            for problem in state.announced.values() {
                let is_known = old.as_ref().is_some_and(|old| old.accepts(problem));
                if !is_known && !state.silences.contains_key(&problem.id) {
                    new.queue_problem(problem, false, at);
                }
            }
            state.targets.insert(name.to_owned(), new);
        }
        (Some(_), None) => state.announced.retain(|_, _| !state.targets.is_empty()),
    }

    if state.wants_deploys() != wanted_deploys {
        forget_earlier_deploys(tx);
    }
    tx.audit(audit_type, payload([("target", name.to_owned())]));
    Ok(())
}

/// Keeps the revisions that exist from being announced to the first target that wants deploys.
fn forget_earlier_deploys(tx: &mut Transaction<'_>) {
    let view = tx.view();
    let deployments = view.deployments().filter(|_| view.monitoring().wants_deploys());
    let deployed = deployments.filter_map(|row| {
        Some((row.name.clone(), view.revision_before_scaling(&row.name, row.revision)?.at))
    });
    let deployed = deployed.collect();
    tx.edit_monitoring().notified_deploys = deployed;
}
