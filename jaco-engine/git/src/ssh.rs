//! Generates deploy keys, and reads the keys of SSH servers.

use std::time::Duration;

use base64::prelude::*;
use jaco_model::model::Digest;

use crate::{GitError, GitUrl, sandbox::Sandbox};

const TOOL_TIMEOUT: Duration = Duration::from_secs(20);
/// The types of host keys, the strongest first.
const KEY_TYPES: [&str; 3] = ["ssh-ed25519", "ecdsa-", "ssh-rsa"];

/// An SSH key pair in the formats of OpenSSH.
pub struct DeployKey {
    /// The line for the Git server.
    pub public: String,
    /// The content of the identity file.
    pub private: String,
}

/// Returns the fingerprint of a public key, as `ssh-keygen -l` and forges show it.
#[must_use]
pub fn fingerprint_key(key: &str) -> Option<String> {
    let bytes = BASE64_STANDARD.decode(key.split_whitespace().nth(1)?).ok()?;
    Some(format!("SHA256:{}", BASE64_STANDARD_NO_PAD.encode(Digest::of(&bytes).0)))
}

pub(crate) fn create_key(sandbox: &Sandbox, comment: &str) -> Result<DeployKey, GitError> {
    let mut command = sandbox.prepare("ssh-keygen")?;
    command.args(["-q", "-t", "ed25519", "-N", "", "-f", "key", "-C", comment]);
    sandbox.run("ssh-keygen", &mut command, TOOL_TIMEOUT)?;

    // The files belong to another user, so the daemon does not open them itself.
    let read = |name| {
        let content = sandbox.run("cat", sandbox.prepare("cat")?.arg(name), TOOL_TIMEOUT)?;
        Ok::<_, GitError>(String::from_utf8_lossy(&content).into_owned())
    };
    Ok(DeployKey { public: read("key.pub")?.trim().to_owned(), private: read("key")? })
}

pub(crate) fn scan_host_keys(sandbox: &Sandbox, url: &GitUrl) -> Result<Vec<String>, GitError> {
    let mut command = sandbox.prepare("ssh-keyscan")?;
    command.args(["-T", "10", "-t", "ed25519,ecdsa,rsa", "-p", &url.port().to_string(), "--"]);
    command.arg(url.host().trim_matches(['[', ']']));
    let output = match sandbox.run("ssh-keyscan", &mut command, TOOL_TIMEOUT) {
        // It usually fails without a message, and older versions even exit with 0.
        Err(GitError::Failed { .. }) => Vec::new(),
        result => result?,
    };

    let output = String::from_utf8_lossy(&output);
    let find = |kind| {
        let mut keys = output.lines().filter_map(|line| Some(line.split_once(' ')?.1));
        keys.find(|key| key.starts_with(kind)).map(str::to_owned)
    };
    let keys = Vec::from_iter(KEY_TYPES.into_iter().filter_map(find));
    if keys.is_empty() {
        let message = format!("no SSH server responds at {}:{}", url.host(), url.port());
        return Err(GitError::Failed { program: "ssh", message });
    }
    Ok(keys)
}
