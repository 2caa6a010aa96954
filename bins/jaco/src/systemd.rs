//! Starts the daemon with systemd, makes it start at boot, and finds out how it is started.
//!
//! Nothing here fails a command. If systemd cannot do something, a warning says what the operator can do.

use std::{io::ErrorKind, path::Path, time::Duration};

use jaco_client::context::DaemonPaths;
use tokio::{
    net::UnixStream,
    process::Command,
    time::{Instant, sleep, timeout},
};

use crate::{daemon_start::DaemonStart, dial::Environment, output::Output};

/// The directory that exists only if systemd is running.
const SYSTEMD_RUNTIME_DIR: &str = "/run/systemd/system";
/// The names that the unit may have. Earlier instructions installed it under the second one.
const UNITS: [&str; 2] = ["jaco.service", "jacod.service"];
/// Maximum time until a started daemon answers.
const START_TIMEOUT: Duration = Duration::from_secs(30);
/// Maximum time until systemd reports how it starts the daemon. Every command asks while the daemon is stopped.
const QUERY_TIMEOUT: Duration = Duration::from_secs(5);
/// Interval between two attempts to connect to a started daemon.
const POLL_INTERVAL: Duration = Duration::from_millis(100);

/// The service manager of this host.
trait ServiceManager {
    /// Runs one of its programs. Returns the output, or the reason for a failure.
    async fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String>;
}

struct Systemd;

impl ServiceManager for Systemd {
    async fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
        let output = Command::new(program).args(arguments).output().await;
        let output = output.map_err(|error| format!("{program} cannot be run: {error}"))?;
        let text = |bytes: &[u8]| String::from_utf8_lossy(bytes).trim().to_owned();
        if output.status.success() { Ok(text(&output.stdout)) } else { Err(text(&output.stderr)) }
    }
}

/// Returns true if systemd runs on this host.
fn is_present() -> bool {
    Path::new(SYSTEMD_RUNTIME_DIR).is_dir()
}

/// Starts the daemon if none listens on its socket, and waits until it does.
pub(crate) async fn start(socket: &Path, out: &Output) {
    if is_present() {
        start_with(&Systemd, socket, out).await;
    }
}

/// Makes the daemon start at boot.
pub(crate) async fn enable(out: &Output) {
    if is_present() {
        enable_with(&Systemd, out).await;
    }
}

/// Returns the unit that starts the daemon, if there is one.
pub(crate) async fn find_daemon_unit() -> Option<String> {
    if is_present() { find_unit(&Systemd).await } else { None }
}

/// Returns how the daemon of this host is started: with the configuration in `JACO_CONFIG`, or else as its unit does it.
pub(crate) async fn find_daemon_start(env: &Environment) -> DaemonStart {
    match env.var("JACO_CONFIG").filter(|path| !path.is_empty()) {
        Some(config) => DaemonStart { config: Some(config.into()), ..DaemonStart::default() },
        None if is_present() => {
            timeout(QUERY_TIMEOUT, find_start(&Systemd)).await.unwrap_or_default()
        }
        None => DaemonStart::default(),
    }
}

/// Returns where the daemon of this host has its socket and its data.
pub(crate) async fn find_daemon_paths(env: &Environment) -> DaemonPaths {
    let config = find_daemon_start(env).await.named_config();
    config.map_or_else(|| env.daemon().clone(), |config| DaemonPaths::read(&config))
}

async fn start_with(manager: &impl ServiceManager, socket: &Path, out: &Output) {
    if has_listener(socket).await {
        return;
    }
    let Some(unit) = find_unit(manager).await else { return };
    if !out.is_root {
        out.warn(&format!("{unit} is not running; run this command with sudo to start it"));
        return;
    }
    out.say(&format!("Starting {unit}"));
    // After a failure, systemd would carry out a start only when its pause is over.
    let action = if has_failed(manager, &unit).await { "restart" } else { "start" };
    // The daemon may have to wait for other hosts before systemd calls it started.
    if let Err(reason) = manager.run("systemctl", &[action, "--no-block", &unit]).await {
        out.warn(&format!("`systemctl {action} {unit}` failed: {reason}"));
        return;
    }
    let deadline = Instant::now() + START_TIMEOUT;
    loop {
        sleep(POLL_INTERVAL).await;
        if has_listener(socket).await {
            return;
        }
        if has_failed(manager, &unit).await || Instant::now() > deadline {
            let of_daemon = format!("_SYSTEMD_UNIT={unit}");
            let last = ["--lines=1", "--output=cat", &of_daemon];
            let reason = manager.run("journalctl", &last).await.unwrap_or_default();
            out.warn(&format!("{unit} does not start: {reason}"));
            return;
        }
    }
}

async fn enable_with(manager: &impl ServiceManager, out: &Output) {
    let Some(unit) = find_unit(manager).await else {
        out.warn(
            "systemd has no unit for jacod, so nothing starts it at boot; \
             the packages of JACO contain one",
        );
        return;
    };
    match manager.run("systemctl", &["enable", &unit]).await {
        Ok(_) => out.say("jacod will start at boot."),
        Err(reason) => out.warn(&format!("`systemctl enable {unit}` failed: {reason}")),
    }
}

/// Returns false if no process listens. A socket that this user may not open has a listener.
async fn has_listener(socket: &Path) -> bool {
    let connected = UnixStream::connect(socket).await;
    let absent = [ErrorKind::NotFound, ErrorKind::ConnectionRefused];
    !connected.is_err_and(|error| absent.contains(&error.kind()))
}

/// Returns the name of the file of the unit. systemd does not enable a unit by another name.
async fn find_unit(manager: &impl ServiceManager) -> Option<String> {
    for name in UNITS {
        let arguments = ["show", "--property=Id,LoadState", name];
        let shown = manager.run("systemctl", &arguments).await.unwrap_or_default();
        if property(&shown, "LoadState") == Some("loaded") {
            return property(&shown, "Id").map(str::to_owned);
        }
    }
    None
}

async fn find_start(manager: &impl ServiceManager) -> DaemonStart {
    let Some(unit) = find_unit(manager).await else { return DaemonStart::default() };
    let arguments = ["show", "--property=ExecStart,Environment,WorkingDirectory", &unit];
    let shown = manager.run("systemctl", &arguments).await.unwrap_or_default();
    let value = |name| property(&shown, name).unwrap_or_default();
    DaemonStart::of_unit(value("ExecStart"), value("Environment"), value("WorkingDirectory"))
}

async fn has_failed(manager: &impl ServiceManager, unit: &str) -> bool {
    let shown = manager.run("systemctl", &["show", "--property=SubState", unit]).await;
    let shown = shown.unwrap_or_default();
    property(&shown, "SubState").is_some_and(|state| ["auto-restart", "failed"].contains(&state))
}

/// Finds a property in the output of `systemctl show`.
fn property<'a>(shown: &'a str, name: &str) -> Option<&'a str> {
    shown.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix('='))
}

#[cfg(test)]
mod tests {
    use std::{
        io::{self, Write},
        os::unix::net::UnixListener,
        path::PathBuf,
        sync::{Arc, Mutex},
    };

    use jaco_model::model::Timestamp;

    use super::*;
    use crate::cli::Format;

    /// A service manager with at most one unit.
    #[derive(Default)]
    struct FakeManager {
        /// Name of the unit, and another one under which it is found.
        unit: Option<[&'static str; 2]>,
        /// The socket on which the daemon listens once it is started. Without one, it fails.
        socket: Option<PathBuf>,
        /// True if the daemon has failed before.
        has_failed: bool,
        /// Further properties of the unit.
        properties: &'static str,
        daemon: Mutex<Option<UnixListener>>,
        calls: Mutex<Vec<String>>,
    }

    impl ServiceManager for FakeManager {
        async fn run(&self, program: &str, arguments: &[&str]) -> Result<String, String> {
            let found =
                self.unit.filter(|names| names.iter().any(|name| arguments.ends_with(&[*name])));
            match (program, arguments[0], found) {
                ("systemctl", "show", Some([id, _])) => {
                    let has_failed = self.has_failed || !self.calls.lock().unwrap().is_empty();
                    let state = if has_failed { "auto-restart" } else { "dead" };
                    let properties = self.properties;
                    return Ok(format!(
                        "Id={id}\nLoadState=loaded\nSubState={state}\n{properties}"
                    ));
                }
                ("systemctl", "show", None) => return Ok("LoadState=not-found".to_owned()),
                ("journalctl", ..) => return Ok("Error: jacod.yaml:1:1: no key".to_owned()),
                _ => {}
            }
            self.calls.lock().unwrap().push(arguments.join(" "));
            if let ("start" | "restart", Some(socket)) = (arguments[0], &self.socket) {
                *self.daemon.lock().unwrap() = Some(UnixListener::bind(socket).unwrap());
            }
            Ok(String::new())
        }
    }

    #[derive(Clone, Default)]
    struct Buffer(Arc<Mutex<Vec<u8>>>);

    impl Write for Buffer {
        fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }
        fn flush(&mut self) -> io::Result<()> {
            Ok(())
        }
    }

    /// Returns an output for root, and what is written to its standard error.
    fn output() -> (Output, Buffer) {
        let messages = Buffer::default();
        let out = Box::new(io::sink());
        let err = Box::new(messages.clone());
        let mut out = Output::to_writers(out, err, Format::Table, || Timestamp(0));
        out.is_root = true;
        (out, messages)
    }

    impl Buffer {
        fn text(&self) -> String {
            String::from_utf8(self.0.lock().unwrap().clone()).unwrap()
        }
    }

    const INSTALLED: Option<[&str; 2]> = Some(["jaco.service", "jacod.service"]);

    #[tokio::test]
    async fn a_daemon_that_does_not_run_is_started_once() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("jaco.sock");
        let manager =
            FakeManager { unit: INSTALLED, socket: Some(socket.clone()), ..FakeManager::default() };
        let (mut out, messages) = output();
        out.is_root = false;
        start_with(&manager, &socket, &out).await;
        assert!(
            messages.text().contains("run this command with sudo to start it"),
            "{}",
            messages.text()
        );
        out.is_root = true;
        start_with(&manager, &socket, &out).await;
        start_with(&manager, &socket, &out).await;
        assert_eq!(*manager.calls.lock().unwrap(), ["start --no-block jaco.service"]);
    }

    #[tokio::test]
    async fn a_daemon_that_has_failed_is_started_without_a_pause() {
        let dir = tempfile::tempdir().unwrap();
        let socket = dir.path().join("jaco.sock");
        let manager = FakeManager {
            unit: INSTALLED,
            socket: Some(socket.clone()),
            has_failed: true,
            ..FakeManager::default()
        };
        let (out, messages) = output();
        start_with(&manager, &socket, &out).await;
        assert_eq!(*manager.calls.lock().unwrap(), ["restart --no-block jaco.service"]);
        assert!(!messages.text().contains("warning"), "{}", messages.text());
    }

    #[tokio::test]
    async fn a_daemon_that_fails_tells_why() {
        let manager = FakeManager { unit: INSTALLED, ..FakeManager::default() };
        let (out, messages) = output();
        start_with(&manager, Path::new("/nonexistent/jaco.sock"), &out).await;
        let expected = "warning: jaco.service does not start: Error: jacod.yaml:1:1: no key\n";
        assert!(messages.text().ends_with(expected), "{}", messages.text());
    }

    #[tokio::test]
    async fn a_unit_is_enabled_by_the_name_of_its_file() {
        let earlier = Some(["jacod.service", "jaco.service"]);
        for (unit, expected) in
            [(INSTALLED, "enable jaco.service"), (earlier, "enable jacod.service")]
        {
            let manager = FakeManager { unit, ..FakeManager::default() };
            let (out, messages) = output();
            enable_with(&manager, &out).await;
            assert_eq!(*manager.calls.lock().unwrap(), [expected]);
            assert_eq!(messages.text(), "jacod will start at boot.\n");
        }
    }

    #[tokio::test]
    async fn a_unit_tells_which_configuration_the_daemon_has() {
        let properties = "ExecStart={ path=/usr/bin/jacod ; argv[]=/usr/bin/jacod -v ; pid=0 }\n\
                          Environment=JACO_CONFIG=/srv/jacod.yaml";
        let manager = FakeManager { unit: INSTALLED, properties, ..FakeManager::default() };
        let start = find_start(&manager).await;
        assert_eq!(start.arguments, ["-v"]);
        assert_eq!(start.named_config(), Some("/srv/jacod.yaml".into()));
        assert_eq!(find_start(&FakeManager::default()).await, DaemonStart::default());
    }

    #[tokio::test]
    async fn without_a_unit_nothing_is_started_or_enabled() {
        let manager = FakeManager::default();
        let (out, messages) = output();
        start_with(&manager, Path::new("/nonexistent/jaco.sock"), &out).await;
        assert_eq!(messages.text(), "");
        enable_with(&manager, &out).await;
        assert!(messages.text().starts_with("warning: systemd has no unit"), "{}", messages.text());
        assert!(manager.calls.lock().unwrap().is_empty());
    }
}
