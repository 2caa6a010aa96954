//! Creates recovery keys, which open backups. Their secret halves are printed and never sent.

use jaco_backup::RecoveryKey;
use jaco_client::{Client, ErrorCode};
use serde::Serialize;
use zeroize::Zeroizing;

use crate::{error::Error, output::Output};

/// The setting with the public halves.
pub(super) const SETTING: &str = "recovery_key";

/// The text that tells what a new recovery key is for.
pub(super) const ADVICE: &str =
    "The recovery key opens backups of this cluster: keep it outside of its hosts.";

/// The warning for a key that the cluster has not confirmed.
pub(super) const UNCONFIRMED: &str = "the cluster has not confirmed the recovery key, \
    but may use it: keep it, and run `jaco cluster set recovery-key` again later";

/// A new recovery key.
pub(super) struct NewKey {
    /// The text of its secret half.
    pub(super) secret: Zeroizing<String>,
    /// The reason why the cluster has not confirmed it. It may use the key nevertheless.
    pub(super) unconfirmed: Option<Error>,
}

#[derive(Serialize)]
struct RecoveryKeyReport<'a> {
    recovery_key: &'a str,
}

/// Creates a recovery key for all new backups, instead of former ones. The caller must show its secret half.
///
/// # Errors
/// `permission_denied`, or `version_mismatch` as long as a node does not know recovery keys.
pub(super) async fn create(client: &Client) -> Result<NewKey, Error> {
    let key = RecoveryKey::generate();
    let unconfirmed = match client.set_setting(SETTING, &key.recipient().to_string()).await {
        Ok(_) => None,
        Err(error) if may_be_set(&error) => Some(error.into()),
        Err(error) => return Err(error.into()),
    };
    Ok(NewKey { secret: key.to_text(), unconfirmed })
}

/// Returns whether the cluster may have changed the setting although the call has failed.
fn may_be_set(error: &jaco_client::Error) -> bool {
    use ErrorCode::{ClusterRestored, Internal, NoLeader, QuorumLost};
    use jaco_client::Error::{Answer, Api, NoServer, Timeout, Transport};
    match error {
        Api(error) => matches!(error.code, ClusterRestored | Internal | NoLeader | QuorumLost),
        Answer { .. } | NoServer { .. } | Timeout { .. } | Transport { .. } => true,
        _ => false,
    }
}

/// Works like [`create`], and prints the secret half.
///
/// # Errors
/// As [`create`], and the reason why the cluster has not confirmed the key.
pub(super) async fn replace(client: &Client, out: &mut Output) -> Result<(), Error> {
    let NewKey { secret, unconfirmed } = create(client).await?;
    out.result(&RecoveryKeyReport { recovery_key: &secret }, |out| out.line(&secret))?;
    out.flush()?;
    if let Some(error) = unconfirmed {
        out.warn(UNCONFIRMED);
        return Err(error);
    }
    out.say(ADVICE);
    out.say(
        "It is not stored and will not be shown again. \
         Existing backups still need the previous key.",
    );
    Ok(())
}
