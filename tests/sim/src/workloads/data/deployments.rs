//! Carries out the commands for deployments.

use std::{collections::BTreeSet, time::Duration};

use jaco_client::Manifest;
use jaco_model::model::{CopyRole, DeploymentName, Intent, VolumeDetails, VolumeState};
use jaco_state::state::is_host_path;

use super::{
    operator::{Attempt, Checked, Operator},
    project::{Project, TableStorage},
};
use crate::{
    invariants::Violation,
    ledger::{
        Writer, backups::DEFAULT_KEEP, files, in_a_week, list_writers, names::to_ledger_id,
        select_volumes,
    },
    workloads::named,
};

/// What the deletion of a deployment does with its volumes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Deletion {
    KeepVolumes,
    Trash,
    Purge,
}

impl Operator<'_> {
    pub(super) fn choose_project(&mut self) -> Project {
        self.choose(self.own.projects.clone()).expect("there is a project")
    }

    pub(super) fn choose_deployment(&mut self) -> Option<DeploymentName> {
        let name = named::<DeploymentName>(self.choose_project().name);
        self.world.site.state().deployment(&name).map(|deployment| deployment.name.clone())
    }

    /// Waits until the replicas of a deployment do what it asks of them, as far as they can.
    pub(super) async fn settle(&mut self, name: &DeploymentName) -> Checked {
        let began = self.world.site.elapsed();
        self.wait_until(|world| {
            let state = world.site.state();
            let mut replicas = state.replicas_of(name);
            let is_done = replicas.all(|replica| {
                replica.intent == Intent::Run && replica.is_running() && state.is_current(replica)
            });
            let is_busy = state.is_using_safety_point(name);
            (is_done && !is_busy) || world.now() - began > Duration::from_secs(12)
        })
        .await?;

        self.world.ledger.close_expectations(&self.world.site)?;
        Ok(Attempt::Made)
    }

    pub(super) async fn stop(&mut self) -> Checked {
        let Some(name) = self.choose_deployment() else { return Ok(Attempt::Skipped) };

        self.note(format_args!("stop {name}"));
        let result = self.world.site.client().stop(&name).await;
        self.accept(result);
        self.settle(&name).await
    }

    pub(super) async fn scale(&mut self) -> Checked {
        let Some(name) = self.choose_deployment() else { return Ok(Attempt::Skipped) };
        let project = self.own.projects.iter().find(|project| name == project.name).cloned();
        let project = project.expect("the deployment is a project's");
        let service = self.choose([project.database, "web"]).expect("there are services");
        // A second replica would have other data, and the ledger knows one database.
        let most = if project.storage == TableStorage::Anonymous { 1 } else { 2 };
        let count = self.choose(0..=most).expect("there are counts");

        self.note(format_args!("scale {name}/{service}={count}"));
        let counts = [(service.parse().expect("our names are valid"), count)].into();
        let result = self.world.site.client().scale(&name, &counts).await;
        self.accept(result);
        self.settle(&name).await
    }

    pub(super) async fn delete(&mut self, deletion: Deletion) -> Checked {
        let with_volumes = deletion != Deletion::KeepVolumes;
        let name = named::<DeploymentName>(self.choose_project().name);

        // The command names the data as it is now, so the services must not write any more.
        if with_volumes && self.world.site.client().stop(&name).await.is_ok() {
            self.settle(&name).await?;
        }
        let deleted = self.collect_deleted(&name, deletion).await;
        let volumes = self.list_volumes().await;

        self.note(format_args!("delete {name}: {deletion:?}"));
        let client = self.world.site.client();
        let result = match deletion {
            Deletion::Purge => client.purge(&name).await,
            _ => client.delete(&name, with_volumes).await,
        };
        if self.accept(result).is_none() {
            return Ok(Attempt::Made);
        }
        if deletion == Deletion::Purge {
            self.world.ledger.expiries.exempt(name.clone());
        }

        let directory = format!("{name}/./data");
        // A restored cluster may have gone back to the directory already.
        let is_known = self.world.is_upgraded() && !self.world.ledger.writes.is_open(&directory);
        let is_own = select_volumes(name.as_str());
        if with_volumes {
            let until = if deletion == Deletion::Purge {
                self.world.site.now()
            } else {
                in_a_week(&self.world.site)
            };
            self.world.ledger.writes.release(&deleted, is_own, until);
            self.world.ledger.writes.open(is_own);
            self.world.ledger.give_up_installs(is_own);
        }
        for key in ["data", "data-2", "./data", "wal", "uploads"] {
            let id = format!("{name}/{key}");
            let is_gone = volumes.iter().all(|own| to_ledger_id(&own.id) != to_ledger_id(&id));
            if with_volumes || is_gone {
                self.world.ledger.backups.set_rule(&id, DEFAULT_KEEP);
            }
        }
        // A volume that began on another machine has nothing to do with the directory.
        let is_moved = |volume: &VolumeDetails| {
            volume.id == *directory
                && volume.state == VolumeState::InUse
                && is_host_path(&volume.summary.name)
        };
        if with_volumes && is_known && volumes.iter().any(is_moved) {
            self.world.ledger.writes.note_deleted(&directory);
        }
        self.settle(&name).await
    }

    /// Returns the writes that `delete --volumes` names: those in the volumes, and in the copies
    /// that are not meant to stay for good. A purge also names the trash.
    async fn collect_deleted(
        &self,
        name: &DeploymentName,
        deletion: Deletion,
    ) -> BTreeSet<files::Write> {
        let mut named = BTreeSet::new();
        for copy in self.world.site.state().copies().filter(|copy| copy.role == CopyRole::Trash) {
            if deletion == Deletion::Purge && copy.volumes.iter().all(|v| v.deployment == *name) {
                named.extend(files::collect(&self.world.site.locate_copy(&copy.node, &copy.id)));
            }
        }

        for volume in self.list_volumes().await {
            let summary = &volume.summary;
            if summary.deployment != *name {
                continue;
            }

            named.extend(files::read(&self.world.site.locate_volume(&summary.node, &summary.name)));
            for copy in &volume.copies {
                if copy.role == CopyRole::Standing || copy.expires_at.is_some() {
                    named.extend(files::read(&self.world.site.locate_in_copy(copy, &summary.name)));
                }
            }
        }
        named
    }

    /// Creates a preview with the data of a deployment, and checks it. Without other workloads, it
    /// then deletes the preview.
    pub(super) async fn preview(&mut self) -> Checked {
        let project = self.choose_project();
        let source = named::<DeploymentName>(project.name);
        let preview = named::<DeploymentName>(&format!("{source}-pr"));
        if !self.world.site.is_whole() || self.world.site.state().deployment(&preview).is_some() {
            return Ok(Attempt::Skipped);
        }

        let [jaco, compose] = project.render();
        let mut manifest = Manifest::from_text(jaco, compose);
        let result = manifest.set_preview("pr", Duration::from_hours(1));
        self.note(format_args!("preview of {source}"));
        if self.accept(result).is_none() {
            return Ok(Attempt::Made);
        }

        // Only a database that runs throughout has written to all its volumes each time.
        let is_database = |run: &Self, name: &DeploymentName| -> Option<Writer> {
            let mut writers = list_writers(&run.world.site).into_iter();
            writers.find(|writer| writer.deployment == name.as_str() && writer.volumes.len() == 2)
        };
        let original = is_database(self, &source);

        let client = self.world.site.client();
        let creation = tokio::spawn(async move {
            let resolved = client.resolve(&manifest).await?;
            client.clone_into_preview(&source, &resolved, |_| ()).await?;
            resolved.deploy(&client).await.map(drop)
        });
        // Writes between the clones must show.
        while !creation.is_finished() {
            tokio::time::sleep(Duration::from_millis(20)).await;
            self.world.ledger.write(&self.world.site)?;
        }
        let result = creation.await.expect("the client does not panic");
        let is_created = self.accept(result).is_some();
        self.settle(&preview).await?;

        // After a rollback, the files may name other volumes than the database has.
        if is_created
            && let Some((original, database)) = original.zip(is_database(self, &preview))
            && list_keys(&original) == list_keys(&database)
        {
            check_one_instant(&database.volumes)?;
        }
        if self.own.is_alone {
            let result = self.world.site.client().delete(&preview, true).await;
            self.accept(result);
        }
        self.settle(&preview).await
    }
}

fn list_keys(writer: &Writer) -> Vec<&str> {
    writer.volumes.iter().filter_map(|(id, _)| Some(id.split_once('/')?.1)).collect()
}

/// Checks that the last writes of a database's two volumes were made together.
fn check_one_instant(volumes: &[(String, std::path::PathBuf)]) -> Checked<()> {
    let last: Vec<_> = volumes.iter().map(|(_, directory)| files::read(directory).pop()).collect();
    match last[..] {
        [Some(first), Some(second)] if first.0.abs_diff(second.0) != 1 => Err(Violation {
            invariant: "the volumes of a writer are of one instant",
            what: format!("{} and {} end with {last:?}", volumes[0].0, volumes[1].0),
        }),
        _ => Ok(()),
    }
}
