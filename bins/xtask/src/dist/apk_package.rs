//! Writes the package for Alpine Linux: two gzip streams that form one tar archive, first the description and then the files.

use std::{collections::BTreeMap, io, path::Path};

use flate2::Compression;
use sha1::{Digest as _, Sha1};

use super::{
    archive::{gzip, tar, write_tar},
    description::{LICENCE, NAME, SUMMARY},
    programs::Programs,
    release::Release,
    tree::{FileKind, FileTree, InstalledFile},
};
use crate::error::{Result, file_error};

const SERVICE: &str = include_str!("../../../../packaging/jaco.openrc");
const SCRIPTS: [(&str, &str); 3] = [
    (".pre-install", "addgroup -S jaco 2>/dev/null; adduser -SDH jaco-git 2>/dev/null"),
    (".post-upgrade", "rc-service --ifstarted jaco restart"),
    (
        ".pre-deinstall",
        "rc-service --ifstarted jaco stop; rc-update --quiet del jaco default 2>/dev/null",
    ),
];
/// The empty blocks that end a tar archive.
const END_BYTES: usize = 1024;

pub(super) fn file_name(programs: &Programs, release: &Release) -> String {
    format!("{NAME}-{}-r0.{}.apk", release.version, programs.architecture.name())
}

pub(super) fn build(tree: &FileTree, programs: &Programs, release: &Release) -> Result<Vec<u8>> {
    // Alpine has OpenRC instead of systemd.
    let service = InstalledFile::new(FileKind::Program, SERVICE);
    let mut files = BTreeMap::from([("etc/init.d/jaco".to_owned(), &service)]);
    for (path, file) in tree {
        if !path.contains("/systemd/") {
            files.insert(path.clone(), file);
        }
    }
    let data = write_tar(&files, release.time, add_checksum)
        .map_err(file_error("write", Path::new("an apk package")))?;
    let data = gzip(&data, Compression::default());

    let installed_bytes = files.values().map(|file| file.bytes().len()).sum();
    let description = describe(programs, release, installed_bytes, &data);
    let control = write_control(description, release)?;
    Ok([control, data].concat())
}

/// Returns the file `.PKGINFO` for this compressed archive of the files.
fn describe(programs: &Programs, release: &Release, installed_bytes: usize, data: &[u8]) -> String {
    // apk writes `0.2.0-rc.1` as `0.2.0_rc1`.
    let version = match release.version.split_once('-') {
        Some((numbers, suffix)) => format!("{numbers}_{}", suffix.replace('.', "")),
        None => release.version.clone(),
    };
    let architecture = programs.architecture.name();
    let checksum = hex::encode(<sha2::Sha256 as sha2::Digest>::digest(data));
    format!(
        "pkgname = {NAME}\n\
         pkgver = {version}-r0\n\
         pkgdesc = {SUMMARY}\n\
         arch = {architecture}\n\
         license = {LICENCE}\n\
         size = {installed_bytes}\n\
         depend = git\n\
         depend = nftables\n\
         datahash = {checksum}\n"
    )
}

/// Returns the first gzip stream, which has the description and the scripts.
fn write_control(description: String, release: &Release) -> Result<Vec<u8>> {
    let mut entries = vec![(".PKGINFO", InstalledFile::new(FileKind::Data, description))];
    for (name, line) in SCRIPTS {
        let script = format!("#!/bin/sh\n{line}\nexit 0\n");
        entries.push((name, InstalledFile::new(FileKind::Program, script)));
    }
    let files = entries.iter().map(|(name, file)| ((*name).to_owned(), file)).collect();
    let archive = tar(&files, release.time)?;

    // The second stream continues this archive, so it must not end here.
    let unfinished = &archive[..archive.len() - END_BYTES];
    Ok(gzip(unfinished, Compression::default()))
}

/// Writes the header with the checksum that apk expects before each file.
fn add_checksum(archive: &mut tar::Builder<Vec<u8>>, content: &[u8]) -> io::Result<()> {
    // The number is the length of the line. apk takes a header without a name for the end of the archive.
    let record = format!("68 APK-TOOLS.checksum.SHA1={}\n", hex::encode(Sha1::digest(content)));
    let mut header = super::archive::header(tar::EntryType::XHeader, 0o644, 0);
    header.set_size(record.len() as u64);
    archive.append_data(&mut header, "PaxHeader", record.as_bytes())
}

#[cfg(test)]
mod unit_tests {
    use std::io::Read as _;

    use flate2::bufread::{GzDecoder, MultiGzDecoder};

    use super::*;
    use crate::dist::architecture::Architecture;

    #[test]
    fn the_description_comes_first_and_has_the_checksum_of_the_files() {
        let tree = ["usr/bin/jaco", "usr/lib/systemd/system/jaco.service"]
            .map(|path| (path.to_owned(), InstalledFile::new(FileKind::Program, "abc")));
        let programs = Programs {
            jaco: Vec::new(),
            jacod: Vec::new(),
            architecture: Architecture::X86_64,
            needed_glibc: None,
        };
        let release = Release { version: "0.2.0-rc.1".to_owned(), commit: None, time: 1 };
        let package = build(&tree.into(), &programs, &release).unwrap();

        let mut rest = &package[..];
        let mut control = String::new();
        GzDecoder::new(&mut rest).read_to_string(&mut control).unwrap();
        assert!(control.starts_with(".PKGINFO") && control.contains("pkgver = 0.2.0_rc1-r0\n"));
        assert!(control.contains(&hex::encode(<sha2::Sha256 as sha2::Digest>::digest(rest))));

        let mut archive = tar::Archive::new(MultiGzDecoder::new(&package[..]));
        let mut last = archive.entries().unwrap().last().unwrap().unwrap();
        assert_eq!(last.path().unwrap(), Path::new("usr/bin/jaco"));
        let checksum = last.pax_extensions().unwrap().unwrap().next().unwrap().unwrap();
        assert_eq!(checksum.value(), Ok("a9993e364706816aba3e25717850c26c9cd0d89d"));
    }
}
