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

/// A path or the name of a volume, as the compose file has it.
#[derive(Clone, Copy)]
struct WrittenSource<'m> {
    text: &'m str,
    mark: Mark,
}

/// An item of `volumes` of a service, in the short or the long form.
struct WrittenMount<'m> {
    source: WrittenSource<'m>,
    target: &'m str,
    read_only: bool,
}

impl Folding<'_> {
    /// Finds the mounts whose paths refer to this machine: bind mounts, and volumes that bind a
    /// directory.
    pub(super) fn client_mounts(&self, model: &YamlNode) -> Vec<ClientMount> {
        let devices = self.client_devices(model);
        let mut mounts = Vec::new();
        for service in entries(model, "services") {
            let Some(Value::List(items)) = service.value.get("volumes").map(|n| &n.value) else {
                continue;
            };
            for (index, item) in items.iter().enumerate() {
                let Some(WrittenMount { source, target, read_only }) = read_mount(item) else {
                    continue;
                };
                let device = devices.get(source.text);
                let origin = device.unwrap_or(&source);
                if !self.is_client_path(origin.mark, origin.text) {
                    continue;
                }

                let path = origin.text.trim_end_matches('/');
                mounts.push(ClientMount {
                    service: service.key.clone(),
                    index,
                    mark: source.mark,
                    path: path.to_owned(),
                    relative: self.relative_path(origin.mark, &super::paths::join("/", path)),
                    target: target.to_owned(),
                    read_only,
                    volume: device.map(|_| source.text.to_owned()),
                });
            }
        }
        mounts
    }

    /// Returns the directories that volumes bind, by the key of the volume.
    fn client_devices<'m>(&self, model: &'m YamlNode) -> BTreeMap<&'m str, WrittenSource<'m>> {
        let device = |volume: &'m MappingEntry| {
            let options = volume.value.get("driver_opts")?;
            let flags = options.get("o")?.as_text()?;
            let device = options.get("device")?;
            let binds = binds_host_directory(&[("o".to_owned(), flags.to_owned())].into());
            if !binds {
                return None;
            }
            let source = WrittenSource { text: device.as_text()?, mark: device.mark };
            Some((volume.key.as_str(), source))
        };
        entries(model, "volumes").iter().filter_map(device).collect()
    }

    fn is_client_path(&self, mark: Mark, path: &str) -> bool {
        path.starts_with('/') && self.interpolation.client_paths.contains(&mark)
    }

    /// Returns a path relative to the home directory if it was written that way, and else to the
    /// compose file.
    fn relative_path(&self, mark: Mark, path: &str) -> String {
        let join =
            |base: &str, rest: &str| format!("{base}/{rest}").trim_end_matches('/').to_owned();
        if self.interpolation.home_paths.contains(&mark)
            && let Some(rest) = path_below(path, &self.home)
        {
            return join("~", rest);
        }

        // Each step up from the directory of the compose file adds `..`.
        let compose = self.files.directory(ManifestFile::Compose).unwrap_or_default();
        let mut directory = super::paths::join("/", &compose);
        let mut base = ".".to_owned();
        loop {
            if let Some(rest) = path_below(path, &directory) {
                return join(&base, rest);
            }
            let parent = super::paths::parent(&directory);
            if parent == directory {
                return path.to_owned();
            }
            directory = parent.to_owned();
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

/// Returns `None` unless the item mounts a path or a named volume.
fn read_mount(item: &YamlNode) -> Option<WrittenMount<'_>> {
    if let Some(text) = item.as_text() {
        let mut parts = text.split(':');
        let source = WrittenSource { text: parts.next()?, mark: item.mark };
        let target = parts.next()?;
        let read_only = parts.any(|options| options.split(',').any(|option| option == "ro"));
        return Some(WrittenMount { source, target, read_only });
    }

    let text = |key: &str| item.get(key).and_then(YamlNode::as_text);
    if !matches!(text("type"), Some("bind" | "volume")) {
        return None;
    }
    let source = item.get("source")?;
    Some(WrittenMount {
        source: WrittenSource { text: source.as_text()?, mark: source.mark },
        target: text("target")?,
        read_only: text("read_only").is_some_and(|value| value.eq_ignore_ascii_case("true")),
    })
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
    if mount.read_only {
        attributes.push(("read_only", "true".to_owned()));
    }
    item.value = text_entries(item.mark, attributes);
}

/// Declares a volume that replaces a directory, with these attributes, unless it is declared
/// already.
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
