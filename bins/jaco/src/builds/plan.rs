//! Decides which images are built, and which are kept. Pure.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::builds::{list_buildable, name_repository};
use jaco_model::model::DeploymentStatus;
use serde_json::Value as Json;

/// Number of hexadecimal digits in the tag of a built image.
const TAG_DIGITS: usize = 12;

/// The last step that a command takes for an image that must be built.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum BuildStage {
    /// Uses a placeholder for the image.
    Skip,
    /// Builds the image, and leaves it on this machine.
    Build,
    /// Sends the image to the cluster.
    #[default]
    Push,
}

/// The instructions of a command for services with `build`.
#[derive(Debug, Default)]
pub(crate) struct BuildOptions {
    /// Builds images even if the deployment has them.
    pub(crate) rebuilds: bool,
    /// Builds the images without which a service cannot run.
    pub(crate) builds_missing: bool,
    /// Uses a service's `image` instead of keeping an earlier build.
    pub(crate) pulls: bool,
    pub(crate) stage: BuildStage,
    /// The services that may be built; empty for all.
    pub(crate) services: BTreeSet<String>,
}

/// The services that do not get their image from a registry.
#[derive(Debug, Default)]
pub(super) struct BuildPlan {
    /// The services to build.
    pub(super) built: BTreeSet<String>,
    /// The services that keep an earlier build, with its name.
    pub(super) kept: BTreeMap<String, String>,
    /// The services to build if the cluster cannot find their `image`.
    pub(super) built_if_missing: BTreeSet<String>,
}

/// Plans the images of a compose file in long form. `current` is its deployment, if that exists.
pub(super) fn plan(
    document: &Json,
    current: Option<&DeploymentStatus>,
    options: &BuildOptions,
) -> BuildPlan {
    let mut plan = BuildPlan::default();
    for (name, service) in list_buildable(document) {
        let can_pull = service["image"].is_string() && service["pull_policy"] != "build";
        let pulls = can_pull && (options.pulls || service["pull_policy"] == "always");
        let kept = match current {
            Some(current) if !pulls => find_build(current, name),
            _ => None,
        };

        let is_missing = service["pull_policy"] == "build" || (kept.is_none() && !can_pull);
        let is_selected = options.services.is_empty() || options.services.contains(name);
        if is_selected && (options.rebuilds || (options.builds_missing && is_missing)) {
            plan.built.insert(name.clone());
        } else if let Some(image) = kept {
            plan.kept.insert(name.clone(), image);
        } else if is_selected && options.builds_missing && !pulls {
            plan.built_if_missing.insert(name.clone());
        }
    }
    plan
}

/// Returns a service's current image, if an apply has built it.
fn find_build(deployment: &DeploymentStatus, service: &str) -> Option<String> {
    let image = &deployment.services.iter().find(|status| status.name == service)?.image;
    let tag = image.strip_prefix(&name_repository(&deployment.name, service))?.strip_prefix(':')?;
    let is_built = tag.len() == TAG_DIGITS && tag.bytes().all(|byte| byte.is_ascii_hexdigit());
    is_built.then(|| image.clone())
}
