//! Reads source files for the tests of the structure of the code.

use std::{
    fs,
    path::{Path, PathBuf},
};

/// The names of files and folders that contain no handwritten product code.
const NOT_SHIPPED: &[&str] = &["benches", "generated", "protobuf", "testing", "tests"];

pub(crate) fn workspace() -> &'static Path {
    Path::new(env!("CARGO_MANIFEST_DIR")).ancestors().nth(2).expect("the crate is in `tests`")
}

/// Lists the Rust files at or below a path, without hidden folders and build directories.
pub(crate) fn list_sources(path: &Path) -> Vec<PathBuf> {
    assert!(path.exists(), "{} does not exist: correct the path in this test", path.display());
    if path.is_file() {
        let is_rust = path.extension().is_some_and(|extension| extension == "rs");
        return if is_rust { vec![path.to_owned()] } else { Vec::new() };
    }

    let mut files = Vec::new();
    for entry in fs::read_dir(path).expect("a readable folder") {
        let entry = entry.expect("a readable entry");
        let is_skipped = entry.file_name().to_string_lossy().starts_with('.')
            || entry.file_name() == "target"
            || entry.path().is_symlink()
            || entry.path().join("CACHEDIR.TAG").exists();
        if !is_skipped {
            files.extend(list_sources(&entry.path()));
        }
    }
    files
}

/// Returns the files of product code at or below a path, each with its text without the test module.
pub(crate) fn shipped_sources(path: &Path) -> Vec<(PathBuf, String)> {
    let mut sources = Vec::new();
    for file in list_sources(path).into_iter().filter(|file| is_shipped(file)) {
        let text = fs::read_to_string(&file).expect("a readable source file");
        sources.push((file, without_test_module(&text)));
    }
    sources
}

fn is_shipped(file: &Path) -> bool {
    let file = file.strip_prefix(workspace()).expect("a file of ours").with_extension("");
    let mut names = file.iter().map(|name| name.to_string_lossy());
    !names.any(|name| name.ends_with("_tests") || NOT_SHIPPED.contains(&&*name))
}

/// Returns whether a line contains this word, and not only a longer one that begins with it.
pub(crate) fn contains_word(line: &str, word: &str) -> bool {
    let goes_on = |rest: &str| rest.starts_with(|c: char| c.is_ascii_alphanumeric() || c == '_');
    let open = word.ends_with("::") || word == "std::net::Tcp";
    line.match_indices(word).any(|(at, _)| open || !goes_on(&line[at + word.len()..]))
}

/// Removes the item `mod tests { … }`. Its end is the first closing brace without indentation. Keeps the number of lines.
pub(crate) fn without_test_module(text: &str) -> String {
    let mut inside = false;
    let mut kept = String::new();
    for line in text.lines() {
        inside |= line.starts_with("mod tests {");
        if !inside {
            kept.push_str(line);
        }
        kept.push('\n');
        inside &= line != "}";
    }
    kept
}
