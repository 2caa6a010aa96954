//! Names the volumes that a compose file or an image leaves unnamed. Pure.
//!
//! The engine would choose a random name, and the next container would get a new volume. A name that is derived from
//! the replica lets the next container of the replica find the data, as under Docker Compose.

pub(crate) mod files;
mod owed_hooks;
pub(super) mod pause;
pub(super) mod wait;

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{ContainerSpec, Digest, Mount, MountSource, ReplicaId};

use crate::spec;

/// Largest part of a volume's name that repeats its path.
const MAX_PATH_CHARS: usize = 80;

/// Volumes of a container: names in the engine by path in the container.
pub type MountedVolumes = BTreeMap<String, String>;

/// Returns the document with a name for each of its volumes, including those that the image has `declared`. A volume
/// that the cluster has kept for the replica is mounted again. Otherwise the container gets the volume that the
/// previous one had at the path, from `inherited`.
pub(crate) fn with_named_volumes(
    id: &ReplicaId,
    spec: &ContainerSpec,
    declared: &BTreeSet<String>,
    inherited: &MountedVolumes,
) -> ContainerSpec {
    let mut spec = spec.clone();
    let mut known: BTreeMap<String, String> =
        inherited.iter().map(|(path, name)| (trim_path(path).to_owned(), name.clone())).collect();
    spec.mounts.retain(|mount| match mount.as_kept() {
        Some((path, name)) => {
            known.insert(trim_path(path).to_owned(), name.to_owned());
            false
        }
        None => true,
    });
    let name_at =
        |path: &str| known.get(trim_path(path)).cloned().unwrap_or_else(|| volume_name(id, path));
    for mount in &mut spec.mounts {
        if let MountSource::Volume { name, external: false, .. } = &mut mount.source
            && name.is_empty()
        {
            *name = name_at(&mount.target);
        }
    }
    let covered: BTreeSet<String> =
        spec.mounts.iter().map(|mount| trim_path(&mount.target).to_owned()).collect();
    // A volume of the main container may be mounted at the same path.
    let borrows = spec.beside.as_ref().is_some_and(|sharing| sharing.volumes.is_some());
    let missing = declared.iter().filter(|path| !borrows && !covered.contains(trim_path(path)));
    spec.mounts.extend(missing.map(|path| Mount::volume(&name_at(path), path)));
    spec
}

/// Returns whether a specification mounts a volume by the name that its manifest has given it.
pub(crate) fn is_named_in(spec: &ContainerSpec, volume: &str) -> bool {
    let mut declared = spec.mounts.iter().filter(|mount| mount.as_kept().is_none());
    declared
        .any(|mount| matches!(&mount.source, MountSource::Volume { name, .. } if name == volume))
}

/// Returns true when the engine has chosen the name of a volume.
pub(crate) fn is_anonymous(name: &str) -> bool {
    name.len() == 64 && name.bytes().all(|b| matches!(b, b'0'..=b'9' | b'a'..=b'f'))
}

/// Returns `jaco.shop.db.1_var.lib.data` for `/var/lib/data`. Adds a digest of the path when the name cannot repeat it.
fn volume_name(id: &ReplicaId, path: &str) -> String {
    let path = trim_path(path);
    let plain = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_');
    let words: Vec<String> = path
        .split('/')
        .filter(|part| !part.is_empty())
        .map(|part| part.chars().map(|c| if plain(c) { c } else { '_' }).collect())
        .collect();
    let mut name: String = words.join(".").chars().take(MAX_PATH_CHARS).collect();
    if format!("/{}", name.replace('.', "/")) != path {
        name = format!("{name}-{}", Digest::of(path.as_bytes()).short());
    }
    format!("{}_{name}", spec::container_name(id))
}

fn trim_path(path: &str) -> &str {
    match path.trim_end_matches('/') {
        "" => "/",
        path => path,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::sample;

    fn names(spec: &ContainerSpec) -> BTreeMap<&str, &str> {
        let name = |mount: &Mount| match &mount.source {
            MountSource::Volume { name, .. } => name.clone(),
            _ => String::new(),
        };
        spec.mounts.iter().map(|mount| (mount.target.as_str(), &*name(mount).leak())).collect()
    }

    #[test]
    fn the_next_container_finds_the_volumes_of_the_last() {
        let id: ReplicaId = "shop.db.1".parse().unwrap();
        let mut spec = sample::spec("db:1");
        spec.mounts = vec![Mount::volume("", "/data"), Mount::volume("jaco_shop_logs", "/logs/")];
        let declared = ["/logs", "/var/lib/db", "/data"].map(str::to_owned).into();
        let first = with_named_volumes(&id, &spec, &declared, &MountedVolumes::new());
        let expected = [
            ("/data", "jaco.shop.db.1_data"),
            ("/logs/", "jaco_shop_logs"),
            ("/var/lib/db", "jaco.shop.db.1_var.lib.db"),
        ];
        assert_eq!(names(&first), expected.into());
        let again = with_named_volumes(&id, &spec, &declared, &MountedVolumes::new());
        assert_eq!(again, first);

        let random = "0123456789abcdef".repeat(4);
        let former = [("/data".to_owned(), random.clone())].into();
        let second = with_named_volumes(&id, &spec, &declared, &former);
        assert_eq!(names(&second)["/data"], random, "a name of the engine is kept");
        assert_eq!(names(&second)["/var/lib/db"], "jaco.shop.db.1_var.lib.db");
        assert!(is_anonymous(&random) && !is_anonymous("jaco.shop.db.1_data"));

        spec.mounts.push(Mount::kept("jaco.shop.db.7_data", "/data"));
        spec.mounts.push(Mount::kept("jaco.shop.db.7_gone", "/gone"));
        let third = with_named_volumes(&id, &spec, &declared, &former);
        assert_eq!(names(&third)["/data"], "jaco.shop.db.7_data", "the cluster knows best");
        assert!(!names(&third).contains_key("/gone"), "nobody asks for it any more");
    }

    #[test]
    fn different_paths_never_share_a_volume() {
        let id: ReplicaId = "shop.db.1".parse().unwrap();
        let long = format!("/{}", "x".repeat(300));
        let paths = ["/a/b", "/a.b", "/a_b", "/a b", "/a-b", "/", "/ä", &long, &format!("{long}y")];
        let names: BTreeSet<String> = paths.iter().map(|path| volume_name(&id, path)).collect();
        assert_eq!(names.len(), paths.len(), "{names:?}");
        let legal = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
        assert!(names.iter().all(|name| name.len() < 200 && name.chars().all(legal)), "{names:?}");
        assert_eq!(volume_name(&id, "/a/b/"), "jaco.shop.db.1_a.b");
    }

    #[test]
    fn what_is_borrowed_from_another_container_is_left_alone() {
        let mut spec = sample::spec("db:1");
        let mut sharing = jaco_model::model::Sharing::with("app".parse().unwrap());
        sharing.volumes = Some(jaco_model::model::Borrowed::AsMounted);
        spec.beside = Some(sharing);
        let declared = ["/data".to_owned()].into();
        let id = "shop.backup.1".parse().unwrap();
        let spec = with_named_volumes(&id, &spec, &declared, &MountedVolumes::new());
        assert_eq!(spec.mounts, []);
    }
}
