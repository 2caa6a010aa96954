//! Provides the directory for the sockets through which commands share an SSH login.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::{DirBuilderExt as _, MetadataExt as _},
    path::{Path, PathBuf},
};

use super::Environment;

/// Returns the directory, or `None` if each command must log in by itself.
pub(super) fn find_socket_directory(env: &Environment) -> Option<PathBuf> {
    let setting = env.var("JACO_SSH_SHARING").unwrap_or_default().to_ascii_lowercase();
    if ["0", "false", "no", "off"].contains(&setting.as_str()) {
        return None;
    }

    // Home directories, and the temporary directory of macOS, are too long for the path of a socket.
    let user = rustix::process::geteuid().as_raw();
    let directory = PathBuf::from(format!("/tmp/jaco-ssh-{user}"));
    if !claim_directory(&directory, user) {
        tracing::warn!(?directory, "SSH logins are not shared: the directory is not private");
        return None;
    }
    Some(directory)
}

/// Creates a directory if it is missing, and returns whether only `user` can access it. A socket
/// in it gives access to a host, and any user could have created the path first.
fn claim_directory(directory: &Path, user: u32) -> bool {
    // The check below also covers a failure.
    let _ = DirBuilder::new().mode(0o700).create(directory);
    fs::symlink_metadata(directory)
        .is_ok_and(|found| found.is_dir() && found.uid() == user && found.mode() & 0o777 == 0o700)
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, symlink};

    use super::*;

    #[test]
    fn only_a_private_directory_of_the_user_is_used() {
        let parent = tempfile::tempdir().unwrap();
        let user = rustix::process::geteuid().as_raw();
        let directory = parent.path().join("sockets");
        assert!(claim_directory(&directory, user));
        assert!(claim_directory(&directory, user), "it exists");
        assert!(!claim_directory(&directory, user + 1));

        let link = parent.path().join("link");
        symlink(&directory, &link).unwrap();
        assert!(!claim_directory(&link, user));

        fs::set_permissions(&directory, fs::Permissions::from_mode(0o750)).unwrap();
        assert!(!claim_directory(&directory, user));
    }

    #[test]
    fn sharing_can_be_turned_off() {
        let env = Environment::new([("JACO_SSH_SHARING", "Off")], "/nonexistent");
        assert_eq!(find_socket_directory(&env), None);
    }
}
