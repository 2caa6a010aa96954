//! The reserved service labels in which 0.1.1 and 0.1.2 store a part of a schedule.
//!
//! A [`ServiceDefinition`] has fields for this data. They are read from the labels when it is deserialized, and written
//! to them in the same way as these releases do. Nodes of all versions therefore store the same bytes for the same service, and agree
//! on whether an apply changes it.

use std::{
    collections::{BTreeMap, BTreeSet},
    error::Error,
    mem,
    str::FromStr,
};

use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::{definition::ServiceDefinition, storage::StorageAccess};
use crate::model::CopyPolicy;

// A constant that ends with a dot is a prefix, and the name of a volume, a path or a page follows it.
const STORAGE: &str = "jaco.io/storage.";
const ACCESS: &str = "jaco.io/storage.access.";
const NETWORK_ADDRESS: &str = "jaco.io/storage.network.";
const RELATIVE_PATH: &str = "jaco.io/storage.path.";
const FILE_VOLUME: &str = "jaco.io/storage.file.";
const TARGET_DIGEST: &str = "jaco.io/storage.target.";
const COPY_POLICY: &str = "jaco.io/copy.";
const INGRESS: &str = "jaco.io/ingress.";
const BOUND_PORTS: &str = "jaco.io/ingress.ports";
const PAGE: &str = "jaco.io/ingress.page.";
const IMAGE_PLATFORMS: &str = "jaco.io/image-platforms";
const INITIAL_CONTENT: &str = "jaco.io/content-of.";
const MOUNTED_CONTENTS: &str = "jaco.io/contents";
const NODES_WITH_PATH: &str = "jaco.io/nodes-with.";

/// The reserved labels of a service whose values cannot be read.
///
/// Earlier releases let a manifest set some of these labels to any text. Refusing the whole entry of the log would let such a label
/// stop every node, so it is kept as it is, and reported as a problem.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct UnreadableSettings(BTreeMap<String, UnreadableValue>);

#[derive(Debug, Clone, PartialEq, Eq)]
struct UnreadableValue {
    value: String,
    cause: String,
}

impl UnreadableSettings {
    /// Lists the name of each setting, with the reason why it cannot be read.
    pub fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(label, unreadable)| (label.as_str(), unreadable.cause.as_str()))
    }

    /// Returns whether the rules for the copies and backups of a volume are among them.
    #[must_use]
    pub fn includes_policy_of(&self, volume: &str) -> bool {
        self.0.contains_key(&format!("{COPY_POLICY}{volume}"))
    }
}

impl ServiceDefinition {
    /// Returns whether a label stores a field of the schedule. Manifests cannot set such labels.
    #[must_use]
    pub fn is_reserved_label(label: &str) -> bool {
        let prefixes = [COPY_POLICY, INITIAL_CONTENT, NODES_WITH_PATH];
        Self::is_derived_label(label)
            || label == MOUNTED_CONTENTS
            || prefixes.iter().any(|prefix| label.starts_with(prefix))
    }

    /// Returns whether a reserved label only repeats what a comparison of manifests shows elsewhere.
    #[must_use]
    pub fn is_derived_label(label: &str) -> bool {
        label.starts_with(STORAGE) || label.starts_with(INGRESS) || label == IMAGE_PLATFORMS
    }

    /// Moves the data of the reserved labels into the fields, so that only the user's labels remain.
    fn read_reserved_labels(&mut self) {
        for (label, value) in mem::take(&mut self.labels) {
            if let Err(cause) = self.read_label(&label, &value) {
                let cause = cause.to_string();
                self.unreadable.0.insert(label, UnreadableValue { value, cause });
            }
        }
    }

    fn read_label(&mut self, label: &str, value: &str) -> Result<(), Box<dyn Error>> {
        let name_after = |prefix: &str| label.strip_prefix(prefix).map(str::to_owned);

        if let Some(source) = name_after(ACCESS) {
            self.storage.access.insert(source.into(), parse_access(value)?);
        } else if let Some(volume) = name_after(NETWORK_ADDRESS) {
            self.storage.network_addresses.insert(volume.into(), value.to_owned());
        } else if let Some(volume) = name_after(RELATIVE_PATH) {
            self.storage.relative_paths.insert(volume.into(), value.to_owned());
        } else if let Some(target) = name_after(FILE_VOLUME) {
            self.storage.file_volumes.insert(target, value.into());
        } else if let Some(digest) = name_after(TARGET_DIGEST) {
            self.storage.target_digests.insert(digest);
        } else if let Some(volume) = name_after(COPY_POLICY) {
            self.copy_policies.insert(volume.into(), crate::json::decode_stored(value.as_bytes())?);
        } else if label == BOUND_PORTS {
            self.bound_ports = crate::json::decode_stored(value.as_bytes())?;
        } else if let Some(name) = name_after(PAGE) {
            self.pages.insert(name, value.to_owned());
        } else if label == IMAGE_PLATFORMS {
            self.image_platforms = value.split_whitespace().map(str::to_owned).collect();
        } else if let Some(volume) = name_after(INITIAL_CONTENT) {
            self.initial_contents.insert(volume.into(), parse(value)?);
        } else if label == MOUNTED_CONTENTS {
            self.mounted_contents = parse_list(value)?;
        } else if let Some(path) = name_after(NODES_WITH_PATH) {
            self.nodes_with_path.insert(path, parse_list(value)?);
        } else {
            self.labels.insert(label.to_owned(), value.to_owned());
        }
        Ok(())
    }

    /// Returns the user's labels together with the reserved ones.
    fn list_all_labels(&self) -> BTreeMap<String, String> {
        let mut labels = self.labels.clone();
        for (label, unreadable) in &self.unreadable.0 {
            labels.insert(label.clone(), unreadable.value.clone());
        }

        for (source, access) in &self.storage.access {
            labels.insert(format!("{ACCESS}{source}"), encode_access(*access).to_owned());
        }
        for (volume, address) in &self.storage.network_addresses {
            labels.insert(format!("{NETWORK_ADDRESS}{volume}"), address.clone());
        }
        for (volume, path) in &self.storage.relative_paths {
            labels.insert(format!("{RELATIVE_PATH}{volume}"), path.clone());
        }
        for (target, volume) in &self.storage.file_volumes {
            labels.insert(format!("{FILE_VOLUME}{target}"), volume.to_string());
        }
        for (name, page) in &self.pages {
            labels.insert(format!("{PAGE}{name}"), page.clone());
        }
        for digest in &self.storage.target_digests {
            labels.insert(format!("{TARGET_DIGEST}{digest}"), String::new());
        }
        for (volume, policy) in &self.copy_policies {
            labels.insert(format!("{COPY_POLICY}{volume}"), encode_policy(policy));
        }
        for (volume, content) in &self.initial_contents {
            labels.insert(format!("{INITIAL_CONTENT}{volume}"), content.to_string());
        }
        for (path, nodes) in &self.nodes_with_path {
            labels.insert(format!("{NODES_WITH_PATH}{path}"), join(nodes, ","));
        }

        // An empty list has no label.
        if !self.bound_ports.is_empty() {
            let json = serde_json::to_string(&self.bound_ports).expect("a port has no maps");
            labels.insert(BOUND_PORTS.to_owned(), json);
        }
        if !self.image_platforms.is_empty() {
            labels.insert(IMAGE_PLATFORMS.to_owned(), join(&self.image_platforms, " "));
        }
        if !self.mounted_contents.is_empty() {
            labels.insert(MOUNTED_CONTENTS.to_owned(), join(&self.mounted_contents, ","));
        }
        labels
    }
}

impl Serialize for ServiceDefinition {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        let stored = Self { labels: self.list_all_labels(), ..self.clone() };
        // This is the derived function, not the trait's.
        Self::serialize(&stored, to)
    }
}

impl<'de> Deserialize<'de> for ServiceDefinition {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        // This is the derived function, not the trait's.
        let mut definition = Self::deserialize(from)?;
        definition.read_reserved_labels();
        Ok(definition)
    }
}

fn encode_access(access: StorageAccess) -> &'static str {
    match access {
        StorageAccess::Read => "ro",
        StorageAccess::Write => "rw",
    }
}

fn parse_access(value: &str) -> Result<StorageAccess, &'static str> {
    match value {
        "ro" => Ok(StorageAccess::Read),
        "rw" => Ok(StorageAccess::Write),
        _ => Err("expected `ro` or `rw`"),
    }
}

fn encode_policy(policy: &CopyPolicy) -> String {
    // 0.1.2 converts to a JSON value first, which decides the order of the keys.
    serde_json::json!(policy).to_string()
}

fn join(items: &BTreeSet<impl ToString>, separator: &str) -> String {
    let items: Vec<String> = items.iter().map(ToString::to_string).collect();
    items.join(separator)
}

fn parse<T: FromStr<Err: ToString>>(value: &str) -> Result<T, String> {
    value.parse().map_err(|error: T::Err| error.to_string())
}

/// Reads a list whose items are separated by commas.
fn parse_list<T: FromStr<Err: ToString> + Ord>(list: &str) -> Result<BTreeSet<T>, String> {
    list.split_terminator(',').map(parse).collect()
}
