//! A host in a temporary directory. Its programs are shell scripts, which also say what the daemon would answer.

use std::{
    fs,
    io::{self, Write as _},
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use flate2::{Compression, write::GzEncoder};
use jaco_model::model::{Digest, NodeVersion};
use tokio::sync::Notify;

use crate::upgrades::{
    UpgradeError,
    disk::write_program,
    host::{RunningDaemon, TimeLimits, UpgradeStage, UpgradedHost},
    install::{Installation, PROGRAMS},
    outcome::UpgradeFailure,
    program::DaemonCommand,
    run::{HostUpgrade, HostUpgradeOptions},
    state::{StoredUpgradeRecord, UpgradeState},
};

pub(super) const OLD: &str = "0.1.0";
pub(super) const NEW: &str = "0.1.1";
/// The process ID of a daemon that hangs.
const HUNG_PROCESS: i32 = i32::MAX;
/// The output of a daemon that hangs from its start.
const HANGS: &str = "hangs";
/// The output behind the version of a daemon that does not know its cluster.
const NO_CLUSTER: &str = "alone";

/// The behaviour of the programs of a version, as shell commands.
#[derive(Debug, Clone, Copy)]
pub(super) struct Version {
    pub(super) number: &'static str,
    /// For `jacod --version`, instead of printing the number.
    pub(super) answer: Option<&'static str>,
    pub(super) check_config: &'static str,
    pub(super) check_data: &'static str,
    /// Prints the version with which the daemon answers, and the reason why it is not ready. Without output, it has ended,
    /// and after [`HANGS`], it neither answers nor ends. With [`NO_CLUSTER`] as the reason, it is ready without a cluster.
    pub(super) daemon: Option<&'static str>,
}

impl Version {
    pub(super) fn new(number: &'static str) -> Self {
        Self { number, answer: None, check_config: ":", check_data: ":", daemon: None }
    }

    fn script(self, program: &str) -> String {
        let Self { number, answer, check_config, check_data, daemon } = self;
        let version = match answer {
            Some(answer) if program == "jacod" => answer.to_owned(),
            _ => format!("echo '{program} {number}'"),
        };
        let daemon = daemon.map_or_else(|| format!("echo {number}"), str::to_owned);
        format!(
            "#!/bin/sh\ncase \"$*\" in\n--version) {version} ;;\n*--check-config) {check_config} ;;\n\
             *--check-data) {check_data} ;;\n*) {daemon} ;;\nesac\n"
        )
    }
}

/// Runs a script and returns its output.
fn run(script: &Path, arguments: &[&str]) -> String {
    loop {
        match Command::new(script).args(arguments).output() {
            // Another test has just started a process, which still has the file open.
            Err(error) if error.kind() == io::ErrorKind::ExecutableFileBusy => {}
            output => return String::from_utf8(output.unwrap().stdout).unwrap(),
        }
    }
}

/// The daemon and its service manager.
pub(super) struct FakeHost {
    installation: Installation,
    /// `None` while it does not run.
    daemon: Mutex<Option<RunningDaemon>>,
    /// The program that was started last.
    program: Mutex<Vec<u8>>,
    /// Number of checks that still find a daemon that hangs after its restart has begun.
    hung_looks: AtomicUsize,
    starts: AtomicUsize,
    steps: AtomicUsize,
    /// The step after which the upgrade is killed.
    kill_after: Option<usize>,
    killed: Notify,
}

impl FakeHost {
    /// Starts the installed program, as the service manager does.
    pub(super) fn start(&self) {
        let start = self.starts.fetch_add(1, Ordering::Relaxed) + 1;
        *self.program.lock().unwrap() = self.installed_program();
        let text = run(&self.installation.programs().join("jacod"), &[]);
        if text.trim() == HANGS {
            return self.hang(10);
        }
        let mut words = text.trim().splitn(2, ' ');
        let version = words.next().filter(|version| !version.is_empty());
        let reason = words.next();
        *self.daemon.lock().unwrap() = version.map(|version| RunningDaemon {
            pid: i32::try_from(start).unwrap(),
            version: NodeVersion::from(version),
            is_member: reason != Some(NO_CLUSTER),
            not_ready: reason.filter(|reason| *reason != NO_CLUSTER).map(str::to_owned),
        });
    }

    /// Lets the daemon hang. It ends only after this number of looks.
    pub(super) fn hang(&self, looks: usize) {
        *self.daemon.lock().unwrap() = None;
        self.hung_looks.store(looks, Ordering::Relaxed);
    }

    fn installed_program(&self) -> Vec<u8> {
        fs::read(self.installation.programs().join("jacod")).unwrap()
    }

    /// Returns whether the daemon was started from the installed program.
    pub(super) fn runs_installed_program(&self) -> bool {
        *self.program.lock().unwrap() == self.installed_program()
    }

    /// Returns the version that answers, if it is ready.
    pub(super) fn ready_version(&self) -> Option<String> {
        let daemon = self.daemon.lock().unwrap();
        let ready = daemon.as_ref().filter(|daemon| daemon.not_ready.is_none());
        ready.map(|daemon| daemon.version.running())
    }
}

impl UpgradedHost for FakeHost {
    async fn daemon(&self) -> Result<RunningDaemon, String> {
        self.daemon.lock().unwrap().clone().ok_or_else(|| "nobody listens".to_owned())
    }

    async fn restart(&self) -> Result<Option<i32>, UpgradeError> {
        if self.hung_looks.load(Ordering::Relaxed) > 0 {
            return Ok(Some(HUNG_PROCESS));
        }
        let former = self.daemon.lock().unwrap().as_ref().map(|daemon| daemon.pid);
        self.start();
        Ok(former)
    }

    fn is_running(&self, pid: i32) -> bool {
        if pid == HUNG_PROCESS {
            let has_ended = self.hung_looks.fetch_sub(1, Ordering::Relaxed) == 1;
            if has_ended {
                self.start();
            }
            return !has_ended;
        }
        self.daemon.lock().unwrap().as_ref().is_some_and(|daemon| daemon.pid == pid)
    }

    async fn crashes(&self) -> u32 {
        let is_there = self.daemon.lock().unwrap().is_some();
        if is_there || self.hung_looks.load(Ordering::Relaxed) > 0 { 0 } else { 3 }
    }

    async fn reached(&self, _: UpgradeStage) {
        let step = self.steps.fetch_add(1, Ordering::Relaxed);
        if self.kill_after == Some(step) {
            self.killed.notify_one();
            std::future::pending::<()>().await;
        }
    }
}

/// A host with a node of the old version, installed as two plain files, and a release.
pub(super) struct TestHost {
    pub(super) dir: tempfile::TempDir,
    pub(super) host: FakeHost,
    /// Maximum time for an answer of a program.
    pub(super) answer_timeout: Duration,
    key: minisign::KeyPair,
}

impl TestHost {
    pub(super) fn new(old: Version, new: Version) -> Self {
        let dir = tempfile::tempdir().unwrap();
        let prefix = dir.path().join("usr");
        let installation = Installation::new(prefix.clone());
        fs::create_dir_all(installation.programs()).unwrap();
        for program in PROGRAMS {
            let path = installation.programs().join(program);
            write_program(&mut old.script(program).as_bytes(), &path).unwrap();
        }
        let host = FakeHost {
            installation,
            daemon: Mutex::default(),
            program: Mutex::default(),
            hung_looks: AtomicUsize::new(0),
            starts: AtomicUsize::new(0),
            steps: AtomicUsize::new(0),
            kill_after: None,
            killed: Notify::new(),
        };
        host.start();
        let key = minisign::KeyPair::generate_unencrypted_keypair(minisign::KeyAlgorithm::Ed25519)
            .unwrap();
        fs::write(dir.path().join("keys"), key.pk.to_box().unwrap().to_string()).unwrap();
        let test = Self { dir, host, answer_timeout: Duration::from_secs(10), key };
        test.release(new);
        test
    }

    /// Writes a release with these programs, and its signature.
    pub(super) fn release(&self, version: Version) {
        let mut tar = tar::Builder::new(GzEncoder::new(Vec::new(), Compression::fast()));
        for program in PROGRAMS {
            let script = version.script(program);
            let mut header = tar::Header::new_gnu();
            header.set_size(script.len() as u64);
            header.set_mode(0o755);
            let path = format!("jaco/bin/{program}");
            tar.append_data(&mut header, path, script.as_bytes()).unwrap();
        }
        let tarball = tar.into_inner().unwrap().finish().unwrap();
        fs::write(self.path("jaco.tar.gz"), &tarball).unwrap();
        self.sign(&format!("{}  jaco.tar.gz\n", Digest::of(&tarball)));
    }

    pub(super) fn sign(&self, sums: &str) {
        let signature = minisign::sign(None, &self.key.sk, sums.as_bytes(), None, None).unwrap();
        fs::write(self.path("SHA256SUMS"), sums).unwrap();
        fs::write(self.path("SHA256SUMS.minisig"), signature.into_string()).unwrap();
    }

    pub(super) fn path(&self, name: &str) -> PathBuf {
        self.dir.path().join(name)
    }

    pub(super) fn options(&self) -> HostUpgradeOptions {
        HostUpgradeOptions {
            source: Some(self.path("jaco.tar.gz").to_str().unwrap().parse().unwrap()),
            check: false,
            allow_downgrade: false,
            hold: false,
            user: Some("alice".to_owned()),
        }
    }

    pub(super) fn state(&self) -> UpgradeState {
        UpgradeState::new(&self.path("data"))
    }

    pub(super) async fn upgrade(
        &self,
        options: HostUpgradeOptions,
    ) -> Result<StoredUpgradeRecord, Box<UpgradeFailure>> {
        self.prepare(options).run().await
    }

    fn prepare(&self, options: HostUpgradeOptions) -> HostUpgrade<'_, FakeHost> {
        HostUpgrade {
            host: &self.host,
            installation: self.host.installation.clone(),
            state: self.state(),
            daemon: DaemonCommand { data_dir: self.path("data"), ..DaemonCommand::default() },
            keys: self.path("keys"),
            limits: TimeLimits {
                answer: self.answer_timeout,
                stop: Duration::from_secs(10),
                ready: Duration::from_millis(50),
                poll: Duration::from_millis(5),
            },
            options,
        }
    }

    /// Kills an upgrade after a number of steps. Returns false if it ends before.
    pub(super) async fn kill_upgrade(&mut self, options: HostUpgradeOptions, steps: usize) -> bool {
        self.host.kill_after = Some(self.host.steps.load(Ordering::Relaxed) + steps);
        let was_killed = {
            let upgrade = self.prepare(options);
            let mut running = Box::pin(upgrade.run());
            tokio::select! {
                _ = &mut running => false,
                () = self.host.killed.notified() => {
                    // Nothing of it may clean up.
                    std::mem::forget(running);
                    true
                }
            }
        };
        self.host.kill_after = None;
        // The kernel ends the lock of a dead process. This one is alive.
        let _ = fs::remove_file(self.path("data/upgrade/lock"));
        was_killed
    }

    /// Returns the version of both programs, which must be the same.
    pub(super) fn installed_version(&self) -> String {
        let version = |program: &str| {
            let path = self.host.installation.programs().join(program);
            run(&path, &["--version"]).trim().replace(program, "")
        };
        assert_eq!(version("jaco"), version("jacod"), "both belong together");
        version("jaco").trim().to_owned()
    }

    /// Lists all installed files with their content.
    pub(super) fn files(&self) -> Vec<(PathBuf, Vec<u8>)> {
        let mut open = vec![self.path("usr")];
        let mut found = Vec::new();
        while let Some(path) = open.pop() {
            if path.is_dir() {
                open.extend(fs::read_dir(&path).unwrap().map(|entry| entry.unwrap().path()));
            } else {
                assert!(path.metadata().unwrap().permissions().mode() & 0o111 != 0, "{path:?}");
                found.push((path.clone(), fs::read(path).unwrap()));
            }
        }
        found.sort();
        found
    }

    /// Changes a file of the release.
    pub(super) fn damage(&self, name: &str) {
        let file = fs::OpenOptions::new().append(true).open(self.path(name));
        file.unwrap().write_all(b"x").unwrap();
    }
}
