//! Lists and copies the files of the workspace.

use std::{collections::BTreeMap, fs, path::Path};

use crate::{
    error::{Result, file_error},
    machine::workspace,
    programs::git,
};

/// Lists the files that are committed or could be, by their relative paths.
pub(crate) fn list_files() -> Result<Vec<String>> {
    let names = git(&["ls-files", "-z", "--cached", "--others", "--exclude-standard"])?;
    // A file may have been deleted since the last commit.
    let present = names.split('\0').filter(|name| workspace().join(name).is_file());
    Ok(present.map(str::to_owned).collect())
}

/// Reads the files that [`list_files`] lists.
pub(crate) fn read_sources() -> Result<BTreeMap<String, Vec<u8>>> {
    let mut sources = BTreeMap::new();
    for name in list_files()? {
        let path = workspace().join(&name);
        sources.insert(name, fs::read(&path).map_err(file_error("read", &path))?);
    }
    Ok(sources)
}

/// Leaves a file with this content alone, so that cargo does not compile it again.
pub(crate) fn write_if_changed(path: &Path, content: &[u8]) -> Result<()> {
    if fs::read(path).is_ok_and(|present| present == content) {
        return Ok(());
    }
    if let Some(directory) = path.parent() {
        fs::create_dir_all(directory).map_err(file_error("create", directory))?;
    }
    fs::write(path, content).map_err(file_error("write", path))
}
