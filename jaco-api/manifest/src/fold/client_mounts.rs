//! Finds the mounts of paths of this machine in a compose file, and rewrites them.

use std::collections::BTreeMap;

use super::Folding;
use crate::{
    ManifestFile,
    report::Mark,
    yaml::{MappingEntry, Value, YamlNode},
};
use jaco_model::model::{VolumeName, binds_host_directory, path_below};

/// A mount of a path of this machine.
pub(super) struct ClientMount {
    pub(super) service: String,
    pub(super) index: usize,
    pub(super) mark: Mark,
    /// The absolute path on this machine.
    pub(super) path: String,
    /// The path in a form that is the same on every machine.
    pub(super) relative: String,
    pub(super) target: String,
    pub(super) read_only: bool,
    /// The key of the volume that has the path as its `device`, if the service mounts it that way.
    pub(super) volume: Option<String>,
}

impl Folding<'_> {
    /// Finds the mounts whose paths refer to this machine: bind mounts, and volumes that bind a directory.
    pub(super) fn client_mounts(&self, model: &YamlNode) -> Vec<ClientMount> {
        let devices = self.client_devices(model);
        let mut mounts = Vec::new();
        for service in entries(model, "services") {
            let Some(Value::List(items)) = service.value.get("volumes").map(|n| &n.value) else {
                continue;
            };
            for (index, item) in items.iter().enumerate() {
                let Some((source, mark, target, read_only)) = read_mount(item) else { continue };
                let volume = devices.get_key_value(source);
                let (path, path_mark) = volume.map_or((source, mark), |(_, device)| *device);
                if !self.is_client_path(path_mark, path) {
                    continue;
                }
                let path = path.trim_end_matches('/');
                mounts.push(ClientMount {
                    service: service.key.clone(),
                    index,
                    mark,
                    path: path.to_owned(),
                    relative: self.relative_path(path_mark, &super::paths::join("/", path)),
                    target: target.to_owned(),
                    read_only,
                    volume: volume.map(|(key, _)| (*key).to_owned()),
                });
            }
        }
        mounts
    }

    /// Returns the directories that volumes bind, by the key of the volume.
    fn client_devices<'m>(&self, model: &'m YamlNode) -> BTreeMap<&'m str, (&'m str, Mark)> {
        let device = |volume: &'m MappingEntry| {
            let options = volume.value.get("driver_opts")?;
            let flags = options.get("o")?.as_text()?;
            let device = options.get("device")?;
            let binds = binds_host_directory(&[("o".to_owned(), flags.to_owned())].into());
            binds.then_some((volume.key.as_str(), (device.as_text()?, device.mark)))
        };
        entries(model, "volumes").iter().filter_map(device).collect()
    }

    fn is_client_path(&self, mark: Mark, path: &str) -> bool {
        path.starts_with('/') && self.interpolation.client_paths.contains(&mark)
    }

    /// Returns a path relative to the home directory if it was written that way, and else to the compose file.
    fn relative_path(&self, mark: Mark, path: &str) -> String {
        let join =
            |base: &str, rest: &str| format!("{base}/{rest}").trim_end_matches('/').to_owned();
        let in_home =
            path_below(path, &self.home).filter(|_| self.interpolation.home_paths.contains(&mark));
        if let Some(rest) = in_home {
            return join("~", rest);
        }
        let compose = self.files.directory(ManifestFile::Compose).unwrap_or_default();
        let mut directory = super::paths::join("/", &compose);
        let mut base = ".".to_owned();
        loop {
            match (path_below(path, &directory), super::paths::parent(&directory)) {
                (Some(rest), _) => return join(&base, rest),
                (None, parent) if parent == directory => return path.to_owned(),
                (None, parent) => directory = parent.to_owned(),
            }
            base = if base == "." { "..".to_owned() } else { join(&base, "..") };
        }
    }
}

fn entries<'m>(model: &'m YamlNode, section: &str) -> &'m [MappingEntry] {
    match model.get(section).map(|node| &node.value) {
        Some(Value::Map(entries)) => entries,
        _ => &[],
    }
}

/// Returns the source of a mount with its position, the target, and whether the mount is read-only.
fn read_mount(item: &YamlNode) -> Option<(&str, Mark, &str, bool)> {
    if let Some(text) = item.as_text() {
        let mut parts = text.split(':');
        let source = parts.next()?;
        let target = parts.next()?;
        let read_only = parts.any(|options| options.split(',').any(|o| o == "ro"));
        return Some((source, item.mark, target, read_only));
    }
    let text = |key: &str| item.get(key).and_then(YamlNode::as_text);
    let source = item.get("source").filter(|_| matches!(text("type"), Some("bind" | "volume")))?;
    let read_only = text("read_only").is_some_and(|value| value.eq_ignore_ascii_case("true"));
    Some((source.as_text()?, source.mark, text("target")?, read_only))
}

fn text_entries(mark: Mark, attributes: Vec<(&str, String)>) -> Value {
    let entry = |(key, value): (&str, String)| MappingEntry {
        key: key.to_owned(),
        mark,
        value: YamlNode::text(mark, value),
    };
    Value::Map(attributes.into_iter().map(entry).collect())
}

/// Replaces a mount by a long form with these attributes, its target and its access.
pub(super) fn replace_mount(
    model: &mut YamlNode,
    mount: &ClientMount,
    mut attributes: Vec<(&str, String)>,
) {
    let service = model.get_mut("services").and_then(|s| s.get_mut(&mount.service));
    let Some(Value::List(items)) = service.and_then(|s| s.get_mut("volumes")).map(|n| &mut n.value)
    else {
        return;
    };
    let Some(item) = items.get_mut(mount.index) else { return };
    attributes.push(("target", mount.target.clone()));
    attributes.extend(mount.read_only.then(|| ("read_only", "true".to_owned())));
    item.value = text_entries(item.mark, attributes);
}

/// Declares a volume that replaces a directory, with these attributes, unless it is declared already.
pub(super) fn declare_volume(
    model: &mut YamlNode,
    key: &VolumeName,
    attributes: Vec<(&str, String)>,
) {
    let mark = model.mark;
    let Value::Map(sections) = &mut model.value else { return };
    if !sections.iter().any(|section| section.key == "volumes" && !section.value.is_null()) {
        sections.retain(|section| section.key != "volumes");
        let value = YamlNode::new(mark, Value::Map(Vec::new()));
        sections.push(MappingEntry { key: "volumes".to_owned(), mark, value });
    }
    let Some(Value::Map(declared)) = model.get_mut("volumes").map(|n| &mut n.value) else { return };
    if declared.iter().all(|volume| volume.key != key.as_str()) {
        let value = YamlNode::new(mark, text_entries(mark, attributes));
        declared.push(MappingEntry { key: key.to_string(), mark, value });
    }
}
