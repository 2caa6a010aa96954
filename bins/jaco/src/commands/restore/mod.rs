//! Implements `jaco restore`, which hands a backup over to the daemon that starts next, or shows what is in it.
//!
//! It needs no cluster, and writes nothing before the whole backup was checked and its keys were opened.

mod fetch;
mod summary;

use std::{
    fs::File,
    path::{Path, PathBuf},
};

use clap::{Args, ValueHint};
use jaco_backup::{
    BackupArchive, BackupError, RecoveryKey, RecoverySecret, RestoreOrder, StagedRestore,
    check_directory,
};
use jaco_model::{
    build,
    model::{BackupTarget, ClusterId, InvalidName, NodeName, Timestamp},
};
use serde::Serialize;

use self::summary::BackupSummary;
use super::protect::parse_target;
use crate::{args::secret::read_secret, dial::Environment, error::Error, output::Output, systemd};

/// The arguments of `jaco restore`.
#[derive(Debug, Args)]
#[command(
    after_help = "Restores into the data_dir set in jacod.yaml, or into JACO_DATA_DIR. Stop the \
                  daemon first. The recovery key is read from JACO_RECOVERY_KEY or prompted for, \
                  and so is a bucket's key in AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY. \
                  For disaster recovery procedures, see docs/operations/recovery.md (packages \
                  install it under /usr/share/doc/jaco)."
)]
pub struct RestoreArgs {
    /// Path to the backup file.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    #[arg(required_unless_present = "from")]
    pub input: Option<PathBuf>,
    /// Take the newest backup in this bucket or directory, as given to `jaco protect --to`.
    #[arg(long, value_name = "TARGET", value_parser = parse_target, conflicts_with = "input")]
    pub from: Option<BackupTarget>,
    /// Node name of this host (default: the hostname). It must match `node_name` in jacod.yaml if
    /// that is set.
    #[arg(long, value_name = "NAME", value_parser = node_name)]
    pub name: Option<NodeName>,
    /// Verify the backup without restoring it (does not require root or a key). With a key, also
    /// show its contents.
    #[arg(long)]
    pub check: bool,
    /// Decrypt the backup with a passphrase read from the first line of standard input, instead of
    /// a recovery key.
    #[arg(long)]
    pub passphrase_stdin: bool,
}

/// Parses the name of a node. Takes the same part of a host name as the daemon does.
fn node_name(text: &str) -> Result<NodeName, InvalidName> {
    let host = text.to_ascii_lowercase();
    NodeName::new(host.split('.').next().unwrap_or_default())
}

/// Checks the backup. Then restores it, or shows what is in it.
///
/// # Errors
/// `restore_invalid`, `backup_damaged`, `backup_truncated` or `version_mismatch` for the file, `recovery_key_wrong`,
/// `daemon_running`, `data_directory_not_empty`; or when a file cannot be read or written. Nothing is changed then.
pub async fn run(args: &RestoreArgs, env: &Environment, out: &mut Output) -> Result<(), Error> {
    let fetched = match &args.from {
        Some(target) => Some(fetch::fetch_newest(target, out).await?),
        None => None,
    };
    let path = fetched.as_ref().map(fetch::FetchedBackup::path).or(args.input.as_deref());
    let path = path.expect("the arguments require one of them");

    let file = File::open(path).map_err(|source| Error::Local {
        operation: "read",
        path: path.to_owned(),
        source,
    })?;
    let backup = BackupArchive::open(file)?;
    check_version(&backup.meta().version, build::VERSION)?;
    for warning in BackupSummary::of(&backup)?.warnings().iter() {
        out.warn(warning);
    }
    if args.check {
        return check(args, &backup, env, out);
    }
    restore(args, path, &backup, env, out).await
}

fn name_this_host() -> Result<NodeName, Error> {
    let system = rustix::system::uname();
    node_name(&system.nodename().to_string_lossy()).map_err(|error| {
        Error::usage(format!("the hostname is no node name: {error}"), "choose one with `--name`")
    })
}

/// Refuses the backup of a newer version. This one could lose a part of the state.
fn check_version(found: &str, own: &str) -> Result<(), BackupError> {
    let numbers = |version: &str| -> Vec<Option<u64>> {
        let release = version.split(['-', '+']).next().unwrap_or_default();
        release.split('.').map(|part| part.parse().ok()).collect()
    };
    if numbers(found) > numbers(own) {
        return Err(BackupError::NewerVersion { found: found.to_owned(), own: own.to_owned() });
    }
    Ok(())
}

/// Shows what is in the backup. Fails if a key is given that does not open it.
fn check(
    args: &RestoreArgs,
    backup: &BackupArchive<File>,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    let secret = given_secret(args, env, out)?;
    let opened = secret.map(|secret| backup.open_keys(&secret).map(drop));
    let mut summary = BackupSummary::of(backup)?;
    summary.key_opens = opened.as_ref().map(Result::is_ok);
    out.result(&summary, |out| summary.print(out))?;
    if opened.is_none() && backup.is_locked() {
        out.say(
            "The backup is intact and encrypted. To see its content, \
             set JACO_RECOVERY_KEY or use --passphrase-stdin.",
        );
    }
    Ok(opened.unwrap_or(Ok(()))?)
}

#[derive(Serialize)]
struct Restored<'a> {
    cluster_id: ClusterId,
    node: &'a NodeName,
    data_dir: String,
    taken_at: Timestamp,
    snapshot_index: u64,
}

async fn restore(
    args: &RestoreArgs,
    path: &Path,
    backup: &BackupArchive<File>,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    let name = &args.name.clone().map_or_else(name_this_host, Ok)?;
    let data_dir = env.var("JACO_DATA_DIR").filter(|path| !path.is_empty());
    let data_dir = match data_dir {
        Some(path) => PathBuf::from(path),
        None => systemd::find_daemon_paths(env).await.data_dir,
    };
    // Nobody types a key for a directory that cannot be used.
    check_directory(&data_dir)?;
    let secret = match given_secret(args, env, out)? {
        Some(secret) => secret,
        None => ask_for_secret(backup, out)?,
    };
    let keys = backup.open_keys(&secret)?;
    let meta = backup.meta();
    let summary = BackupSummary::of(backup)?;
    // The clock of a new host may be wrong. A restoration is never older than its backup.
    let order = RestoreOrder { name: name.clone(), at: out.now().max(meta.taken_at) };
    StagedRestore::create(&data_dir, path, &keys, &order)?;
    let restored = Restored {
        cluster_id: meta.cluster_id,
        node: name,
        data_dir: data_dir.display().to_string(),
        taken_at: meta.taken_at,
        snapshot_index: meta.snapshot_index,
    };
    out.result(&restored, |out| {
        let Restored { cluster_id, taken_at, data_dir, .. } = &restored;
        out.line(&format!("Restored cluster {cluster_id} of {taken_at} to {data_dir}"))
    })?;
    out.flush()?;
    say_next_steps(&summary.nodes_besides(name), out);
    Ok(())
}

fn say_next_steps(others: &[&str], out: &Output) {
    let sudo = if out.is_root { "" } else { "sudo " };
    out.say("The cluster is created when the daemon starts:");
    out.say(&format!("  {sudo}systemctl enable --now jaco"));
    out.say(&format!("  {sudo}jaco cluster status"));
    if !others.is_empty() {
        let others = others.join(", ");
        out.say(&format!("Then add hosts: new ones, or those that are left of {others}."));
        out.say(&format!("  {sudo}jaco node add USER@HOST..."));
    }
    out.say("Finally, bring back the data of the hosts that are lost:");
    out.say(&format!("  {sudo}jaco volume restore --lost --wait"));
}

/// Returns the passphrase or the recovery key that the command was started with.
fn given_secret(
    args: &RestoreArgs,
    env: &Environment,
    out: &Output,
) -> Result<Option<RecoverySecret>, Error> {
    if args.passphrase_stdin {
        return Ok(Some(RecoverySecret::Passphrase(read_secret("passphrase", out)?)));
    }
    let key = env.var("JACO_RECOVERY_KEY").filter(|key| !key.is_empty());
    key.map(|key| recovery_key(&key)).transpose()
}

/// Reads the secret that opens the backup from standard input: the passphrase if nothing else does.
fn ask_for_secret(backup: &BackupArchive<File>, out: &Output) -> Result<RecoverySecret, Error> {
    if backup.recipients().all(|recipient| recipient.passphrase.is_some()) {
        return Ok(RecoverySecret::Passphrase(read_secret("passphrase", out)?));
    }
    recovery_key(&read_secret("recovery key", out)?)
}

fn recovery_key(text: &str) -> Result<RecoverySecret, Error> {
    text.parse::<RecoveryKey>().map(RecoverySecret::Key).map_err(Error::NoRecoveryKey)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_backups_of_newer_versions_are_refused() {
        for (found, own, is_newer) in [
            ("0.1.1", "0.1.1", false),
            ("0.1.1-rc.1", "0.1.1", false),
            ("0.1.9", "0.1.10", false),
            ("0.1.10", "0.1.9", true),
            ("0.2.0-rc.1", "0.1.9", true),
            ("1.0.0", "0.9.9", true),
        ] {
            assert_eq!(check_version(found, own).is_err(), is_newer, "{found} for {own}");
        }
    }

    #[test]
    fn a_host_name_becomes_the_name_of_a_node() {
        assert_eq!(node_name("Node-A.example.com").unwrap().as_str(), "node-a");
        assert!(node_name("node_a").is_err());
    }
}
