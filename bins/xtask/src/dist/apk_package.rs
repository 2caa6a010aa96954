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
    (".pre-install", "addgroup -S jaco 2>/dev/null"),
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
    let service = InstalledFile::new(FileKind::Program, SERVICE);
    let files = tree
        .iter()
        .filter(|(path, _)| !path.contains("/systemd/"))
        .map(|(path, file)| (path.clone(), file));
    let files: BTreeMap<_, _> = files.chain([("etc/init.d/jaco".to_owned(), &service)]).collect();
    let data = write_tar(&files, release.time, add_checksum)
        .map_err(file_error("write", Path::new("an apk package")))?;
    let data = gzip(&data, Compression::default());
    let version = release.version.split_once('-').map_or_else(
        || release.version.clone(),
        |(numbers, suffix)| format!("{numbers}_{}", suffix.replace('.', "")),
    );
    let description = format!(
        "pkgname = {NAME}\npkgver = {version}-r0\npkgdesc = {SUMMARY}\narch = {}\nlicense = {LICENCE}\nsize = {}\ndepend = nftables\ndatahash = {}\n",
        programs.architecture.name(),
        files.values().map(|file| file.bytes().len()).sum::<usize>(),
        hex::encode(<sha2::Sha256 as sha2::Digest>::digest(&data))
    );
    let scripts = SCRIPTS.map(|(name, line)| {
        (name, InstalledFile::new(FileKind::Program, format!("#!/bin/sh\n{line}\nexit 0\n")))
    });
    let description = (".PKGINFO", InstalledFile::new(FileKind::Data, description));
    let control = tar(
        &scripts
            .iter()
            .chain([&description])
            .map(|(name, file)| ((*name).to_owned(), file))
            .collect(),
        release.time,
    )?;
    Ok([gzip(&control[..control.len() - END_BYTES], Compression::default()), data].concat())
}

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
        let package = build(
            &tree.into(),
            &programs,
            &Release { version: "0.2.0-rc.1".to_owned(), commit: None, time: 1 },
        )
        .unwrap();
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
