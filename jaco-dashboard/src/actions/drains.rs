//! Drains a node, with or without its data.

use std::time::Duration;

use jaco_client::{
    Client, Error, EvacuateOptions, StartedTransfer, StatusQuery,
    model::{Availability, NodeName, OperatorAction, ReplicaId, VolumeState, VolumeTransfer},
};
use maud::html;

use super::{Action, plans::ActionPlan, volumes::describe_transfer};
use crate::{html::chip, visit::Visit};

const MOVE_TIMEOUT: Duration = Duration::from_hours(24);

pub(super) async fn plan_drain(visit: &Visit, node: &NodeName) -> Result<ActionPlan, Error> {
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
        @if !volumes.is_empty() { div { (Action::DrainWithData.button(visit, node.as_str())) } }
        @for volume in &volumes {
            div.tools {
                (Action::Move.button(visit, &volume.id))
                (volume.id) " ties its services to this node, so move it first."
            }
        }
    };
    Ok(plan)
}

pub(super) fn plan_uncordon(node: NodeName) -> ActionPlan {
    let mut plan = ActionPlan::new(OperatorAction::Uncordon { node: node.clone() });
    plan.add_step(format!(
        "{node} takes new replicas again. Replicas that have left it stay where they are."
    ));
    plan
}

pub(super) async fn plan_evacuation(visit: &Visit, node: &NodeName) -> Result<ActionPlan, Error> {
    let moves = match try_evacuation(&visit.client, node).await {
        Ok(moves) => moves,
        Err(error) => return Ok(ActionPlan { obstacle: Some(error), ..ActionPlan::default() }),
    };

    let mut plan = ActionPlan::default();
    plan.add_step(format!("{node} takes no new replicas until you uncordon it."));
    plan.steps.extend(moves.iter().flat_map(|transfer| describe_transfer(transfer).steps));
    plan.add_step("When the data has moved, the other replicas are replaced on other nodes.");
    plan.add_step(format!("If a move fails or the dashboard is stopped, {node} stays cordoned."));
    Ok(plan)
}

/// Plans the moves, and checks that nothing else keeps the node from being drained.
async fn try_evacuation(client: &Client, node: &NodeName) -> Result<Vec<VolumeTransfer>, Error> {
    let moves = client.plan_evacuation(node, &EvacuateOptions::new()).await?;
    let Err(error) = client.dry_run(&OperatorAction::Drain { node: node.clone() }).await else {
        return Ok(moves);
    };
    let Error::Api(refusal) = &error else { return Err(error) };

    let blockers: Vec<ReplicaId> = refusal.details.keys().flat_map(|key| key.parse()).collect();
    let is_moved = |id: &ReplicaId| {
        let service = format!("{}/{}", id.deployment, id.service);
        moves.iter().any(|transfer| transfer.services.contains(&service))
    };
    if !blockers.is_empty() && blockers.iter().all(is_moved) { Ok(moves) } else { Err(error) }
}

/// Cordons a node and starts to move its volumes. The drain follows in the background.
pub(super) async fn evacuate(client: &Client, node: NodeName) -> Result<(), Error> {
    try_evacuation(client, &node).await?;
    if read_availability(client, &node).await? == Some(Availability::Active) {
        client.set_availability(&node, Availability::Cordoned, false).await?;
    }
    let moves = client.start_evacuation(&node, &EvacuateOptions::new()).await?;

    let client = client.clone();
    tokio::spawn(async move {
        if let Err(error) = drain_after(&moves, &client, &node).await {
            tracing::warn!(%node, %error, "cannot finish a drain; the node stays cordoned");
        }
    });
    Ok(())
}

async fn drain_after(
    moves: &[StartedTransfer],
    client: &Client,
    node: &NodeName,
) -> Result<(), Error> {
    for transfer in moves {
        transfer.wait_at_most(MOVE_TIMEOUT).await?;
    }
    // Somebody may have uncordoned it meanwhile.
    if read_availability(client, node).await? == Some(Availability::Cordoned) {
        client.set_availability(node, Availability::Draining, false).await?;
        tracing::info!(%node, "moved the data of a node, and began to drain it");
    }
    Ok(())
}

async fn read_availability(
    client: &Client,
    node: &NodeName,
) -> Result<Option<Availability>, Error> {
    let nodes = client.nodes().await?;
    Ok(nodes.iter().find(|row| row.node.name == *node).map(|row| row.node.availability))
}
