//! Reports the listeners that this node cannot open to the replicated state.

use std::{sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::model::{Actor, NodeId};
use jaco_raft::retry::Backoff;
use jaco_state::{
    command::{Command, UpdateNode},
    state::{ClosedListeners, State},
};
use tokio::sync::watch;

use super::served::ListenerErrors;

/// Submits the closed listeners whenever they differ from those in the state, until the state machine stops.
pub(super) async fn report_closed_listeners(
    membership: Arc<Membership>,
    mut listeners: watch::Receiver<ListenerErrors>,
) {
    let mut state = membership.state.subscribe();
    let mut backoff = Backoff::new(Duration::from_secs(1), Duration::from_secs(30));
    loop {
        let newest = state.newest();
        let closed = changed_listeners(&newest, membership.id, &listeners.borrow_and_update());
        if let Some(closed) = closed {
            let actor = Actor::system(Some(membership.name.clone()));
            let command = Command::UpdateNode(UpdateNode {
                node: membership.id,
                facts: None,
                condition: None,
                closed_listeners: Some(closed),
            });
            if let Err(error) = membership.submitter.submit(actor, None, command).await {
                tracing::warn!(%error, "cannot report the ports that are in use; trying again");
                tokio::time::sleep(backoff.pause()).await;
                continue;
            }
            backoff.reset();
        }
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            Ok(()) = listeners.changed() => {}
        }
    }
}

/// Returns the closed listeners if the state has others. Returns `None` while a member could not read them. Pure.
fn changed_listeners(
    state: &State,
    node: NodeId,
    listeners: &ListenerErrors,
) -> Option<ClosedListeners> {
    let closed = listeners.iter().filter_map(|(name, why)| Some((name.clone(), why.clone()?)));
    let closed: ClosedListeners = closed.collect();
    let is_known = match state.closed_listeners_of(node) {
        Some(known) => *known == closed,
        None => closed.is_empty(),
    };
    let is_due = !is_known && state.node(node).is_some();
    is_due.then_some(closed)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::builders::Scenario;

    #[test]
    fn only_changes_are_reported() {
        let mut s = Scenario::new();
        let node = NodeId(1);
        let open = ListenerErrors::from([("http".to_owned(), None)]);
        let mut taken = open.clone();
        taken.insert("2200/tcp".to_owned(), Some("in use".to_owned()));
        let closed = ClosedListeners::from([("2200/tcp".to_owned(), "in use".to_owned())]);
        assert_eq!(changed_listeners(&s.state, node, &open), None);
        assert_eq!(changed_listeners(&s.state, node, &taken), Some(closed.clone()));
        let closed_listeners = Some(closed);
        s.run(Command::UpdateNode(UpdateNode {
            node,
            facts: None,
            condition: None,
            closed_listeners,
        }));
        assert_eq!(changed_listeners(&s.state, node, &taken), None);
        assert_eq!(changed_listeners(&s.state, node, &open), Some(ClosedListeners::new()));
    }
}
