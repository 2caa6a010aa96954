//! Gives data the same name in the ledger, whatever its deployment and its storage are called. Pure.

use jaco_model::model::{Mount, MountSource, PATH_VOLUME_PREFIX};
use jaco_state::state::{is_anonymous_name, parse_anonymous_id};

/// Ends the name of a deployment, a service or a volume that was renamed.
pub(crate) const RENAMED: &str = "-2";
/// Ends the name of a deployment whose files are a copy of another one's.
pub(crate) const COPIED: &str = "-copy";
/// The first name of a database's service.
pub(crate) const DATABASE: &str = "db";
/// The path of a database's tables in its container.
pub(crate) const TABLES_PATH: &str = "/data";
/// The path of a cache in its container. Nobody misses its files.
pub(crate) const CACHE_PATH: &str = "/cache";

/// Returns the first name of a deployment.
pub(crate) fn to_application(deployment: &str) -> &str {
    let original = deployment.strip_suffix(RENAMED).or(deployment.strip_suffix(COPIED));
    original.unwrap_or(deployment)
}

/// Returns the id that a volume has under the first name of its deployment. An anonymous volume
/// is named after its path, like the others.
pub(crate) fn to_ledger_id(volume: &str) -> String {
    if let Some((replica, path)) = parse_anonymous_id(&volume.into()) {
        let suffix = if replica.service.as_str().ends_with(RENAMED) { RENAMED } else { "" };
        return format!("{}{path}{suffix}", to_application(replica.deployment.as_str()));
    }

    let (deployment, key) = volume.split_once('/').unwrap_or((volume, ""));
    format!("{}/{key}", to_application(deployment))
}

/// Returns the application and the path in its containers at which a volume is mounted.
pub(super) fn to_mount_point(volume: &str) -> String {
    volume.strip_suffix(RENAMED).unwrap_or(volume).replace("/./", "/")
}

/// Returns the id of a mount's data, and its name in the engine or its path on the host.
pub(super) fn identify<'a>(application: &str, mount: &'a Mount) -> Option<(String, &'a str)> {
    let target = &mount.target;
    match &mount.source {
        _ if target == CACHE_PATH => None,
        MountSource::Bind { path, .. } if mount.as_content().is_none() => {
            Some((format!("{application}/.{target}"), path))
        }
        MountSource::Volume { name, .. } => {
            let is_of_renamed = is_anonymous_name(name) && name.contains(&format!("{RENAMED}."));
            let id = if name.starts_with(PATH_VOLUME_PREFIX) || name.contains("_dir.") {
                format!("{application}/.{target}")
            } else if name.ends_with(RENAMED) || is_of_renamed {
                format!("{application}{target}{RENAMED}")
            } else {
                format!("{application}{target}")
            };
            Some((id, name))
        }
        _ => None,
    }
}

/// Returns a test for the ids of a deployment's volumes.
pub(crate) fn select_volumes(deployment: &str) -> impl Fn(&str) -> bool + Copy {
    let application = to_application(deployment);
    move |volume| volume.split_once('/').is_some_and(|(owner, _)| owner == application)
}
