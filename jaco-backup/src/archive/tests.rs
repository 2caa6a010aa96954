use std::io::{Cursor, Write as _};

use jaco_model::model::{Digest, Timestamp};
use zeroize::Zeroizing;

use super::*;
use crate::{
    error::BackupError,
    keys::{DataKeys, RecoveryKey, RecoverySecret, SealedKeys},
};

/// A backup with two files of manifests, and what is in it.
pub(crate) struct Sample {
    pub(crate) file: Vec<u8>,
    pub(crate) data_keys: DataKeys,
    pub(crate) snapshot: Vec<u8>,
    meta: BackupMeta,
    keys: SealedKeys,
    key: RecoveryKey,
    contents: Vec<(Digest, Vec<u8>)>,
}

pub(crate) fn sample() -> Sample {
    // Runs of equal bytes: there, a changed bit of the compressed data can give the same content.
    sample_of((0..4_000_u32).map(|n| (n / 500) as u8).collect())
}

fn sample_of(snapshot: Vec<u8>) -> Sample {
    let mut contents: Vec<_> =
        [b"one".to_vec(), b"two".to_vec()].map(|file| (Digest::of(&file), file)).into();
    contents.sort();
    let meta = BackupMeta {
        cluster_id: "6f0c1f4e-4d1c-4a52-9b5c-0d2d1f3f5a6b".parse().unwrap(),
        snapshot_index: 4711,
        snapshot_term: 3,
        version: "0.1.1".to_owned(),
        taken_at: Timestamp(1_780_000_000_000),
        leader: Some("one".parse().unwrap()),
        schema_version: 1,
        snapshot: BackupPart::of(&snapshot),
        contents: contents.iter().map(|(digest, _)| *digest).collect(),
        missing_contents: Vec::new(),
        stale: false,
    };
    let key = RecoveryKey::generate();
    let data_keys = DataKeys::from([(1, Zeroizing::new([1; 32])), (7, Zeroizing::new([7; 32]))]);
    let keys = SealedKeys::seal(&data_keys, &[key.recipient()], &meta.snapshot.sha256).unwrap();
    let mut writer = BackupWriter::begin(Vec::new(), &meta, &keys, &snapshot).unwrap();
    for (digest, file) in &contents {
        writer.add_content(digest, file).unwrap();
    }
    let (file, bytes) = writer.finish().unwrap();
    assert_eq!(file.len() as u64, bytes);
    Sample { file, data_keys, snapshot, meta, keys, key, contents }
}

fn open(file: &[u8]) -> Result<BackupArchive<Cursor<Vec<u8>>>, BackupError> {
    BackupArchive::open(Cursor::new(file.to_vec()))
}

#[test]
fn a_backup_is_read_as_it_was_written() {
    let sample = sample();
    let mut archive = open(&sample.file).unwrap();
    assert_eq!(archive.meta(), &sample.meta);
    assert_eq!(archive.snapshot(), sample.snapshot);
    assert_eq!(archive.bytes(), sample.file.len() as u64);
    assert!(archive.recipients().eq([&sample.key.recipient()]));
    let secret = RecoverySecret::Key(sample.key);
    assert_eq!(archive.open_keys(&secret).unwrap(), sample.data_keys);
    let mut read = Vec::new();
    let store = |digest: &Digest, file: &[u8]| {
        read.push((*digest, file.to_vec()));
        Ok::<_, BackupError>(())
    };
    archive.read_contents(store).unwrap();
    assert_eq!(read, sample.contents);
}

#[test]
fn an_encrypted_backup_shows_nothing_until_its_key_unlocks_it() {
    let Sample { meta, data_keys, snapshot, key, contents, .. } =
        sample_of(b"password=hunter2".to_vec());
    let write = || {
        let mut file = Vec::new();
        let read = |digest: &Digest| {
            Ok(contents.iter().find(|(stored, _)| stored == digest).unwrap().1.clone())
        };
        write_backup(&mut file, &meta, &data_keys, &[key.recipient()], snapshot.clone(), read)
            .unwrap();
        file
    };
    let file = write();
    let mut unpacked = Vec::new();
    std::io::copy(&mut flate2::read::GzDecoder::new(file.as_slice()), &mut unpacked).unwrap();
    let text = String::from_utf8_lossy(&unpacked);
    assert!(text.contains(META) && text.contains(SNAPSHOT) && !text.contains("hunter2"));
    assert!(contents.iter().all(|(digest, _)| !text.contains(&digest.to_string())));

    let mut archive = open(&file).unwrap();
    let secret = RecoverySecret::Key(key.clone());
    assert!(matches!(archive.read_contents(|_, _| Ok(())), Err(BackupError::Locked)));
    assert_ne!(archive.snapshot()[32..], open(&write()).unwrap().snapshot()[32..]);
    let mut before_rotation = data_keys.clone();
    before_rotation.pop_last();
    assert!(matches!(archive.unlock(&before_rotation), Err(BackupError::Unexpected { .. })));

    assert_eq!(archive.open_keys(&secret).unwrap(), data_keys);
    let mut read = Vec::new();
    let store = |digest: &Digest, bytes: &[u8]| {
        read.push((*digest, bytes.to_vec()));
        Ok::<_, BackupError>(())
    };
    archive.read_contents(store).unwrap();
    read.sort();
    assert_eq!((archive.snapshot(), read), (snapshot.as_slice(), contents.clone()));
}

#[test]
fn any_program_for_gzipped_tar_files_unpacks_a_backup() {
    let sample = sample();
    let mut archive = tar::Archive::new(flate2::read::MultiGzDecoder::new(&sample.file[..]));
    let entries = archive.entries().unwrap();
    let names: Vec<_> =
        entries.map(|entry| entry.unwrap().path().unwrap().display().to_string()).collect();
    assert_eq!(names[..3], ["meta.json", "keys.json", "snapshot.bin"]);
    assert_eq!(names.len(), 5);
}

#[test]
fn every_changed_bit_is_noticed() {
    let sample = sample();
    let mut file = sample.file.clone();
    for at in 0..file.len() {
        for bit in 0..8 {
            file[at] ^= 1 << bit;
            let error = check_archive(&file[..]).unwrap_err();
            assert!(matches!(error, BackupError::Damaged), "bit {bit} of byte {at}: {error}");
            file[at] ^= 1 << bit;
        }
    }
    assert_eq!(check_archive(&file[..]).unwrap(), file.len() as u64);
}

#[test]
fn a_changed_bit_is_reported_as_damage_at_a_thousand_places_of_a_large_backup() {
    const PLACES: usize = 1_000;
    let mut noise = vec![0_u8; 150 << 10];
    rand::fill(&mut noise[..]);
    let mut file = sample_of(noise).file;
    for place in 0..PLACES {
        let at = place * (file.len() - 1) / (PLACES - 1);
        let bit = 1_u8 << (place % 8);
        file[at] ^= bit;
        let code = open(&file).unwrap_err().code();
        assert_eq!(code, Some(jaco_model::error::ErrorCode::BackupDamaged), "byte {at}");
        file[at] ^= bit;
    }
    open(&file).unwrap();
}

#[test]
fn every_missing_byte_is_noticed() {
    let sample = sample();
    for length in 0..sample.file.len() {
        let error = check_archive(&sample.file[..length]).unwrap_err();
        assert!(matches!(error, BackupError::Truncated), "{length} bytes: {error}");
    }
}

#[test]
fn other_files_are_told_from_damaged_backups() {
    let mut other = flate2::write::GzEncoder::new(Vec::new(), flate2::Compression::fast());
    other.write_all(&[0; 2048]).unwrap();
    for file in [other.finish().unwrap(), b"#!/bin/sh".to_vec(), vec![0; 10_000]] {
        assert!(matches!(open(&file).unwrap_err(), BackupError::NotABackup));
    }
    let newer = framed(b"", 9);
    assert!(matches!(open(&newer).unwrap_err(), BackupError::NewerFormat { found: 9 }));
    assert!(matches!(open(&framed(b"", 0)).unwrap_err(), BackupError::NotABackup));
}

/// Puts a tar file into the frame of a backup of this format.
fn framed(tar: &[u8], format: u8) -> Vec<u8> {
    let mut encoder = frame::begin(Vec::new(), format);
    encoder.write_all(tar).unwrap();
    frame::finish(encoder).unwrap().0
}

/// Type, name and content of an entry.
type Entry<'a> = (tar::EntryType, &'a str, &'a [u8]);

/// Builds a tar file.
fn tar_of(entries: &[Entry<'_>]) -> Vec<u8> {
    let mut tar = tar::Builder::new(Vec::new());
    for (kind, name, bytes) in entries {
        let mut header = tar::Header::new_gnu();
        // Written by hand, because the builder refuses names such as `../x`.
        header.as_old_mut().name[..name.len()].copy_from_slice(name.as_bytes());
        header.set_entry_type(*kind);
        header.set_size(bytes.len() as u64);
        header.set_cksum();
        tar.append(&header, *bytes).unwrap();
    }
    tar.into_inner().unwrap()
}

#[test]
fn an_archive_has_exactly_the_files_of_a_backup() {
    use tar::EntryType::{Directory, Link, Regular, Symlink};
    let sample = sample();
    let meta = serde_json::to_vec(&sample.meta).unwrap();
    let keys = serde_json::to_vec(&sample.keys).unwrap();
    let names: Vec<_> = sample.contents.iter().map(|(digest, _)| content_name(digest)).collect();
    let good = || {
        vec![
            (Regular, "meta.json", &meta[..]),
            (Regular, "keys.json", &keys[..]),
            (Regular, "snapshot.bin", &sample.snapshot[..]),
            (Regular, names[0].as_str(), &sample.contents[0].1[..]),
            (Regular, names[1].as_str(), &sample.contents[1].1[..]),
        ]
    };
    let archive = |entries: Vec<Entry<'_>>| open(&framed(&tar_of(&entries), FORMAT));
    archive(good()).unwrap();
    type Change = dyn Fn(&mut Vec<Entry<'_>>);
    let changes: [(&str, &Change); 9] = [
        ("a path out of the archive", &|e| e.push((Regular, "../../etc/passwd", b"x"))),
        ("an unknown file", &|e| e.insert(1, (Regular, "notes.txt", b"x"))),
        ("a directory", &|e| e.insert(3, (Directory, "contents", b""))),
        ("a file twice", &|e| e.insert(1, e[0])),
        ("a file twice at the end", &|e| e.push(e[4])),
        ("a symbolic link", &|e| e[2].0 = Symlink),
        ("a link", &|e| e[1].0 = Link),
        ("another state", &|e| e[2].2 = b"another state"),
        ("a missing file", &|e| e.truncate(e.len() - 1)),
    ];
    for (what, change) in changes {
        let mut entries = good();
        change(&mut entries);
        let refused = archive(entries).unwrap_err();
        let code = refused.code();
        assert_eq!(code, Some(jaco_model::error::ErrorCode::RestoreInvalid), "{what}: {refused}");
    }
}

#[test]
fn an_archive_is_not_finished_without_all_its_files() {
    let sample = sample();
    let begin =
        || BackupWriter::begin(Vec::new(), &sample.meta, &sample.keys, &sample.snapshot).unwrap();
    assert!(begin().finish().is_err());
    let (last, file) = &sample.contents[1];
    assert!(begin().add_content(last, file).is_err(), "it is not the next one");
}
