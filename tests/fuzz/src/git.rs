//! Rules for the URLs of Git repositories, and for the paths and links in their commits.

use std::{path::Path, sync::Arc};

use jaco_client::file_system::FileSystem as _;
use jaco_git::{CommitFiles, GitUrl, testing::FakeForge};

/// Reads a URL from the first line, and a file from each further line: `path=content`.
pub(crate) fn read(data: &[u8]) {
    let text = String::from_utf8_lossy(data);
    let mut lines = text.lines();

    // The stored URL has no password, is not an option, and means the same when it is read again.
    if let Ok((url, _)) = GitUrl::parse(lines.next().unwrap_or_default()) {
        let (stored, credentials) = GitUrl::parse(url.as_str()).unwrap();
        assert_eq!(stored.host(), url.host());
        assert!(credentials.password.is_empty() && !url.as_str().starts_with('-'));
    }

    let entries = Vec::from_iter(lines.filter_map(|line| line.split_once('=')));
    let forge = FakeForge::default();
    forge.push("main", &entries);
    let Ok(tree) = forge.open("main", u64::MAX) else { return };

    // Every path ends, and leads to a file of the commit or nowhere.
    let files = CommitFiles::new(Arc::new(tree), "shop", Err("no key"));
    for (path, _) in &entries {
        if let Ok(content) = files.read(Path::new(path), u64::MAX) {
            assert!(entries.iter().any(|(_, data)| data.as_bytes() == content));
        }
    }
}
