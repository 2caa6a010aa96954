//! Deploys projects from a Git repository, and checks that no commit harms data unasked.

use std::collections::BTreeMap;

use jaco_client::{RepoOptions, SyncOptions};
use jaco_model::model::{
    CopyPolicy, CopyRole, DeploymentName, Hazard, RevisionOrigin, StackState, StackStatus,
    StorageName, Volume,
};
use jaco_state::state::State;
use rand::RngExt as _;

use super::{
    operator::{Attempt, Checked, Operator},
    project::{Project, TableStorage},
    revisions::list_confirmed,
};
use crate::{
    invariants::require,
    ledger::{files, names::to_application},
    site::Site,
    workloads::named,
};

/// The name of the repository, its branch, and the directory of its stacks.
const REPO: &str = "apps";
/// Its URL, which is never contacted.
const URL: &str = "https://git.example/bob/apps.git";

/// Returns the rules of the existing data to which a deployment writes.
fn list_rules(state: &State, name: &DeploymentName) -> BTreeMap<StorageName, CopyPolicy> {
    let services = state.active_revision(name).into_iter().flat_map(|r| r.services.values());
    let written = services.flat_map(|service| service.schedule.written_data());
    let records = written.filter_map(|data| state.used_volume(data));
    let volumes = records.filter(|record| record.has_data()).map(|record| &record.volume);
    volumes
        .map(|volume| (volume.name.clone(), state.own_policy(&volume.deployment, &volume.name)))
        .collect()
}

/// Describes the harm that a commit has done between two states, if any.
fn find_harm(before: &State, site: &Site, project: &Project) -> Option<String> {
    let after = &*site.state();
    let is_empty = |data: &StorageName| {
        let locate = |volume: &Volume| site.locate_volume(&after.node_name(volume.node), data);
        after.volume(data).is_some_and(|volume| files::read(&locate(volume)).is_empty())
    };
    let name = &named(project.name);
    // A commit that has failed already has given way to a revision from before the last one.
    let active = after.active_revision(name).filter(|own| own.origin == RevisionOrigin::Apply)?;
    let services = active.services.values();
    let written = Vec::from_iter(services.flat_map(|service| service.schedule.written_data()));

    for (data, old) in list_rules(before, name).into_iter().filter(|(_, old)| !old.is_disposable) {
        let new = after.own_policy(name, &data);
        if !written.contains(&&data) && !is_empty(&data) {
            return Some(format!("{data} has lost its writer"));
        }
        if new.is_disposable || (new.interval.is_none() && old.interval.is_some()) {
            return Some(format!("{data} has lost its protection"));
        }
    }

    let trash = before.copies().filter(|copy| copy.role == CopyRole::Trash);
    let mut deleted = trash.flat_map(|copy| &copy.volumes).map(|volume| &volume.name);
    let is_kept = |data| !after.own_policy(name, data).is_disposable;
    // A deletion leaves an external volume in place, so the trash can only have a copy of it.
    let is_external = |data| after.volume(data).is_some_and(|volume| volume.external);
    let emptied = deleted.find(|data| {
        written.contains(data)
            && is_kept(data)
            && !is_external(data)
            && before.volume(data).is_none()
            && before.deployment(name).is_none()
    })?;
    Some(format!("{emptied} starts empty beside its trash"))
}

impl Operator<'_> {
    /// Commits the files of projects. `false` deletes them.
    pub(super) fn push(&mut self, projects: &[(&Project, bool)]) {
        let mut files = Vec::new();
        for (project, is_present) in projects {
            let texts = if *is_present { project.render() } else { Default::default() };
            let paths =
                ["jaco.yaml", "compose.yaml"].map(|file| format!("{REPO}/{}/{file}", project.name));
            files.extend(paths.into_iter().zip(texts));
        }
        let changes =
            Vec::from_iter(files.iter().map(|(path, text)| (path.as_str(), text.as_str())));
        self.world.site.outside.forge.push(REPO, &changes);
    }

    /// Polls the repository, and returns the stack of a project.
    pub(super) async fn sync(
        &mut self,
        project: &Project,
        allowed: &[Hazard],
    ) -> Checked<Option<StackStatus>> {
        let client = self.world.site.client();
        // The cluster may have been restored from a backup without the repository.
        if self.world.site.state().repo(&named(REPO)).is_none() {
            let options = RepoOptions::new().with_branch(REPO).with_paths([format!("{REPO}/*")]);
            let result = client.add_repo(&named(REPO), URL, &options).await;
            self.accept(result);
        }

        let name = named::<DeploymentName>(project.name);
        let options = SyncOptions::new().with_deployment(&name).with_allowed(allowed);
        let options = if allowed.is_empty() { SyncOptions::new() } else { options };
        let result = client.sync_repo(&named(REPO), &options).await;
        let stacks = self.accept(result).map(|repo| repo.stacks).unwrap_or_default();
        let stack = stacks.into_iter().find(|stack| stack.deployment.as_ref() == Some(&name));
        if let Some(StackStatus { state, reason, .. }) = &stack {
            self.note(format_args!(
                "  {name} is {state}: {}",
                reason.as_deref().unwrap_or_default()
            ));
        }
        self.pass(super::operator::TICK * 3).await?;
        Ok(stack)
    }

    /// Commits the files of a project, and sometimes allows their hazards. Returns false if they
    /// are not deployed.
    pub(super) async fn commit(&mut self, project: &Project) -> Checked<bool> {
        // A commit that changes nothing deploys nothing.
        self.own.commits += 1;
        let project = &mut project.clone();
        project.version = self.own.commits;
        self.note(format_args!("commit {}", project.describe()));
        let before = self.world.site.state();
        let is_upgraded = self.world.is_upgraded();

        self.push(&[(project, true)]);
        let Some(mut stack) = self.sync(project, &[]).await? else { return Ok(false) };
        let is_applied = |stack: &StackStatus| {
            matches!(stack.state, StackState::Deploying | StackState::Deployed)
        };
        if is_applied(&stack) && is_upgraded {
            let harm = find_harm(&before, &self.world.site, project);
            require(harm.is_none(), "a commit that harms data waits", || harm.unwrap_or_default())?;
        }

        let hazards = list_confirmed(stack.hazards.clone());
        if !hazards.is_empty() && self.own.rng.random_bool(0.6) {
            self.note(format_args!("  allowed: {hazards:?}"));
            self.accept_hazards(project.name, &hazards);
            self.world.ledger.images.open(to_application(project.name));
            stack = self.sync(project, &hazards).await?.unwrap_or(stack);
        }
        Ok(is_applied(&stack))
    }

    /// Commits a copy of a project's directory, which names the same volume, and removes it again.
    pub(super) async fn copy_stack(&mut self) -> Checked {
        let project = self.choose_project();
        let has_name = matches!(project.storage, TableStorage::Named | TableStorage::External);
        let is_running = crate::ledger::list_writers(&self.world.site)
            .iter()
            .any(|writer| writer.is_database && writer.deployment == project.name);
        if !project.is_in_git || !has_name || !is_running || project.name != "store" {
            return Ok(Attempt::Skipped);
        }

        self.note(format_args!("commit a copy of {}", project.name));
        let mut copy = project;
        copy.name = "store-copy";
        self.push(&[(&copy, true)]);
        self.sync(&copy, &[]).await?;
        self.push(&[(&copy, false)]);
        self.sync(&copy, &[]).await?;
        Ok(Attempt::Made)
    }
}
