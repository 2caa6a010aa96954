//! Tests repositories whose files are correctly encrypted, but contradict each other.

use std::{
    io::{self, Read as _},
    sync::Arc,
};

use super::{DirectoryStore, Repository, fuzzing::write_repository};
use crate::error::{CopyError, Result};

/// The bytes that encryption adds to a blob.
const OVERHEAD: usize = 32;

/// Reads the stream of the only snapshot in a repository with these sections.
fn read_dump(sections: &[&[u8]]) -> Result<Vec<u8>> {
    let scratch = tempfile::tempdir()?;
    let store = DirectoryStore(scratch.path().join("repository"));
    let repository = Repository::new(Arc::new(store), &[7; 32], scratch.path());
    write_repository(&repository, &sections.join(&b"\n--"[..]))?;

    let snapshot = repository.snapshots()?.remove(0)?;
    let mut dump = Vec::new();
    repository.read_stream(&snapshot, &mut dump)?;
    Ok(dump)
}

#[test]
fn a_tree_is_compared_with_its_id() {
    let tree = r#"{"nodes":[]}"#;
    let read_as = |id: &str| {
        let length = tree.len() + OVERHEAD;
        let blob = format!(r#"{{"id":"{id}","type":"tree","offset":0,"length":{length}}}"#);
        let index = format!(r#"i {{"packs":[{{"id":"$P","blobs":[{blob}]}}]}}"#);
        let snapshot = format!(r#"s {{"tree":"{id}"}}"#);
        read_dump(&[format!("t {tree}").as_bytes(), index.as_bytes(), snapshot.as_bytes()])
    };
    assert!(read_as("$0").is_ok());
    assert!(matches!(read_as(&"ab".repeat(32)), Err(CopyError::Damaged(_))));
}

#[test]
fn an_index_cannot_make_a_reader_allocate_gigabytes() {
    let tree = r#"{"nodes":[{"content":["$0"]}]}"#;
    let tree_length = tree.len() - "$0".len() + 64 + OVERHEAD;
    let data_length = zstd::bulk::compress(b"hello", 1).unwrap().len() + OVERHEAD;
    let read_with_length = |claimed: u32| {
        let blobs = serde_json::json!([
            {
                "id": "$0", "type": "data", "offset": 0, "length": data_length,
                "uncompressed_length": claimed,
            },
            {"id": "$1", "type": "tree", "offset": data_length, "length": tree_length},
        ]);
        let index = format!(r#"i {{"packs":[{{"id":"$P","blobs":{blobs}}}]}}"#);
        let tree = format!("t {tree}");
        read_dump(&[b"D hello", tree.as_bytes(), index.as_bytes(), br#"s {"tree":"$1"}"#])
    };
    assert_eq!(read_with_length(5).unwrap(), b"hello");
    assert!(matches!(read_with_length(u32::MAX), Err(CopyError::Damaged(_))));
}

#[test]
fn a_small_file_cannot_expand_without_limit() {
    let tree = br#"{"nodes":[]}"#;
    let read_with_padding = |spaces: u64| {
        let json = format!(r#"{{"tree":"{}"}}"#, super::crypto::ContentId::of(tree));
        let padded = json.as_bytes().chain(io::repeat(b' ').take(spaces));
        let snapshot = [b"s \x02", &zstd::encode_all(padded, 1).unwrap()[..]].concat();
        read_dump(&[&[b"t ", &tree[..]].concat(), &snapshot])
    };
    assert!(read_with_padding(1 << 10).is_ok());
    assert!(matches!(read_with_padding(128 << 20), Err(CopyError::Damaged(_))));
}
