//! Gives each volume and each directory of a host a token, which stands for its content.
//!
//! In: the engines, after every change. Out: the tokens that a started container and its neighbours mount. It must not read
//! the state of the cluster.

use std::{collections::BTreeMap, fmt};

use jaco_model::model::MountSource;
use jaco_runtime::{container::Container, testing::FakeRuntime};

use super::manifest::{IMAGE_WITH_VOLUME, definition_of};
use crate::scenario::{DataName, DataService, DataSource, Deployment};

/// The identity of the content of a volume or directory. A volume that is created again has a new token.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataToken {
    number: usize,
    /// The host.
    pub host: String,
    /// The name of the volume in the engine, or the path of the directory.
    pub storage: String,
}

impl DataToken {
    /// Returns whether it belongs to a directory of the host.
    #[must_use]
    pub fn is_directory(&self) -> bool {
        self.storage.starts_with('/')
    }
}

impl fmt::Display for DataToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "token {} ({} on {})", self.number, self.storage, self.host)
    }
}

/// A container that mounts data.
#[derive(Debug, Clone)]
pub struct DataContainer {
    /// The name of the container.
    pub name: String,
    /// Its deployment.
    pub deployment: Deployment,
    /// Its service, as the manifest has defined it.
    pub service: DataService,
    /// The data that the manifest names, with the tokens that the container has got.
    pub mounts: Vec<(DataName, DataToken)>,
}

/// The start of a container that mounts data.
#[derive(Debug, Clone)]
pub struct DataStart {
    /// The started container.
    pub container: DataContainer,
    /// The other containers with data that run on the host.
    pub neighbours: Vec<DataContainer>,
}

/// The tokens of all hosts.
#[derive(Default)]
pub(in crate::world) struct DataTokens {
    /// The tokens of existing volumes and directories, by host and storage.
    tokens: BTreeMap<(String, String), DataToken>,
    issued: usize,
    /// The started containers, by host and ID.
    containers: BTreeMap<(String, String), DataContainer>,
}

impl DataTokens {
    /// Removes and returns the tokens of the volumes that an engine no longer has. A volume with the same name then gets a
    /// new token.
    pub(in crate::world) fn take_deleted(
        &mut self,
        host: &str,
        engine: &FakeRuntime,
    ) -> Vec<DataToken> {
        let volumes = engine.volume_names();
        let is_deleted = |_: &_, token: &mut DataToken| {
            token.host == host && !token.is_directory() && !volumes.contains(&token.storage)
        };
        self.tokens.extract_if(.., is_deleted).map(|(_, token)| token).collect()
    }

    /// Records the mounts of a container that an engine has just started.
    pub(in crate::world) fn record_start(
        &mut self,
        host: &str,
        engine: &FakeRuntime,
        id: &str,
    ) -> Option<DataStart> {
        let all = engine.containers();
        let started = all.iter().find(|c| c.id == id || c.name == id)?;
        let (deployment, service) = definition_of(started)?;
        let mounts = engine.mounts(id);
        let mount = |source: DataSource| {
            let storage =
                match mounts.iter().find(|m| m.target == source.target()).map(|m| &m.source) {
                    Some(MountSource::Volume { name, .. }) => name.clone(),
                    Some(MountSource::Bind { path, .. }) if path.starts_with('/') => path.clone(),
                    // The data is lost with the container.
                    _ => format!("/containers/{}{}", started.id, source.target()),
                };
            (DataName::new(deployment, source, service.name()), self.token_of(host, storage))
        };
        // The revision before a first apply has an earlier image, which may declare no volume.
        let has_other_image = !engine.find_image(id).starts_with(IMAGE_WITH_VOLUME);
        let is_undeclared = |source: &DataSource| {
            *source == DataSource::Anonymous
                && service.leaves_volume_to_image()
                && has_other_image
                && mounts.iter().all(|mount| mount.target != source.target())
        };
        let mounts = service.mounted().filter(|source| !is_undeclared(source)).map(mount).collect();
        let container = DataContainer { name: started.name.clone(), deployment, service, mounts };
        let key = |c: &Container| (host.to_owned(), c.id.clone());
        let others = all.iter().filter(|c| c.status.is_alive() && c.id != started.id);
        let neighbours = others.filter_map(|c| self.containers.get(&key(c)).cloned()).collect();
        self.containers.insert(key(started), container.clone());
        Some(DataStart { container, neighbours })
    }

    fn token_of(&mut self, host: &str, storage: String) -> DataToken {
        let entry = self.tokens.entry((host.to_owned(), storage));
        let token = entry.or_insert_with_key(|(host, storage)| {
            self.issued += 1;
            DataToken { number: self.issued, host: host.clone(), storage: storage.clone() }
        });
        token.clone()
    }
}
