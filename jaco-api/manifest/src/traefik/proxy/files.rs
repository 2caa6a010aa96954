//! The configuration files that Traefik's service mounts.
//!
//! Only the client has them. It adds their text to the resolved compose document, so that the
//! daemon translates the labels in the same way.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{FileKind, path_below};

use crate::{
    Files,
    compose::{ComposeDraft, ServiceDraft},
    yaml::YamlNode,
};

/// The beginning of the keys of a service that hold a file, by its path in the container.
const FILE_KEY: &str = "x-jaco-traefik-file:";
/// The same for the mounts whose YAML files are all attached.
const MOUNT_KEY: &str = "x-jaco-traefik-mount:";

/// A larger directory holds more than Traefik's configuration.
const MAX_ENTRIES: usize = 200;
const MAX_FILE_BYTES: usize = 256 << 10;

/// Adds the configuration files of one mount of Traefik's service to the service. If any cannot be
/// read, it adds none, so that the whole mount counts as unknown.
pub(crate) fn attach_mount(service: &mut YamlNode, source: &str, target: &str, files: &dyn Files) {
    let target = target.trim_end_matches('/');
    let Some(texts) = read_mount(source, target, files) else { return };
    for (path, text) in texts {
        service.set_text(&format!("{FILE_KEY}{path}"), text);
    }
    service.set_text(&format!("{MOUNT_KEY}{target}"), String::new());
}

/// Returns the YAML files of a mount by their paths in the container.
fn read_mount(source: &str, target: &str, files: &dyn Files) -> Option<BTreeMap<String, String>> {
    let mut texts = BTreeMap::new();
    let mut pending = vec![String::new()];
    let mut entries = 0;
    while let Some(relative) = pending.pop() {
        let here = format!("{source}{relative}");
        let inside = format!("{target}{relative}");
        if inside.ends_with(".toml") {
            return None;
        }

        if is_yaml(&inside) {
            let text = files.read(&here).ok().filter(|text| text.len() <= MAX_FILE_BYTES)?;
            texts.insert(inside, text);
        } else if let Some(names) = files.list(&here) {
            entries += names.len();
            if entries > MAX_ENTRIES {
                return None;
            }
            pending.extend(names.iter().map(|name| format!("{relative}/{name}")));
        } else if relative.is_empty() {
            return None;
        }
    }
    Some(texts)
}

fn is_yaml(path: &str) -> bool {
    path.ends_with(".yml") || path.ends_with(".yaml")
}

/// What is at a path in Traefik's container.
pub(super) enum FileState<'a> {
    Text(&'a str),
    /// Nothing is mounted there.
    Absent,
    /// A file is mounted there that could not be read.
    Unread,
    /// It is below a mount that could not be read, and may not exist.
    InUnreadDirectory,
}

pub(super) struct ProxyFiles {
    /// By their paths in the container.
    texts: BTreeMap<String, String>,
    /// The targets of the mounts that were read, and of those that were not.
    read: BTreeSet<String>,
    unread: BTreeSet<String>,
}

impl ProxyFiles {
    /// Collects the files of a service. `node` is the service in the resolved document.
    pub(super) fn new(node: Option<&YamlNode>, proxy: &ServiceDraft, all: &ComposeDraft) -> Self {
        let mut texts = BTreeMap::new();
        let mut read = BTreeSet::new();
        for entry in node.map(YamlNode::entries).unwrap_or_default() {
            if let Some(path) = entry.key.strip_prefix(FILE_KEY) {
                texts.insert(path.to_owned(), entry.value.as_text().unwrap_or("").to_owned());
            } else if let Some(target) = entry.key.strip_prefix(MOUNT_KEY) {
                read.insert(target.to_owned());
            }
        }

        let targets = proxy.mounts.iter().map(|bound| bound.mount.target.trim_end_matches('/'));
        let mut unread: BTreeSet<_> = targets.map(str::to_owned).collect();
        unread.retain(|target| !read.contains(target));

        for used in &proxy.files {
            let name = used.target.as_ref().unwrap_or(&used.source);
            let path = match used.kind {
                _ if name.starts_with('/') => name.clone(),
                FileKind::Secret => format!("/run/secrets/{name}"),
                FileKind::Config => format!("/{name}"),
            };
            let file = all.files.get(&(used.kind, used.source.clone()));
            let content = file.and_then(|(file, _)| file.content.as_ref());
            match content.and_then(|content| str::from_utf8(&content.0).ok()) {
                Some(text) if is_yaml(&path) => drop(texts.insert(path, text.to_owned())),
                _ if is_yaml(&path) || path.ends_with(".toml") => drop(unread.insert(path)),
                _ => {}
            }
        }
        Self { texts, read, unread }
    }

    pub(super) fn open(&self, path: &str) -> FileState<'_> {
        // Traefik's working directory is the root.
        let path = crate::fold::paths::resolve("/", path);
        if let Some(text) = self.texts.get(&path) {
            FileState::Text(text)
        } else if self.unread.contains(&path) {
            FileState::Unread
        } else if self.unread.iter().any(|target| path_below(&path, target).is_some()) {
            FileState::InUnreadDirectory
        } else {
            FileState::Absent
        }
    }

    /// Returns the text of a file, or of all files below a directory, by path. Returns `None` if
    /// they are not all known.
    pub(super) fn open_all(&self, path: &str) -> Option<BTreeMap<&str, &str>> {
        let path = crate::fold::paths::resolve("/", path);
        let path = path.trim_end_matches('/');
        let found = self.texts.iter().filter(|(file, _)| path_below(file, path).is_some());
        let found: BTreeMap<_, _> = found.map(|(file, text)| (&**file, &**text)).collect();
        if found.contains_key(path) {
            return Some(found);
        }

        let is_mounted = self.read.iter().any(|target| path_below(path, target).is_some());
        let overlaps = |target: &String| {
            path_below(target, path).is_some()
                || (!is_mounted && path_below(path, target).is_some())
        };
        // What no mount provides is in the image.
        let is_known = (is_mounted || !found.is_empty()) && !self.unread.iter().any(overlaps);
        is_known.then_some(found)
    }
}
