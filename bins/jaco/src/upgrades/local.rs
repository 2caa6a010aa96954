//! The host that this program runs on.

use std::{
    path::{Path, PathBuf},
    sync::atomic::{AtomicU32, Ordering},
    time::Duration,
};

use jaco_client::{Client, Error, context::DaemonPaths};
use jaco_model::model::{NodeName, NodeVersion};
use tokio::{
    signal::unix::{SignalKind, signal},
    time::timeout,
};

use super::{
    error::UpgradeError,
    host::{RunningDaemon, UpgradeStage, UpgradedHost},
    install::Installation,
    package::PackageManager,
    process::{DaemonProcess, find_silent, is_running, listener},
    program::DaemonCommand,
    service::DaemonStarter,
    source::ReleaseSource,
};
use crate::{daemon_start::DaemonStart, dial::Environment, output::StderrWriter, systemd};

/// Maximum time for an answer of the daemon.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(3);

/// The daemon of this host, and where its files are.
#[derive(Debug)]
pub(crate) struct LocalDaemon {
    socket: PathBuf,
    /// `None` if it does not run.
    process: Option<DaemonProcess>,
    /// How its process was started, or else how its unit starts it.
    start: DaemonStart,
    data_dir: PathBuf,
}

impl LocalDaemon {
    /// Finds the daemon by its socket, or else by its program. `socket`, `JACO_SOCKET` and `JACO_DATA_DIR` are used instead
    /// of what is in its configuration.
    pub(crate) async fn find(socket: Option<PathBuf>, env: &Environment) -> Self {
        let named = |name| env.var(name).filter(|path| !path.is_empty()).map(PathBuf::from);
        let socket = socket.or_else(|| named("JACO_SOCKET"));
        let unit = systemd::find_daemon_start(env).await;
        let paths = |start: &DaemonStart| DaemonPaths::read(&start.config_file());
        let expected = socket.clone().unwrap_or_else(|| paths(&unit).unix_socket);
        let answers = timeout(ANSWER_TIMEOUT, listener(&expected)).await.ok().and_then(Result::ok);
        let own = std::env::current_exe().ok();
        let own = own.and_then(|program| Installation::of_program(&program));
        let pid = answers.or_else(|| find_silent(&own?));
        let process = pid.and_then(DaemonProcess::read);
        // It may not be started by systemd.
        let start = process.as_ref().map_or(unit, |process| process.start.clone());
        let DaemonPaths { data_dir: configured, unix_socket } = paths(&start);
        let socket = if answers.is_some() { expected } else { socket.unwrap_or(unix_socket) };
        Self { socket, process, start, data_dir: named("JACO_DATA_DIR").unwrap_or(configured) }
    }

    pub(crate) fn data_dir(&self) -> &Path {
        &self.data_dir
    }

    /// Returns the version that runs, if the daemon answers.
    pub(crate) async fn version(&self) -> Option<NodeVersion> {
        let answer = timeout(ANSWER_TIMEOUT, ask(&self.socket)).await.ok()?;
        answer.ok().map(|daemon| daemon.version)
    }

    /// Returns the file with the release keys of this host.
    pub(crate) fn keys(&self) -> PathBuf {
        self.start.config_file().with_file_name("release-keys.pub")
    }

    /// Returns how another version must be started to use the same configuration.
    pub(crate) fn command(&self) -> DaemonCommand {
        DaemonCommand { start: self.start.clone(), data_dir: self.data_dir.clone() }
    }

    /// Finds the installation that the daemon was started from. Refuses one that a package manager owns.
    async fn installation(
        &self,
        prefix: Option<PathBuf>,
        source: Option<&ReleaseSource>,
    ) -> Result<Installation, UpgradeError> {
        let program = match &self.process {
            Some(process) => process.program.clone(),
            None => {
                std::env::current_exe().map_err(UpgradeError::file("find", Path::new("jaco")))?
            }
        };
        let installation = Installation::of_program(&program);
        if let Some(prefix) = prefix {
            let prefix = prefix.canonicalize().unwrap_or(prefix);
            if installation != Some(Installation::new(prefix.clone())) {
                return Err(UpgradeError::OtherPrefix { program, prefix });
            }
        }
        let installation = installation.ok_or(UpgradeError::NoPrefix(program))?;
        let jacod = installation.programs().join("jacod");
        match PackageManager::owning(&jacod).await {
            Some(owner) => {
                let command = owner.command(source);
                let owner = owner.name();
                Err(UpgradeError::Package { owner, command })
            }
            None => Ok(installation),
        }
    }

    /// Returns the host, if its programs can be replaced and the daemon can be restarted.
    pub(crate) async fn host(
        &self,
        prefix: Option<PathBuf>,
        restart_command: Option<String>,
        source: Option<&ReleaseSource>,
        stderr: StderrWriter,
    ) -> Result<LocalHost, UpgradeError> {
        let installation = self.installation(prefix, source).await?;
        let manager = match restart_command {
            Some(line) => DaemonStarter::Other(line),
            None => DaemonStarter::find(self.process.as_ref()).await?,
        };
        let restarts = AtomicU32::new(0);
        Ok(LocalHost { socket: self.socket.clone(), manager, installation, restarts, stderr })
    }
}

/// The daemon and the service manager of this host.
pub(crate) struct LocalHost {
    socket: PathBuf,
    manager: DaemonStarter,
    pub(crate) installation: Installation,
    /// Automatic restarts before the last one of this program.
    restarts: AtomicU32,
    stderr: StderrWriter,
}

impl UpgradedHost for LocalHost {
    async fn daemon(&self) -> Result<RunningDaemon, String> {
        let answer = async {
            let pid = listener(&self.socket).await?;
            let daemon = ask(&self.socket).await.map_err(|error| error.to_string())?;
            Ok::<_, String>(RunningDaemon { pid, ..daemon })
        };
        let silent = |_| Err(format!("no answer within {} s", ANSWER_TIMEOUT.as_secs()));
        timeout(ANSWER_TIMEOUT, answer).await.unwrap_or_else(silent)
    }

    async fn restart(&self) -> Result<Option<i32>, UpgradeError> {
        self.restarts.store(self.manager.automatic_restarts().await, Ordering::Relaxed);
        let answers = timeout(ANSWER_TIMEOUT, listener(&self.socket)).await.ok();
        let pid = answers.and_then(Result::ok).or_else(|| find_silent(&self.installation));
        self.manager.restart(pid).await?;
        Ok(pid)
    }

    fn is_running(&self, pid: i32) -> bool {
        is_running(pid)
    }

    async fn crashes(&self) -> u32 {
        let restarts = self.manager.automatic_restarts().await;
        // systemd begins to count again after a restart by hand.
        restarts.checked_sub(self.restarts.load(Ordering::Relaxed)).unwrap_or(restarts)
    }

    async fn reached(&self, step: UpgradeStage) {
        if step == UpgradeStage::Checked {
            // A lost terminal must not end the upgrade before its result is known. The default handlers do not come back.
            for kind in [SignalKind::hangup(), SignalKind::interrupt(), SignalKind::terminate()] {
                let _ = signal(kind);
            }
        }
        if let Some(notice) = step.notice() {
            self.stderr.say(notice);
        }
    }
}

/// Returns everything about a daemon but its process.
async fn ask(socket: &Path) -> Result<RunningDaemon, Error> {
    let client = Client::builder().socket(socket).retry_for(Duration::ZERO).lazy().await?;
    let status = client.cluster_status().await?;
    let version = NodeVersion::from(status.version.as_str());
    let node = status.node.parse::<NodeName>().ok().filter(|_| status.initialized);
    let Some(node) = node else {
        // Without a cluster, it has no work to do.
        return Ok(RunningDaemon { pid: 0, version, is_member: false, not_ready: None });
    };
    let not_ready = client.node_upgrade(&node).await?.not_ready;
    Ok(RunningDaemon { pid: 0, version, is_member: true, not_ready })
}

#[cfg(test)]
mod tests {
    use std::{fs, os::unix::net::UnixListener};

    use super::*;

    #[tokio::test]
    async fn a_daemon_whose_configuration_moves_its_socket_is_found() {
        let dir = tempfile::tempdir().unwrap();
        let path = |name: &str| dir.path().join(name);
        let socket = path("moved.sock");
        let data_dir = path("data");
        let places =
            format!("unix_socket: {}\ndata_dir: {}\n", socket.display(), data_dir.display());
        fs::write(path("jacod.yaml"), places).unwrap();
        let config = path("jacod.yaml").display().to_string();
        let env = Environment::new([("JACO_CONFIG", config)], "/nonexistent");

        let stopped = LocalDaemon::find(None, &env).await;
        assert_eq!((&stopped.socket, stopped.data_dir()), (&socket, &*data_dir));
        assert_eq!((stopped.process.is_none(), stopped.keys()), (true, path("release-keys.pub")));

        // This process takes the place of the daemon.
        let _listener = UnixListener::bind(&socket).unwrap();
        let running = LocalDaemon::find(None, &env).await;
        let pid = running.process.map(|process| process.pid);
        assert_eq!((running.socket, pid), (socket, i32::try_from(std::process::id()).ok()));
    }
}
