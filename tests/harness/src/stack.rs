//! Writes and edits manifests for tests.

use std::{
    fs,
    path::{Path, PathBuf},
};

use crate::{HarnessError, Result};

/// A directory with a jaco.yaml, a compose.yml and their other files.
#[derive(Debug, Clone)]
pub struct Stack {
    directory: PathBuf,
}

impl Stack {
    /// Writes a manifest of two texts into `directory`.
    ///
    /// # Errors
    /// The files cannot be written.
    pub fn write(directory: impl Into<PathBuf>, jaco: &str, compose: &str) -> Result<Self> {
        let directory = directory.into();
        fs::create_dir_all(&directory).map_err(HarnessError::file("create", &directory))?;
        let stack = Self { directory };
        stack.put("jaco.yaml", jaco)?;
        stack.put("compose.yml", compose)?;
        Ok(stack)
    }

    /// Copies a manifest with all files of its directory.
    ///
    /// # Errors
    /// A file cannot be read or written.
    pub fn copy(from: &Path, directory: impl Into<PathBuf>) -> Result<Self> {
        let directory = directory.into();
        fs::create_dir_all(&directory).map_err(HarnessError::file("create", &directory))?;
        for entry in fs::read_dir(from).map_err(HarnessError::file("list", from))? {
            let path = entry.map_err(HarnessError::file("list", from))?.path();
            let target = directory.join(path.file_name().unwrap_or_default());
            if path.is_dir() {
                Self::copy(&path, target)?;
            } else {
                fs::copy(&path, target).map_err(HarnessError::file("copy", &path))?;
            }
        }
        Ok(Self { directory })
    }

    /// Returns the path of the jaco.yaml for `jaco apply`.
    #[must_use]
    pub fn manifest(&self) -> String {
        self.directory.join("jaco.yaml").display().to_string()
    }

    /// Returns the directory.
    #[must_use]
    pub fn directory(&self) -> &Path {
        &self.directory
    }

    /// Writes one of the files.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn put(&self, name: &str, text: impl AsRef<[u8]>) -> Result<()> {
        let path = self.directory.join(name);
        fs::write(&path, text).map_err(HarnessError::file("write", path))
    }

    /// Replaces a text in one of the files.
    ///
    /// # Errors
    /// The file cannot be read or written.
    ///
    /// # Panics
    /// The file does not contain the text.
    pub fn edit(&self, name: &str, from: &str, to: &str) -> Result<()> {
        let path = self.directory.join(name);
        let text = fs::read_to_string(&path).map_err(HarnessError::file("read", &path))?;
        assert!(text.contains(from), "{name} does not hold {from:?}:\n{text}");
        self.put(name, text.replace(from, to))
    }
}
