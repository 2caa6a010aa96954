//! Gives services the images that the client has built for them.

use std::collections::{BTreeMap, BTreeSet};

use super::profiles;
use crate::{
    ResolveOptions,
    yaml::{MappingEntry, Value, YamlNode, to_json},
};

/// Stands for the image of a service that is not built, because it is only checked or its profile
/// is not active.
pub const UNBUILT_IMAGE: &str = "built-by-apply";
/// The attributes that say from where a service gets its image.
const REPLACED: [&str; 4] = ["image", "build", "pull_policy", "pull_refresh_after"];

/// Replaces everything that says from where these services get their images. They come from the
/// nodes, never from a registry, which may have another image with the same name.
pub(super) fn set_images(model: &mut YamlNode, options: &ResolveOptions) {
    remove_build_secrets(model, options);
    let Some(Value::Map(services)) = model.get_mut("services").map(|n| &mut n.value) else {
        return;
    };

    let mut images_by_source = BTreeMap::new();
    for service in services.iter() {
        let Some(image) = options.images.get(&service.key) else { continue };
        for source in list_sources(&service.value) {
            images_by_source.insert(source, image);
        }
    }

    for MappingEntry { key, mark, value } in services {
        // An inactive service is not built, but often has the same `build` or `image` as one that
        // is.
        let is_inactive = !profiles::is_active(value, None);
        let mut built = options.images.get(key);
        if built.is_none()
            && is_inactive
            && let Some(source) = list_sources(value).next()
        {
            built = images_by_source.get(&source).copied();
        }

        let image = match built {
            Some(image) => image.as_str(),
            None if (options.checks_only || is_inactive) && needs_build(value) => UNBUILT_IMAGE,
            None => continue,
        };

        let Value::Map(attributes) = &mut value.value else { continue };
        attributes.retain(|attribute| !REPLACED.contains(&attribute.key.as_str()));
        let entry = |key: &str, text: &str| MappingEntry {
            key: key.to_owned(),
            mark: *mark,
            value: YamlNode::text(*mark, text),
        };
        attributes.extend([entry("image", image), entry("pull_policy", "never")]);
    }
}

/// Lists a service's `build` and `image` as strings that can be compared.
fn list_sources(service: &YamlNode) -> impl Iterator<Item = String> {
    let describe = |key| Some(format!("{key} {}", to_json(service.get(key)?)));
    ["build", "image"].into_iter().filter_map(describe)
}

/// Removes the secrets that only the builds of these images use. The cluster does not need them,
/// and a machine that keeps an earlier build may not have them.
fn remove_build_secrets(model: &mut YamlNode, options: &ResolveOptions) {
    let Some(Value::Map(services)) = model.get("services").map(|n| &n.value) else { return };
    let built = services.iter().filter(|service| options.images.contains_key(&service.key));
    let builds = built.filter_map(|service| service.value.get("build"));
    let mut unused: BTreeSet<_> = builds.flat_map(list_secrets).collect();
    for name in services.iter().flat_map(|service| list_secrets(&service.value)) {
        unused.remove(&name);
    }

    if let Some(Value::Map(secrets)) = model.get_mut("secrets").map(|n| &mut n.value) {
        secrets.retain(|secret| !unused.contains(&secret.key));
    }
}

/// Lists the secrets that a service or a build uses.
fn list_secrets(user: &YamlNode) -> Vec<String> {
    let Some(Value::List(items)) = user.get("secrets").map(|n| &n.value) else { return Vec::new() };
    let names = items.iter().filter_map(|item| item.get("source").unwrap_or(item).as_text());
    names.map(str::to_owned).collect()
}

/// Returns true if a service cannot run before its image is built.
fn needs_build(service: &YamlNode) -> bool {
    let is_set = |key: &str| service.get(key).is_some_and(|value| !value.is_null());
    let policy = service.get("pull_policy").and_then(YamlNode::as_text);
    is_set("build") && (!is_set("image") || policy == Some("build"))
}
