//! The labels in which a [`ContainerSpec`] carries data that it has no fields for.
//!
//! The digest of a container includes its labels, so moving a stored one into a field would restart the container. The labels of
//! hooks are also read back from running containers. The labels that an assignment adds are never stored.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

use super::ContainerSpec;
use crate::model::{
    AssignedVolumes, BackupPolicy, CopyHookPoint, Digest, Hook, Mount, MountSource, StartCheck,
};

/// Prefix of the label with the command that dumps a volume.
const DUMP: &str = "jaco.dump.";
/// Prefix of the label with the command that loads such a dump.
const LOAD: &str = "jaco.load.";
/// The label by which a compose file asks for the restart of an unhealthy container.
const RESTART_UNHEALTHY: &str = "jaco.io/restart-unhealthy";
/// The label that carries [`AssignedVolumes`] from the assignment to the runtime agent. Containers do not get it.
const ASSIGNED_VOLUMES: &str = "jaco.assigned_volumes";
/// The label that carries the [`StartCheck`] in the same way.
const START_CHECK: &str = "jaco.start_check";
/// The label of a mount that only records the name of an earlier volume, see [`Mount::kept`].
const KEPT: &str = "jaco.kept";

/// A label of a container does not contain what JACO stores under its name.
#[doc(hidden)]
#[derive(Debug, thiserror::Error)]
#[error("the label `{label}` cannot be read: {cause}")]
pub struct UnreadableLabel {
    label: String,
    cause: serde_json::Error,
}

/// Reads JACO's data from the labels of a container or of its specification.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct ContainerLabels<'a>(pub &'a BTreeMap<String, String>);

impl ContainerLabels<'_> {
    /// Returns whether the container is a one-off task that runs only while its client is attached.
    #[must_use]
    pub fn is_attached(self) -> bool {
        self.0.contains_key(ContainerSpec::ATTACHED_LABEL)
    }

    /// Returns whether the container is restarted when its health check fails.
    #[must_use]
    pub fn restarts_when_unhealthy(self) -> bool {
        self.0.get(RESTART_UNHEALTHY).is_some_and(|value| value == "true")
    }

    /// Returns the hooks that run at a point of a copy. They are never privileged.
    ///
    /// # Errors
    /// [`UnreadableLabel`]. A copy without its hooks may be inconsistent, so it must fail.
    pub fn copy_hooks(self, point: CopyHookPoint) -> Result<Vec<Hook>, UnreadableLabel> {
        let hooks: Option<Vec<Hook>> = self.read(&point.label())?;
        Ok(hooks.into_iter().flatten().map(without_privileges).collect())
    }

    /// Returns the command that dumps a volume, if the container has one. It is never privileged.
    ///
    /// # Errors
    /// [`UnreadableLabel`].
    pub fn dump_command(self, volume: &str) -> Result<Option<Hook>, UnreadableLabel> {
        let hook = self.read(&format!("{DUMP}{volume}"))?;
        Ok(hook.map(without_privileges))
    }

    /// Returns the command that loads the dump of a volume, if the container has one. It is never privileged.
    ///
    /// # Errors
    /// [`UnreadableLabel`].
    pub fn load_command(self, volume: &str) -> Result<Option<Hook>, UnreadableLabel> {
        let hook = self.read(&format!("{LOAD}{volume}"))?;
        Ok(hook.map(without_privileges))
    }

    fn read<T: DeserializeOwned>(self, label: &str) -> Result<Option<T>, UnreadableLabel> {
        let Some(json) = self.0.get(label) else { return Ok(None) };
        match serde_json::from_str(json) {
            Ok(value) => Ok(Some(value)),
            Err(cause) => Err(UnreadableLabel { label: label.to_owned(), cause }),
        }
    }
}

/// A compose file can set any label, and the permissions for privileged hooks are not checked there.
fn without_privileges(hook: Hook) -> Hook {
    Hook { privileged: false, ..hook }
}

impl ContainerSpec {
    /// The label of a one-off task that runs only while its client is attached.
    const ATTACHED_LABEL: &str = "jaco.attached";

    /// Marks a one-off task that runs only while its client is attached.
    #[doc(hidden)]
    pub fn mark_attached(&mut self) {
        self.labels.insert(Self::ATTACHED_LABEL.to_owned(), "true".to_owned());
    }

    /// Separates the labels with the commands that dump and load volumes. They are stored outside the container, so that a
    /// change of them restarts nothing.
    #[doc(hidden)]
    #[must_use]
    pub fn split_off_dumps(&self) -> (Self, BTreeMap<String, String>) {
        let is_dump = |label: &String| label.starts_with(DUMP) || label.starts_with(LOAD);
        let (dumps, labels) =
            self.labels.clone().into_iter().partition(|(label, _)| is_dump(label));
        (Self { labels, ..self.clone() }, dumps)
    }

    /// Returns whether a stored container is this one. Version 0.1.2 has stored the commands for dumps in it.
    #[doc(hidden)]
    #[must_use]
    pub fn is_stored_as(&self, stored: Digest) -> bool {
        self.digest() == stored || self.split_off_dumps().0.digest() == stored
    }
}

impl BackupPolicy {
    /// Adds the command that dumps a volume to the labels of a container.
    pub fn set_dump(volume: &str, hook: &Hook, labels: &mut BTreeMap<String, String>) {
        labels.insert(format!("{DUMP}{volume}"), serde_json::json!(hook).to_string());
    }

    /// Adds the command that loads the dump of a volume to the labels of a container.
    #[doc(hidden)]
    pub fn set_load(volume: &str, hook: &Hook, labels: &mut BTreeMap<String, String>) {
        labels.insert(format!("{LOAD}{volume}"), serde_json::json!(hook).to_string());
    }
}

impl CopyHookPoint {
    fn label(self) -> String {
        format!("jaco.{self}_copy")
    }

    /// Returns the hooks in the labels of a container, if they are readable. They are never privileged.
    #[must_use]
    pub fn read(self, labels: &BTreeMap<String, String>) -> Vec<Hook> {
        ContainerLabels(labels).copy_hooks(self).unwrap_or_default()
    }

    /// Adds a hook to the labels of a container.
    pub fn add(self, hook: Hook, labels: &mut BTreeMap<String, String>) {
        let mut hooks = self.read(labels);
        hooks.push(hook);
        hooks.dedup();
        labels.insert(self.label(), serde_json::json!(hooks).to_string());
    }
}

impl AssignedVolumes {
    /// Stores the facts in the container specification of an assignment.
    pub fn attach(&self, spec: &mut ContainerSpec) {
        let json = serde_json::to_string(self).expect("the facts have only string keys");
        spec.labels.insert(ASSIGNED_VOLUMES.to_owned(), json);
    }

    /// Returns whether a container specification has such facts.
    #[must_use]
    pub fn are_attached(spec: &ContainerSpec) -> bool {
        spec.labels.contains_key(ASSIGNED_VOLUMES)
    }

    /// Returns the facts of a container specification.
    #[must_use]
    pub fn read(spec: &ContainerSpec) -> Self {
        // An assignment overwrites the label if a manifest has set it, so the agent can always read it.
        ContainerLabels(&spec.labels).read(ASSIGNED_VOLUMES).ok().flatten().unwrap_or_default()
    }

    /// Removes the facts from a container specification and returns them.
    pub fn detach(spec: &mut ContainerSpec) -> Self {
        let facts = Self::read(spec);
        spec.labels.remove(ASSIGNED_VOLUMES);
        facts
    }
}

impl StartCheck {
    /// Stores the check in the container specification of an assignment. The default check removes it.
    pub fn attach(&self, spec: &mut ContainerSpec) {
        spec.labels.remove(START_CHECK);
        if *self != Self::default() {
            let json = serde_json::to_string(self).expect("a check has only numbers and flags");
            spec.labels.insert(START_CHECK.to_owned(), json);
        }
    }

    /// Returns the check of a container specification.
    #[must_use]
    pub fn read(spec: &ContainerSpec) -> Self {
        // Only a manifest can have set an unreadable label, and it then asks for no check.
        ContainerLabels(&spec.labels).read(START_CHECK).ok().flatten().unwrap_or_default()
    }
}

impl Mount {
    /// Records the name of the volume that the replica had at a path before. Its next container mounts this volume
    /// there if it has an anonymous volume at that path, and ignores the record otherwise.
    #[must_use]
    pub fn kept(name: &str, target: &str) -> Self {
        let mut mount = Self::volume(name, target);
        if let MountSource::Volume { labels, .. } = &mut mount.source {
            labels.insert(KEPT.to_owned(), "true".to_owned());
        }
        mount
    }

    /// Returns the path and name of a recorded volume, see [`Mount::kept`].
    #[must_use]
    pub fn as_kept(&self) -> Option<(&str, &str)> {
        match &self.source {
            MountSource::Volume { name, labels, .. } if labels.contains_key(KEPT) => {
                Some((&self.target, name))
            }
            _ => None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_unreadable_hook_is_an_error_and_not_an_absent_hook() {
        let mut labels = BTreeMap::new();
        assert_eq!(ContainerLabels(&labels).copy_hooks(CopyHookPoint::Before).unwrap(), []);
        assert_eq!(ContainerLabels(&labels).dump_command("data").unwrap(), None);

        labels.insert("jaco.before_copy".to_owned(), "sync".to_owned());
        labels.insert("jaco.dump.data".to_owned(), "[".to_owned());
        let error = ContainerLabels(&labels).copy_hooks(CopyHookPoint::Before).unwrap_err();
        assert!(error.to_string().starts_with("the label `jaco.before_copy` cannot be read"));
        assert!(ContainerLabels(&labels).dump_command("data").is_err());
    }
}
