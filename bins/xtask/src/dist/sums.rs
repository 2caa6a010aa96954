//! Writes the checksums of a release, and signs them.

use std::{fs, io, path::Path};

use sha2::{Digest as _, Sha256};

use super::{keys, release::Release};
use crate::{
    error::{Result, file_error},
    say,
};

const SUMS: &str = "SHA256SUMS";
const SIGNATURE: &str = "SHA256SUMS.minisig";

/// Writes the checksums of all files of a release in a directory, including those for other processors. Signs them if
/// there is a key.
pub(super) fn write(directory: &Path, release: &Release, key: Option<&Path>) -> Result<()> {
    let list = fs::read_dir(directory).and_then(Iterator::collect::<io::Result<Vec<_>>>);
    let list = list.map_err(file_error("list", directory))?;
    let names = list.iter().map(|entry| entry.file_name().to_string_lossy().into_owned());
    let mut names: Vec<_> = names.filter(|name| is_of_release(name, &release.version)).collect();
    names.sort_unstable();
    let mut text = String::new();
    for name in names {
        let path = directory.join(&name);
        let sum = Sha256::digest(fs::read(&path).map_err(file_error("read", &path))?);
        text.push_str(&format!("{}  {name}\n", hex::encode(sum)));
    }
    let path = directory.join(SUMS);
    let signature = directory.join(SIGNATURE);
    fs::write(&path, text).map_err(file_error("write", &path))?;
    // The former signature is not one of these checksums.
    match fs::remove_file(&signature) {
        Err(error) if error.kind() != io::ErrorKind::NotFound => {
            return Err(file_error("remove", &signature)(error));
        }
        _ => {}
    }
    match key {
        Some(key) => keys::sign(&path, key, &format!("jaco {}", release.full_version())),
        None => {
            say::note("Not signed: `jaco self-upgrade` refuses this release. --sign-with signs it");
            Ok(())
        }
    }
}

fn is_of_release(name: &str, version: &str) -> bool {
    let is_package =
        [".deb", ".rpm", ".apk", ".tar.gz"].iter().any(|extension| name.ends_with(extension));
    let beginnings = [format!("jaco_{version}_"), format!("jaco-{version}-")];
    is_package && beginnings.iter().any(|beginning| name.starts_with(beginning))
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn only_files_of_the_release_are_listed() {
        for name in
            ["jaco_0.1.1_amd64.deb", "jaco-0.1.1-1.aarch64.rpm", "jaco-0.1.1-linux-x86_64.tar.gz"]
        {
            assert!(is_of_release(name, "0.1.1"), "{name}");
            assert!(!is_of_release(name, "0.1.10") && !is_of_release(name, "0.1"), "{name}");
        }
        assert!(!is_of_release("SHA256SUMS", "0.1.1"));
    }
}
