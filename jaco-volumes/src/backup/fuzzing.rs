//! Writes a repository from a fuzzer's input. A fuzzer can neither encrypt nor hash, and would
//! otherwise never get past the first check of a reader.
//!
//! The input has sections, which are separated by a line feed and `--`. Each has a letter, a space
//! and its plain content:
//!
//! | letter | content |
//! |---|---|
//! | `d`, `t` | a data or tree blob of the pack; `D` and `T` are compressed first |
//! | `h` | the header of a further pack |
//! | `i`, `s`, `l` | an index, snapshot or lock file |
//! | `k` | a key file, which is not encrypted |
//!
//! `$0` to `$9` stand for the ids of earlier blobs, and `$P` for the id of the pack.

use super::{
    Repository,
    crypto::ContentId,
    pack::{BlobKind, PackBuilder, PackedBlob, pack_path},
};
use crate::error::Result;

const SEPARATOR: &[u8] = b"\n--";
/// Trees that share subtrees describe exponentially many files, which is valid but takes too long.
const MAX_REFERENCES: usize = 16;

struct Section<'a> {
    letter: u8,
    content: &'a [u8],
}

/// The ids that placeholders stand for.
#[derive(Default)]
struct Placeholders {
    blobs: Vec<ContentId>,
    pack: Option<ContentId>,
    references: usize,
}

impl Placeholders {
    fn expand(&mut self, mut content: &[u8]) -> Vec<u8> {
        let mut expanded = Vec::new();
        while let [first, rest @ ..] = content {
            let id = match content {
                [b'$', b'P', ..] => self.pack,
                [b'$', digit @ b'0'..=b'9', ..] => {
                    self.blobs.get(usize::from(digit - b'0')).copied()
                }
                _ => None,
            };
            if let Some(id) = id
                && self.references < MAX_REFERENCES
            {
                self.references += 1;
                expanded.extend(id.to_string().bytes());
                content = &rest[1..];
            } else {
                expanded.push(*first);
                content = rest;
            }
        }
        expanded
    }
}

fn split_sections(mut input: &[u8]) -> Vec<Section<'_>> {
    let mut sections = Vec::new();
    while !input.is_empty() {
        let end = input.windows(SEPARATOR.len()).position(|bytes| bytes == SEPARATOR);
        let (section, rest) = input.split_at(end.unwrap_or(input.len()));
        if let [letter, _space, content @ ..] = section {
            sections.push(Section { letter: *letter, content });
        }
        input = rest.strip_prefix(SEPARATOR).unwrap_or(rest);
    }
    sections
}

/// Fills an empty repository.
///
/// # Errors
/// Fails if the store does.
pub fn write_repository(repository: &Repository, input: &[u8]) -> Result<()> {
    repository.create()?;
    let sections = split_sections(input);
    let mut ids = Placeholders::default();
    write_blobs(repository, &sections, &mut ids)?;

    // Only references between blobs multiply.
    ids.references = 0;
    for Section { letter, content } in sections {
        let directory = match letter {
            b'i' => "index",
            b's' => "snapshots",
            b'l' => "locks",
            b'k' => "keys",
            b'h' => {
                let mut pack = repository.key.seal(content);
                pack.extend((pack.len() as u32).to_le_bytes());
                repository.write_checked(&pack_path(ContentId::of(&pack)), &pack)?;
                continue;
            }
            _ => continue,
        };
        let plain = ids.expand(content);
        let file = if letter == b'k' { plain } else { repository.key.seal(&plain) };
        repository.write_checked(&format!("{directory}/{}", ContentId::of(&file)), &file)?;
    }
    Ok(())
}

fn write_blobs(
    repository: &Repository,
    sections: &[Section<'_>],
    ids: &mut Placeholders,
) -> Result<()> {
    let mut pack = PackBuilder::default();
    for Section { letter, content } in sections {
        let kind = match letter {
            b'd' | b'D' => BlobKind::Data,
            b't' | b'T' => BlobKind::Tree,
            _ => continue,
        };
        let mut content = ids.expand(content);
        let id = ContentId::of(&content);
        let mut blob = PackedBlob { id, kind, offset: 0, length: 0, uncompressed_length: 0 };
        if letter.is_ascii_uppercase() {
            blob.uncompressed_length = content.len() as u32;
            content = zstd::bulk::compress(&content, 1)?;
        }
        pack.add(&repository.key, blob, &content);
        ids.blobs.push(id);
    }

    let bytes = pack.finish(&repository.key);
    let id = ContentId::of(&bytes);
    ids.pack = Some(id);
    repository.write_checked(&pack_path(id), &bytes)
}
