//! Records the progress and the result of an upgrade: in a file for the daemon, and in one line for the operator.

use std::time::SystemTime;

use jaco_model::model::{NodeVersion, Timestamp, UpgradeOutcome, UpgradeRecord};

use super::{
    decide::describe,
    error::UpgradeError,
    run::HostUpgradeOptions,
    state::{StoredUpgradeRecord, UpgradeState},
};

/// An upgrade that did not lead to the other version.
#[derive(Debug)]
pub(crate) struct UpgradeFailure {
    pub(crate) record: StoredUpgradeRecord,
    pub(crate) cause: UpgradeError,
}

/// Refuses an upgrade because the programs of the host cannot be replaced at all. `running` is the present version.
pub(crate) async fn refuse_host(
    state: &UpgradeState,
    options: &HostUpgradeOptions,
    running: &NodeVersion,
    cause: UpgradeError,
) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
    let mut record = begin_record(options);
    record.upgrade.from = running.running();
    record.upgrade.outcome = UpgradeOutcome::Refused;
    record.held = state.is_held(&record.upgrade.from);
    match state.lock(options.if_busy()).await {
        Ok(_lock) => end_record(state, options, record, Some(cause)),
        Err(_) => Err(Box::new(fail(record, None, cause))),
    }
}

/// Returns the record of an upgrade that has not ended.
pub(super) fn begin_record(options: &HostUpgradeOptions) -> StoredUpgradeRecord {
    let upgrade = UpgradeRecord {
        from: String::new(),
        to: String::new(),
        url: options.source.as_ref().map(ToString::to_string),
        outcome: UpgradeOutcome::Running,
        message: String::new(),
        finished_at: None,
    };
    StoredUpgradeRecord { upgrade, held: false, held_before: false, user: options.user.clone() }
}

/// Writes the line about the end, and the record unless only a check was requested.
pub(super) fn end_record(
    state: &UpgradeState,
    options: &HostUpgradeOptions,
    mut record: StoredUpgradeRecord,
    mut cause: Option<UpgradeError>,
) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
    record.upgrade.message = describe(&record.upgrade, cause.as_ref());
    record.upgrade.finished_at = Some(Timestamp::from_system_time(SystemTime::now()));
    if !options.check
        && let Err(error) = state.set_record(&record)
    {
        record.upgrade.message = format!("{}; {error}", record.upgrade.message);
        cause = cause.or(Some(error));
    }
    match cause {
        Some(cause) => Err(Box::new(UpgradeFailure { record, cause })),
        None => Ok(record),
    }
}

/// Describes a failure without a record on the disk. `problem` is that of the other version, if it was started.
pub(super) fn fail(
    mut record: StoredUpgradeRecord,
    problem: Option<String>,
    cause: UpgradeError,
) -> UpgradeFailure {
    record.upgrade.message = describe(&record.upgrade, Some(&cause));
    if let Some(problem) = problem {
        record.upgrade.message = format!("{}; {problem}", record.upgrade.message);
    }
    UpgradeFailure { record, cause }
}
