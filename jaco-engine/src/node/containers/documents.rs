//! Decrypted container documents, secrets and configs of this node's replicas. They are only kept in memory.

use std::{
    collections::BTreeMap,
    sync::{Arc, Mutex, PoisonError},
};

use jaco_control::contents::ContentStore;
use jaco_model::{
    model::{ContainerSpec, Digest, FileContent, FileId, NamedFile},
    sync::LockExt as _,
};
use jaco_state::{
    assignment::{Content, Documents},
    seal::{self, Keyring},
    state::State,
};

/// Decrypts each document once and drops those that are no longer used.
pub(crate) struct OpenedDocuments {
    keyring: Keyring,
    /// `None` if the projections need no files of manifests.
    contents: Option<Arc<ContentStore>>,
    cache: DocumentCache,
}

#[derive(Default)]
struct DocumentCache {
    containers: BTreeMap<Digest, Arc<ContainerSpec>>,
    files: BTreeMap<(FileId, u64), FileContent>,
    contents: BTreeMap<Digest, Content>,
}

impl OpenedDocuments {
    pub(crate) fn new(keyring: Keyring) -> Self {
        Self { keyring, contents: None, cache: DocumentCache::default() }
    }

    /// Also reads the files of manifests from this store.
    pub(crate) fn with_contents(self, contents: Arc<ContentStore>) -> Self {
        Self { contents: Some(contents), ..self }
    }

    /// Runs a projection with the documents of a state. Drops documents that the projection does not use.
    pub(crate) fn project_with<T>(
        &mut self,
        state: &State,
        project: impl FnOnce(&dyn Documents) -> T,
    ) -> T {
        let reader = DocumentReader { source: self, state, used: Mutex::default() };
        let result = project(&reader);
        self.cache = reader.used.into_inner().unwrap_or_else(PoisonError::into_inner);
        result
    }
}

struct DocumentReader<'a> {
    source: &'a OpenedDocuments,
    state: &'a State,
    used: Mutex<DocumentCache>,
}

impl Documents for DocumentReader<'_> {
    fn container(&self, digest: &Digest) -> Option<Arc<ContainerSpec>> {
        let mut used = self.used.lock_anyway();
        let known = used.containers.get(digest);
        if let Some(known) = known.or_else(|| self.source.cache.containers.get(digest)) {
            let known = Arc::clone(known);
            used.containers.insert(*digest, Arc::clone(&known));
            return Some(known);
        }
        let sealed = self.state.document(digest)?;
        let plain = self.source.keyring.open(seal::CONTAINER, sealed);
        let plain = plain
            .inspect_err(|error| tracing::error!(%digest, %error, "cannot decrypt a document"))
            .ok()?;
        let spec = ContainerSpec::from_canonical(&plain)
            .inspect_err(|error| tracing::error!(%digest, %error, "cannot parse a document"))
            .ok()?;
        let spec = Arc::new(spec);
        used.containers.insert(*digest, Arc::clone(&spec));
        Some(spec)
    }

    fn option(&self, stored: &str) -> Option<String> {
        self.source.keyring.open_text(stored).ok()
    }

    fn file(&self, file: &NamedFile) -> Option<FileContent> {
        let mut used = self.used.lock_anyway();
        let key = (file.id.clone(), file.version);
        let known = used.files.get(&key).or_else(|| self.source.cache.files.get(&key));
        let content = match known.cloned() {
            Some(known) => known,
            None => {
                let plain = self.source.keyring.open(seal::FILE, &file.content);
                let plain = plain
                    .inspect_err(|error| tracing::error!(%error, "cannot decrypt {}", file.id))
                    .ok()?;
                FileContent(plain.as_slice().into())
            }
        };
        used.files.insert(key, content.clone());
        Some(content)
    }

    fn content(&self, digest: &Digest) -> Option<Content> {
        let mut used = self.used.lock_anyway();
        let known = used.contents.get(digest).or_else(|| self.source.cache.contents.get(digest));
        let content = match known.cloned() {
            Some(known) => known,
            None => {
                let archive = self.source.contents.as_ref()?.read(&self.source.keyring, digest)?;
                Content::from_archive(&archive)
                    .inspect_err(|error| tracing::error!(%digest, %error, "cannot read an archive"))
                    .ok()?
            }
        };
        used.contents.insert(*digest, content.clone());
        Some(content)
    }
}
