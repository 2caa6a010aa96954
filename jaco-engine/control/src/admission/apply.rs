//! Authorizes and validates a manifest.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::{Checked, Diagnostic, PathProposal, Severity, Source, StorageRequest};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        DeploymentDefinition, DeploymentName, Digest, PreviewSpec, Principal, Sealed,
        ServiceDefinition, ServiceName, StorageName, Timestamp, Volume,
    },
    pb,
};
use jaco_state::{
    command::{
        ApplyDeployment, ApplyWithVolumes, Command, EarlierVersion, Outcome, SafetyRequest,
        bind_to_volumes,
    },
    seal::{self, Keyring},
    state::{InactiveServices, State, VolumeRecord, host_path_name, is_host_path},
};
use prost::Message as _;

use super::{
    ImagePorts, ProposedRevision, Review, RevisionCause, StorageFacts, dumps, file,
    gate::{self, Effect, Proposal},
    guards, open_definition, permit_change, reach,
    repos::CommitApply,
    sealing, shared,
    traefik::open_traefik_config,
    volumes::{StorageChoice, without_kept_paths},
};

/// A manifest that passed all checks.
#[derive(Debug, Clone)]
pub struct AdmittedManifest {
    /// The parsed manifest.
    pub document: DeploymentDefinition,
    /// Warnings about parts that have no effect or are probably mistakes.
    pub warnings: Vec<Diagnostic>,
    pub(super) command: ApplyDeployment,
    /// The images of each service whose tags stand for another build than before.
    pub(super) moved_images: BTreeMap<ServiceName, BTreeSet<String>>,
    /// The volumes that the nodes have reported.
    pub(super) found: Vec<VolumeRecord>,
    /// Digest of the facts on which the choice of storage relied.
    basis: Digest,
    /// The `name` in the compose file for which a provisional volume stands, by its own name.
    aliases: BTreeMap<StorageName, StorageName>,
    /// The services of inactive profiles, which are stored for one-off tasks.
    pub(crate) inactive: Option<InactiveServices>,
    preview: Option<PreviewSpec>,
    /// Digest of the `traefik_config` with which its labels were translated, if it has such routes.
    translated_with: Option<Digest>,
    /// The commit from which it comes.
    commit: Option<CommitApply>,
    pub(super) safety_point: Option<SafetyRequest>,
    /// The versions that the kept data of a deleted deployment has had.
    pub(super) earlier: Vec<EarlierVersion>,
}

impl AdmittedManifest {
    /// Converts the manifest into the command that puts it in force.
    #[must_use]
    pub fn into_command(self) -> Command {
        Command::ApplyWithVolumes(Box::new(ApplyWithVolumes {
            apply: self.command,
            volumes: self.found,
            aliases: self.aliases,
            basis: self.basis,
            inactive: self.inactive,
            preview: self.preview,
            translated_with: self.translated_with,
            source: self.commit.map(|commit| commit.source),
            safety_point: self.safety_point,
            earlier: self.earlier,
        }))
    }
    /// Adds the rows of recalled data to its command. `stored` is the state without them.
    pub(super) fn include_recalled(&mut self, stored: &State, recalled: Vec<VolumeRecord>) {
        if !recalled.is_empty() {
            self.basis = self.command.storage_basis(stored);
            self.found.splice(..0, recalled);
        }
    }
    /// Compares it with the data that exists. Its images must be final.
    pub(crate) fn compare(
        &self,
        state: &State,
        keyring: &Keyring,
        who: &Principal,
        facts: &StorageFacts,
        cause: RevisionCause,
    ) -> Review {
        ProposedRevision {
            document: &self.document,
            cause,
            who: Some(who),
            facts,
            found: &self.found,
        }
        .compare(state, keyring)
    }
    /// Returns whether it comes from a commit that no operator has forced.
    pub(crate) fn is_unattended(&self) -> bool {
        self.commit.as_ref().is_some_and(|commit| !commit.is_forced)
    }
    pub(super) const fn is_preview(&self) -> bool {
        self.preview.is_some()
    }
    /// Fails as the state machine would, for example if another deployment has one of the ports.
    pub(crate) fn rehearse(&self, state: &State, at: Timestamp) -> Result<(), ApiError> {
        match self.simulate(state, at) {
            (_, Outcome::Rejected(error)) => Err(error),
            _ => Ok(()),
        }
    }
    /// Applies the manifest to a copy of the state.
    pub(crate) fn simulate(&self, state: &State, at: Timestamp) -> (State, Outcome) {
        state.rehearse(&self.command, at)
    }
    /// Returns the command that puts the manifest in force.
    #[must_use]
    pub fn command(&self) -> &ApplyDeployment {
        &self.command
    }
}

/// Checks a manifest against the rights of the caller and the nodes of the cluster. Does not rely on checks of the
/// client. A dry run gets the same result. It does not ask the nodes for their volumes or images, and it returns
/// hazards as warnings.
///
/// # Errors
/// All problems of the documents at once; `permission_denied`, `unknown_host`, `secret_not_found`,
/// `privilege_denied`.
pub fn admit_manifest(
    state: &State,
    who: &Principal,
    keyring: &Keyring,
    jaco: &Source,
    compose: &Source,
) -> Result<AdmittedManifest, ApiError> {
    let requested = RequestedManifest::read(state, who, keyring, jaco, compose)?;
    let facts = StorageFacts::default();
    let mut admitted = requested.admit(state, who, keyring, &facts)?;
    let review = admitted.compare(state, keyring, who, &facts, RevisionCause::Apply);
    admitted.warnings.extend_from_slice(review.findings());
    admitted.set_route_ports(state, &ImagePorts::default(), false)?;
    Ok(admitted)
}

/// A valid manifest whose storage is not chosen yet.
pub(crate) struct RequestedManifest<'a> {
    sources: (&'a Source, &'a Source),
    /// The manifest with the storage that the client proposes.
    proposed: Checked,
    storage: StorageRequest,
    /// The setting `traefik_config`, if it is set and the manifest translates labels.
    traefik_config: Option<String>,
    /// Digest of that setting when the manifest was read.
    traefik_digest: Digest,
}

impl<'a> RequestedManifest<'a> {
    /// Reads a manifest, and checks that the caller may change its deployment.
    pub(crate) fn read(
        state: &State,
        who: &Principal,
        keyring: &Keyring,
        jaco: &'a Source,
        compose: &'a Source,
    ) -> Result<Self, ApiError> {
        let traefik_config = if jaco_manifest::translates_labels(jaco) {
            open_traefik_config(state, keyring)?
        } else {
            None
        };

        let members = state.servers().map(|n| n.name.clone()).collect();
        let unknown = jaco_manifest::unknown_hosts(jaco, &members);
        let (proposed, storage) =
            match jaco_manifest::read_storage(jaco, compose, traefik_config.as_deref()) {
                Ok(read) => read,
                Err(problems) => {
                    return Err(combine_errors(problems.into_iter().chain(unknown).collect()));
                }
            };
        let problems = if unknown.is_empty() {
            file::missing(state, &proposed.document, compose)
        } else {
            unknown
        };
        if !problems.is_empty() {
            return Err(combine_errors(proposed.warnings.into_iter().chain(problems).collect()));
        }
        permit_change(who, &proposed.document.deployment)?;
        state.check_preview(
            &proposed.document.deployment,
            storage.preview.as_ref().map(|preview| &preview.spec),
        )?;
        let traefik_digest = state.traefik_config_digest();
        Ok(Self { sources: (jaco, compose), proposed, storage, traefik_config, traefik_digest })
    }

    pub(crate) fn deployment(&self) -> &DeploymentName {
        &self.proposed.document.deployment
    }

    /// Returns whether the volumes of the nodes may affect its storage.
    pub(crate) fn needs_inventories(&self, state: &State) -> bool {
        let StorageRequest { volumes, paths, .. } = &self.storage;
        let may_store = paths
            .iter()
            .any(|path| !path.read_only || !matches!(path.proposal, PathProposal::Copy(_)));
        let has_stored = !paths.is_empty()
            && state.volumes().any(|volume| volume.deployment == *self.deployment());
        let has_anonymous = state.anonymous_volumes_of(self.deployment()).next().is_some();
        may_store || has_stored || has_anonymous || !volumes.is_empty()
    }

    /// Returns whether it declares a volume that its deployment does not have yet.
    pub(crate) fn creates_volumes(&self, state: &State) -> bool {
        let own =
            state.volume_records().filter(|record| record.volume.deployment == *self.deployment());
        let keys: BTreeSet<_> = own.map(|record| state.volume_key(record)).collect();
        let mut declared = self.storage.volumes.iter().filter(|(_, bound)| !bound.spec.external);
        declared.any(|(key, _)| !keys.contains(key.as_str()))
    }

    /// Returns rows for the data that it mounts, and that `delete --volumes` has left in place. Its
    /// history applies again. `found` has the volumes that the nodes have reported.
    pub(super) fn recall_data(
        &self,
        state: &State,
        facts: &StorageFacts,
        found: &[VolumeRecord],
    ) -> Vec<VolumeRecord> {
        let directories = self.storage.paths.iter().filter_map(|mount| {
            let PathProposal::Host(host, path) = &mount.proposal else { return None };
            let node = state.node_named(host)?.id;
            let new =
                VolumeRecord::new(&host_path_name(host, path), node, self.deployment(), false);
            Some(VolumeRecord { key: mount.path.clone(), ..new })
        });
        let volumes = found.iter().filter(|record| !is_host_path(&record.volume.name)).cloned();

        let recall = |record: VolumeRecord| {
            let Volume { name, node, .. } = &*record.volume;
            let lineage = facts.inventories.as_ref()?.get(node)?.left_data.get(name).cloned();
            let is_left = lineage.is_some() && state.volume_record(name, *node).is_none();
            is_left.then_some(VolumeRecord { confirmed: true, lineage, ..record })
        };
        let mut recalled = Vec::from_iter(directories.chain(volumes).filter_map(recall));

        // Once a volume has its row, nothing looks for its spares any more.
        for spare in found.iter().filter(|record| record.spare) {
            let mut namesakes = recalled.iter().filter(|row| row.volume.name == spare.volume.name);
            let is_listed = namesakes.clone().any(|row| row.volume.node == spare.volume.node);
            if !is_listed && namesakes.next().is_some() {
                recalled.push(spare.clone());
            }
        }
        recalled
    }

    /// Lists the sent directories whose files the choice of storage compares, without those that the caller may not read.
    pub(crate) fn compared_contents(
        &self,
        state: &State,
        may_read: impl Fn(&Digest) -> bool,
    ) -> BTreeSet<Digest> {
        let sent = self.storage.paths.iter().filter_map(|path| path.content).filter(may_read);
        let services = state
            .active_revision(self.deployment())
            .into_iter()
            .flat_map(|revision| revision.services.values());
        let stored =
            services.flat_map(|service| service.schedule.initial_contents.values().copied());
        let has_volumes = state.volumes().any(|volume| volume.deployment == *self.deployment());
        stored.chain(sent).filter(|_| has_volumes && !self.storage.paths.is_empty()).collect()
    }

    /// Returns the services of inactive profiles with the request that defines them, if there are any.
    pub(super) fn seal_inactive(
        &self,
        keyring: &Keyring,
        facts: &StorageFacts,
        request: &pb::ApplyRequest,
    ) -> Option<InactiveServices> {
        let StorageRequest { inactive_services, inactive_contents, .. } = &self.storage;
        // A caller must not gain access to another team's file by naming its digest.
        let may_read =
            |content: &&Digest| facts.sent_files.as_ref().is_none_or(|sent| sent.contains(content));
        (!inactive_services.is_empty()).then(|| InactiveServices {
            services: inactive_services.keys().cloned().collect(),
            manifest: keyring.seal(seal::MANIFEST, &request.encode_to_vec()),
            contents: inactive_contents.iter().filter(may_read).copied().collect(),
            images: inactive_services.values().cloned().collect(),
        })
    }

    /// Chooses the storage, and checks the result against the rights of the caller and the other deployments.
    pub(crate) fn admit(
        &self,
        state: &State,
        who: &Principal,
        keyring: &Keyring,
        facts: &StorageFacts,
    ) -> Result<AdmittedManifest, ApiError> {
        let deployment = self.deployment();
        let proposed = &self.proposed.document;
        // An old document that cannot be read must not prevent a new one.
        let in_force = state
            .active_revision(deployment)
            .and_then(|revision| open_definition(state, keyring, deployment, revision).ok());
        let mut choice = StorageChoice::choose(
            (state, keyring),
            deployment,
            in_force.as_ref(),
            facts,
            (proposed, &self.storage),
        )?;
        let has_mounts =
            proposed.services.values().any(|(_, container)| !container.mounts.is_empty());
        let Checked { mut document, mut warnings, has_label_routes, .. } = if has_mounts {
            let (jaco, compose) = self.sources;
            jaco_manifest::check_with_storage(
                jaco,
                compose,
                &choice.bindings,
                self.traefik_config.as_deref(),
            )
            .map_err(combine_errors)?
        } else {
            self.proposed.clone()
        };
        let schedules = document.services.iter_mut().map(|(name, (schedule, _))| (name, schedule));
        bind_to_volumes(state, deployment, schedules);
        warnings.extend(reach::complete(
            state,
            who,
            &mut document,
            &self.storage.external_networks,
        ));
        if let Some(preview) = &self.storage.preview {
            warnings.extend(gate::review_preview(state, facts, &document, preview)?);
        }
        let proposal = Proposal {
            document: &without_kept_paths(&document, proposed, in_force.as_ref()),
            active: in_force.as_ref(),
            effect: Effect::Activate,
            external_networks: &self.storage.external_networks,
            preview_of: self.storage.preview.as_ref().map(|preview| &preview.spec.of),
        };
        let grant = gate::review(state, who, facts, proposal)?;
        shared::refuse_failover_without_majority(state, &document)?;
        choice.review(&document)?;
        warnings.extend(grant.warnings);
        warnings.extend(shared::find_duplicate_names(state, &document));
        warnings.extend(choice.warnings);
        if let (Some(commit), Some(active)) = (&facts.commit, &in_force) {
            warnings.extend(commit.find_lost_variables(active, &document));
        }
        warnings.extend(dumps::review_dumps(&document));
        let (services, documents) = seal_containers(state, keyring, &mut document);
        let mut command = ApplyDeployment {
            deployment: deployment.clone(),
            services,
            networks: document.networks.clone(),
            volumes: document.volumes.clone(),
            routes: sealing::seal_routes(state, keyring, &document),
            acme_email: document.acme_email.clone(),
            documents,
            privileged: grant.privileged,
        };
        sealing::seal_options(state, keyring, &mut command);
        warnings.extend(guards::warn_about_removed_guards(state, &command));
        let basis = command.storage_basis(state);
        Ok(AdmittedManifest {
            document,
            warnings,
            command,
            moved_images: BTreeMap::new(),
            found: choice.records,
            basis,
            aliases: choice.aliases,
            inactive: None,
            preview: self.storage.preview.clone().map(|preview| preview.spec),
            translated_with: has_label_routes.then_some(self.traefik_digest),
            commit: facts.commit.clone(),
            safety_point: None,
            earlier: Vec::new(),
        })
    }
}

/// The schedule of each service with the digest of its container document.
type PlannedServices = BTreeMap<ServiceName, (ServiceDefinition, Digest)>;

/// Returns the services for the command, and the encrypted documents of the changed containers.
///
/// A document that only another deployment or an earlier revision holds is included, because it may
/// be gone when the command is applied.
pub(super) fn seal_containers(
    state: &State,
    keyring: &Keyring,
    document: &mut DeploymentDefinition,
) -> (PlannedServices, BTreeMap<Digest, Sealed>) {
    let mut services = PlannedServices::new();
    let mut documents = BTreeMap::new();
    for (name, (schedule, container)) in &mut document.services {
        let active = state.active_service(&document.deployment, name);
        let container = dumps::seal_dumps(keyring, active, schedule, container);
        let digest = container.digest();
        if active.is_none_or(|active| active.container != digest) {
            let sealed = keyring.seal(seal::CONTAINER, &container.to_canonical());
            documents.insert(digest, sealed);
        }
        services.insert(name.clone(), (schedule.clone(), digest));
    }
    (services, documents)
}

/// Combines all problems into one error, with their code if they share one.
fn combine_errors(diagnostics: Vec<Diagnostic>) -> ApiError {
    let errors: Vec<_> = diagnostics.iter().filter(|d| d.severity == Severity::Error).collect();
    let codes: BTreeSet<_> = errors.iter().map(|d| d.code).collect();
    let code = match codes.first() {
        Some(code) if codes.len() == 1 => *code,
        _ => ErrorCode::ValidationFailed,
    };
    let message = match errors.as_slice() {
        [one] => one.message.clone(),
        many => format!("the manifest has {} problems", many.len()),
    };
    ApiError { diagnostics, ..ApiError::new(code, message) }
}

#[cfg(test)]
mod tests {
    use jaco_raft::testing::world::name;
    use jaco_state::command::DeleteDeployment;

    use super::*;
    use crate::admission::tests::{deployer, world};

    #[test]
    fn an_apply_outlives_the_deletion_of_a_deployment_with_an_identical_service() {
        let mut world = world(&["a"]);
        let keyring = Keyring::ephemeral();
        let admit = |state: &State, deployment: &str| {
            let source = |text: String| Source { name: "file".to_owned(), text };
            let jaco = source(format!("deployment: {deployment}"));
            let compose = source("services: {web: {image: 'app:1'}}".to_owned());
            admit_manifest(state, &deployer(), &keyring, &jaco, &compose).unwrap()
        };
        world.command(admit(world.state(), "shop").into_command());
        let again = admit(world.state(), "shop");
        assert!(again.command.documents.is_empty(), "the log needs no second copy");

        let blog = admit(world.state(), "blog");
        let (_, digest) = blog.command.services[&name::<ServiceName>("web")];
        assert!(world.state().document(&digest).is_some(), "the services are identical");
        let deletion = DeleteDeployment { deployment: name("shop"), volumes: false };
        world.command(Command::DeleteDeployment(deletion));
        world.settle(&[]);
        assert!(world.state().document(&digest).is_none());

        let outcome = world.command(blog.into_command());
        assert!(matches!(outcome, Outcome::Revision { changed: true, .. }), "{outcome:?}");
    }
}
