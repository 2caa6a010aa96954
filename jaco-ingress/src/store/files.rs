//! Manages a directory with one private file per domain. The caller defines the format of the files.

use std::{
    fs,
    io::{self, Write as _},
    path::{Path, PathBuf},
};

use tokio::sync::watch;
use zeroize::Zeroizing;

use super::{CertStoreError, Domain};

const WILDCARD_PREFIX: &str = "_wildcard.";

/// Replaces files atomically: a file is written under a temporary name, synced and renamed. So a reader or a crash sees
/// either the old or the new file.
#[derive(Debug)]
pub(super) struct CertificateFiles {
    directory: PathBuf,
    suffix: &'static str,
    changed: watch::Sender<u64>,
}

impl CertificateFiles {
    pub(super) fn open(directory: PathBuf, suffix: &'static str) -> Result<Self, CertStoreError> {
        jaco_durable::create_private_directory(&directory)
            .map_err(file_error("create", &directory))?;
        let changed = watch::Sender::new(0);
        Ok(Self { directory, suffix, changed })
    }

    pub(super) fn path(&self, domain: &Domain) -> PathBuf {
        let name = domain.as_str();
        let stem = match name.strip_prefix("*.") {
            Some(rest) => format!("{WILDCARD_PREFIX}{rest}"),
            None => name.to_owned(),
        };
        self.directory.join(stem + self.suffix)
    }

    pub(super) fn read(
        &self,
        domain: &Domain,
    ) -> Result<Option<Zeroizing<Vec<u8>>>, CertStoreError> {
        let path = self.path(domain);
        match fs::read(&path) {
            Ok(bytes) => Ok(Some(Zeroizing::new(bytes))),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(error) => Err(file_error("read", &path)(error)),
        }
    }

    pub(super) fn write(&self, domain: &Domain, parts: &[&[u8]]) -> Result<(), CertStoreError> {
        let path = self.path(domain);
        self.replace(&path, parts).map_err(file_error("write", &path))?;
        self.changed.send_modify(|n| *n += 1);
        Ok(())
    }

    fn replace(&self, path: &Path, parts: &[&[u8]]) -> io::Result<()> {
        let mut draft = jaco_durable::Draft::create_unique(&self.directory, path, 0o600)?;
        for part in parts {
            draft.write_all(part)?;
        }
        draft.publish()?;
        Ok(())
    }

    pub(super) fn remove(&self, domain: &Domain) -> Result<(), CertStoreError> {
        let path = self.path(domain);
        if jaco_durable::remove_file(&path).map_err(file_error("remove", &path))? {
            self.changed.send_modify(|n| *n += 1);
        }
        Ok(())
    }

    pub(super) fn domains(&self) -> Result<Vec<Domain>, CertStoreError> {
        let list = fs::read_dir(&self.directory).map_err(file_error("list", &self.directory))?;
        let mut domains = Vec::new();
        for entry in list {
            let name = entry.map_err(file_error("list", &self.directory))?.file_name();
            let Some(stem) = name.to_str().and_then(|n| n.strip_suffix(self.suffix)) else {
                continue;
            };
            let text = match stem.strip_prefix(WILDCARD_PREFIX) {
                Some(rest) => format!("*.{rest}"),
                None => stem.to_owned(),
            };
            domains.extend(text.parse::<Domain>());
        }
        domains.sort();
        Ok(domains)
    }

    pub(super) fn watch(&self) -> watch::Receiver<u64> {
        self.changed.subscribe()
    }
}

fn file_error(operation: &'static str, path: &Path) -> impl FnOnce(io::Error) -> CertStoreError {
    let path = path.to_owned();
    move |source| CertStoreError::File { operation, path, source }
}
