//! Gets a release: first the signature of the checksums, then the checksum of the tarball, and only then its programs.

use std::{
    io::{self, Read as _},
    path::Path,
};

use flate2::read::GzDecoder;
use jaco_model::model::Digest;

use super::{
    disk::{check_space, write_program},
    download::fetch,
    error::UpgradeError,
    install::PROGRAMS,
    keys::ReleaseKeys,
    source::ReleaseSource,
};

/// The file with the checksums of a release, and the one with its signature.
const SUMS: &str = "SHA256SUMS";
const SIGNATURE: &str = "SHA256SUMS.minisig";
/// Maximum size of these two files.
const MAX_SUMS_BYTES: usize = 64 << 10;
/// Maximum size of a tarball.
const MAX_TARBALL_BYTES: usize = 512 << 20;
/// Maximum size of everything in a tarball.
const MAX_UNPACKED_BYTES: u64 = 2 << 30;

/// Downloads a tarball whose checksum was signed with one of the keys.
pub(super) async fn fetch_verified(
    source: &ReleaseSource,
    keys: &ReleaseKeys,
) -> Result<Vec<u8>, UpgradeError> {
    let sums_source = source.beside(SUMS);
    let sums = fetch(&sums_source, MAX_SUMS_BYTES).await?;
    let signature = fetch(&source.beside(SIGNATURE), MAX_SUMS_BYTES).await?;
    if !keys.verify(&sums, &signature) {
        return Err(UpgradeError::Signature { file: sums_source.to_string() });
    }
    let name = source.file_name();
    let expected = listed_digest(&String::from_utf8_lossy(&sums), name).ok_or_else(|| {
        UpgradeError::NotListed { sums: sums_source.to_string(), name: name.to_owned() }
    })?;
    let tarball = fetch(source, MAX_TARBALL_BYTES).await?;
    if Digest::of(&tarball) != expected {
        return Err(UpgradeError::Checksum { file: source.to_string() });
    }
    Ok(tarball)
}

/// Returns the digest of a file in the output of `sha256sum`.
fn listed_digest(sums: &str, name: &str) -> Option<Digest> {
    let mut lines = sums.lines().filter_map(|line| line.split_once(' '));
    // An asterisk marks files that were read in binary mode.
    let (digest, _) = lines.find(|(_, file)| file.trim_start_matches([' ', '*']) == name)?;
    digest.parse().ok()
}

/// Writes the two programs in a tarball to a directory. Everything else in it is skipped.
pub(super) fn unpack(tarball: &[u8], directory: &Path) -> Result<(), UpgradeError> {
    let damaged = |error: io::Error| UpgradeError::Unpack(error.to_string());
    let mut archive = tar::Archive::new(GzDecoder::new(tarball).take(MAX_UNPACKED_BYTES));
    let mut found = Vec::new();
    for entry in archive.entries().map_err(damaged)? {
        let mut entry = entry.map_err(damaged)?;
        let Some(program) = program_name(&entry.path().map_err(damaged)?) else { continue };
        if !entry.header().entry_type().is_file() || found.contains(&program) {
            return Err(UpgradeError::Unpack(format!("{program} is not one file")));
        }
        found.push(program);
        check_space(directory, entry.size())?;
        let path = directory.join(program);
        write_program(&mut entry, &path).map_err(UpgradeError::file("write", &path))?;
    }
    match PROGRAMS.into_iter().find(|program| !found.contains(program)) {
        Some(missing) => Err(UpgradeError::Unpack(format!("it has no bin/{missing}"))),
        None => Ok(()),
    }
}

/// Returns the program that a path in a tarball stands for: `jaco-0.1.1-linux-x86_64/bin/jaco`.
fn program_name(path: &Path) -> Option<&'static str> {
    let parts: Vec<_> = path.iter().filter(|part| *part != ".").collect();
    let [_, directory, name] = parts[..] else { return None };
    PROGRAMS.into_iter().find(|program| directory == "bin" && name == *program)
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, write::GzEncoder};

    use super::*;

    /// Packs files and, where there is no content, links.
    fn pack(entries: &[(&str, Option<&str>)]) -> Vec<u8> {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (path, content) in entries {
            let mut header = tar::Header::new_gnu();
            // Written directly, because the library refuses to pack such paths.
            header.as_gnu_mut().unwrap().name[..path.len()].copy_from_slice(path.as_bytes());
            header.set_mode(0o644);
            match content {
                Some(content) => header.set_size(content.len() as u64),
                None => {
                    header.set_size(0);
                    header.set_entry_type(tar::EntryType::Symlink);
                    header.set_link_name("/etc/passwd").unwrap();
                }
            }
            header.set_cksum();
            tar.append(&header, content.unwrap_or_default().as_bytes()).unwrap();
        }
        tar.into_inner().unwrap().finish().unwrap()
    }

    fn unpacked(entries: &[(&str, Option<&str>)]) -> Result<Vec<String>, String> {
        let dir = tempfile::tempdir().unwrap();
        let inner = dir.path().join("inner");
        std::fs::create_dir(&inner).unwrap();
        unpack(&pack(entries), &inner).map_err(|error| error.to_string())?;
        assert_eq!(std::fs::read_dir(dir.path()).unwrap().count(), 1, "nothing is outside");
        let files = std::fs::read_dir(&inner).unwrap().map(|entry| entry.unwrap().path());
        let mut read: Vec<_> = files.map(|file| std::fs::read_to_string(file).unwrap()).collect();
        read.sort();
        Ok(read)
    }

    #[test]
    fn only_the_two_programs_are_unpacked() {
        let jaco = ("j/bin/jaco", Some("one"));
        let jacod = ("./j/bin/jacod", Some("two"));
        let others = [("../evil", Some("x")), ("j/bin/x", None), ("j/install.sh", Some("x"))];
        let all = [&[jaco, jacod][..], &others].concat();
        assert_eq!(unpacked(&all).unwrap(), ["one", "two"]);
        assert_eq!(
            unpacked(&[jaco]).unwrap_err(),
            "the release cannot be unpacked: it has no bin/jacod"
        );
        assert!(unpacked(&[jaco, ("j/bin/jacod", None)]).unwrap_err().contains("not one file"));
        assert!(unpacked(&[jaco, jaco, jacod]).unwrap_err().contains("not one file"));
        let dir = tempfile::tempdir().unwrap();
        let whole = pack(&[jaco, jacod]);
        assert!(unpack(&whole[..whole.len() / 2], dir.path()).is_err());
    }

    #[test]
    fn checksums_are_found_by_the_whole_name() {
        let first = "11".repeat(32);
        let second = "22".repeat(32);
        let sums = format!("{first}  jaco.tar.gz.old\n{second} *jaco.tar.gz\nnonsense\n");
        assert_eq!(listed_digest(&sums, "jaco.tar.gz").unwrap().to_string(), second);
        assert_eq!(listed_digest(&sums, "tar.gz"), None);
        assert_eq!(listed_digest(&sums, ""), None);
    }
}
