//! Stores encrypted certificates as files. They serve as a cache that survives the loss of the cluster state.

use std::{
    fmt, fs, io,
    path::{Path, PathBuf},
};

use async_trait::async_trait;
use chacha20poly1305::{
    KeyInit as _, XChaCha20Poly1305, XNonce,
    aead::{Aead as _, Payload},
};
use tokio::sync::watch;
use zeroize::Zeroizing;

use super::{
    CertStore, CertStoreError, Certificate, Domain,
    directory::{parse, separator},
    files::CertificateFiles,
};

const NONCE_LEN: usize = 24;
/// Separates these files from other data that is encrypted with the same key.
const CONTEXT_PREFIX: &str = "certificate ";

/// Stores each certificate in an encrypted file. The domain is authenticated too, so a renamed file cannot be
/// decrypted.
pub struct SealedCertStore {
    files: CertificateFiles,
    cipher: XChaCha20Poly1305,
}

impl fmt::Debug for SealedCertStore {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SealedCertStore").field("files", &self.files).finish_non_exhaustive()
    }
}

impl SealedCertStore {
    /// Opens the directory. Creates it with mode 0700 if it does not exist.
    ///
    /// # Errors
    /// The directory cannot be created.
    pub fn open(
        directory: impl Into<PathBuf>,
        key: &Zeroizing<[u8; 32]>,
    ) -> Result<Self, CertStoreError> {
        let cipher = XChaCha20Poly1305::new(&(**key).into());
        Ok(Self { files: CertificateFiles::open(directory.into(), ".sealed")?, cipher })
    }

    /// Opens the directory with the key from a separate file. Creates the file with mode 0600 if it does not exist.
    ///
    /// # Errors
    /// The directory cannot be created, or the key file is invalid, cannot be read or cannot be created.
    pub fn open_with_key_file(
        directory: impl Into<PathBuf>,
        file: impl Into<PathBuf>,
    ) -> Result<Self, CertStoreError> {
        let directory = directory.into();
        let file = file.into();
        for parent in directory.parent().into_iter().chain(file.parent()) {
            create_directory(parent)?;
        }
        let key = match read_key(&file)? {
            Some(key) => key,
            None => create_key(&file)?,
        };
        Self::open(directory, &key)
    }

    fn decrypt(&self, domain: &Domain, sealed: &[u8]) -> Option<Certificate> {
        let (nonce, body) = sealed.split_first_chunk::<NONCE_LEN>()?;
        let context = format!("{CONTEXT_PREFIX}{domain}");
        let payload = Payload { msg: body, aad: context.as_bytes() };
        let plain = self.cipher.decrypt(&XNonce::from(*nonce), payload).ok().map(Zeroizing::new)?;
        parse(std::str::from_utf8(&plain).ok()?)
    }
}

fn file_error<'a>(
    operation: &'static str,
    path: &'a Path,
) -> impl FnOnce(io::Error) -> CertStoreError + 'a {
    move |source| CertStoreError::File { operation, path: path.to_owned(), source }
}

fn create_directory(path: &Path) -> Result<(), CertStoreError> {
    jaco_durable::create_private_directory(path).map_err(file_error("create", path))
}

fn read_key(path: &Path) -> Result<Option<Zeroizing<[u8; 32]>>, CertStoreError> {
    let bytes = match fs::read(path) {
        Ok(bytes) => Zeroizing::new(bytes),
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(file_error("read", path)(error)),
    };
    let key = <[u8; 32]>::try_from(bytes.as_slice()).map(Zeroizing::new);
    key.map(Some).map_err(|_| CertStoreError::Damaged { path: path.to_owned() })
}

/// Creates a key. The file is written under a temporary name and renamed, so it never contains a part of a key.
fn create_key(path: &Path) -> Result<Zeroizing<[u8; 32]>, CertStoreError> {
    let mut key = Zeroizing::new([0; 32]);
    rand::fill(&mut key[..]);
    jaco_durable::write_file(path, 0o600, &key[..]).map_err(file_error("write", path))?;
    Ok(key)
}

#[async_trait]
impl CertStore for SealedCertStore {
    async fn load(&self, domain: &Domain) -> Result<Option<Certificate>, CertStoreError> {
        let Some(sealed) = self.files.read(domain)? else { return Ok(None) };
        let opened = self.decrypt(domain, &sealed);
        opened.map(Some).ok_or_else(|| CertStoreError::Damaged { path: self.files.path(domain) })
    }

    async fn save(&self, domain: &Domain, certificate: &Certificate) -> Result<(), CertStoreError> {
        let Certificate { chain, key } = certificate;
        let plain = [chain.as_bytes(), separator(certificate), key.as_bytes()].concat();
        let plain = Zeroizing::new(plain);
        let mut nonce = [0; NONCE_LEN];
        rand::fill(&mut nonce[..]);
        let context = format!("{CONTEXT_PREFIX}{domain}");
        let body = self
            .cipher
            .encrypt(&XNonce::from(nonce), Payload { msg: &plain, aad: context.as_bytes() })
            .expect("XChaCha20-Poly1305 takes any message that fits in memory");
        self.files.write(domain, &[&nonce, &body])
    }

    async fn remove(&self, domain: &Domain) -> Result<(), CertStoreError> {
        self.files.remove(domain)
    }

    async fn domains(&self) -> Result<Vec<Domain>, CertStoreError> {
        self.files.domains()
    }

    fn watch(&self) -> watch::Receiver<u64> {
        self.files.watch()
    }
}
