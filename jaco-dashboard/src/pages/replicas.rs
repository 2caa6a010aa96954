//! Lists replicas with their ages and restarts.

use jaco_client::model::{ReplicaId, ReplicaState, ReplicaStatus};
use maud::{Html, html};

use crate::{
    html::{current_badge, explain_link, note, plain, table, time},
    visit::{Visit, link_to},
};

pub(super) fn render_replicas<'a>(
    visit: &Visit,
    replicas: impl Iterator<Item = &'a ReplicaStatus>,
) -> Html {
    let rows = replicas.map(|replica| list_replica(visit, replica));
    table(
        ["Replica", "State", "Node", "Since", "Restarts", "Actions"],
        rows,
        "There are no replicas.",
    )
}

fn list_replica(visit: &Visit, replica: &ReplicaStatus) -> [Html; 6] {
    let id = replica.id.to_string();
    let reason = replica.reason.as_ref().filter(|_| replica.state != ReplicaState::Completed);
    [
        explain_link(&id),
        html! {
            (current_badge(visit, &replica.state))
            (note(reason.map(|reason| &reason.message)))
        },
        plain(&replica.node),
        time(visit.now, replica.since),
        plain(replica.restarts),
        html! {
            div.tools {
                a.button href=(link_to("logs", &id)) aria-label={ "Logs of " (id) } { "Logs" }
                @if has_process(replica) { (link_terminal(visit, &replica.id)) }
            }
        },
    ]
}

fn has_process(replica: &ReplicaStatus) -> bool {
    use ReplicaState::{Degraded, Running, Starting, Updating};
    matches!(replica.state, Starting | Running | Degraded | Updating)
}

pub(super) fn link_terminal(visit: &Visit, id: &ReplicaId) -> Html {
    let url = link_to("terminal", &id.to_string());
    html! {
        @if visit.offers_terminal(id) {
            a.button href=(url) aria-label={ "Terminal into " (id) } { "Terminal" }
        }
    }
}
