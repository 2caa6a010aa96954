//! Reads the public keys that releases are verified with.

use std::{fs, io, path::Path};

use minisign_verify::{PublicKey, Signature};

use super::error::UpgradeError;

/// The keys that every JACO trusts.
const BUILT_IN: &str = include_str!("../../release-keys.pub");

/// The trusted keys.
pub(super) struct ReleaseKeys(Vec<PublicKey>);

impl ReleaseKeys {
    /// Returns the built-in keys and those in `file`, which may be missing.
    pub(super) fn load(file: &Path) -> Result<Self, UpgradeError> {
        let own = match fs::read_to_string(file) {
            Err(error) if error.kind() == io::ErrorKind::NotFound => String::new(),
            text => text.map_err(UpgradeError::file("read", file))?,
        };
        let mut keys = parse(BUILT_IN, Path::new("the built-in keys"))?;
        keys.extend(parse(&own, file)?);
        if keys.is_empty() {
            Err(UpgradeError::NoKeys { file: file.to_owned() })
        } else {
            Ok(Self(keys))
        }
    }

    /// Returns whether one of the keys has signed this content.
    pub(super) fn verify(&self, content: &[u8], signature: &[u8]) -> bool {
        let text = str::from_utf8(signature).ok();
        let Some(signature) = text.and_then(|text| Signature::decode(text).ok()) else {
            return false;
        };
        self.0.iter().any(|key| key.verify(content, &signature, false).is_ok())
    }
}

/// Reads one key a line. Skips empty lines and the comments of minisign's own files.
fn parse(text: &str, file: &Path) -> Result<Vec<PublicKey>, UpgradeError> {
    let is_key = |line: &str| {
        !line.is_empty() && !line.starts_with('#') && !line.starts_with("untrusted comment:")
    };
    let lines = text.lines().map(str::trim).enumerate().filter(|(_, line)| is_key(line));
    let key = |(number, line): (usize, &str)| {
        let invalid = |_| UpgradeError::Key { file: file.to_owned(), line: number + 1 };
        PublicKey::from_base64(line).map_err(invalid)
    };
    lines.map(key).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The example in the documentation of `minisign-verify`.
    const KEY: &str = "RWQf6LRCGA9i53mlYecO4IzT51TGPpvWucNSCh1CBM0QTaLn73Y7GFO3";
    const SIGNATURE: &str = "untrusted comment: signature from minisign secret key
RUQf6LRCGA9i559r3g7V1qNyJDApGip8MfqcadIgT9CuhV3EMhHoN1mGTkUidF/z7SrlQgXdy8ofjb7bNJJylDOocrCo8KLzZwo=
trusted comment: timestamp:1633700835\tfile:test\tprehashed
wLMDjy9FLAuxZ3q4NlEvkgtyhrr0gtTu6KC4KBJdITbbOeAi1zBIYo0v4iTgt8jJpIidRJnp94ABQkJAgAooBQ==
";

    #[test]
    fn only_trusted_keys_count_and_only_for_the_signed_content() {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("release-keys.pub");
        fs::write(&file, format!("# ours\nuntrusted comment: minisign public key\n{KEY}\n"))
            .unwrap();
        let keys = ReleaseKeys::load(&file).unwrap();
        assert!(keys.verify(b"test", SIGNATURE.as_bytes()));
        assert!(!keys.verify(b"Test", SIGNATURE.as_bytes()));
        assert!(!keys.verify(b"test", b"") && !keys.verify(b"test", &[0xff]));
        let other =
            minisign::KeyPair::generate_unencrypted_keypair(minisign::KeyAlgorithm::Ed25519)
                .unwrap();
        let signature = minisign::sign(None, &other.sk, &b"test"[..], None, None).unwrap();
        assert!(!keys.verify(b"test", signature.into_string().as_bytes()));
    }

    #[test]
    fn a_line_that_is_no_key_is_named() {
        let error = parse(&format!("{KEY}\n\nnonsense\n"), Path::new("keys")).err().unwrap();
        assert!(matches!(error, UpgradeError::Key { line: 3, .. }), "{error}");
    }

    #[test]
    fn the_built_in_keys_are_valid() {
        assert!(parse(BUILT_IN, Path::new("built-in")).is_ok());
    }
}
