//! The file with the private key of this node.
//!
//! Input is a path. Output is the key in the file, or a new key that is stored durably before its public key is used.
//! The text has the format of `wg genkey`. A key that other users can read is refused, because it is no longer secret.

use std::{
    fs::File,
    io::{self, Read as _},
    os::unix::fs::PermissionsExt as _,
    path::PathBuf,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use zeroize::Zeroizing;

use super::PrivateKey;

/// Length of 32 bytes in base64.
const KEY_TEXT_BYTES: usize = 44;

/// An error of the key file.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyFileError {
    /// The file cannot be read or written.
    #[error("cannot {operation} the mesh key {}", path.display())]
    File {
        /// The operation that failed, for example `read`.
        operation: &'static str,
        /// The file.
        path: PathBuf,
        /// The error of the system.
        #[source]
        source: io::Error,
    },
    /// The file does not contain a key. It is not replaced, because a new key would cut this node off from the mesh.
    #[error(
        "{} does not contain a mesh key: restore it, or remove it and rotate the key of this node",
        .0.display()
    )]
    NoKey(PathBuf),
    /// Other users than the owner can read the file.
    #[error(
        "{} can be read by other users (mode {mode:04o}): run `chmod 0600`, and rotate the key",
        path.display()
    )]
    Exposed {
        /// The file.
        path: PathBuf,
        /// The permissions of the file.
        mode: u32,
    },
}

/// The file with the private key of this node.
#[derive(Debug, Clone)]
pub struct KeyFile {
    path: PathBuf,
}

impl KeyFile {
    /// Uses the file at this path, for example `<data>/wg/private.key`.
    #[must_use]
    pub fn at(path: impl Into<PathBuf>) -> Self {
        Self { path: path.into() }
    }

    /// Reads the key, or creates the file with a new key if there is none.
    ///
    /// # Errors
    /// The file cannot be read or written, does not contain a key, or can be read by other users.
    pub fn load_or_create(&self) -> Result<PrivateKey, KeyFileError> {
        if let Some(key) = self.load()? {
            return Ok(key);
        }
        let key = PrivateKey::generate();
        self.replace(&key)?;
        Ok(key)
    }

    /// Reads the key; `None` if there is no file.
    ///
    /// # Errors
    /// The file cannot be read, does not contain a key, or can be read by other users.
    pub fn load(&self) -> Result<Option<PrivateKey>, KeyFileError> {
        let read = |source| self.failed("read", source);
        let mut file = match File::open(&self.path) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
            opened => opened.map_err(read)?,
        };
        let mode = file.metadata().map_err(read)?.permissions().mode() & 0o7777;
        if mode & 0o077 != 0 {
            return Err(KeyFileError::Exposed { path: self.path.clone(), mode });
        }
        // One byte more than a key and its line end, to detect a longer file.
        let mut text = Zeroizing::new([0; KEY_TEXT_BYTES + 2]);
        let mut length = 0;
        loop {
            match file.read(&mut text[length..]).map_err(read)? {
                0 => break,
                more => length += more,
            }
        }
        let text = text[..length].trim_ascii_end();
        self.parse(text).map(Some)
    }

    /// Replaces the key durably. After a crash, the file contains either the old key or this one.
    ///
    /// # Errors
    /// The file cannot be written.
    pub fn replace(&self, key: &PrivateKey) -> Result<(), KeyFileError> {
        let mut text = Zeroizing::new([b'\n'; KEY_TEXT_BYTES + 1]);
        let length = BASE64_STANDARD.encode_slice(key.expose(), text.as_mut());
        debug_assert!(matches!(length, Ok(KEY_TEXT_BYTES)), "32 bytes are {KEY_TEXT_BYTES} digits");

        let failed = |source| self.failed("write", source);
        let directory = jaco_durable::directory_of(&self.path);
        jaco_durable::create_private_directory(directory).map_err(failed)?;
        jaco_durable::write_file(&self.path, 0o600, text.as_ref()).map_err(failed)
    }

    fn parse(&self, text: &[u8]) -> Result<PrivateKey, KeyFileError> {
        let mut bytes = Zeroizing::new([0; 33]);
        match BASE64_STANDARD.decode_slice(text, bytes.as_mut()) {
            Ok(32) => {
                let mut key = [0; 32];
                key.copy_from_slice(&bytes[..32]);
                Ok(PrivateKey::new(key))
            }
            _ => Err(KeyFileError::NoKey(self.path.clone())),
        }
    }

    fn failed(&self, operation: &'static str, source: io::Error) -> KeyFileError {
        KeyFileError::File { operation, path: self.path.clone(), source }
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    #[test]
    fn a_key_is_made_once_and_found_again() {
        let directory = tempfile::tempdir().unwrap();
        let file = KeyFile::at(directory.path().join("wg/private.key"));
        assert!(file.load().unwrap().is_none());
        let made = file.load_or_create().unwrap();
        assert_eq!(file.load_or_create().unwrap().expose(), made.expose());
        let mode = |p: &Path| fs::metadata(p).unwrap().permissions().mode() & 0o777;
        assert_eq!(mode(&file.path), 0o600);
        assert_eq!(mode(file.path.parent().unwrap()), 0o700);
        assert_eq!(
            fs::read_dir(file.path.parent().unwrap()).unwrap().count(),
            1,
            "no temporary files"
        );
    }

    #[test]
    fn the_text_is_that_of_wg_genkey() {
        let directory = tempfile::tempdir().unwrap();
        let file = KeyFile::at(directory.path().join("private.key"));
        file.replace(&PrivateKey::new([0x42; 32])).unwrap();
        let text = fs::read_to_string(&file.path).unwrap();
        assert_eq!(text, "QkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkI=\n");
    }

    #[test]
    fn a_new_key_takes_the_place_of_the_old_one() {
        let directory = tempfile::tempdir().unwrap();
        let file = KeyFile::at(directory.path().join("private.key"));
        file.load_or_create().unwrap();
        let next = PrivateKey::generate();
        file.replace(&next).unwrap();
        assert_eq!(file.load().unwrap().unwrap().public(), next.public());
    }

    #[test]
    fn what_is_no_key_is_refused_and_left_alone() {
        let directory = tempfile::tempdir().unwrap();
        let file = KeyFile::at(directory.path().join("private.key"));
        let long = "QkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkJCQkI=\nmore";
        for text in ["", "nonsense", "QkJC", long] {
            fs::write(&file.path, text).unwrap();
            fs::set_permissions(&file.path, fs::Permissions::from_mode(0o600)).unwrap();
            assert!(matches!(file.load_or_create(), Err(KeyFileError::NoKey(_))), "{text:?}");
            assert_eq!(fs::read_to_string(&file.path).unwrap(), text);
        }
    }

    #[test]
    fn a_key_that_others_can_read_is_refused() {
        let directory = tempfile::tempdir().unwrap();
        let file = KeyFile::at(directory.path().join("private.key"));
        file.load_or_create().unwrap();
        fs::set_permissions(&file.path, fs::Permissions::from_mode(0o640)).unwrap();
        assert!(matches!(file.load(), Err(KeyFileError::Exposed { mode: 0o640, .. })));
    }
}
