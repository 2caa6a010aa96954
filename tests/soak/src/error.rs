//! Defines the reasons for which a soak fails.

use std::io;

use jaco_harness::HarnessError;

/// The reason why a soak has failed.
#[derive(Debug, thiserror::Error)]
pub enum SoakError {
    /// Something that was acknowledged is gone, and nobody has announced that.
    #[error("lost: {0}")]
    Lost(String),
    /// Clients got errors that nothing excuses or reports.
    #[error("outage: {0}")]
    Outage(String),
    /// A daemon has ended or panicked.
    #[error("crash: {0}")]
    Crash(String),
    /// A daemon uses more and more of something.
    #[error("growth: {0}")]
    Growth(String),
    /// The cluster has got into a state that no fault excuses.
    #[error("inconsistency: {0}")]
    Inconsistency(String),
    /// A command has printed something that the soak does not understand.
    #[error("unexpected output: {0}")]
    Output(String),
    /// The report cannot be written.
    #[error("cannot write the report")]
    Report(#[from] io::Error),
    /// A command has failed, or the cluster has not recovered.
    #[error(transparent)]
    Harness(#[from] HarnessError),
}
