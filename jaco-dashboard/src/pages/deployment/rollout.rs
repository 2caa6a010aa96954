//! Shows the progress of a rollout, with the old and the new replicas side by side.

use jaco_client::model::{
    DeploymentState, ReplicaState, ReplicaStatus, RolloutPhase, RolloutStatus, ServiceStatus,
};
use maud::{Html, html};

use super::{DeploymentView, render_replica};
use crate::html::note;

impl DeploymentView<'_> {
    pub(super) fn render_rollout(&self) -> Html {
        let Some(rollout) = &self.row.rollout else {
            return html! {};
        };
        if matches!(rollout.phase, RolloutPhase::Completed | RolloutPhase::Failed) {
            return html! {};
        }

        let mut services = Vec::from_iter(&self.row.services);
        services.retain(|service| self.takes_part(service, rollout));

        let desired: u32 = services.iter().map(|service| service.desired).sum();
        let updated: u32 =
            services.iter().map(|service| service.updated.min(service.desired)).sum();

        let service_reason = services.iter().find_map(|service| service.reason.as_ref());
        let reason = rollout.reason.as_ref().or(service_reason);

        let replicas = services.iter().flat_map(|service| self.list_replicas(service));
        let (new, old): (Vec<_>, Vec<_>) = replicas.partition(|replica| is_new(replica, rollout));
        // In a restart, the old replicas have the current revision too.
        let updated = updated.min(new.len() as u32);

        html! {
            h2 { "Rollout" }
            div.card.stack {
                div.heading {
                    b { (updated) " of " (desired) " replicas updated" }
                    progress.busy max=(desired) value=(updated) aria-label="Rollout" {}
                }
                (note(reason))
                div.sides {
                    (render_side("Old", rollout.from, &old))
                    (render_side("New", rollout.to, &new))
                }
            }
        }
    }

    /// Returns whether a rollout replaces the replicas of a service, or has replaced them.
    fn takes_part(&self, service: &ServiceStatus, rollout: &RolloutStatus) -> bool {
        // A scheduled service changes with its next run.
        if service.cron.is_some() {
            return false;
        }

        service.updated < service.desired
            || service.state == DeploymentState::Updating
            || self.list_replicas(service).any(|replica| replica.revision == rollout.to)
    }
}

fn is_new(replica: &ReplicaStatus, rollout: &RolloutStatus) -> bool {
    // A restart replaces replicas within one revision, so only their states tell them apart.
    let is_restart = rollout.from == rollout.to;
    if is_restart && matches!(replica.state, ReplicaState::Updating | ReplicaState::Stopping) {
        return false;
    }

    replica.revision == rollout.to
}

fn render_side(label: &str, revision: u64, replicas: &[&ReplicaStatus]) -> Html {
    html! {
        div {
            small { (label) ": revision " (revision) }
            @for replica in replicas { (render_replica(replica)) }
        }
    }
}
