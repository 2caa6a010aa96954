//! Reports the volumes that belong to a single replica because its compose file does not name them.

pub(in crate::node) mod inventory;
pub(super) mod records;

use std::{collections::BTreeMap, sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_model::{
    error::ApiError,
    model::{Actor, Intent, PATH_VOLUME_PREFIX, ReplicaId, StorageName},
};
use jaco_raft::retry::Backoff;
use jaco_runtime::reconcile::MountedVolumes;
use jaco_state::{
    command::{Command, NoteVolumes, RecordVolumes},
    state::{State, VolumeRecord},
};
use tokio::sync::watch;

/// Submits the volumes that the state does not contain yet, until the state machine or the runtime agent stops.
pub(crate) async fn report_volumes(
    membership: Arc<Membership>,
    mut mounted: watch::Receiver<BTreeMap<ReplicaId, MountedVolumes>>,
) {
    let mut state = membership.state.subscribe();
    // A replica that is replaced before its volume is recorded starts without it.
    let mut backoff = Backoff::new(Duration::from_millis(250), Duration::from_secs(2));
    let mut unrecorded = AnonymousVolumes::new();
    loop {
        let newest = state.newest();
        let replicas = changed_volumes(&newest, &membership, &mounted.borrow_and_update());
        let mut commands = Vec::from_iter(record_left_volumes(&newest, &membership, &unrecorded));
        if !replicas.is_empty() {
            unrecorded.extend(replicas.clone());
            commands.push(Command::NoteVolumes(NoteVolumes {
                node: membership.id,
                replicas,
                removal: None,
            }));
        }

        if let Err(error) = submit_all(&membership, commands).await {
            tracing::warn!(%error, "cannot record the volumes of replicas; trying again");
            tokio::time::sleep(backoff.pause()).await;
            continue;
        }
        unrecorded.clear();
        backoff.reset();
        tokio::select! {
            changed = state.changed() => if changed.is_err() { return },
            changed = mounted.changed() => if changed.is_err() { return },
        }
    }
}

/// The anonymous volumes of replicas, by their paths in the container.
type AnonymousVolumes = BTreeMap<ReplicaId, BTreeMap<String, StorageName>>;

async fn submit_all(membership: &Membership, commands: Vec<Command>) -> Result<(), ApiError> {
    for command in commands {
        let actor = Actor::system(Some(membership.name.clone()));
        membership.submitter.submit(actor, None, command).await?;
    }
    Ok(())
}

/// Returns the command that records the volumes of replicas which have gone before the cluster has
/// heard of them. Their successors would otherwise start without that data.
fn record_left_volumes(
    state: &State,
    membership: &Membership,
    unrecorded: &AnonymousVolumes,
) -> Option<Command> {
    let node = membership.id;
    let mut found = Vec::new();
    for (id, volumes) in unrecorded {
        if state.replica(id).is_none_or(|replica| replica.intent != Intent::Run) {
            let rows =
                volumes.values().map(|name| VolumeRecord::new(name, node, &id.deployment, false));
            found.extend(rows.map(|row| VolumeRecord { confirmed: true, ..row }));
        }
    }
    let record = RecordVolumes { node, found, confirmed: BTreeMap::new(), is_inventory: false };
    (!record.found.is_empty()).then_some(Command::RecordVolumes(record))
}

/// Returns the volumes of this node's replicas that differ from the state.
fn changed_volumes(
    state: &State,
    membership: &Membership,
    mounted: &BTreeMap<ReplicaId, MountedVolumes>,
) -> AnonymousVolumes {
    let mut changed = BTreeMap::new();
    for (id, volumes) in mounted {
        // The volumes of a scheduled run are removed with it.
        let replica = state.replica(id).filter(|r| r.node == membership.id && r.tick.is_none());
        if replica.is_none_or(|r| r.intent != Intent::Run) {
            continue;
        }
        let own = volumes.iter().filter(|(_, name)| !name.starts_with(PATH_VOLUME_PREFIX));
        let own: BTreeMap<String, StorageName> =
            own.map(|(path, name)| (path.clone(), name.as_str().into())).collect();
        let recorded = state.volumes_of_replica(id);
        let recorded: BTreeMap<String, StorageName> =
            recorded.map(|row| (row.path.clone(), row.name.clone())).collect();
        if own != recorded {
            changed.insert(id.clone(), own);
        }
    }
    changed
}
