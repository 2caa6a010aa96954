//! Runs the steps of `steps.sh` on a host as root.
//!
//! The script and its arguments travel on standard input, so no secret appears in a process list,
//! and the user's login shell sees only a fixed command.

use std::{
    net::IpAddr,
    process::{Output as ProcessOutput, Stdio},
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jaco_client::SshDestination;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use zeroize::Zeroizing;

use super::{HostFacts, StepReport};
use crate::{args::secret::read_secret, error::Error, output::Output};

const STEPS: &str = include_str!("steps.sh");
/// Skips a password that sudo has not asked for, runs the next line, and leaves the rest of the
/// input to it.
const LOADER: &str = concat!(
    r#"sh -c 'while read -r s && [ -n "$s" ]; do :; done; "#,
    r#"read -r s && eval "$(printf %s "$s" | base64 -d)"'"#,
);
const SUDO: &str = "sudo -S -p ''";
/// The exit code for errors of `ssh` itself.
const SSH_FAILED: i32 = 255;
const MAX_ERROR_LINES: usize = 15;

/// A connection to a host. All steps share one login.
pub(crate) struct RootShell {
    pub(crate) destination: SshDestination,
    control: TempDir,
    /// The command that gives root privileges.
    prefix: &'static str,
    password: Option<Zeroizing<String>>,
}

impl RootShell {
    /// Logs in. If sudo needs a password, an empty one stands for the password of the `previous`
    /// host.
    pub(crate) async fn open(
        destination: &SshDestination,
        previous: Option<&Self>,
        out: &Output,
    ) -> Result<Self, Error> {
        // The usual directory of macOS is too long for the path of a socket.
        let control = TempDir::with_prefix_in("jaco-ssh", "/tmp").map_err(Error::Runtime)?;
        let mut shell =
            Self { destination: destination.clone(), control, prefix: "", password: None };

        shell.say("connecting", out);
        let user = shell.exchange("id -u", &[]).await?;
        if !user.status.success() {
            let hint = format!(
                "check that `ssh {destination}` works; \
         choose a key in ~/.ssh/config, or with ssh-add"
            );
            return Err(shell.describe_failure("cannot log in", &user, hint));
        }

        // A login shell may print a greeting first.
        let is_root = String::from_utf8_lossy(&user.stdout).lines().last() == Some("0");
        if !is_root {
            shell.use_sudo(previous, out).await?;
        }
        Ok(shell)
    }

    /// Checks that sudo works, and asks for its password if it needs one.
    async fn use_sudo(&mut self, previous: Option<&Self>, out: &Output) -> Result<(), Error> {
        self.prefix = SUDO;

        let mut attempt = self.exchange("env LC_ALL=C sudo -n sh -c true", &[]).await?;
        let needs_password = !attempt.status.success()
            && String::from_utf8_lossy(&attempt.stderr).contains(" is required");
        if needs_password {
            let password = match read_secret("password for sudo", out) {
                Ok(password) => password,
                Err(error) => previous.and_then(|shell| shell.password.clone()).ok_or(error)?,
            };
            // With more input, sudo would try each line as a password and lock the account.
            let input = [password.as_bytes(), b"\n"];
            attempt = self.exchange(&format!("{SUDO} sh -c true"), &input).await?;
            self.password = Some(password);
        }

        if !attempt.status.success() {
            let hint = "log in as root, or as a user who may use sudo".to_owned();
            return Err(self.describe_failure("cannot become root", &attempt, hint));
        }
        Ok(())
    }

    /// Examines the host without changing it. `peer` is a node that the host must reach.
    pub(crate) async fn inspect(
        &self,
        peer: Option<IpAddr>,
        out: &Output,
    ) -> Result<HostFacts, Error> {
        let peer = peer.map(|address| address.to_string()).unwrap_or_default();
        let report = self.run("checking the host", &["inspect", &peer], &[], out).await?;
        Ok(HostFacts::from_report(&report))
    }

    /// Prints progress.
    pub(crate) fn say(&self, text: &str, out: &Output) {
        out.say(&format!("{}: {text}", self.destination.host()));
    }

    /// Returns an error about this host.
    pub(crate) fn refuse(&self, problem: &str, hint: impl Into<String>) -> Error {
        Error::refused(format!("{}: {problem}", self.destination.host()), hint)
    }

    /// Shows `activity`, calls a function of the script, and returns what it has reported.
    pub(crate) async fn run(
        &self,
        activity: &str,
        call: &[&str],
        input: &[u8],
        out: &Output,
    ) -> Result<StepReport, Error> {
        self.say(activity, out);

        let call = shlex::try_join(call.iter().copied())
            .map_err(|error| self.refuse(&error.to_string(), "check the arguments"))?;
        let script =
            Zeroizing::new(format!("\n{}\n", BASE64_STANDARD.encode(format!("{STEPS}\n{call}"))));

        let mut parts: Vec<&[u8]> = Vec::new();
        if let Some(password) = &self.password {
            parts.push(password.as_bytes());
            parts.push(b"\n");
        }
        parts.push(script.as_bytes());
        parts.push(input);

        let output = self.exchange(&format!("{} {LOADER}", self.prefix), &parts).await?;
        let (problem, hint) = match output.status.code() {
            Some(0) => return Ok(StepReport::parse(&String::from_utf8_lossy(&output.stdout))),
            Some(SSH_FAILED) | None => (
                format!("the connection was lost while {activity}"),
                "run the command again to continue",
            ),
            Some(_) => (
                format!("{activity} failed"),
                "fix the cause, and run the command again to continue",
            ),
        };
        Err(self.describe_failure(&problem, &output, hint.to_owned()))
    }

    fn control_option(&self) -> String {
        format!("-oControlPath={}/socket", self.control.path().display())
    }

    /// Runs a command on the host with this standard input, over the shared connection.
    async fn exchange(&self, line: &str, input: &[&[u8]]) -> Result<ProcessOutput, Error> {
        let not_run =
            |error| self.refuse(&format!("cannot run ssh: {error}"), "install the OpenSSH client");
        let mut command = self.destination.command(&[
            "-oControlMaster=auto",
            "-oControlPersist=5m",
            &self.control_option(),
        ]);
        let mut child = command
            .arg(line)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::piped())
            .spawn()
            .map_err(not_run)?;

        let mut stdin = child.stdin.take().expect("it is a pipe");
        let write = async move {
            for part in input {
                // The exit status explains why the input was not read.
                let _ = stdin.write_all(part).await;
            }
        };
        // The output is read meanwhile, because a full pipe would block the command.
        let ((), output) = tokio::join!(write, child.wait_with_output());
        output.map_err(not_run)
    }

    fn describe_failure(&self, problem: &str, output: &ProcessOutput, hint: String) -> Error {
        let mut lines: Vec<_> = String::from_utf8_lossy(&output.stderr)
            .lines()
            .filter(|line| !line.is_empty())
            .map(str::to_owned)
            .collect();
        let reasons = lines.split_off(lines.len().saturating_sub(MAX_ERROR_LINES));
        Error::Host { message: format!("{}: {problem}", self.destination.host()), reasons, hint }
    }
}

impl Drop for RootShell {
    fn drop(&mut self) {
        // Otherwise the connection ends when it has been idle.
        let _ = self.destination.command(&["-Oexit", &self.control_option()]).as_std_mut().output();
    }
}
