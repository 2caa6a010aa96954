//! Writes log lines to the journal under systemd, as text on a terminal, and as JSON otherwise.
//!
//! Every line contains its subsystem as `target`. No line can contain a secret, because secrets have no text
//! form.

use std::io::{self, IsTerminal as _};

use tracing_subscriber::{
    EnvFilter, Layer, Registry, filter::LevelFilter, layer::SubscriberExt as _, reload,
    util::SubscriberInitExt as _,
};

use crate::{
    config::{DaemonLogLevel, LogFormat},
    journal::{self, Journal},
};

/// Changes the log level while the daemon runs.
pub(crate) struct LogLevelHandle {
    filter: reload::Handle<EnvFilter, Registry>,
}

/// An error that prevents logging.
#[derive(Debug, thiserror::Error)]
pub(crate) enum LoggingError {
    #[error("cannot connect to the journal (`log_format: journald` in jacod.yaml)")]
    Journal(#[source] io::Error),
    #[error("logging was started already")]
    AlreadyStarted(#[from] tracing_subscriber::util::TryInitError),
}

impl LogLevelHandle {
    pub(crate) fn start(level: DaemonLogLevel, format: LogFormat) -> Result<Self, LoggingError> {
        let (filter, handle) = reload::Layer::new(build_filter(level));
        let writer: Box<dyn Layer<_> + Send + Sync> = match resolve_format(format) {
            LogFormat::Journald => {
                Box::new(Journal::connect(journal::SOCKET.as_ref()).map_err(LoggingError::Journal)?)
            }
            LogFormat::Text => Box::new(
                tracing_subscriber::fmt::layer()
                    .with_ansi(io::stderr().is_terminal())
                    .with_writer(io::stderr),
            ),
            LogFormat::Json | LogFormat::Auto => {
                Box::new(tracing_subscriber::fmt::layer().json().with_writer(io::stderr))
            }
        };
        tracing_subscriber::registry().with(filter).with(writer).try_init()?;
        Ok(Self { filter: handle })
    }

    /// Changes the log level.
    pub(crate) fn set_level(&self, level: DaemonLogLevel) {
        if let Err(error) = self.filter.reload(build_filter(level)) {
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
fn build_filter(level: DaemonLogLevel) -> EnvFilter {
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
    let directives = directives.collect::<Vec<_>>().join(",");
    EnvFilter::builder().with_default_directive(libraries.into()).parse_lossy(directives)
}
