//! Recognizes files that SOPS has encrypted, and decrypts them with an age key.

use std::{
    net::{Ipv4Addr, SocketAddr},
    path::Path,
    time::Duration,
};

use tokio_util::sync::CancellationToken;

use crate::{GitError, sandbox::Sandbox};

const DECRYPT_TIMEOUT: Duration = Duration::from_secs(20);
/// The beginning of the message about a wrong key, which fills a page.
const WRONG_KEY: &str = "Failed to get the data key";

/// Returns the name that SOPS has for a file's format, if the file is encrypted. The content
/// decides, because names such as `.env.production` say little.
pub(crate) fn detect_format(path: &Path, content: &[u8]) -> Option<&'static str> {
    let text = str::from_utf8(content).ok()?;
    let is_checksum =
        |before: &str| before.trim_end_matches([' ', '"', '\'', ':', '=']).ends_with("mac");
    if !text.contains("lastmodified") || !text.split("ENC[AES256_GCM,").any(is_checksum) {
        return None;
    }

    let has_line = |start: &str| text.lines().any(|line| line.starts_with(start));
    if has_line("sops_mac=") {
        Some("dotenv")
    } else if has_line("[sops]") {
        Some("ini")
    } else if has_line("sops:") {
        Some("yaml")
    } else if !text.trim_start().starts_with('{') {
        None
    } else if path.extension().is_some_and(|extension| extension == "json") {
        Some("json")
    } else {
        Some("binary")
    }
}

pub(crate) fn decrypt(format: &str, content: &[u8], key: &str) -> Result<Vec<u8>, GitError> {
    let sandbox = Sandbox::create(CancellationToken::new())?;
    // All values are encoded, so line ends are not a part of them.
    sandbox.write("encrypted", String::from_utf8_lossy(content).replace("\r\n", "\n"))?;

    let mut command = sandbox.prepare("sops")?;
    command.args([
        "--config=/dev/null",
        "--decrypt",
        "--input-type",
        format,
        "--output-type",
        format,
    ]);
    command.arg(sandbox.locate("encrypted")).env("SOPS_AGE_KEY", key);

    // A file can name the key services of a cloud, which must not be used with the host's identity.
    let nowhere = &SocketAddr::from((Ipv4Addr::LOCALHOST, 0)).to_string();
    command.envs(["HTTP_PROXY", "HTTPS_PROXY", "GCE_METADATA_HOST"].map(|name| (name, nowhere)));
    command.env("AWS_EC2_METADATA_DISABLED", "true");

    match sandbox.run("sops", &mut command, DECRYPT_TIMEOUT) {
        Err(GitError::Failed { program, message }) if message.contains(WRONG_KEY) => {
            let message = "the key from `--sops-key-file` is not among its recipients".to_owned();
            Err(GitError::Failed { program, message })
        }
        result => result,
    }
}
