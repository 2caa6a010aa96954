//! Carries out the commands for volumes, and follows their transfers.

use std::{collections::BTreeMap, time::Duration};

use futures::stream;
use jaco_client::{
    CloneOptions, Error, ForgetVolumeOptions, ImportOptions, MoveOptions, PromoteOptions,
    RestoreOptions, StartedTransfer, StatusQuery, VolumeBackupOptions,
};
use jaco_model::model::{
    CopyRole, DeploymentName, Hazard, TransferPhase, VolumeDetails, VolumeRef, VolumeState,
    VolumeTransfer,
};
use jaco_state::{
    assignment::waiting_on,
    state::{State, Transfer, parse_anonymous_id},
};
use rand::RngExt as _;

use super::{
    operator::{Attempt, Checked, Operator},
    project::VOLUMES,
};
use crate::{
    invariants::Violation,
    ledger::{
        files::{self, Write},
        list_caches, list_writers,
        names::{to_application, to_ledger_id},
    },
    world::World,
};

fn find_service(volume: &str) -> Option<&'static str> {
    let (_, key) = volume.split_once('/')?;
    VOLUMES.iter().find(|(known, _)| key.contains(known)).map(|(_, service)| *service)
}

impl Operator<'_> {
    /// Returns the id of a volume that a project declares. It need not exist.
    fn choose_declared(&mut self) -> String {
        let project = self.choose_project();
        let (key, _) = self.choose(project.list_volumes()).expect("a project has a volume");
        format!("{}/{key}", project.name)
    }

    async fn choose_existing(&mut self) -> Option<VolumeDetails> {
        let mut volumes = self.list_volumes().await;
        volumes
            .retain(|volume| !matches!(volume.state, VolumeState::Spare | VolumeState::Removing));
        self.choose(volumes)
    }

    /// Follows a transfer, and usually waits for it. Sometimes a host fails meanwhile. Returns the
    /// transfer if it has failed without any fault.
    pub(super) async fn follow(
        &mut self,
        started: Result<StartedTransfer, Error>,
        installs: BTreeMap<String, Option<Write>>,
    ) -> Checked<Option<VolumeTransfer>> {
        let Some(started) = self.accept(started) else { return Ok(None) };
        let faults = self.world.fault_count;
        self.open_transfer(started.accepted(), installs);

        let failed = self.wait_for_transfer(started.accepted()).await?;
        Ok(failed.filter(|_| self.world.fault_count == faults))
    }

    /// Tells the ledger of a transfer, unless it knows it.
    pub(super) fn open_transfer(
        &mut self,
        transfer: &VolumeTransfer,
        mut installs: BTreeMap<String, Option<Write>>,
    ) {
        let VolumeTransfer { id, kind, from, to, volumes, .. } = transfer;
        self.note(format_args!("  {kind} {id} from {from} to {to}"));
        let mut filled = transfer.filled_volumes().iter().chain(volumes);
        let state = self.world.site.state();
        let is_left_behind = |volume: &VolumeRef| {
            let mut users = state
                .volume_records_named(&volume.name)
                .flat_map(|record| state.volume_users(record));
            users.next().is_none()
                && (self.runs_under_other_name(&volume.deployment) || has_successor(&state, volume))
        };
        if filled.next().is_some_and(is_left_behind) {
            installs.clear();
        }

        let is_source_up = self.world.site.is_up(self.world.site.find_host(from));
        self.world.ledger.open_transfer(id, installs, is_source_up);
    }

    /// Returns whether a restored cluster still runs a project under its name from before a rename.
    fn runs_under_other_name(&self, name: &DeploymentName) -> bool {
        let state = self.world.site.state();
        let application = to_application(name.as_str());
        let mut running = state.deployments().map(|row| to_application(row.name.as_str()));
        state.deployment(name).is_none() && running.any(|other| other == application)
    }

    /// Waits for a transfer. Returns it if it has failed, unless a failover has overtaken it.
    pub(super) async fn wait_for_transfer(
        &mut self,
        VolumeTransfer { id, kind, .. }: &VolumeTransfer,
    ) -> Checked<Option<VolumeTransfer>> {
        if self.world.fault_count > 0 && self.own.rng.random_bool(0.2) {
            let milliseconds = self.own.rng.random_range(0..60);
            tokio::time::sleep(Duration::from_millis(milliseconds)).await;
            self.switch_off().await?;
        }
        let is_decided =
            |world: &World| world.site.state().transfer(id).is_none_or(|t| !t.is_undecided());
        if !self.wait_until(is_decided).await? && self.world.site.is_whole() {
            let state = self.world.site.state();
            let obstacle = state.transfer(id).and_then(|row| state.find_stop_obstacle(row));
            let own = state.replicas().filter(|replica| self.is_own(&replica.id.deployment));
            let held =
                Vec::from_iter(own.map(|replica| (waiting_on(&state, replica), &replica.observed)));
            return Err(Violation {
                invariant: "a transfer ends while all nodes are up",
                what: format!("the {kind} {id} still waits: {obstacle:?}, with {held:?}"),
            });
        }

        let ended = self.world.site.state().transfer(id).cloned();
        let failed = ended.filter(|transfer| transfer.phase == TransferPhase::Failed);
        if let Some(failed) = &failed {
            self.note(format_args!("  failed: {}", failed.reason.as_deref().unwrap_or_default()));
        }
        let state = self.world.site.state();
        Ok(failed.filter(|failed| !is_overtaken(&state, failed)).map(Into::into))
    }

    pub(super) async fn back_up(&mut self) -> Checked {
        let Some(volume) = self.choose_existing().await else { return Ok(Attempt::Skipped) };

        self.note(format_args!("backup {}", volume.id));
        let handle = self.world.site.client().volume(volume.id.clone());
        let started = handle.start_backup(&VolumeBackupOptions::new()).await;
        self.follow(started, BTreeMap::new()).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn restore_any(&mut self) -> Checked {
        let volume = self.choose_declared();
        self.restore(&volume).await
    }

    pub(super) async fn restore(&mut self, volume: &str) -> Checked {
        self.note(format_args!("restore {volume}"));
        let handle = self.world.site.client().volume(volume);
        let options = RestoreOptions::new();

        // The ledger cannot tell to which history an empty backup belongs.
        let plan = handle.plan_restore(&options).await;
        let Some(plan) = self.accept(plan) else { return Ok(Attempt::Made) };
        if plan.list_backups().flat_map(|backup| &backup.volumes).any(|stored| stored.bytes == 0) {
            return Ok(Attempt::Made);
        }

        let mut started = handle.start_restore(&options).await;
        let confirmed = started.as_ref().err().map(Error::hazards).unwrap_or_default();
        if !confirmed.is_empty() {
            self.note(format_args!("  confirmed: {confirmed:?}"));
            started = handle.start_restore(&options.with_allowed(confirmed.clone())).await;
        }

        let may_leave_out = confirmed.contains(&Hazard::VolumeLeftOut);
        let installs = match &started {
            Ok(started) => self.list_restored(volume, started.accepted(), may_leave_out)?,
            Err(_) => BTreeMap::new(),
        };
        if let Some(failed) = self.follow(started, installs).await? {
            return Err(Violation {
                invariant: "an accepted restore succeeds unless a host fails",
                what: format!("{volume}: {}", failed.reason.unwrap_or_default()),
            });
        }
        Ok(Attempt::Made)
    }

    /// Returns what a restore may install: all volumes of the named one's writer, and other volumes
    /// only if nothing writes to them.
    fn list_restored(
        &self,
        named: &str,
        restore: &VolumeTransfer,
        may_leave_out: bool,
    ) -> Checked<BTreeMap<String, Option<Write>>> {
        let writers = list_writers(&self.world.site);
        let written: Vec<&String> =
            writers.iter().flat_map(|writer| &writer.volumes).map(|(id, _)| id).collect();

        let mut installs = BTreeMap::new();
        let stored = restore.list_backups().flat_map(|backup| &backup.volumes);
        for (volume, stored) in restore.volumes.iter().zip(stored) {
            let is_of_same_writer = find_service(&volume.id) == find_service(named);
            if is_of_same_writer || written.iter().all(|id| to_ledger_id(&volume.id) != **id) {
                installs.insert(to_ledger_id(&volume.id), Write::from_size(stored.bytes));
            }
        }

        if may_leave_out {
            installs.extend(restore.emptied.iter().map(|volume| (to_ledger_id(&volume.id), None)));
        }

        let caches = list_caches(&self.world.site.state());
        for writer in &writers {
            let ids = || writer.volumes.iter().map(|(id, _)| id);
            if !may_leave_out
                && ids().any(|id| *id == to_ledger_id(named))
                && let Some(left) =
                    ids().find(|id| !installs.contains_key(*id) && !caches.contains(*id))
            {
                return Err(Violation {
                    invariant: "the volumes of a writer are of one instant",
                    what: format!("the restore of {named} leaves out {left} without asking"),
                });
            }
        }
        Ok(installs)
    }

    pub(super) async fn import(&mut self) -> Checked {
        // The upload would wait in the queue for a node that only this operator can repair.
        let state = self.world.site.state();
        let awaits_node = |transfer: &Transfer| {
            let is_up = |node| self.world.site.is_up(self.world.site.find_host(node));
            transfer.is_undecided() && !(is_up(&transfer.from) && is_up(&transfer.to))
        };
        if state.transfers().any(awaits_node) {
            return Ok(Attempt::Skipped);
        }

        let volume = self.choose_declared();
        let write = self.world.ledger.writes.create_imported();

        self.note(format_args!("import {write:?} into {volume}"));
        let archive = stream::iter([Ok(write.to_archive().into())]);
        let handle = self.world.site.client().volume(volume.as_str());
        let started = handle.start_import(archive, &ImportOptions::new()).await;
        self.follow(started, [(volume, Some(write))].into()).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn clone_volume(&mut self) -> Checked {
        let Some(source) = self.choose_existing().await else { return Ok(Attempt::Skipped) };
        let other =
            self.own.projects.iter().find(|project| source.summary.deployment != project.name);
        let (Some(other), Some((_, key))) = (other, source.id.split_once('/')) else {
            return Ok(Attempt::Skipped);
        };
        let destination = format!("{}/{key}", other.name);

        self.note(format_args!("clone {} to {destination}", source.id));
        let handle = self.world.site.client().volume(destination.as_str());
        let started = handle.start_clone_from(source.id.clone(), &CloneOptions::new()).await;

        let filled = started.iter().flat_map(|started| started.accepted().filled_volumes());
        let installs = filled.map(|volume| (volume.id.to_string(), None)).collect();
        self.follow(started, installs).await?;
        Ok(Attempt::Made)
    }

    pub(super) async fn move_volume(&mut self) -> Checked {
        let Some(volume) = self.choose_existing().await else { return Ok(Attempt::Skipped) };

        self.note(format_args!("move {}", volume.id));
        let handle = self.world.site.client().volume(volume.id.clone());
        let started = handle.start_move(&MoveOptions::new()).await;
        self.follow(started, BTreeMap::new()).await?;
        Ok(Attempt::Made)
    }

    /// Starts a move or a backup, and does not wait for it.
    pub(super) async fn start_transfer(&mut self) {
        let Some(volume) = self.choose_existing().await else { return };

        self.note(format_args!("start a transfer of {}", volume.id));
        let handle = self.world.site.client().volume(volume.id.clone());
        let started = if self.own.rng.random() {
            handle.start_move(&MoveOptions::new()).await
        } else {
            handle.start_backup(&VolumeBackupOptions::new()).await
        };
        if let Some(started) = self.accept(started) {
            self.open_transfer(started.accepted(), BTreeMap::new());
        }
    }

    pub(super) async fn promote_any(&mut self) -> Checked {
        let state = self.world.site.state();
        let mut volumes = self.list_volumes().await;
        volumes.retain(|volume| state.is_down(&volume.summary.node));
        if let Some(volume) = self.choose(volumes) {
            return self.promote(&volume.id).await;
        }

        // Volumes that were deleted, forgotten or given up may have left copies.
        let copied = state.copies().filter(|copy| copy.is_listed()).flat_map(|copy| &copy.volumes);
        let own = copied.filter(|volume| self.is_own(&volume.deployment));
        let lost = Vec::from_iter(
            own.filter(|volume| state.used_volume(&volume.name).is_none_or(|r| !r.has_data())),
        );
        let Some(volume) = self.choose(lost) else { return Ok(Attempt::Skipped) };
        self.promote(&volume.id).await
    }

    pub(super) async fn promote(&mut self, volume: &str) -> Checked {
        self.note(format_args!("promote {volume}"));
        let started =
            self.world.site.client().volume(volume).start_promotion(&PromoteOptions::new()).await;
        if let Ok(started) = &started {
            self.check_promotion(volume, started.accepted())?;
        }

        let volumes = started.iter().flat_map(|started| &started.accepted().volumes);
        let installs = volumes.map(|volume| (volume.id.to_string(), None)).collect();
        self.follow(started, installs).await?;
        Ok(Attempt::Made)
    }

    /// Checks the data of a promotion that does not use a standing copy.
    fn check_promotion(&self, volume: &str, promotion: &VolumeTransfer) -> Checked<()> {
        let state = self.world.site.state();
        if let Some(copy) = state.copy(&promotion.copy)
            && copy.role != CopyRole::Standing
            && let Some(copied) = copy.find_volume(volume)
            && let Some(last) =
                files::read(&self.world.site.locate_in_copy(copy, &copied.name)).pop()
        {
            self.world.ledger.writes.check_promoted(volume, last, copy.attempted_at)?;
        }
        Ok(())
    }

    pub(super) async fn remove_copy(&mut self) -> Checked {
        let state = self.world.site.state();
        let copies = state.copies().filter(|copy| copy.is_listed());
        let copies = Vec::from_iter(copies.filter(|copy| self.is_own(&copy.volumes[0].deployment)));
        let Some(copy) = self.choose(copies) else { return Ok(Attempt::Skipped) };

        // What also exists elsewhere is not given up with the copy.
        let directory = self.world.site.locate_copy(&copy.node, &copy.id);
        let mut named = files::collect(&directory);
        for volume in self.list_volumes().await {
            let summary = &volume.summary;
            for write in files::read(&self.world.site.locate_volume(&summary.node, &summary.name)) {
                named.remove(&write);
            }
        }

        self.note(format_args!("remove the {} copy {} on {}", copy.role, copy.id, copy.node));
        let result = self.world.site.client().remove_copy(copy.id.clone()).await;
        if self.accept(result).is_some() {
            self.world.ledger.writes.release(&named, |_| true, self.world.site.now());
            self.world.ledger.expiries.release(&copy.id);
        }
        Ok(Attempt::Made)
    }

    /// Runs one of the commands that `jaco status` advises.
    pub(super) async fn follow_hint(&mut self) -> Checked {
        let Ok(status) = self.world.site.client().status(&StatusQuery::default()).await else {
            return Ok(Attempt::Skipped);
        };
        let own = status.replicas().filter(|replica| self.is_own(&replica.id.deployment));
        let reasons = own.filter_map(|replica| replica.reason.as_ref());
        let quoted = reasons.flat_map(|reason| reason.message.split('`').skip(1).step_by(2));
        let hints = Vec::from_iter(quoted.filter_map(|hint| hint.strip_prefix("jaco volume ")));
        let Some(hint) = self.choose(hints) else { return Ok(Attempt::Skipped) };

        self.note(format_args!("status advises `jaco volume {hint}`"));
        let client = self.world.site.client();
        let (volume, result) = match hint.split(' ').collect::<Vec<_>>()[..] {
            ["restore", volume, "--copy", copy] => return self.restore_copy(volume, copy).await,
            ["restore", deployment, "--lost"] => return self.restore_lost(deployment).await,
            ["restore", volume] => return self.restore(volume).await,
            ["promote", volume] => return self.promote(volume).await,
            ["forget", volume, ..] => {
                (volume, client.volume(volume).forget(&ForgetVolumeOptions::new()).await)
            }
            ["adopt", volume, "--node", node] => {
                let node = node.parse().expect("a hint names a node");
                (volume, client.adopt_volumes(&[volume], &node).await)
            }
            _ => return Ok(Attempt::Skipped),
        };
        if self.accept(result).is_some() {
            self.world.ledger.writes.open_volume(volume);
            let (deployment, _) = volume.split_once('/').unwrap_or_default();
            self.world.ledger.images.open(to_application(deployment));
        }
        Ok(Attempt::Made)
    }
}

/// Returns whether the service of an anonymous volume has got another one, which it keeps.
fn has_successor(state: &State, volume: &VolumeRef) -> bool {
    parse_anonymous_id(&volume.id).is_some_and(|(replica, _)| {
        let mut rows = state.replica_volumes_of(&replica.deployment, &replica.service);
        rows.any(|row| row.name != volume.name)
    })
}

/// Returns whether the volumes of a transfer have failed over from its source meanwhile.
fn is_overtaken(state: &State, own: &Transfer) -> bool {
    state.transfers().any(|other| {
        other.operation.is_failover()
            && other.has_succeeded()
            && other.from == own.from
            && other.overlaps(own)
            && other.changed_at >= own.started_at
    })
}
