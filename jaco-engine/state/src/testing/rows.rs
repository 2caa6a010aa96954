//! Sets the rows about volumes directly, for rules whose cases would take many commands to reach.

use std::sync::Arc;

use jaco_model::model::{
    Actor, CopyPolicy, CopyRole, FailoverPolicy, NodeCondition, NodeId, Timestamp, VolumeCopy,
    VolumeRef,
};

use super::world::{World, name, stateful};
use crate::state::{State, Transaction, Transfer, TransferOperation, VolumeRecord};

/// The time of every change.
pub(crate) const NOW: Timestamp = Timestamp(1_000_000);
/// A time shortly after [`NOW`].
pub(crate) const SOON: Timestamp = Timestamp(1_005_000);
/// The node `a`, which has the volumes. Copies are on `b`.
pub(crate) const SOURCE: NodeId = NodeId(1);
const NODES: [&str; 3] = ["a", "b", "c"];

/// Returns the volume of `shop` with this key.
pub(crate) fn volume(key: &str) -> VolumeRef {
    VolumeRef {
        id: format!("shop/{key}").into(),
        name: format!("jaco_shop_{key}").into(),
        deployment: name("shop"),
    }
}

/// The state of a cluster with three nodes.
#[derive(Clone)]
pub(crate) struct VolumeRows {
    pub(crate) state: State,
}

impl VolumeRows {
    pub(crate) fn new() -> Self {
        Self::from_world(&World::new(&NODES))
    }

    pub(crate) fn with_older_members() -> Self {
        let mut world = World::new(&NODES);
        world.set_version("0.1.2");
        Self::from_world(&world)
    }

    /// Runs `shop/db` on `shop/data`, which has the default `failover` and the copy `standing`.
    pub(crate) fn with_failover() -> Self {
        let data = volume("data").name;
        let mut policy = CopyPolicy::default();
        policy.failover = Some(FailoverPolicy::default());
        let mut database = stateful(1, &data);
        database.copy_policies.insert(data, policy);

        let mut world = World::new(&NODES);
        world.deploy("shop", &[("db", database, "v1")]);
        world.settle(&[]);

        let mut rows = Self::from_world(&world);
        rows.put_volume("data", |_| {});
        rows.put_copy("standing", CopyRole::Standing, &["data"], None);
        rows
    }

    pub(crate) fn from_world(world: &World) -> Self {
        Self { state: State::clone(world.state()) }
    }

    /// Makes a change as one entry of the log.
    pub(crate) fn change<T>(&mut self, change: impl FnOnce(&mut Transaction<'_>) -> T) -> T {
        let actor = Actor::system(None);
        let mut tx = Transaction::begin(&self.state, self.state.index() + 1, NOW, &actor);
        let result = change(&mut tx);
        self.state = tx.commit();
        result
    }

    /// Adds or replaces a volume that exists on [`SOURCE`].
    pub(crate) fn put_volume(&mut self, key: &str, edit: impl FnOnce(&mut VolumeRecord)) {
        let mut record = VolumeRecord::new(&volume(key).name, SOURCE, &name("shop"), false);
        record.key = key.to_owned();
        record.confirmed = true;
        edit(&mut record);
        self.state.volumes.put((record.volume.name.clone(), record.volume.node), Arc::new(record));
    }

    /// Works like [`Self::put_volume`], for a volume whose removal has begun.
    pub(crate) fn put_deleted(&mut self, key: &str, edit: impl FnOnce(&mut VolumeRecord)) {
        self.put_volume(key, |record| {
            Arc::make_mut(&mut record.volume).removing = true;
            edit(record);
        });
    }

    /// Adds a complete copy of the volumes with these keys.
    pub(crate) fn put_copy(
        &mut self,
        id: &str,
        role: CopyRole,
        keys: &[&str],
        expiry: Option<Timestamp>,
    ) {
        let volumes = Vec::from_iter(keys.iter().copied().map(volume));
        let mut copy = VolumeCopy::new(id, role, &name("b"), &volumes);
        copy.taken_at = Some(NOW);
        copy.expires_at = expiry;
        self.change(|tx| tx.put_copy(copy));
    }

    pub(crate) fn edit_copy(&mut self, id: &str, edit: impl FnOnce(&mut VolumeCopy)) {
        self.change(|tx| tx.edit_copy(&id.into(), edit));
    }

    /// Adds a queued transfer of `shop/data` into a copy.
    pub(crate) fn put_transfer(
        &mut self,
        operation: TransferOperation,
        copy: &str,
        edit: impl FnOnce(&mut Transfer),
    ) -> Transfer {
        let mut transfer =
            Transfer::new(copy, operation, vec![volume("data")], name("a"), name("b"));
        transfer.copy = copy.into();
        edit(&mut transfer);
        self.state.transfers.put(transfer.id.clone(), Arc::new(transfer.clone()));
        transfer
    }

    /// Pretends that the cluster was restored from a backup.
    pub(crate) fn mark_restored(&mut self) {
        Arc::make_mut(self.state.cluster.as_mut().expect("it is a cluster")).incarnation =
            NOW.0 / 1000 + 1;
    }

    pub(crate) fn set_source_condition(&mut self, condition: NodeCondition) {
        let mut node = Arc::clone(self.state.node(SOURCE).expect("it is a member"));
        Arc::make_mut(&mut node).condition = condition;
        self.state.nodes.put(SOURCE, node);
    }

    pub(crate) fn copy(&self, id: &str) -> &VolumeCopy {
        self.state.copy(&id.into()).expect("the copy has a row")
    }

    /// Describes what has become of a copy, as in `trash for 7 days`.
    pub(crate) fn describe_copy(&self, id: &str) -> String {
        let Some(copy) = self.state.copy(&id.into()) else {
            let is_deleted = self.state.tombstones.iter().any(|(_, row)| row.directory == id);
            return if is_deleted { "deleted" } else { "forgotten" }.to_owned();
        };
        match copy.expires_at {
            Some(at) => format!("{} for {} days", copy.role, at.since(NOW).as_secs() / 86_400),
            None => copy.role.to_string(),
        }
    }
}
