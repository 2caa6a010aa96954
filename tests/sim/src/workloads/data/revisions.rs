//! Gives the projects new revisions: by hand, with a commit, and with an update or a rollback.

use std::{fs, slice};

use jaco_client::{Apply, DataRollbackOptions, Error, UpdateOptions};
use jaco_engine::testing::cluster::host_name;
use jaco_manifest::{Diagnostic, ResolveOptions, Source};
use jaco_model::model::{DeploymentName, Digest, Hazard, VolumeName};
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};
use rand::RngExt as _;

use super::{
    operator::{Attempt, Checked, Operator},
    project::{MAJORS, Project, TableStorage},
};
use crate::{
    invariants::require,
    ledger::{
        backups::DEFAULT_KEEP,
        files, list_writers,
        names::{to_application, to_ledger_id},
        select_volumes,
    },
    workloads::named,
    world::data::manifest::resolve_in,
};

/// The host on which the operator keeps directories and external volumes.
const HOME: usize = 1;

/// Returns the hazards that the operator confirms when asked. Nobody wants a second database.
pub(super) fn list_confirmed(hazards: impl IntoIterator<Item = Hazard>) -> Vec<Hazard> {
    hazards.into_iter().filter(|hazard| *hazard != Hazard::VolumeShared).collect()
}

/// Lists the volumes of a project, each with the number of backups that it keeps.
fn list_retention(project: &Project) -> Vec<(String, u32)> {
    let mut retention = Vec::new();
    for (key, protection) in project.list_volumes() {
        // A rollback gives a cache its earlier rule back.
        if !protection.is_disposable {
            let keep = protection.keep.unwrap_or(DEFAULT_KEEP);
            retention.push((format!("{}/{key}", project.name), keep));
        }
    }
    retention
}

/// A change of a project's files.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Change {
    Nothing,
    Ordinary,
    /// The tag of the database moves.
    Build,
    Database,
}

impl Operator<'_> {
    /// Publishes the images of a project, and creates its external volume.
    pub(super) async fn prepare(&mut self, project: &Project) {
        for major in MAJORS {
            self.publish(&project.name_image(major));
        }
        if project.storage == TableStorage::External {
            let request = VolumeRequest { name: project.name_tables(), ..VolumeRequest::default() };
            let created = self.world.site.cluster.host(HOME).engine().create_volume(&request).await;
            created.expect("an engine in memory creates it");
        }
    }

    /// Moves a tag to a new build, and returns its digest.
    fn publish(&mut self, image: &str) -> String {
        let digest = format!("sha256:{}", Digest::of(&self.own.rng.random::<u64>().to_be_bytes()));
        for host in self.world.site.cluster.hosts() {
            host.engine().move_tag(image, &digest);
        }
        digest
    }

    /// Publishes a build of a project's database, which ruins its files with some probability.
    fn publish_database(&mut self, project: &Project, risk: f64) -> String {
        let digest = self.publish(&project.name_image(project.major));
        let is_ruinous = self.own.rng.random_bool(risk);
        if is_ruinous {
            self.world.ledger.images.add_ruinous(&digest);
        }
        self.note(format_args!("{} has the build {digest}, ruinous: {is_ruinous}", project.name));
        digest
    }

    pub(super) async fn change_and_deploy(&mut self, change: Change) -> Checked {
        let at = self.choose(0..self.own.projects.len()).expect("there is a project");
        let mut project = self.own.projects[at].clone();
        match change {
            Change::Nothing => {}
            Change::Ordinary => project.change(&mut self.own.rng),
            Change::Build if self.world.is_upgraded() => drop(self.publish_database(&project, 0.3)),
            Change::Database if self.world.is_upgraded() => {
                project.change_database(&mut self.own.rng)
            }
            Change::Build | Change::Database => return Ok(Attempt::Skipped),
        }

        // The operator takes back what was refused, or has failed.
        if self.deploy(&project).await? && !project.is_broken {
            self.own.projects[at] = project;
        }
        Ok(Attempt::Made)
    }

    /// Applies or commits the files of a project. Returns false if they are refused.
    pub(super) async fn deploy(&mut self, project: &Project) -> Checked<bool> {
        let name = named::<DeploymentName>(project.name);
        let is_upgraded = self.world.is_upgraded();
        let was_deleted = self.world.site.state().deployment(&name).is_none();
        let ruins = self.world.ledger.images.ruined.len();
        let faults = self.world.fault_count;
        let detachments = self.own.detachments;

        // A commit may be deployed later than the operator sees it.
        for (volume, keep) in list_retention(project) {
            self.world.ledger.backups.propose_rule(&volume, keep);
        }
        if project.list_volumes().iter().any(|(_, protection)| protection.fails_over) {
            self.world.ledger.allow_failovers(project.name);
        }
        let is_accepted =
            if project.is_in_git { self.commit(project).await? } else { self.apply(project).await };
        if !is_accepted {
            return Ok(false);
        }
        for (volume, keep) in list_retention(project) {
            self.world.ledger.backups.set_rule(&volume, keep);
        }
        self.settle(&name).await?;

        if is_upgraded && self.world.fault_count == faults {
            self.check_protection(&name)?;
            // Only its mark tells an apply of a directory's data, and 0.1.3 has written none.
            let is_known =
                project.storage != TableStorage::Directory || self.own.has_begun_upgraded;
            if was_deleted
                && is_known
                && project.saves_tables()
                && self.own.detachments == detachments
            {
                self.check_saved(ruins)?;
            }
        }
        Ok(true)
    }

    /// Resolves the files of a project on its host, or on a laptop if that host has left.
    pub(super) async fn resolve(&self, project: &Project) -> Option<Apply> {
        let site = &self.world.site;
        let [jaco, compose] = project.render();
        if project.storage != TableStorage::Directory {
            return Some(Apply { jaco, compose, ..Apply::default() });
        }

        let directory = site.locate_project(HOME, project.name);
        let mut options = ResolveOptions::default();
        options.volumes = self.list_volumes().await;
        if site.is_up(HOME) {
            options.node = Some(host_name(HOME));
            fs::create_dir_all(directory.join("data")).expect("the scratch directory has room");
        }
        let sources = [("jaco.yaml", jaco), ("compose.yml", compose)]
            .map(|(name, text)| Source { name: name.to_owned(), text });
        let resolved = resolve_in(directory.display().to_string(), false, sources, &options);
        resolved.ok().map(|(apply, _)| apply)
    }

    async fn apply(&mut self, project: &Project) -> bool {
        self.note(format_args!("apply {}", project.describe()));
        let Some(files) = self.resolve(project).await else { return false };

        let client = self.world.site.client();
        let mut result = client.apply(files.clone()).await;
        if let Some(allow) = self.confirm(&result) {
            result = client.apply(Apply { allow, ..files }).await;
        }
        let Some(applied) = self.accept(result) else { return false };
        self.read_warnings(project.name, &applied.warnings);
        true
    }

    /// Returns the hazards with which the operator repeats a refused command.
    fn confirm<T>(&mut self, result: &Result<T, Error>) -> Option<Vec<Hazard>> {
        let error = result.as_ref().err()?;
        let hazards = list_confirmed(error.hazards());
        if hazards.is_empty() {
            return None;
        }
        self.note(format_args!("  confirmed: {error}"));
        Some(hazards)
    }

    /// Tells the ledger what the operator has been told of a new revision.
    fn read_warnings(&mut self, deployment: &str, warnings: &[Diagnostic]) {
        for warning in warnings.iter().filter(|warning| warning.is_about_data()) {
            self.note(format_args!("  warning: {}", warning.message));
            let says = |part| warning.message.contains(part);
            if let Some(hazard) = Hazard::from_warning(warning) {
                self.accept_hazards(deployment, slice::from_ref(&hazard));
            } else if says("no longer has") || says("starts empty") {
                self.accept_detachment(deployment);
            }
        }
        self.world.ledger.images.open(to_application(deployment));
    }

    pub(super) fn accept_hazards(&mut self, deployment: &str, hazards: &[Hazard]) {
        if hazards.contains(&Hazard::VolumeDetached) {
            self.accept_detachment(deployment);
            self.world.ledger.give_up_installs(select_volumes(deployment));
        }
    }

    fn accept_detachment(&mut self, deployment: &str) {
        self.world.ledger.writes.open(select_volumes(deployment));
        self.own.detachments += 1;
    }

    /// Checks that each volume has at least the protection that its writer asks for.
    fn check_protection(&self, name: &DeploymentName) -> Checked<()> {
        let state = self.world.site.state();
        let services = state.active_revision(name).into_iter().flat_map(|r| r.services.values());
        for schedule in services.map(|service| &service.schedule) {
            for data in schedule.written_data() {
                let Some(volume) = state.volume(data) else { continue };
                let wanted = schedule.copy_policies.get(data).cloned().unwrap_or_default();
                let actual = state.own_policy(&volume.deployment, data);
                let holds = actual.is_disposable <= wanted.is_disposable
                    && actual.interval.is_some() >= wanted.interval.is_some();
                require(holds, "data has the protection that its writer asks for", || {
                    format!("{data} of {} has {actual:?}", volume.deployment)
                })?;
            }
        }
        Ok(())
    }

    /// Checks that a safety point has whatever was ruined after the first `ruins`.
    fn check_saved(&self, ruins: usize) -> Checked<()> {
        let Some(write) = self.world.ledger.images.ruined.get(ruins) else { return Ok(()) };
        let is_saved = files::collect(self.world.site.locate_all()).contains(write);
        require(is_saved, "kept data gets a safety point", || format!("{write:?} is ruined"))
    }

    pub(super) async fn roll_back(&mut self) -> Checked {
        let Some(name) = self.choose_deployment() else { return Ok(Attempt::Skipped) };
        let is_upgraded = self.world.is_upgraded();

        self.note(format_args!("rollback {name}"));
        let client = self.world.site.client();
        let mut result = client.rollback_with_warnings(&name, None, &[]).await;
        if let Some(allow) = self.confirm(&result) {
            result = client.rollback_with_warnings(&name, None, &allow).await;
        }
        let Some((_, warnings)) = self.accept(result) else { return Ok(Attempt::Made) };

        self.read_warnings(name.as_str(), &warnings);
        if is_upgraded {
            self.check_protection(&name)?;
        }
        self.settle(&name).await
    }

    /// Installs a new build of a database, which often ruins its files.
    pub(super) async fn update(&mut self) -> Checked {
        let project = self.choose_project();
        if !self.world.is_upgraded() {
            return Ok(Attempt::Skipped);
        }

        let digest = self.publish_database(&project, 0.7);
        let name = named::<DeploymentName>(project.name);
        let options = UpdateOptions::new().with_service(Some(named(project.database)));
        let result = self.world.site.client().update_images(&name, &options).await;
        if let Some(revision) = self.accept(result).and_then(|update| update.revision) {
            self.own.last_update = Some((name.clone(), revision, digest));
        }
        self.settle(&name).await
    }

    pub(super) async fn roll_back_with_data(&mut self) -> Checked {
        let Some(name) = self.choose_deployment() else { return Ok(Attempt::Skipped) };
        let state = self.world.site.state();
        let Some(point) = state.find_safety_point(&name, None) else { return Ok(Attempt::Skipped) };
        let mut databases = list_writers(&self.world.site);
        databases.retain(|writer| writer.deployment == name.as_str() && writer.is_database);
        let is_upgraded = self.world.is_upgraded();

        self.note(format_args!("rollback {name} --with-data"));
        let client = self.world.site.client();
        let mut result = client.rollback_with_data(&name, &DataRollbackOptions::new()).await;
        if let Some(allow) = self.confirm(&result) {
            let options = DataRollbackOptions::new().allowing(allow);
            result = client.rollback_with_data(&name, &options).await;
        }
        if self.accept(result).is_none() {
            return Ok(Attempt::Made);
        }
        self.world.ledger.writes.open(select_volumes(name.as_str()));
        self.world.ledger.images.open(to_application(name.as_str()));
        self.settle(&name).await?;

        let state = self.world.site.state();
        let has_ended = state.updates(&name).rollback.is_none() && self.world.site.is_whole();
        if !has_ended || !is_upgraded {
            return Ok(Attempt::Made);
        }
        let is_undone = |(updated, revision, _): &mut (DeploymentName, u64, String)| {
            *updated == name && *revision == point.guarded
        };
        if let Some((.., digest)) = self.own.last_update.take_if(is_undone) {
            self.world.ledger.images.reject(&digest);
        }

        // A log that only the undone version has had must not meet the restored tables.
        let wal = format!("{}/wal", to_application(name.as_str()));
        let mut written = databases.iter().flat_map(|database| &database.volumes);
        let is_added = written.any(|(id, _)| *id == wal)
            && point.volumes().all(|volume| volume.id.key() != "wal")
            && point.volumes().next().is_some();
        let active = state.active_revision(&name);
        if is_added
            && active
                .is_some_and(|active| !active.volumes.contains_key(&named::<VolumeName>("wal")))
        {
            self.world.ledger.writes.expect(&wal, None);
        }
        Ok(Attempt::Made)
    }

    /// Gives a project another name. The operator keeps its data with the volumes' `name`.
    pub(super) async fn rename(&mut self) -> Checked {
        let at = self.choose(0..self.own.projects.len()).expect("there is a project");
        let old = self.own.projects[at].clone();
        let Some(mut new) = old.rename().filter(|_| self.world.is_upgraded()) else {
            return Ok(Attempt::Skipped);
        };
        let name = named::<DeploymentName>(old.name);
        if !self.world.site.is_whole() || self.world.site.state().deployment(&name).is_none() {
            return Ok(Attempt::Skipped);
        }

        // Nothing connects an archive in an unused volume with the services of another deployment.
        let state = self.world.site.state();
        let own = state.volume_records().filter(|record| record.volume.deployment == name);
        for record in own.filter(|record| state.volume_users(record).next().is_none()) {
            let id = to_ledger_id(&state.volume_id(record));
            self.world.ledger.writes.open_imported(|volume| volume == id);
        }

        self.note(format_args!("rename {name}"));
        if old.is_in_git {
            self.push(&[(&old, false), (&new, true)]);
            self.sync(&new, &[]).await?;
        }
        let result = self.world.site.client().delete(&name, false).await;
        self.accept(result);
        self.settle(&name).await?;
        if old.is_in_git {
            self.sync(&new, &[]).await?;
        }

        new.keeps_names = true;
        self.own.projects[at] = new.clone();
        self.deploy(&new).await?;
        Ok(Attempt::Made)
    }
}
