//! Relative paths of compose files and the addresses of data: how they are named and compared.

use std::collections::BTreeMap;

use crate::model::{DeploymentName, Digest, FILE_VOLUME_PREFIX, ServiceName, VolumeName};

/// First part of the keys of volumes that replace directories.
const DIRECTORY_KEY: &str = "dir";
/// Maximum length of such a key without its digest.
const MAX_KEY_CHARS: usize = 48;
/// Paths that exist on every host and contain no data of services.
const SYSTEM_PATHS: [&str; 5] = ["/etc/localtime", "/etc/timezone", "/dev", "/proc", "/sys"];
/// The types of network file systems.
const NETWORK_FILE_SYSTEMS: [&str; 5] = ["nfs", "nfs4", "cifs", "smb3", "smbfs"];

/// Returns the key of the volume that replaces a directory: `dir.data.db` for `./data/db`. Each path has another key.
#[must_use]
pub fn key_of_directory(path: &str) -> VolumeName {
    let plain = |c: char| if c.is_ascii_alphanumeric() || c == '-' || c == '_' { c } else { '_' };
    let parts = path.split('/').filter(|part| !matches!(*part, "." | ""));
    let names: Vec<String> = parts.clone().map(|part| part.chars().map(plain).collect()).collect();
    let key: Vec<&str> =
        std::iter::once(DIRECTORY_KEY).chain(names.iter().map(String::as_str)).collect();
    let mut key: String = key.join(".").chars().take(MAX_KEY_CHARS).collect();
    if key.len() == MAX_KEY_CHARS || !parts.eq(names.iter().map(String::as_str)) {
        key = format!("{key}-{}", &Digest::of(path.as_bytes()).short()[..8]);
    }
    VolumeName::new(key).expect("a key is short and has only letters, digits, `.`, `-` and `_`")
}

/// Returns the stand-in for the path of a sent file that no client has named, because versions before 0.1.2 do not.
#[must_use]
pub fn unnamed_file_path(service: &ServiceName, target: &str) -> String {
    format!("{service}:{target}")
}

/// Returns the engine name of the volume that holds a sent file.
#[must_use]
pub fn file_volume_name(deployment: &DeploymentName, path: &str) -> String {
    format!("{FILE_VOLUME_PREFIX}{deployment}_{}", key_of_directory(path))
}

/// Returns the directory for which a key stands, or `None` if the key is not a [directory's](key_of_directory). The result
/// differs from the original path if the key has a digest, but it has the same key.
#[must_use]
pub fn directory_of_key(key: &str) -> Option<String> {
    let rest = key.strip_prefix(DIRECTORY_KEY).filter(|rest| rest.starts_with('.'))?;
    Some(format!(".{}", rest.replace('.', "/")))
}

/// Returns the rest of a path below a directory: empty for the directory itself, and `None` for a path outside of it.
#[must_use]
pub fn path_below<'p>(path: &'p str, directory: &str) -> Option<&'p str> {
    let rest =
        path.strip_prefix(directory.trim_end_matches('/')).filter(|_| !directory.is_empty())?;
    let rest = if rest.is_empty() { rest } else { rest.strip_prefix('/')? };
    // `../..` is not inside `..`.
    (rest != ".." && !rest.starts_with("../")).then_some(rest)
}

/// Returns the length of a relative path's names if an absolute path ends with them. Such a match is all that connects
/// `./data` with the directory `/srv/shop/data` that a client before 0.1.2 has sent for it.
#[must_use]
pub fn match_path_suffix(absolute: &str, relative: &str) -> Option<usize> {
    let names = relative.split('/').skip_while(|part| matches!(*part, "." | ".." | "~"));
    let suffix: String = names.flat_map(|name| ["/", name]).collect();
    (absolute.starts_with('/') && absolute.ends_with(&suffix)).then_some(suffix.len())
}

/// Returns whether a path exists on every host: parts of the system, and sockets of its services.
#[must_use]
pub fn is_system_path(path: &str) -> bool {
    path.ends_with(".sock") || SYSTEM_PATHS.iter().any(|system| path_below(path, system).is_some())
}

/// Returns whether the options of a volume make the kernel mount a directory of the host, whatever their type is.
#[must_use]
pub fn binds_host_directory(options: &BTreeMap<String, String>) -> bool {
    let flags = options.get("o").map(String::as_str).unwrap_or_default();
    flags.split(',').any(|flag| matches!(flag.trim(), "bind" | "rbind" | "move" | "remount"))
}

/// Returns whether the options of a volume make it a tmpfs.
#[doc(hidden)]
#[must_use]
pub fn is_in_memory(options: &BTreeMap<String, String>) -> bool {
    options.get("type").is_some_and(|kind| kind == "tmpfs") && !binds_host_directory(options)
}

/// Returns the server and the export that the options of an NFS or CIFS volume name, without credentials.
#[must_use]
pub fn network_address(options: &BTreeMap<String, String>) -> Option<String> {
    let kind = options.get("type")?.trim().to_ascii_lowercase();
    if !NETWORK_FILE_SYSTEMS.contains(&kind.as_str()) || binds_host_directory(options) {
        return None;
    }
    let device = options.get("device").map_or("", |device| device.trim().trim_end_matches('/'));
    let mut flags = options.get("o").into_iter().flat_map(|flags| flags.split(','));
    let server = flags.find_map(|flag| flag.trim().strip_prefix("addr="));
    Some(format!("{}{device}", server.filter(|_| device.starts_with(':')).unwrap_or_default()))
}

/// Returns the last name of an image's repository: `postgres` for `docker.io/library/postgres:15`.
#[must_use]
pub fn image_repository(image: &str) -> &str {
    let name = image.split('@').next().unwrap_or(image);
    let name = name.rsplit('/').next().unwrap_or(name);
    name.split(':').next().unwrap_or(name)
}

/// Returns true if a path of the host only contains time zone data. Every deployment may mount it; the runtime
/// always mounts it read-only.
#[must_use]
pub fn is_time_zone(path: &str) -> bool {
    ["/etc/localtime", "/etc/timezone", "/usr/share/zoneinfo"].contains(&path)
        || path.starts_with("/usr/share/zoneinfo/") && !path.contains("/..")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_directory_of_a_key_has_that_key() {
        for path in ["./data", "./data/db", "./my data", "../data", "~/a.b"] {
            let key = key_of_directory(path);
            assert_eq!(key_of_directory(&directory_of_key(key.as_str()).unwrap()), key, "{path}");
        }
        assert_eq!(directory_of_key("dir.data.db").as_deref(), Some("./data/db"));
        assert_eq!(directory_of_key("directory"), None);
    }

    #[test]
    fn paths_are_compared_by_whole_names() {
        assert_eq!(path_below("./data/db", "./data"), Some("db"));
        assert_eq!(path_below("./data", "."), Some("data"));
        assert_eq!([path_below("./database", "./data"), path_below("../..", "..")], [None, None]);
        assert_eq!(match_path_suffix("/srv/shop/data", "../data"), Some(5));
        assert_eq!(match_path_suffix("/srv/shop/mydata", "./data"), None);
        assert_eq!(match_path_suffix("/srv/shop", "."), Some(0));
    }

    #[test]
    fn both_spellings_of_an_export_have_one_address() {
        let address = |kind: &str, flags: &str, device: &str| {
            let pairs = [("type", kind), ("o", flags), ("device", device)];
            network_address(&pairs.map(|(key, value)| (key.to_owned(), value.to_owned())).into())
        };
        assert_eq!(address("nfs", "rw,addr=nas", ":/pg/").as_deref(), Some("nas:/pg"));
        assert_eq!(address("NFS4", "", "nas:/pg").as_deref(), Some("nas:/pg"));
        assert_eq!(address("cifs", "password=x", "//nas/pg").as_deref(), Some("//nas/pg"));
        assert_eq!([address("nfs", "bind", "/etc"), address("tmpfs", "", "tmpfs")], [None, None]);
    }
}
