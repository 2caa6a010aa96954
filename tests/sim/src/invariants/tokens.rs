//! Checks that data keeps its token unless a command has given it up, and that nodes delete only data that was given up.
//!
//! Tokens are remembered by the name that the compose file has for the data, not by service. A renamed service must
//! therefore find its predecessor's token, and a rollback the token that the older revision had. A manifest that names other
//! data changes no token. That includes a restored revision whose relative directory had other storage.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use jaco_model::model::{Availability, DeploymentPhase, Node, RevisionOrigin};
use jaco_state::state::State;

use super::{Broken, Invariant};
use crate::{
    scenario::{DataName, DataSource, Layout, Operation},
    workloads::named,
    world::{
        self, World,
        data::{
            commands::RecordedOperation,
            tokens::{DataContainer, DataToken},
        },
        observer::ObservedAct,
        operate::Answer,
        restore::Recovery,
    },
};

#[derive(Default)]
pub(super) struct Tokens {
    expected: BTreeMap<DataName, ExpectedToken>,
    /// What was known at the time of the backup, until it is restored.
    at_backup: Option<AtBackup>,
}

struct AtBackup {
    expected: BTreeMap<DataName, ExpectedToken>,
    state: Arc<State>,
}

impl AtBackup {
    /// Returns whether the backup has a volume of this name, which its service had dropped.
    fn lists(&self, token: &DataToken) -> bool {
        self.state.volume(&token.storage.as_str().into()).is_some()
    }

    /// Returns whether the backup has chosen another node for a volume that did not exist yet. The
    /// restored cluster creates the volume there, and lists the one with this token as a spare.
    fn places_elsewhere(&self, token: &DataToken) -> bool {
        let planned = self.state.volume(&token.storage.as_str().into());
        planned.is_some_and(|volume| self.state.node_name(volume.node).as_str() != token.host)
    }

    /// Returns whether the service of an anonymous volume had no replica yet. The restored cluster
    /// places it without an apply, and cannot know that it has run since.
    fn has_yet_to_place(&self, name: DataName) -> bool {
        let (Some(owner), Some(service)) = (name.owner, name.service) else { return false };
        let deployment = named(owner.name());
        let service = named(service);
        name.source == DataSource::Anonymous
            && self.state.active_service(&deployment, &service).is_some()
            && self.state.replicas_of_service(&deployment, &service).next().is_none()
    }
}

#[derive(Clone)]
struct ExpectedToken {
    token: DataToken,
    /// The numbers of the operations that give the data up, unless they are refused.
    given_up_by: BTreeSet<usize>,
    /// True if a restore has given the data up.
    is_given_up_by_restore: bool,
    /// True if a rollback has returned to other storage.
    is_given_up_by_rollback: bool,
    /// True if the data is newer than the restored backup, so that the cluster can only know it by asking its node.
    is_newer_than_backup: bool,
}

impl ExpectedToken {
    fn new(token: DataToken) -> Self {
        Self {
            token,
            given_up_by: BTreeSet::new(),
            is_given_up_by_restore: false,
            is_given_up_by_rollback: false,
            is_newer_than_backup: false,
        }
    }

    fn is_given_up(&self, name: DataName, world: &World) -> bool {
        let counts = |number: &usize| {
            let recorded = world.operations.operation(*number);
            match (recorded.operation, &recorded.answer) {
                (Operation::ApplyLayout(_, layout), Some((Answer::Done(_), _))) => {
                    drops_anonymous_volume(&layout, name)
                }
                _ => !recorded.is_refused(),
            }
        };
        self.is_given_up_by_restore
            || self.is_given_up_by_rollback
            || self.given_up_by.iter().any(counts)
    }

    /// Returns whether an apply in a restored cluster cannot even warn of the host with the data. It
    /// asks only the nodes of the backup, and only for the volumes that a manifest names.
    fn is_out_of_sight(&self, name: DataName, state: &State) -> bool {
        let node = state.node_named(&named(&self.token.host));
        let is_unasked =
            |node: &Node| name.source == DataSource::Anonymous && state.is_former_member(node.id);
        self.is_newer_than_backup && node.is_none_or(|node| is_unasked(node))
    }

    /// Returns whether the active revision is a restored one with other storage for a directory.
    fn is_left_by_rollback(&self, name: DataName, state: &State) -> bool {
        let owner = name.owner.filter(|_| name.source == DataSource::Directory);
        let Some(active) = owner.and_then(|owner| state.active_revision(&named(owner.name())))
        else {
            return false;
        };
        if !matches!(active.origin, RevisionOrigin::Rollback(_) | RevisionOrigin::AutoRollback(_)) {
            return false;
        }

        let DataToken { host, storage, .. } = &self.token;
        let own = if self.token.is_directory() { &format!("{host}:{storage}") } else { storage };
        let mut paths = active.services.values().flat_map(|own| own.schedule.relative_paths());
        paths.any(|(stored, _)| stored.as_str() != own)
    }

    /// Returns whether an operation that is under way gives the data up if it succeeds.
    fn is_affected_by(&self, name: DataName, recorded: &RecordedOperation, world: &World) -> bool {
        let state = world.newest_state();
        match recorded.operation {
            Operation::Delete(deployment, true) => match name.owner {
                Some(owner) => owner == deployment,
                None => !self.is_used(name, &state, world),
            },
            Operation::Avail(host, Availability::Leaving, is_forced) => {
                self.token.host == world::name(host)
                    && (is_forced || !self.is_used(name, &state, world))
            }
            Operation::RemoveVolume(deployment, source)
            | Operation::AdoptSpare(deployment, source) => {
                name.source == source && name.owner.is_none_or(|owner| owner == deployment)
            }
            Operation::ForgetMissingVolumes => world.has_vanished(&self.token),
            Operation::ApplyLayout(deployment, layout) => {
                let is_mounted = layout.services().any(|service| service.mounts(name.source));
                name.owner.is_none_or(|owner| owner == deployment)
                    && (drops_anonymous_volume(&layout, name)
                        || self.is_newer_than_backup && is_mounted)
            }
            _ => false,
        }
    }

    /// Returns whether a deployment that is not being deleted uses the data.
    fn is_used(&self, name: DataName, state: &State, world: &World) -> bool {
        let mut remaining =
            state.deployments().filter(|d| !matches!(d.phase, DeploymentPhase::Deleting { .. }));
        remaining.any(|deployment| match name.source {
            // A revision does not list these, so only running containers count.
            DataSource::Anonymous | DataSource::Directory => {
                let mut hosts = world.hosts_with_containers();
                let host = hosts.find(|(host, _)| host.name().as_str() == self.token.host);
                host.into_iter().flat_map(|(_, containers)| containers).any(|c| {
                    let Some((of, service)) = world::data::manifest::definition_of(c) else {
                        return false;
                    };
                    of.name() == deployment.name.as_str()
                        && service.mounts(name.source)
                        && DataName::new(of, name.source, service.name()) == name
                })
            }
            _ => state.active_revision(&deployment.name).is_some_and(|revision| {
                revision
                    .services
                    .values()
                    .any(|s| s.schedule.volumes.contains(&self.token.storage.as_str().into()))
            }),
        })
    }
}

/// Returns whether a layout has the service of an anonymous volume without that mount. As in Compose, no later manifest can
/// name the volume again.
fn drops_anonymous_volume(layout: &Layout, name: DataName) -> bool {
    layout.services().any(|s| Some(s.name()) == name.service && !s.mounts(DataSource::Anonymous))
}

impl Tokens {
    /// Marks the data that the operations under way give up.
    fn follow_operations(&mut self, world: &World) {
        let state = world.newest_state();
        for (name, expected) in &mut self.expected {
            expected.is_given_up_by_rollback |= expected.is_left_by_rollback(*name, &state);
        }
        for &number in world.operations.under_way() {
            let recorded = world.operations.operation(number);
            for (name, expected) in &mut self.expected {
                if expected.is_affected_by(*name, recorded, world) {
                    expected.given_up_by.insert(number);
                    expected.is_given_up_by_restore |= expected.is_out_of_sight(*name, &state);
                }
            }
        }
    }

    /// Gives up the data that the restored cluster cannot find: the backup has a different token or node for it, or
    /// lacks data that has vanished or lies in a directory, which has no label.
    fn follow_restore(&mut self, at_backup: &AtBackup, world: &World) {
        for (name, expected) in &mut self.expected {
            let token = &expected.token;
            expected.is_newer_than_backup = !at_backup.expected.contains_key(name);
            expected.is_given_up_by_restore = match at_backup.expected.get(name) {
                Some(then) => then.token != *token || then.is_given_up(*name, world),
                None => {
                    token.is_directory()
                        || world.has_vanished(token)
                        || at_backup.places_elsewhere(token)
                        || at_backup.has_yet_to_place(*name)
                        || (name.source == DataSource::Anonymous && at_backup.lists(token))
                }
            };
        }
    }

    fn check_mount(
        &mut self,
        name: DataName,
        token: &DataToken,
        world: &World,
    ) -> Result<(), Broken> {
        let fresh = || ExpectedToken::new(token.clone());
        let expected = self.expected.entry(name).or_insert_with(fresh);
        if expected.token == *token {
            // The data is in use again, so completed operations no longer excuse a change. A replica may still restart
            // with it after a command about the volume itself.
            let is_about_volume = |number: &usize| {
                let operation = world.operations.operation(*number).operation;
                matches!(operation, Operation::AdoptSpare(..) | Operation::RemoveVolume(..))
            };
            let under_way = world.operations.under_way();
            expected.given_up_by.retain(|n| under_way.contains(n) || is_about_volume(n));
            expected.is_newer_than_backup = false;
        } else if expected.is_given_up(name, world) {
            *expected = fresh();
        } else {
            return Err(format!("gets {token} for {name}, which had {}", expected.token));
        }
        match self.expected.iter().find(|(other, e)| **other != name && e.token == *token) {
            Some((other, _)) => Err(format!("gets {token} for {name}, which belongs to {other}")),
            None => Ok(()),
        }
    }
}

impl Invariant for Tokens {
    fn name(&self) -> &'static str {
        "no token changes unless a command said so"
    }

    fn needs_replay(&self) -> bool {
        false
    }

    fn fault_injected(&mut self, world: &World) {
        match world.recovery {
            Recovery::NoBackup => {}
            Recovery::BackedUp(ref backup) => {
                self.at_backup.get_or_insert_with(|| AtBackup {
                    expected: self.expected.clone(),
                    state: backup.state(),
                });
            }
            Recovery::Restored(_) => {
                if let Some(at_backup) = self.at_backup.take() {
                    self.follow_restore(&at_backup, world);
                }
            }
        }
        self.follow_operations(world);
    }

    fn observe_act(&mut self, seen: &ObservedAct, world: &World) -> Result<(), Broken> {
        if seen.data.is_none() && seen.deleted.is_empty() {
            return Ok(());
        }
        self.follow_operations(world);
        let at = seen.at.as_secs_f64();
        for (name, expected) in &self.expected {
            if seen.deleted.contains(&expected.token) && !expected.is_given_up(*name, world) {
                return Err(format!("at {at:.3} s a node deletes {name} with {}", expected.token));
            }
        }
        // A node that was removed, or that has not joined the restored cluster, keeps running what it last knew.
        let state = world.newest_state();
        let is_outdated = seen.member.is_some_and(|id| {
            state.is_former_member(id) || state.node(id).is_none_or(|n| n.gives_up_replicas())
        });
        let Some(start) = seen.data.as_ref().filter(|_| !is_outdated) else { return Ok(()) };
        let DataContainer { deployment, service, .. } = start.container;
        if !service.mounts(DataSource::Anonymous) {
            // A rollback may drop the mount too.
            self.expected.remove(&DataName::new(deployment, DataSource::Anonymous, service.name()));
        }
        start.container.mounts.iter().try_for_each(|(name, token)| {
            let checked = self.check_mount(*name, token, world);
            checked.map_err(|what| format!("at {at:.3} s {} {what}", start.container.name))
        })
    }

    fn look(&mut self, world: &World) -> Result<(), Broken> {
        self.follow_operations(world);
        Ok(())
    }
}
