//! Ends the wait of the replicas that lack an image which has just been delivered. Their nodes would
//! try again only after a delay that has grown with each failure.

use jaco_model::model::{Actor, Intent, Replica};
use jaco_state::command::{Action, Command, Reconcile};

use crate::{admission::unpin, rpc::Membership};

/// Returns a reference without its registry and its namespace, which have several spellings.
fn shorten(image: &str) -> &str {
    let name = unpin(image).rsplit('/').next().unwrap_or_default();
    name.strip_suffix(":latest").unwrap_or(name)
}

pub(super) async fn retry_replicas(membership: &Membership, image: &str) {
    let state = membership.state.newest();
    let is_waiting = |replica: &Replica| {
        let own = state.service_of_replica(replica).map(|service| shorten(&service.schedule.image));
        // Runs and tasks never get a second container.
        replica.observed.pull_failures > 0
            && (replica.intent, replica.tick) == (Intent::Run, None)
            && state.task(&replica.id).is_none()
            && state.is_current(replica)
            && own == Some(shorten(image))
    };

    for row in state.deployments() {
        let waiting = state.replicas_of(&row.name).filter(|replica| is_waiting(replica));
        let actions: Vec<_> =
            waiting.map(|replica| Action::Advance { replica: replica.id.clone() }).collect();
        if actions.is_empty() {
            continue;
        }

        let deployment = row.name.clone();
        tracing::info!(%deployment, image, "retrying the replicas that wait for a delivered image");
        let batch = Reconcile { deployment, version: row.version, actions };
        let actor = Actor::system(Some(membership.name.clone()));
        if let Err(error) =
            membership.submitter.submit(actor, None, Command::Reconcile(batch)).await
        {
            tracing::debug!(%error, "cannot retry the replicas; their nodes do so later");
        }
    }
}
