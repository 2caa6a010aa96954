//! The interface through which the cluster chooses the storage of a manifest's mounts.
//!
//! [`read_storage`](super::read_storage) returns what the manifest asks for. The cluster answers with [`StorageBindings`],
//! and [`check_with_storage`](super::check_with_storage) merges the manifest with them. This module must not choose.

use std::collections::{BTreeMap, BTreeSet};

use super::compose::{ComposeDraft, MountDraft, VolumeDraft};
use jaco_model::model::{
    DeploymentDefinition, Digest, Mount, MountSource, NetworkName, NodeName, ServiceName,
    VolumeName, VolumeSpec, directory_of_key, is_system_path, key_of_directory, unnamed_file_path,
};

/// The storage that a manifest asks for.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorageRequest {
    /// The declared volumes that services mount.
    pub volumes: BTreeMap<VolumeName, DeclaredVolume>,
    /// The mounts of relative paths.
    pub paths: Vec<PathMount>,
    /// The names in the cluster of the networks that are declared as external.
    pub external_networks: BTreeSet<NetworkName>,
    /// The services of inactive profiles, each with its image.
    pub inactive_services: BTreeMap<ServiceName, String>,
    /// The sent files and directories that these services mount.
    pub inactive_contents: BTreeSet<Digest>,
    /// The preview that the manifest is, if any.
    pub preview: Option<crate::PreviewRequest>,
}

/// A volume that the compose file declares.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct DeclaredVolume {
    /// The volume as it is declared.
    pub spec: VolumeSpec,
    /// True if the file sets its name in the engine.
    pub has_name: bool,
}

/// A mount of a relative path.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct PathMount {
    /// The service.
    pub service: ServiceName,
    /// The path in the container.
    pub target: String,
    /// True if the container cannot write to it.
    pub read_only: bool,
    /// The path, which is the same on every machine: `./data`, `../data` or `~/data`. Clients before 0.1.2 send an
    /// absolute path of a node, only the key of a volume, or [no path](unnamed_file_path).
    pub path: String,
    /// The storage that the client would choose for a path that the cluster does not have yet.
    pub proposal: PathProposal,
    /// The directory's content with its owners and permissions, if the client has sent it.
    pub content: Option<Digest>,
    /// True if the client has files at the path that it has not sent.
    pub has_unsent_files: bool,
    /// The declared volume that has the path as its `device`, if the service mounts it that way.
    pub declared_as: Option<VolumeName>,
}

/// The storage that a client proposes for a relative path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum PathProposal {
    /// A copy of a file or a read-only directory.
    Copy(Digest),
    /// A volume of the deployment, by its key.
    Volume(VolumeName),
    /// This path of the node on which the client runs.
    Host(NodeName, String),
    /// None: the client relies on the storage that the cluster has.
    Stored,
}

/// The storage that the cluster has chosen for a manifest.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct StorageBindings {
    /// True if schedules [describe their storage](jaco_model::model::ServiceDefinition::describes_storage).
    pub describe: bool,
    /// Declared volumes, and the volumes that replace directories, by key.
    pub volumes: BTreeMap<VolumeName, BoundVolume>,
    /// The mounts that replace the mount of a relative path, by service and path in the container.
    pub mounts: BTreeMap<(ServiceName, String), Vec<BoundMount>>,
}

/// The engine volume that was chosen for a key.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct BoundVolume {
    /// Its name in the engine.
    pub engine_name: String,
    /// Options that replace the declared ones.
    pub driver_opts: Option<BTreeMap<String, String>>,
    /// The content that it gets unless a container has written to it.
    pub content: Option<Digest>,
    /// The last content that was delivered after the first. Containers are replaced when it changes.
    pub delivery: Option<Digest>,
}

impl BoundVolume {
    /// Creates the binding to an engine volume without content.
    #[must_use]
    pub fn new(engine_name: String) -> Self {
        Self { engine_name, ..Self::default() }
    }
}

/// A mount with the storage that was chosen for it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BoundMount {
    /// The path in the container.
    pub target: String,
    /// The storage.
    pub source: BoundSource,
    /// The name of the volume that it belongs to, with the relative path that the volume stores.
    pub volume: Option<(String, String)>,
}

/// The storage of a [`BoundMount`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BoundSource {
    /// A copy of a file or a directory.
    Copy {
        /// The content.
        content: Digest,
        /// True if a container has written to the file, so that its volume is data.
        is_data: bool,
    },
    /// A volume by its key, or a path inside it.
    Volume(VolumeName, Option<String>),
    /// A path of a node.
    Host(NodeName, String),
}

/// Returns the key in the references of a container under which it has the [delivery](BoundVolume::delivery) of a volume.
#[must_use]
pub fn delivery_reference(volume: &VolumeName) -> String {
    format!("content:{volume}")
}

/// Returns the content that a client names when it has none to send.
pub(super) fn no_content() -> Digest {
    Digest::of(&[])
}

/// Returns the storage that the deployed services of a valid manifest ask for.
pub(super) fn request(compose: &ComposeDraft, document: &DeploymentDefinition) -> StorageRequest {
    let external_networks = compose.external_networks.clone();
    let mut request = StorageRequest {
        external_networks,
        preview: compose.preview.clone(),
        ..StorageRequest::default()
    };
    for (service, draft) in &compose.services {
        let is_active = document.services.contains_key(service);
        if !is_active {
            request.inactive_services.insert(service.clone(), draft.spec.image.clone());
        }
        // As in Compose, the last mount at a path replaces the others.
        let mounts: BTreeMap<&str, &MountDraft> =
            draft.mounts.iter().map(|mount| (mount.mount.target.as_str(), mount)).collect();
        for mount in mounts.into_values() {
            let declared = mount.key.as_deref().and_then(|key| compose.volumes.get_key_value(key));
            let path = path_mount(service, mount, declared);
            if !is_active {
                let copy = mount.mount.as_content().filter(|copy| *copy != no_content());
                request
                    .inactive_contents
                    .extend(copy.into_iter().chain(path.and_then(|p| p.content)));
                continue;
            }
            if let Some((key, volume)) = declared
                && let Some(spec) = document.volumes.get(key)
                && path.as_ref().is_none_or(|path| path.declared_as.is_some())
            {
                let has_name = volume.name.is_some() || volume.external;
                request
                    .volumes
                    .insert(key.clone(), DeclaredVolume { spec: spec.clone(), has_name });
            }
            request.paths.extend(path);
        }
    }
    request
}

/// Describes a mount if it is the mount of a relative path.
fn path_mount(
    service: &ServiceName,
    draft: &MountDraft,
    declared: Option<(&VolumeName, &VolumeDraft)>,
) -> Option<PathMount> {
    let mut content = draft.client.content;
    let mut declared_as = None;
    let given = draft.client.path.clone();
    let (path, proposal) = match (&draft.mount.source, declared, &draft.node) {
        (MountSource::Bind { path, .. }, _, Some(node)) if !is_system_path(path) => {
            (given.unwrap_or_else(|| path.clone()), PathProposal::Host(node.clone(), path.clone()))
        }
        (MountSource::Bind { .. }, ..) => match draft.mount.as_content()? {
            copy if copy == no_content() => (given?, PathProposal::Stored),
            copy => (
                given.unwrap_or_else(|| unnamed_file_path(service, &draft.mount.target)),
                PathProposal::Copy(copy),
            ),
        },
        (_, Some((key, volume)), node) => match directory_of_key(key.as_str()) {
            Some(derived) if volume.name.is_none() && !volume.external => {
                content = content.or(volume.content);
                (given.unwrap_or(derived), PathProposal::Volume(key.clone()))
            }
            _ => {
                let path = given?;
                declared_as = Some(key.clone());
                let proposal = match node.as_ref().zip(volume.driver_opts.get("device")) {
                    Some((node, device)) => PathProposal::Host(node.clone(), device.clone()),
                    None => PathProposal::Volume(key_of_directory(&path)),
                };
                (path, proposal)
            }
        },
        _ => return None,
    };
    Some(PathMount {
        service: service.clone(),
        target: draft.mount.target.clone(),
        read_only: draft.mount.read_only,
        path,
        proposal,
        content,
        has_unsent_files: draft.client.has_unsent_files,
        declared_as,
    })
}

/// Replaces the storage in a decoded compose file by the chosen one.
pub(super) fn bind(compose: &mut ComposeDraft, bindings: &StorageBindings) {
    compose.describes_storage = bindings.describe;
    for (key, bound) in &bindings.volumes {
        let volume = compose.volumes.entry(key.clone()).or_default();
        volume.name = Some(bound.engine_name.clone());
        volume.content = bound.content;
        volume.delivery = bound.delivery;
        if let Some(options) = &bound.driver_opts {
            volume.driver_opts.clone_from(options);
        }
    }
    for ((service, target), bound) in &bindings.mounts {
        let Some(service) = compose.services.get_mut(service) else { continue };
        let Some(at) = service.mounts.iter().rposition(|m| m.mount.target == *target) else {
            continue;
        };
        let asked = service.mounts.remove(at);
        service.mounts.extend(bound.iter().map(|bound| bound_draft(&asked, bound)));
    }
}

fn bound_draft(asked: &MountDraft, bound: &BoundMount) -> MountDraft {
    let mut draft = MountDraft::new(asked.mark, Mount::volume("", &bound.target));
    draft.mount.read_only = asked.mount.read_only;
    draft.volume.clone_from(&bound.volume);
    match &bound.source {
        BoundSource::Copy { content, is_data } => {
            draft.mount = Mount::content(*content, &bound.target, asked.mount.read_only);
            draft.is_written_file = *is_data;
        }
        BoundSource::Volume(key, inner) => {
            draft.key = Some(key.to_string());
            if let MountSource::Volume { subpath, .. } = &mut draft.mount.source {
                subpath.clone_from(inner);
            }
        }
        BoundSource::Host(node, path) => {
            draft.node = Some(node.clone());
            draft.mount.source = MountSource::Bind {
                path: path.clone(),
                create: true,
                propagation: None,
                selinux: None,
                recursive: None,
            };
        }
    }
    draft
}
