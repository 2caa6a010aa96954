//! Checks the paths in `jacod.yaml` against the private `/tmp` and `/var/tmp` that the systemd unit
//! gives the daemon.

use std::path::{Path, PathBuf};

use jaco_engine::node::{MountTable, PathRestriction};

use crate::config::{Config, acme::DnsProviderSection};

/// A path in `jacod.yaml` that only the daemon can see, and only until it stops.
#[derive(Debug, thiserror::Error)]
#[error(
    "`{key}` in jacod.yaml: {} {}; choose a path outside /tmp and /var/tmp",
    path.display(),
    PathRestriction::PrivateTmp
)]
pub(crate) struct PrivatePathError {
    key: &'static str,
    path: PathBuf,
}

/// Fails if the data directory would be deleted when the daemon stops. Only logs a warning about
/// other paths: they lose no data, and a node that has run without them must still start after an
/// upgrade.
pub(crate) fn check_paths(config: &Config, mounts: &MountTable) -> Result<(), PrivatePathError> {
    for error in find_private_paths(config, mounts) {
        if error.key == "data_dir" {
            return Err(error);
        }
        tracing::warn!("{error}");
    }
    Ok(())
}

fn find_private_paths(config: &Config, mounts: &MountTable) -> Vec<PrivatePathError> {
    let dns_file = config.acme.dns.as_ref().and_then(|provider| match provider {
        DnsProviderSection::Exec { program, .. } => Some(program.as_path()),
        DnsProviderSection::Cloudflare { token_file, .. } => Some(token_file.as_path()),
        DnsProviderSection::Update { key, .. } => key.as_ref().map(|key| key.file.as_path()),
    });
    let paths = [
        ("data_dir", Some(config.data_dir.as_path())),
        ("files_dir", Some(config.files_dir.as_path())),
        ("unix_socket", Some(config.unix_socket.as_path())),
        ("engine_socket", Some(Path::new(config.engine_socket.trim_start_matches("unix://")))),
        ("acme_ca_bundle", config.acme.ca_bundle.as_deref()),
        ("acme_eab", config.acme.eab.as_ref().map(|account| account.key_file.as_path())),
        ("acme_dns", dns_file),
        ("floating_address_hook", config.floating_address_hook.as_deref()),
    ];

    let mut private = Vec::new();
    for (key, path) in paths {
        if let Some(path) = path
            && mounts.find_restriction(path) == Some(PathRestriction::PrivateTmp)
        {
            private.push(PrivatePathError { key, path: path.into() });
        }
    }
    private
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::parse;

    fn build_private_tmp() -> MountTable {
        MountTable::from_mountinfo(
            "2 1 8:1 /tmp/systemd-private-1f/tmp /tmp rw - ext4 /dev/sda1 rw",
        )
    }

    #[test]
    fn a_data_directory_that_systemd_deletes_is_refused() {
        let config = parse("jacod.yaml", "data_dir: /tmp/jaco").unwrap();
        let error = check_paths(&config, &build_private_tmp()).unwrap_err().to_string();
        assert!(error.contains("`data_dir`") && error.contains("PrivateTmp"), "{error}");
        check_paths(&config, &MountTable::from_mountinfo("")).unwrap();
    }

    #[test]
    fn other_private_paths_are_reported_and_the_daemon_starts() {
        let text = "{files_dir: /tmp/f, unix_socket: /tmp/s, engine_socket: 'unix:///tmp/d', acme_dns: {exec: /tmp/x}}";
        let config = parse("jacod.yaml", text).unwrap();
        let mounts = build_private_tmp();
        let keys: Vec<_> = find_private_paths(&config, &mounts).iter().map(|e| e.key).collect();
        assert_eq!(keys, ["files_dir", "unix_socket", "engine_socket", "acme_dns"]);
        check_paths(&config, &mounts).unwrap();
    }
}
