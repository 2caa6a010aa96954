//! Stores the properties of a rig before it is built, so that any later process can remove it.

use std::{
    fs,
    path::{Path, PathBuf},
};

use serde_json::{Value, json};

use crate::{EngineRelease, HarnessError, ImageStore, Result};

const FILE: &str = "rig.json";

/// Returns the parent directory of all rigs. It is short because the path of a Unix socket can have only 107 bytes.
pub(crate) fn root() -> PathBuf {
    std::env::var_os("JACO_RIG_DIR").map_or_else(|| PathBuf::from("/tmp/jaco-rig"), PathBuf::from)
}

/// The properties with which a rig can be removed or opened again.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Record {
    /// The name, which is the prefix of all interfaces, namespaces and control groups.
    pub(crate) name: String,
    /// The number of hosts.
    pub(crate) hosts: u8,
    /// The third byte of the addresses.
    pub(crate) block: u8,
    /// The ID of the process that removes the rig.
    pub(crate) owner: i32,
    /// True if the rig stays when its owner ends.
    pub(crate) kept: bool,
    /// The engine of each host.
    pub(crate) engines: Vec<EngineRelease>,
    /// The image store of all engines.
    pub(crate) images: ImageStore,
}

impl Record {
    pub(crate) fn directory(&self) -> PathBuf {
        root().join(&self.name)
    }

    pub(crate) fn write(&self) -> Result<()> {
        let directory = self.directory();
        fs::create_dir_all(&directory).map_err(HarnessError::file("create", &directory))?;
        let path = directory.join(FILE);
        fs::write(&path, self.to_json().to_string()).map_err(HarnessError::file("write", path))
    }

    /// Removes the record with all files of the rig.
    pub(crate) fn remove_directory(&self) -> Result<()> {
        let directory = self.directory();
        fs::remove_dir_all(&directory).map_err(HarnessError::file("remove", directory))
    }

    fn to_json(&self) -> Value {
        let engines: Vec<&str> = self.engines.iter().map(EngineRelease::name).collect();
        json!({
            "name": self.name, "hosts": self.hosts, "block": self.block,
            "owner": self.owner, "kept": self.kept, "engines": engines,
            "images": self.images.name(),
        })
    }

    pub(crate) fn read(directory: &Path) -> Option<Self> {
        let text = fs::read_to_string(directory.join(FILE)).ok()?;
        Self::from_json(&serde_json::from_str(&text).ok()?)
    }

    fn from_json(value: &Value) -> Option<Self> {
        let number = |key: &str| value[key].as_u64();
        // A rig from before these fields must be found, too, so that it can be removed.
        let engines = value["engines"].as_array().into_iter().flatten();
        let engines = engines.filter_map(|name| EngineRelease::from_name(name.as_str()?));
        let images = value["images"].as_str().and_then(ImageStore::from_name);
        Some(Self {
            name: value["name"].as_str()?.to_owned(),
            hosts: number("hosts")?.try_into().ok()?,
            block: number("block")?.try_into().ok()?,
            owner: number("owner")?.try_into().ok()?,
            kept: value["kept"].as_bool()?,
            engines: engines.collect(),
            images: images.unwrap_or(ImageStore::Classic),
        })
    }

    /// Returns the records of all rigs.
    pub(crate) fn all() -> Vec<Self> {
        let list = fs::read_dir(root()).into_iter().flatten().flatten();
        let mut records: Vec<Self> = list.filter_map(|e| Self::read(&e.path())).collect();
        records.sort_by(|a, b| a.name.cmp(&b.name));
        records
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rig_is_read_as_it_was_written() {
        let engines = ["installed", "newest", "trixie"].map(EngineRelease::from_name);
        let record = Record {
            name: "jrig".to_owned(),
            hosts: 3,
            block: 7,
            owner: 1,
            kept: true,
            engines: engines.into_iter().flatten().collect(),
            images: ImageStore::Containerd,
        };
        assert_eq!(record.engines.len(), 3);
        assert_eq!(Record::from_json(&record.to_json()), Some(record));
    }

    #[test]
    fn a_rig_of_an_earlier_version_is_found() {
        let old = json!({"name": "jrig", "hosts": 3, "block": 7, "owner": 1, "kept": true});
        let record = Record::from_json(&old).unwrap();
        assert_eq!((record.hosts, record.engines), (3, Vec::new()));
    }
}
