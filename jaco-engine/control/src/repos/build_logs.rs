//! Keeps the output of each deployment's last build on its builder.

use std::{fs, io, path::PathBuf, sync::Mutex};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{BuildLog, DeploymentName, GitCommit, Timestamp},
    sync::LockExt as _,
};

const MAX_LINES: usize = 2_000;
const MAX_FILES: usize = 100;

/// The logs of this node's builds.
pub(crate) struct BuildLogs {
    directory: PathBuf,
    running: Mutex<Option<RunningBuild>>,
}

struct RunningBuild {
    deployment: DeploymentName,
    log: BuildLog,
}

/// Appends to the log of the running build. Dropping it stores the log, even of a cancelled build.
pub(super) struct BuildLogWriter<'a>(&'a BuildLogs);

/// Returns the error for a deployment without a build log.
pub(crate) fn missing_log(name: &DeploymentName) -> ApiError {
    ApiError::new(ErrorCode::ContentMissing, format!("there is no build log for {name}"))
        .with("hint", format!("`jaco logs {name}` shows the output of its containers"))
}

impl BuildLogs {
    pub(super) fn new(directory: PathBuf) -> Self {
        Self { directory, running: Mutex::default() }
    }

    fn locate(&self, name: &DeploymentName) -> PathBuf {
        self.directory.join(format!("{name}.json"))
    }

    pub(super) fn begin(
        &self,
        name: &DeploymentName,
        commit: &GitCommit,
        now: Timestamp,
    ) -> BuildLogWriter<'_> {
        // At the end of the build, the node may have left its cluster and deleted the directory.
        if let Err(error) = jaco_durable::create_private_directory(&self.directory) {
            tracing::warn!(%error, "cannot create the directory for build logs");
        }

        let mut log = BuildLog::default();
        log.commit = commit.clone();
        log.started_at = now;
        log.is_running = true;
        *self.running.lock_anyway() = Some(RunningBuild { deployment: name.clone(), log });
        BuildLogWriter(self)
    }

    pub(crate) async fn read(&self, name: &DeploymentName) -> Result<BuildLog, ApiError> {
        if let Some(running) = &*self.running.lock_anyway()
            && running.deployment == *name
        {
            return Ok(running.log.clone());
        }

        let stored = tokio::fs::read(self.locate(name)).await;
        stored.and_then(|bytes| Ok(serde_json::from_slice(&bytes)?)).map_err(|error| {
            match error.kind() {
                io::ErrorKind::NotFound => missing_log(name),
                _ => ApiError::new(
                    ErrorCode::Internal,
                    format!("cannot read the build log: {error}"),
                ),
            }
        })
    }

    fn store(&self, build: &RunningBuild) -> io::Result<()> {
        jaco_durable::write_file(
            &self.locate(&build.deployment),
            0o600,
            &serde_json::to_vec(&build.log)?,
        )?;

        // Each preview leaves a file behind.
        let mut files = fs::read_dir(&self.directory)?.collect::<io::Result<Vec<_>>>()?;
        files.sort_by_cached_key(|file| {
            file.metadata().and_then(|metadata| metadata.modified()).ok()
        });
        for file in files.iter().rev().skip(MAX_FILES) {
            fs::remove_file(file.path())?;
        }
        Ok(())
    }
}

impl BuildLogWriter<'_> {
    pub(super) fn write(&self, line: String) {
        if let Some(RunningBuild { log, .. }) = &mut *self.0.running.lock_anyway() {
            if log.lines.len() == MAX_LINES {
                log.lines.remove(0);
                log.dropped_lines += 1;
            }
            log.lines.push(line);
        }
    }
}

impl Drop for BuildLogWriter<'_> {
    fn drop(&mut self) {
        // The lock keeps readers from seeing the previous file meanwhile.
        let mut running = self.0.running.lock_anyway();
        let Some(mut build) = running.take() else { return };
        build.log.is_running = false;
        if let Err(error) = self.0.store(&build) {
            tracing::warn!(deployment = %build.deployment, %error, "cannot store the build log");
        }
    }
}
