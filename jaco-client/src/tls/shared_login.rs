//! Lets consecutive programs share one SSH login, through a master process of `ssh`.
//!
//! Firewalls limit the rate of logins, and some logins need a passphrase or a touch. Sharing never
//! makes a connection fail: without a usable master, the program logs in again.

use std::{
    fs::{self, File, TryLockError},
    path::Path,
    process::Stdio,
    sync::Arc,
    time::Duration,
};

use sha2::{Digest as _, Sha256};
use tokio::time::{Instant, sleep, timeout};

use super::{
    TlsConfig,
    tunnel::{SshTunnel, open_tunnel},
};
use crate::{Error, SshDestination};

/// The master exits when it has been idle for this time. ufw counts the logins of 30 seconds.
const PERSIST_OPTION: &str = "-oControlPersist=2m";
/// Time limit for a response through a master. After a suspend or a change of network, the master
/// itself needs more than half a minute to notice that its connection is dead.
const REUSE_TIMEOUT: Duration = Duration::from_secs(3);
/// Time limit for waiting until another program has logged in.
const LOCK_TIMEOUT: Duration = Duration::from_secs(5);
const LOCK_POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The sharing that the user's own configuration sets up for a host.
#[derive(Debug, PartialEq, Eq)]
enum UserSharing {
    Off,
    /// A master exists only while the user has a session open.
    DuringSessions,
    /// Each login leaves a master behind.
    Persistent,
}

impl UserSharing {
    /// Reads the output of `ssh -G`.
    fn from_settings(settings: &str) -> Self {
        let is_on = |key: &str| {
            let mut pairs = settings.lines().filter_map(|line| line.split_once(' '));
            pairs.any(|(name, value)| name == key && !["no", "false", "none"].contains(&value))
        };

        if !is_on("controlpath") {
            Self::Off
        } else if is_on("controlmaster") && is_on("controlpersist") {
            Self::Persistent
        } else {
            Self::DuringSessions
        }
    }
}

/// The result of an attempt to connect through an existing master.
enum MasterAttempt {
    /// The master works, so a new login would have the same result.
    Finished(Box<Result<SshTunnel, Error>>),
    NoMaster,
    Stalled,
}

/// Connects to the daemon of a host. With a `socket_directory`, which must be private, the login
/// is shared with other programs.
pub(crate) async fn connect_ssh(
    to: &SshDestination,
    socket_directory: Option<&Path>,
    config: &Arc<TlsConfig>,
) -> Result<SshTunnel, Error> {
    let Some(directory) = socket_directory else { return open_tunnel(to, &[], config).await };
    // The login reports why `ssh` does not work.
    let Some(settings) = to.read_settings().await else {
        return open_tunnel(to, &[], config).await;
    };

    // A master of the user is preferred, but never stopped.
    let sharing = UserSharing::from_settings(&settings);
    if sharing != UserSharing::Off {
        match try_master(to, &[], config).await {
            MasterAttempt::Finished(result) => return *result,
            MasterAttempt::NoMaster if sharing == UserSharing::Persistent => {
                return open_tunnel(to, &[], config).await;
            }
            MasterAttempt::NoMaster | MasterAttempt::Stalled => {}
        }
    }

    // The token `%C` of ssh would confuse hosts that have the same address behind different jump
    // hosts, and would keep a connection whose settings have changed.
    let name = hex::encode(&Sha256::digest(&settings)[..12]);
    connect_through_own_master(to, &directory.join(name), config).await
}

async fn connect_through_own_master(
    to: &SshDestination,
    socket: &Path,
    config: &Arc<TlsConfig>,
) -> Result<SshTunnel, Error> {
    let path_option = format!("-oControlPath={}", socket.display());
    let options = ["-oControlMaster=auto", PERSIST_OPTION, &path_option];

    match try_master(to, &options, config).await {
        MasterAttempt::Finished(result) => return *result,
        MasterAttempt::NoMaster => {}
        MasterAttempt::Stalled => {
            tracing::debug!(server = %to, "the shared SSH connection does not respond");
            // Unlike `exit`, this spares the streams of other programs if the link is only slow.
            send_to_master(to, &options, "-Ostop").await;
            // A master that hangs has not removed its socket.
            let _ = fs::remove_file(socket);
        }
    }

    // Of the programs that start together, one logs in and the others use its master.
    let _lock = lock_login(socket).await;
    if let MasterAttempt::Finished(result) = try_master(to, &options, config).await {
        return *result;
    }
    open_tunnel(to, &options, config).await
}

/// Connects through the master that `options` select, without ever waiting for a login.
async fn try_master(
    to: &SshDestination,
    options: &[&str],
    config: &Arc<TlsConfig>,
) -> MasterAttempt {
    match send_to_master(to, options, "-Ocheck").await {
        Some(true) => {}
        Some(false) => return MasterAttempt::NoMaster,
        None => return MasterAttempt::Stalled,
    }

    let Ok(result) = timeout(REUSE_TIMEOUT, open_tunnel(to, options, config)).await else {
        return MasterAttempt::Stalled;
    };
    // A host that has rebooted resets the connection at its next use, which ends the master.
    if result.is_err() && send_to_master(to, options, "-Ocheck").await == Some(false) {
        return MasterAttempt::NoMaster;
    }
    MasterAttempt::Finished(Box::new(result))
}

/// Returns whether a master has accepted a request, or `None` if it does not respond.
async fn send_to_master(to: &SshDestination, options: &[&str], request: &str) -> Option<bool> {
    let mut command = to.command(&[options, &[request]].concat());
    command.stdin(Stdio::null()).stdout(Stdio::null()).stderr(Stdio::null());

    let status = timeout(REUSE_TIMEOUT, command.status()).await.ok()?;
    Some(status.is_ok_and(|status| status.success()))
}

/// Returns the locked file, or `None` if the caller should log in without the lock.
async fn lock_login(socket: &Path) -> Option<File> {
    let file = File::create(socket.with_extension("lock")).ok()?;
    let deadline = Instant::now() + LOCK_TIMEOUT;
    loop {
        match file.try_lock() {
            Ok(()) => return Some(file),
            Err(TryLockError::WouldBlock) if Instant::now() < deadline => {
                sleep(LOCK_POLL_INTERVAL).await;
            }
            Err(_) => return None,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_sharing_of_the_user_is_recognized() {
        for (master, persist, path, expected) in [
            ("false", "no", "", UserSharing::Off),
            ("auto", "600", "", UserSharing::Off),
            ("auto", "600", "controlpath none", UserSharing::Off),
            ("auto", "no", "controlpath /a b/c", UserSharing::DuringSessions),
            ("false", "yes", "controlpath /a", UserSharing::DuringSessions),
            ("auto", "600", "controlpath /a", UserSharing::Persistent),
        ] {
            let settings = format!("controlmaster {master}\n{path}\ncontrolpersist {persist}\n");
            assert_eq!(UserSharing::from_settings(&settings), expected, "{settings}");
        }
    }
}
