//! Writes log lines to the journal under systemd, as text on a terminal, and as JSON otherwise.
//!
//! Every line contains its subsystem as `target`. No line can contain a secret, because secrets have no text
//! form.

mod access;
mod journal;
mod lines;

use std::io::{self, IsTerminal as _, Write as _};

use jaco_ingress::proxy::ACCESS_LOG;
use tracing_subscriber::{
    EnvFilter, Layer, Registry, filter::LevelFilter, layer::SubscriberExt as _, reload,
    util::SubscriberInitExt as _,
};

use self::{
    access::{AccessLog, AccessLogGuard, Batch},
    journal::Journal,
};
use crate::config::{Config, DaemonLogLevel, LogFormat};

/// Changes the log level while the daemon runs.
pub(crate) struct LogLevelHandle {
    filter: reload::Handle<EnvFilter, Registry>,
    _access: AccessLogGuard,
}

/// An error that prevents logging.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoggingError {
    #[error("cannot connect to the journal (`log_format: journald` in jacod.yaml)")]
    Journal(#[source] io::Error),
    #[error("cannot start the thread that writes the access log")]
    Thread(#[source] io::Error),
    #[error("logging was started already")]
    AlreadyStarted(#[from] tracing_subscriber::util::TryInitError),
}

impl LogLevelHandle {
    pub(crate) fn start(config: &Config) -> Result<Self, LoggingError> {
        let (filter, handle) = reload::Layer::new(build_filter(config));
        let stderr = tracing_subscriber::fmt::layer().with_writer(io::stderr);
        // A failure to log cannot be logged.
        let print = |batch: &Batch| drop(io::stderr().write_all(&batch.bytes));
        let (writer, access) = match resolve_format(config.log_format) {
            LogFormat::Journald => {
                let connect =
                    || Journal::connect(journal::SOCKET.as_ref()).map_err(LoggingError::Journal);
                let journal = connect()?;
                let send = move |batch: &Batch| batch.lines().for_each(|line| journal.send(line));
                (connect()?.boxed(), AccessLog::start(journal::encode, send))
            }
            LogFormat::Text => (
                stderr.with_ansi(io::stderr().is_terminal()).boxed(),
                AccessLog::start(lines::encode_text, print),
            ),
            LogFormat::Json | LogFormat::Auto => {
                (stderr.json().boxed(), AccessLog::start(lines::encode_json, print))
            }
        };
        let (access, guard) = access.map_err(LoggingError::Thread)?;
        tracing_subscriber::registry().with(filter).with(writer).with(access).try_init()?;
        Ok(Self { filter: handle, _access: guard })
    }

    /// Changes the log level, and turns the access log on or off.
    pub(crate) fn reconfigure(&self, config: &Config) {
        if let Err(error) = self.filter.reload(build_filter(config)) {
            tracing::error!(%error, "cannot change the log level");
        }
    }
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

/// Returns a filter for JACO's own lines of this level. Lines of libraries start at `warn`, except for `error`
/// and `trace`.
fn build_filter(config: &Config) -> EnvFilter {
    let level = config.log_level;
    let libraries = match level {
        DaemonLogLevel::Trace => LevelFilter::TRACE,
        DaemonLogLevel::Error => LevelFilter::ERROR,
        _ => LevelFilter::WARN,
    };
    const OWN_CRATES: &[&str] = &[
        "jacod",
        "jaco_engine",
        "jaco_runtime",
        "jaco_net",
        "jaco_ingress",
        "jaco_client",
        "jaco_api",
    ];
    let directives = OWN_CRATES.iter().map(|name| format!("{name}={}", level.as_str()));
    let access = (!config.access_log).then(|| format!("{ACCESS_LOG}=off"));
    let directives = directives.chain(access).collect::<Vec<_>>().join(",");
    EnvFilter::builder().with_default_directive(libraries.into()).parse_lossy(directives)
}
