//! Implements `jaco self-upgrade`, which replaces the programs of this host.

use std::{ops::RangeInclusive, path::PathBuf, time::Duration};

use clap::{Args, ValueHint};
use jaco_model::model::{UpgradeOutcome, UpgradeRecord};
use serde::Serialize;

use crate::{
    cli::{Format, GlobalArgs, duration},
    dial::Environment,
    error::Error,
    output::Output,
    upgrades::{
        HostUpgrade, HostUpgradeOptions, LocalDaemon, ReceivedUpgradeRequest, ReleaseSource,
        StoredUpgradeRecord, TimeLimits, UpgradeError, UpgradeFailure, UpgradeState, refuse_host,
    },
};

/// The values of `--ready-timeout`. `jaco cluster upgrade` must be able to wait for two starts of a daemon.
const READY_TIMEOUTS: RangeInclusive<Duration> = Duration::from_secs(1)..=Duration::from_secs(300);

/// The arguments of `jaco self-upgrade`.
#[derive(Debug, Args)]
#[command(
    after_help = "Run this command as root on the host to upgrade. The release must be signed \
                  with a trusted key. If the new version does not become ready in time, the \
                  previous version is restored. See docs/operations/upgrade.md (packages install \
                  it under /usr/share/doc/jaco)."
)]
pub struct SelfUpgradeArgs {
    /// URL or path of the release archive. SHA256SUMS and its signature must be in the same
    /// directory.
    #[arg(
        long,
        value_name = "URL",
        value_hint = ValueHint::Url,
        required_unless_present_any = ["back", "requested"]
    )]
    pub url: Option<String>,
    /// Roll back to the previous version.
    #[arg(long, conflicts_with = "url")]
    pub back: bool,
    /// Run all checks without changing anything.
    #[arg(long)]
    pub check: bool,
    /// Allow a release that is older than the current version.
    #[arg(long)]
    pub allow_downgrade: bool,
    /// Keep the previous data format, so that you can roll back until you run
    /// `jaco cluster upgrade finish`.
    #[arg(long, conflicts_with = "back")]
    pub hold: bool,
    /// How long to wait for the new daemon to become ready, at most 5m [env: JACO_READY_TIMEOUT]
    /// [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = ready_timeout)]
    #[arg(
        env = "JACO_READY_TIMEOUT",
        hide_env = true,
        default_value = "30s",
        hide_default_value = true
    )]
    pub ready_timeout: Duration,
    /// Command to restart the daemon if it is not managed by systemd. JACOD_PID is set to the
    /// daemon's process ID.
    #[arg(long, value_name = "COMMAND")]
    pub restart_command: Option<String>,
    /// Installation prefix that contains `bin/jacod` [default: the running daemon's prefix]
    #[arg(long, value_name = "DIR", value_hint = ValueHint::DirPath)]
    pub prefix: Option<PathBuf>,
    /// Perform the upgrade that the daemon requested.
    #[arg(
        long,
        hide = true,
        conflicts_with_all = ["url", "back", "check", "allow_downgrade", "hold"]
    )]
    pub requested: bool,
}

/// The result of an upgrade or a check.
#[derive(Serialize)]
struct Shown<'a> {
    from: &'a str,
    to: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    url: Option<&'a str>,
    /// Absent after a check.
    #[serde(skip_serializing_if = "Option::is_none")]
    outcome: Option<UpgradeOutcome>,
    message: &'a str,
}

/// Upgrades this host, or returns to the version before.
///
/// # Errors
/// `upgrade_verification_failed` if the release is not signed, `upgrade_failed` if the new version did not become ready, and
/// other reasons why the present version still runs. The message says what runs now.
pub async fn run(
    args: SelfUpgradeArgs,
    global: &GlobalArgs,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    if !out.is_root {
        return Err(not_begun(&UpgradeError::NotRoot));
    }
    let local = LocalDaemon::find(global.socket.clone(), env).await;
    let state = UpgradeState::new(local.data_dir());
    let source = args.url.as_deref().map(str::parse::<ReleaseSource>).transpose();
    let source = source.map_err(|error| not_begun(&error))?;
    let prefix = args.prefix.clone();
    let restart_command = args.restart_command.clone();
    let host = local.host(prefix, restart_command, source.as_ref(), out.stderr()).await;
    let (host, options) = match host {
        Err(cause) if args.requested => {
            state.decline_request().await;
            return Err(not_begun(&cause));
        }
        host if args.requested => {
            let request = state.take_request().map_err(|error| not_begun(&error))?;
            let (options, invalid) = requested_options(request);
            (invalid.map_or(host, Err), options)
        }
        host => (host, options(&args, source, env)),
    };
    let is_check = options.check;
    let upgraded = match host {
        Ok(host) => {
            let upgrade = HostUpgrade {
                host: &host,
                installation: host.installation.clone(),
                state,
                daemon: local.command(),
                keys: local.keys(),
                limits: TimeLimits::new(args.ready_timeout),
                options,
            };
            Box::pin(upgrade.run()).await
        }
        Err(cause) => {
            let running = local.version().await.unwrap_or_default();
            refuse_host(&state, &options, &running, cause).await
        }
    };
    print(upgraded, is_check, out)
}

fn ready_timeout(text: &str) -> Result<Duration, String> {
    let timeout = duration(text).map_err(|error| error.to_string())?;
    if READY_TIMEOUTS.contains(&timeout) {
        Ok(timeout)
    } else {
        Err("it must be between 1s and 5m".to_owned())
    }
}

fn options(
    args: &SelfUpgradeArgs,
    source: Option<ReleaseSource>,
    env: &Environment,
) -> HostUpgradeOptions {
    let user = ["SUDO_USER", "USER"].into_iter().find_map(|name| env.var(name));
    HostUpgradeOptions {
        source,
        check: args.check,
        allow_downgrade: args.allow_downgrade,
        hold: args.hold,
        user: Some(user.unwrap_or_else(|| "root".to_owned())),
    }
}

/// Returns the options for a request of the daemon, which comes from an upgrade of the cluster, and the reason why it cannot
/// be carried out. That must be in the record, because the cluster waits for it.
fn requested_options(
    request: ReceivedUpgradeRequest,
) -> (HostUpgradeOptions, Option<UpgradeError>) {
    let ReceivedUpgradeRequest { url, allow_downgrade, back } = request;
    let (source, invalid) = match url.parse::<ReleaseSource>() {
        _ if back => (None, None),
        Ok(source) => (Some(source), None),
        Err(error) => (None, Some(error)),
    };
    (HostUpgradeOptions { source, check: false, allow_downgrade, hold: true, user: None }, invalid)
}

fn print(
    upgraded: Result<StoredUpgradeRecord, Box<UpgradeFailure>>,
    is_check: bool,
    out: &mut Output,
) -> Result<(), Error> {
    let (record, cause) = match upgraded {
        Ok(record) => (record, None),
        Err(failure) => {
            let UpgradeFailure { record, cause } = *failure;
            (record, Some(cause))
        }
    };
    let UpgradeRecord { from, to, url, outcome, message, .. } = record.upgrade;
    // In the text output, the error message already tells about a failure.
    if cause.is_none() || out.format != Format::Table {
        let outcome = (!is_check).then_some(outcome);
        let from = &from;
        let to = &to;
        let url = url.as_deref();
        let shown = Shown { from, to, url, outcome, message: &message };
        out.result(&shown, |out| out.line(&message))?;
    }
    match cause {
        Some(cause) => {
            let code = cause.code();
            let hint = cause.hint();
            Err(Error::SelfUpgrade { message, code, hint })
        }
        None => Ok(()),
    }
}

fn not_begun(error: &UpgradeError) -> Error {
    Error::SelfUpgrade { message: error.to_string(), code: error.code(), hint: error.hint() }
}

#[cfg(test)]
mod tests {
    use clap::Parser;
    use jaco_model::model::NodeVersion;

    use super::*;

    #[test]
    fn the_time_to_become_ready_is_30_seconds_or_chosen_within_limits() {
        #[derive(Parser)]
        struct Line {
            #[command(flatten)]
            args: SelfUpgradeArgs,
        }
        let seconds = |options: &[&str]| {
            let line = Line::try_parse_from(["self-upgrade", "--back"].iter().chain(options));
            line.map(|line| line.args.ready_timeout.as_secs()).map_err(|error| error.to_string())
        };
        assert_eq!(seconds(&[]), Ok(30));
        assert_eq!(seconds(&["--ready-timeout", "5m"]), Ok(300));
        for wrong in ["0s", "301s", "500000000000y"] {
            let error = seconds(&["--ready-timeout", wrong]).unwrap_err();
            assert!(error.contains("between 1s and 5m"), "{error}");
        }
    }

    #[tokio::test]
    async fn a_request_that_cannot_be_carried_out_has_a_record() {
        let request = |url: &str, back| {
            let url = url.to_owned();
            requested_options(ReceivedUpgradeRequest { url, allow_downgrade: false, back })
        };
        assert!(request("", true).1.is_none());
        assert!(request("https://example.com/jaco.tar.gz", false).1.is_none());
        let (options, invalid) = request("ftp://example.com/jaco.tar.gz", false);
        let dir = tempfile::tempdir().unwrap();
        let state = UpgradeState::new(dir.path());
        let running = NodeVersion::from("0.1.1");
        refuse_host(&state, &options, &running, invalid.unwrap()).await.unwrap_err();
        let record = std::fs::read_to_string(dir.path().join("upgrade/record.json")).unwrap();
        assert!(record.contains("refused") && record.contains("https://"), "{record}");
    }
}
