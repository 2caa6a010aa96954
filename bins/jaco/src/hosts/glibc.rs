//! Reads which glibc a package needs. Pure.
//!
//! Versions are minor numbers: 34 stands for 2.34. A package that is static or cannot be read needs
//! none, which leaves the decision to the host's package manager.

use std::io::Read;

use flate2::read::GzDecoder;
use regex::bytes::Regex;

/// Larger files in an archive are read only in part.
const MAX_FILE_BYTES: u64 = 1 << 30;

const AR_MAGIC: &[u8] = b"!<arch>\n";
const AR_HEADER_BYTES: usize = 60;

const RPM_LEAD_BYTES: usize = 96;
const RPM_HEADER_MAGIC: [u8; 3] = [0x8e, 0xad, 0xe8];
const RPM_ENTRY_BYTES: usize = 16;
const RPM_REQUIRED_NAMES: usize = 1049;
const RPM_REQUIRED_VERSIONS: usize = 1050;

/// Returns the oldest glibc with which the programs of a package run.
pub(super) fn find_needed_glibc(format: &str, package: &[u8]) -> Option<u32> {
    match format {
        "deb" => read_deb(package),
        "rpm" => read_rpm(package),
        "tar.gz" => read_archive(package),
        _ => None,
    }
}

/// Parses a version such as `2.34` or `2.36.1`.
pub(super) fn parse_glibc(version: &str) -> Option<u32> {
    version.strip_prefix("2.")?.split(['.', '-']).next()?.parse().ok()
}

/// Reads the dependency on `libc6`.
fn read_deb(package: &[u8]) -> Option<u32> {
    let mut rest = package.strip_prefix(AR_MAGIC)?;
    let archive: Box<dyn Read> = loop {
        let (header, body) = rest.split_at_checked(AR_HEADER_BYTES)?;
        let name = str::from_utf8(&header[..16]).ok()?.trim_end_matches([' ', '/']);
        let size: usize = str::from_utf8(&header[48..58]).ok()?.trim().parse().ok()?;
        match name {
            "control.tar" => break Box::new(body.get(..size)?),
            "control.tar.gz" => break Box::new(GzDecoder::new(body.get(..size)?)),
            _ => rest = body.get(size.checked_next_multiple_of(2)?..)?,
        }
    };
    search_files(archive, &["control"], r"libc6 \(>= 2\.([0-9]+)")
}

/// Reads the versions of the symbols that the programs use, because an archive declares nothing.
fn read_archive(package: &[u8]) -> Option<u32> {
    search_files(GzDecoder::new(package), &["bin/jaco", "bin/jacod"], r"\x00GLIBC_2\.([0-9]+)")
}

/// Returns the highest number that a pattern captures in the named files of a tar archive.
fn search_files(archive: impl Read, names: &[&str], pattern: &str) -> Option<u32> {
    let pattern = Regex::new(pattern).expect("the patterns are valid");
    let mut highest = None;

    for entry in tar::Archive::new(archive).entries().ok()? {
        let entry = entry.ok()?;
        let path = entry.path().ok()?;
        if !names.iter().any(|name| path.ends_with(name)) {
            continue;
        }

        let mut content = Vec::new();
        entry.take(MAX_FILE_BYTES).read_to_end(&mut content).ok()?;
        for found in pattern.captures_iter(&content) {
            highest = highest.max(String::from_utf8_lossy(&found[1]).parse().ok());
        }
    }
    highest
}

/// Reads the dependency on `glibc`.
fn read_rpm(package: &[u8]) -> Option<u32> {
    let signature = RpmHeader::parse(package.get(RPM_LEAD_BYTES..)?)?;
    let start = RPM_LEAD_BYTES + signature.size().next_multiple_of(8);
    let header = RpmHeader::parse(package.get(start..)?)?;

    let position = header.list_strings(RPM_REQUIRED_NAMES)?.position(|name| name == b"glibc")?;
    let version = header.list_strings(RPM_REQUIRED_VERSIONS)?.nth(position)?;
    parse_glibc(str::from_utf8(version).ok()?)
}

/// A header of an rpm package. Each entry of its index has a tag, a type, an offset into the data
/// and a count.
struct RpmHeader<'a> {
    index: &'a [u8],
    data: &'a [u8],
}

impl<'a> RpmHeader<'a> {
    fn parse(bytes: &'a [u8]) -> Option<Self> {
        let (intro, rest) = bytes.split_at_checked(RPM_ENTRY_BYTES)?;
        if !intro.starts_with(&RPM_HEADER_MAGIC) {
            return None;
        }

        let index_bytes = read_word(intro, 2)?.checked_mul(RPM_ENTRY_BYTES)?;
        let (index, rest) = rest.split_at_checked(index_bytes)?;
        Some(Self { index, data: rest.get(..read_word(intro, 3)?)? })
    }

    fn size(&self) -> usize {
        RPM_ENTRY_BYTES + self.index.len() + self.data.len()
    }

    fn list_strings(&self, tag: usize) -> Option<impl Iterator<Item = &'a [u8]>> {
        let mut entries = self.index.chunks(RPM_ENTRY_BYTES);
        let entry = entries.find(|entry| read_word(entry, 0) == Some(tag))?;
        let strings = self.data.get(read_word(entry, 2)?..)?.split(|byte| *byte == 0);
        Some(strings.take(read_word(entry, 3)?))
    }
}

/// Reads a big-endian word of 32 bits by its position among the words.
fn read_word(bytes: &[u8], position: usize) -> Option<usize> {
    let word = bytes.get(position * 4..)?.first_chunk()?;
    u32::from_be_bytes(*word).try_into().ok()
}

#[cfg(test)]
mod tests {
    use flate2::{Compression, write::GzEncoder};

    use super::*;

    fn pack(files: &[(&str, &str)]) -> Vec<u8> {
        let mut archive = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for (path, content) in files {
            let mut header = tar::Header::new_gnu();
            header.set_size(content.len() as u64);
            archive.append_data(&mut header, path, content.as_bytes()).unwrap();
        }
        archive.into_inner().unwrap().finish().unwrap()
    }

    fn build_deb(control: &str) -> Vec<u8> {
        let control = pack(&[("./control", control)]);
        let mut package = AR_MAGIC.to_vec();
        package.extend(format!("{:48}{:<10}`\n2.0\n", "debian-binary", 3).bytes());
        package.extend(format!("{:48}{:<10}`\n", "control.tar.gz/", control.len()).bytes());
        package.extend(control);
        package
    }

    fn build_rpm(names: &str, versions: &str) -> Vec<u8> {
        let count = names.matches('\0').count();
        let words = |words: [usize; 4]| words.map(|word| (word as u32).to_be_bytes()).concat();
        [
            vec![0; RPM_LEAD_BYTES],
            words([0x8ead_e801, 0, 0, 3]),
            vec![0; 8],
            words([0x8ead_e801, 0, 2, names.len() + versions.len()]),
            words([RPM_REQUIRED_NAMES, 8, 0, count]),
            words([RPM_REQUIRED_VERSIONS, 8, names.len(), count]),
            format!("{names}{versions}").into_bytes(),
        ]
        .concat()
    }

    #[test]
    fn each_format_tells_its_glibc_and_a_damaged_package_tells_none() {
        let archive = pack(&[
            ("jaco-1/bin/jaco", "\0GLIBC_2.2.5\0GLIBC_2.34\0"),
            ("jaco-1/bin/jacod", "\0GLIBC_2.39\0GLIBC_2.4\0"),
            ("jaco-1/share/doc/notes", "\0GLIBC_2.99\0"),
        ]);
        for (format, package) in [
            ("deb", build_deb("Package: jaco\nDepends: libc6 (>= 2.39), nftables\n")),
            ("rpm", build_rpm("nftables\0glibc\0rpmlib\0", "\x002.39\x002.50\0")),
            ("tar.gz", archive),
        ] {
            assert_eq!(find_needed_glibc(format, &package), Some(39), "{format}");
            for length in 0..package.len() / 2 {
                assert_eq!(find_needed_glibc(format, &package[..length]), None, "{format}");
            }
        }
    }

    #[test]
    fn static_programs_need_no_glibc() {
        assert_eq!(find_needed_glibc("deb", &build_deb("Depends: nftables\n")), None);
        assert_eq!(find_needed_glibc("rpm", &build_rpm("nftables\0", "\0")), None);
        assert_eq!(find_needed_glibc("tar.gz", &pack(&[("jaco-1/bin/jacod", "static")])), None);
    }
}
