//! Reads from the configuration of this host's daemon where its socket and its data are.

use std::path::{Path, PathBuf};

use serde_json::Value;

use crate::{DEFAULT_SOCKET, local_file::read_text};

const DEFAULT_DATA_DIR: &str = "/var/lib/jaco";

/// The places in `jacod.yaml` that other programs of the host need.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DaemonPaths {
    /// The directory with everything that the daemon stores.
    pub data_dir: PathBuf,
    /// The local socket.
    pub unix_socket: PathBuf,
}

impl Default for DaemonPaths {
    fn default() -> Self {
        Self { data_dir: DEFAULT_DATA_DIR.into(), unix_socket: DEFAULT_SOCKET.into() }
    }
}

impl DaemonPaths {
    /// Reads a configuration file. One that is missing, invalid or secret counts as empty: the daemon itself reports problems
    /// with it.
    #[must_use]
    pub fn read(file: &Path) -> Self {
        let text = read_text(file).unwrap_or_default();
        let keys: Value = serde_saphyr::from_str(&text).unwrap_or_default();
        // The daemon accepts no relative paths. Here, they would lead to another file in each directory.
        let path =
            |key: &str| keys[key].as_str().map(PathBuf::from).filter(|path| path.is_absolute());
        let data_dir = path("data_dir");
        let unix_socket = path("unix_socket");
        let default = Self::default();
        Self {
            data_dir: data_dir.unwrap_or(default.data_dir),
            unix_socket: unix_socket.unwrap_or(default.unix_socket),
        }
    }
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn the_places_of_a_daemon_are_found_whatever_else_its_configuration_has() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("jacod.yaml");
        assert_eq!(DaemonPaths::read(&file), DaemonPaths::default());
        let places = |data_dir: &str, unix_socket: &str| DaemonPaths {
            data_dir: data_dir.into(),
            unix_socket: unix_socket.into(),
        };
        for (text, expected) in [
            ("# everything in comments\n", DaemonPaths::default()),
            ("data_dir: {\n", DaemonPaths::default()),
            ("data_dir: ''\nunix_socket: jaco.sock\n", DaemonPaths::default()),
            (
                "node_name: a\ndata_dir: /srv/jaco\ndns: {listen: [127.0.0.54, {data_dir: /x}]}\n",
                places("/srv/jaco", DEFAULT_SOCKET),
            ),
            (
                "dns:\n  listen: [127.0.0.54]\nunix_socket: \"/srv/jaco.sock\" # moved\n",
                places(DEFAULT_DATA_DIR, "/srv/jaco.sock"),
            ),
            (
                "peers: &a {b: 10.1.0.2}\nunix_socket: *a\ndata_dir: /d\n",
                places("/d", DEFAULT_SOCKET),
            ),
        ] {
            fs::write(&file, text).unwrap();
            assert_eq!(DaemonPaths::read(&file), expected, "{text}");
        }
    }
}
