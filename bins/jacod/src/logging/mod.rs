//! Writes log lines to the journal under systemd, as text on a terminal, and as JSON otherwise.
//!
//! Every line contains its subsystem as `target`. No line can contain a secret, because secrets have no text
//! form.

mod access;
mod journal;
mod lines;
mod queue;

use std::{
    io::{self, IsTerminal as _, Write as _},
    sync::Arc,
};

use jaco_ingress::proxy::ACCESS_LOG;
use tracing_subscriber::{
    EnvFilter, Layer, Registry, layer::SubscriberExt as _, reload, util::SubscriberInitExt as _,
};

use self::{
    access::{AccessLog, Encode},
    journal::{Journal, JournalLayer},
    queue::{Batch, FlushGuard, LineQueue, LogKind},
};
use crate::config::{Config, LogFormat};

/// Changes the log level while the daemon runs.
pub(crate) struct LogLevelHandle {
    filter: reload::Handle<EnvFilter, Registry>,
    _access: FlushGuard,
    /// Dropped last, because the access log reports its losses here.
    _daemon: FlushGuard,
}

/// An error that prevents logging.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoggingError {
    #[error("cannot connect to the journal (`log_format: journald` in jacod.yaml)")]
    Journal(#[source] io::Error),
    #[error("cannot start the thread that writes the log")]
    Thread(#[source] io::Error),
    #[error("logging was started already")]
    AlreadyStarted(#[from] tracing_subscriber::util::TryInitError),
}

impl LogLevelHandle {
    pub(crate) fn start(config: &Config) -> Result<Self, LoggingError> {
        let (filter, handle) = reload::Layer::new(build_filter(config));
        let format = resolve_format(config.log_format);
        let (daemon, daemon_guard) = start_queue(LogKind::Daemon, format)?;
        let (access, access_guard) = start_queue(LogKind::Access, format)?;

        let text = tracing_subscriber::fmt::layer().with_writer(Arc::clone(&daemon));
        let (writer, encode): (_, Encode) = match format {
            LogFormat::Journald => (JournalLayer(daemon).boxed(), journal::encode),
            LogFormat::Text => {
                (text.with_ansi(io::stderr().is_terminal()).boxed(), lines::encode_text)
            }
            LogFormat::Json | LogFormat::Auto => (text.json().boxed(), lines::encode_json),
        };
        let access = AccessLog { queue: access, encode };
        tracing_subscriber::registry().with(filter).with(writer).with(access).try_init()?;
        Ok(Self { filter: handle, _access: access_guard, _daemon: daemon_guard })
    }

    /// Changes the log level, and turns the access log on or off.
    pub(crate) fn reconfigure(&self, config: &Config) {
        if let Err(error) = self.filter.reload(build_filter(config)) {
            tracing::error!(%error, "cannot change the log level");
        }
    }
}

/// Starts a queue that writes to the journal or to standard error.
fn start_queue(
    kind: LogKind,
    format: LogFormat,
) -> Result<(Arc<LineQueue>, FlushGuard), LoggingError> {
    let started = if matches!(format, LogFormat::Journald) {
        let journal = Journal::connect(journal::SOCKET.as_ref()).map_err(LoggingError::Journal)?;
        LineQueue::start(kind, move |batch| journal.send(batch))
    } else {
        // A failure to log cannot be logged.
        LineQueue::start(kind, |batch: &Batch| drop(io::stderr().write_all(&batch.bytes)))
    };
    started.map_err(LoggingError::Thread)
}

/// Returns the format that `auto` stands for in this environment.
fn resolve_format(format: LogFormat) -> LogFormat {
    match format {
        LogFormat::Auto if std::env::var_os("JOURNAL_STREAM").is_some() => LogFormat::Journald,
        LogFormat::Auto if io::stderr().is_terminal() => LogFormat::Text,
        LogFormat::Auto => LogFormat::Json,
        chosen => chosen,
    }
}

/// Returns a filter for JACO's own lines. The names of all its crates begin with `jaco`.
fn build_filter(config: &Config) -> EnvFilter {
    let level = config.log_level.as_str();
    let access = if config.access_log { level } else { "off" };
    EnvFilter::new(format!("jaco={level},{ACCESS_LOG}={access}"))
}

#[cfg(test)]
mod tests {
    use tracing::{Level, enabled};

    use super::*;

    #[test]
    fn all_crates_are_logged_with_and_without_the_access_log() {
        for access_log in [true, false] {
            let filter = build_filter(&Config { access_log, ..Config::default() });
            tracing::subscriber::with_default(tracing_subscriber::registry().with(filter), || {
                assert!(enabled!(target: "jaco_control::rpc", Level::INFO));
                assert!(!enabled!(target: "jaco_raft", Level::DEBUG));
                assert_eq!(enabled!(target: ACCESS_LOG, Level::INFO), access_log);
            });
        }
    }
}
