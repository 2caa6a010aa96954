//! Carries out an upgrade, step by step.
//!
//! In: the place of a release, or none to return to the version before. Out: the record, whose message says what runs
//! now. After a crash at any step, both programs are of one version and start, and the same command continues.

use std::path::PathBuf;

use jaco_model::model::{NodeVersion, UpgradeOutcome, UpgradeRecord};

use super::{
    decide::{describe, permit, stays_held, version_to_hold},
    error::UpgradeError,
    host::{RunningDaemon, TimeLimits, UpgradeStage, UpgradedHost},
    install::{Installation, StagedVersion},
    keys::ReleaseKeys,
    outcome::{UpgradeFailure, begin_record, end_record, fail},
    program::{DaemonCommand, OtherVersion},
    release::{fetch_verified, unpack},
    restart::{start, start_again},
    source::ReleaseSource,
    state::{IfBusy, StoredUpgradeRecord, UpgradeState},
    version::is_same_build,
};

/// The options of an upgrade.
#[derive(Debug, Clone)]
pub(crate) struct HostUpgradeOptions {
    /// The release. `None` returns to the version before.
    pub(crate) source: Option<ReleaseSource>,
    /// Changes nothing.
    pub(crate) check: bool,
    pub(crate) allow_downgrade: bool,
    /// Holds the node at its former version after the upgrade.
    pub(crate) hold: bool,
    /// The user who runs the command. `None` for a request of the cluster.
    pub(crate) user: Option<String>,
}

impl HostUpgradeOptions {
    /// The cluster waits for the record of its request, so that must not be refused for another upgrade.
    pub(super) fn if_busy(&self) -> IfBusy {
        if self.user.is_some() { IfBusy::Fail } else { IfBusy::Wait }
    }
}

/// An upgrade of one host.
pub(crate) struct HostUpgrade<'a, H> {
    pub(crate) host: &'a H,
    pub(crate) installation: Installation,
    pub(crate) state: UpgradeState,
    pub(crate) daemon: DaemonCommand,
    /// The file with further release keys.
    pub(crate) keys: PathBuf,
    pub(crate) limits: TimeLimits,
    pub(crate) options: HostUpgradeOptions,
}

/// The other version, which has passed all checks.
struct Prepared {
    version: NodeVersion,
    files: VersionFiles,
}

enum VersionFiles {
    Staged(StagedVersion),
    /// The name of its directory.
    Installed(String),
}

impl<H: UpgradedHost> HostUpgrade<'_, H> {
    /// Upgrades the host, unless only a check is requested.
    pub(crate) async fn run(&self) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        let mut record = begin_record(&self.options);
        let _lock = match self.state.lock(self.options.if_busy()).await {
            Ok(lock) => lock,
            // The record on the disk belongs to the other upgrade.
            Err(cause) => return Err(Box::new(fail(record, None, cause))),
        };
        let interrupted = self.state.record();
        let interrupted =
            interrupted.filter(|last| last.upgrade.outcome == UpgradeOutcome::Running);
        let daemon = self.find_daemon().await;
        if let Ok(daemon) = &daemon {
            record.upgrade.from = daemon.version.running();
        }
        record.held_before = self.state.is_held(&record.upgrade.from);
        record.held = record.held_before;
        // The daemon removes this file before it writes anything that the version cannot read, and never during an upgrade.
        let readable = match self.state.held_version() {
            Ok(readable) => readable,
            Err(cause) => return self.refuse(record, cause).await,
        };
        let daemon = match daemon {
            Ok(daemon) => daemon,
            Err(cause) => return self.refuse(record, cause).await,
        };
        let prepared = match self.prepare(&daemon, interrupted.as_ref()).await {
            Ok(prepared) => prepared,
            Err(cause) => return self.refuse(record, cause).await,
        };
        record.upgrade.to = prepared.version.running();
        if self.options.check {
            record.upgrade.message = describe(&record.upgrade, None);
            return Ok(record);
        }
        if is_same_build(&prepared.version, &daemon.version) {
            self.confirm(&daemon, prepared, interrupted, record).await
        } else {
            self.replace(&daemon, prepared, readable.as_deref(), record).await
        }
    }

    /// Ends an upgrade to the version that the daemon has already. That may be due to an interrupted upgrade.
    async fn confirm(
        &self,
        daemon: &RunningDaemon,
        present: Prepared,
        interrupted: Option<StoredUpgradeRecord>,
        record: StoredUpgradeRecord,
    ) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        if let Err(cause) = self.keep(present, &record).await {
            return self.refuse(record, cause).await;
        }
        // It may be installed again without running.
        if daemon.pid == 0
            && let Err(problem) = start_again(self.host, self.limits, daemon).await
        {
            return self.refuse(record, UpgradeError::NeverReady(problem)).await;
        }
        let interrupted = interrupted.filter(|last| {
            is_same_build(&NodeVersion::from(last.upgrade.to.as_str()), &daemon.version)
        });
        let record = match interrupted {
            // The cluster recognizes its request by the URL.
            Some(mut last) => {
                last.upgrade.url = record.upgrade.url;
                last
            }
            None => record,
        };
        self.succeed(record).await
    }

    /// Returns the daemon that runs. The way back is also open if it does not answer.
    async fn find_daemon(&self) -> Result<RunningDaemon, UpgradeError> {
        match self.host.daemon().await {
            Ok(daemon) => Ok(daemon),
            Err(reason) if self.options.source.is_some() => Err(UpgradeError::NoDaemon(reason)),
            Err(reason) => {
                let version = self.installation.installed_version();
                let version = version.ok_or_else(|| self.no_former_version())?;
                Ok(RunningDaemon { pid: 0, version, is_member: false, not_ready: Some(reason) })
            }
        }
    }

    /// Gets the other version and checks it. Only adds a temporary directory.
    async fn prepare(
        &self,
        daemon: &RunningDaemon,
        interrupted: Option<&StoredUpgradeRecord>,
    ) -> Result<Prepared, UpgradeError> {
        let (directory, files) = match &self.options.source {
            Some(source) => {
                if let Some(reason) = &daemon.not_ready {
                    return Err(UpgradeError::NotReady(reason.clone()));
                }
                let keys = ReleaseKeys::load(&self.keys)?;
                let tarball = fetch_verified(source, &keys).await?;
                self.host.reached(UpgradeStage::Verified).await;
                let staged = self.installation.stage()?;
                unpack(&tarball, &staged.directory)?;
                (staged.directory.clone(), VersionFiles::Staged(staged))
            }
            None => {
                let name = self.version_before(interrupted.map(|last| &last.upgrade))?;
                (self.installation.versions().join(&name), VersionFiles::Installed(name))
            }
        };
        let time_limit = self.limits.answer;
        let other = OtherVersion { directory, daemon: &self.daemon, time_limit };
        let version = other.version().await?;
        if !is_same_build(&version, &daemon.version) {
            other.check_config().await?;
            other.check_data().await?;
            let allow_downgrade = self.options.allow_downgrade || self.options.source.is_none();
            permit(&version, &daemon.version, allow_downgrade)?;
            self.host.reached(UpgradeStage::Checked).await;
        }
        Ok(Prepared { version, files })
    }

    /// Returns the version to go back to. Undoes an interrupted upgrade, and continues an interrupted way back.
    fn version_before(&self, interrupted: Option<&UpgradeRecord>) -> Result<String, UpgradeError> {
        let before = interrupted.and_then(|last| {
            let version = if last.url.is_some() { &last.from } else { &last.to };
            self.installation.find(version)
        });
        let before = before.or_else(|| self.installation.previous());
        before.ok_or_else(|| self.no_former_version())
    }

    fn no_former_version(&self) -> UpgradeError {
        UpgradeError::NoFormerVersion(self.installation.versions())
    }

    /// Makes the version that runs the installed one. An interrupted upgrade may have left another one.
    async fn keep(
        &self,
        running: Prepared,
        record: &StoredUpgradeRecord,
    ) -> Result<(), UpgradeError> {
        let installed = self.installation.installed_version();
        if installed.is_none_or(|installed| is_same_build(&installed, &running.version)) {
            return Ok(());
        }
        let name = self.add(running.files, record).await?;
        self.installation.select(&name)
    }

    /// Replaces the running version by the other one, and returns to it if that does not become ready.
    async fn replace(
        &self,
        daemon: &RunningDaemon,
        prepared: Prepared,
        readable: Option<&str>,
        mut record: StoredUpgradeRecord,
    ) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        let Prepared { version, files } = prepared;
        let is_new = matches!(files, VersionFiles::Staged(_));
        let previous = self.installation.previous();
        let held = version_to_hold(&daemon.version, readable);
        record.held = (self.options.hold || record.held_before)
            && stays_held(&held, &version, &daemon.version, !is_new);
        let (name, before) = match self.install(files, &held, &record).await {
            Ok(names) => names,
            Err(cause) => {
                record.held = record.held_before;
                // The running daemon does not read it.
                let _ = self.state.hold(readable);
                return self.refuse(record, cause).await;
            }
        };
        let started = start(self.host, self.limits, &version, daemon.is_member).await;
        let Err(problem) = started else {
            self.host.reached(UpgradeStage::Ready).await;
            return self.succeed(record).await;
        };
        let returned = (self.installation.select(&before))
            .and_then(|()| self.installation.set_previous(previous.as_deref()))
            .and_then(|()| self.state.hold(readable));
        if let Err(cause) = returned {
            return Err(Box::new(fail(record, Some(problem), cause)));
        }
        self.host.reached(UpgradeStage::Returned).await;
        let problem = match start_again(self.host, self.limits, daemon).await {
            Ok(()) => problem,
            Err(second) => format!("{problem}; the previous version is not ready either: {second}"),
        };
        if is_new {
            // It takes space, and a later `--back` must not return to it.
            let _ = self.installation.remove(&name);
        }
        record.held = record.held_before;
        record.upgrade.outcome = UpgradeOutcome::Reverted;
        self.finish(record, Some(UpgradeError::NeverReady(problem))).await
    }

    /// Makes the other version the installed one. Returns the name of its directory, and that of the version before.
    async fn install(
        &self,
        files: VersionFiles,
        held: &str,
        record: &StoredUpgradeRecord,
    ) -> Result<(String, String), UpgradeError> {
        // It comes before the hold, because the daemon ends a hold if the last record says so.
        self.state.set_record(record)?;
        self.host.reached(UpgradeStage::Recorded).await;
        let is_way_back = matches!(files, VersionFiles::Installed(_));
        let name = self.add(files, record).await?;
        // After a crash, the other version may be the installed one already.
        let before = self.installation.current().filter(|current| *current != name);
        let before = before
            .or_else(|| self.installation.find(&record.upgrade.from))
            .or_else(|| self.installation.previous());
        let before = before.ok_or_else(|| self.no_former_version())?;
        self.state.hold(Some(held))?;
        self.host.reached(UpgradeStage::Held).await;
        // A second `--back` must not return to the newer version.
        let previous = if is_way_back { None } else { Some(before.as_str()) };
        self.installation.set_previous(previous)?;
        if let Err(error) = self.installation.select(&name) {
            // The link may have changed although the disk has reported an error.
            let _ = self.installation.select(&before);
            return Err(error);
        }
        self.host.reached(UpgradeStage::Selected).await;
        Ok((name, before))
    }

    /// Puts a version beside the present one. Returns the name of its directory.
    async fn add(
        &self,
        files: VersionFiles,
        record: &StoredUpgradeRecord,
    ) -> Result<String, UpgradeError> {
        while let Some(step) = self.installation.next_conversion() {
            self.installation.convert(&step, &record.upgrade.from)?;
            self.host.reached(UpgradeStage::Converted).await;
        }
        let name = match files {
            VersionFiles::Staged(staged) => self.installation.add(&staged, &record.upgrade.to)?,
            VersionFiles::Installed(name) => name,
        };
        self.host.reached(UpgradeStage::Added).await;
        Ok(name)
    }

    /// Ends an upgrade whose version is ready.
    async fn succeed(
        &self,
        mut record: StoredUpgradeRecord,
    ) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        record.upgrade.outcome = UpgradeOutcome::Succeeded;
        let record = self.finish(record, None).await?;
        if !record.held {
            // The daemon does the same when it sees the record, unless it is stopped before.
            let _ = self.state.hold(None);
        }
        // The next upgrade tries it again.
        let _ = self.installation.remove_old_versions();
        Ok(record)
    }

    /// Ends an upgrade that has changed nothing.
    async fn refuse(
        &self,
        mut record: StoredUpgradeRecord,
        cause: UpgradeError,
    ) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        record.upgrade.outcome = UpgradeOutcome::Refused;
        self.finish(record, Some(cause)).await
    }

    async fn finish(
        &self,
        record: StoredUpgradeRecord,
        cause: Option<UpgradeError>,
    ) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        let finished = end_record(&self.state, &self.options, record, cause);
        self.host.reached(UpgradeStage::Finished).await;
        finished
    }
}
