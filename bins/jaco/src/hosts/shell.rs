//! Runs the steps of `steps.sh` on a host as root.
//!
//! The script and its arguments travel on standard input, so no secret appears in a process list,
//! and the user's login shell sees only a fixed command.

use std::{
    net::{IpAddr, SocketAddr},
    process::{Output as ProcessOutput, Stdio},
};

use base64::prelude::{BASE64_STANDARD, Engine as _};
use jaco_client::SshDestination;
use tempfile::TempDir;
use tokio::io::AsyncWriteExt as _;
use zeroize::Zeroizing;

use super::{HostFacts, StepReport, facts::HostAddresses};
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
    /// True if the user who has logged in is root.
    is_root: bool,
    /// The command that gives root privileges.
    prefix: &'static str,
    password: Option<Zeroizing<String>>,
}

impl RootShell {
    /// Logs in, and becomes root. If sudo needs a password, an empty one stands for the password of
    /// the `previous` host.
    pub(crate) async fn open(
        destination: &SshDestination,
        previous: Option<&Self>,
        out: &Output,
    ) -> Result<Self, Error> {
        let mut shell = Self::log_in(destination, out).await?;
        if !shell.is_root {
            shell.use_sudo(previous, out).await?;
        }
        Ok(shell)
    }

    /// Logs in without sudo, for the steps that need no privileges.
    pub(super) async fn log_in(destination: &SshDestination, out: &Output) -> Result<Self, Error> {
        // The usual directory of macOS is too long for the path of a socket.
        let control = TempDir::with_prefix_in("jaco-ssh", "/tmp").map_err(Error::Runtime)?;
        let destination = destination.clone();
        let mut shell = Self { destination, control, is_root: false, prefix: "", password: None };

        // A login shell may print a greeting first, even without a line break.
        shell.say("connecting", out);
        let login = shell.exchange("echo; id -u", &[]).await?;
        let printed = String::from_utf8_lossy(&login.stdout);
        let user = printed.lines().rev().find_map(|line| line.parse::<u32>().ok());
        if !login.status.success() || user.is_none() {
            return Err(shell.describe_failed_login(&login));
        }

        shell.is_root = user == Some(0);
        Ok(shell)
    }

    fn describe_failed_login(&self, login: &ProcessOutput) -> Error {
        let target = &self.destination;
        let hint = if login.status.code() == Some(SSH_FAILED) {
            format!(
                "check that `ssh {target}` works; choose a key in ~/.ssh/config, or with ssh-add"
            )
        } else {
            format!(
                "the host has accepted the login but runs no command: use the user that it names, \
                 or see what `ssh {target}` asks for"
            )
        };

        // Cloud images that disable root explain that on standard output. Only here may it be
        // shown: the output of a step can contain secrets.
        let printed = [&login.stderr[..], b"\n", &login.stdout[..]].concat();
        self.describe_failure("cannot log in", &printed, hint)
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
            return Err(self.describe_failure("cannot become root", &attempt.stderr, hint));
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

    pub(super) async fn list_addresses(&self, out: &Output) -> Result<HostAddresses, Error> {
        let report = self.run("listing its addresses", &["list_addresses"], &[], out).await?;
        Ok(HostAddresses::from_report(&report))
    }

    /// Returns the TCP ports to which the host fails to connect. A host that lacks the tools for the
    /// test reports none.
    pub(super) async fn list_unreachable(
        &self,
        activity: &str,
        targets: &[SocketAddr],
        out: &Output,
    ) -> Result<Vec<SocketAddr>, Error> {
        let to_word = |target: &SocketAddr| format!("{}/{}", target.ip(), target.port());
        let words: Vec<_> = targets.iter().map(to_word).collect();
        let mut call = vec!["probe"];
        call.extend(words.iter().map(String::as_str));

        let failed = self.run(activity, &call, &[], out).await?.list_words("unreachable");
        Ok(targets.iter().copied().filter(|target| failed.contains(&to_word(target))).collect())
    }

    /// Returns the name or address at which `ssh` connects to the host, as it stands before a port.
    /// Returns `None` if `ssh` goes through another host.
    pub(crate) async fn find_direct_host(&self) -> Option<String> {
        parse_direct_host(&self.destination.read_settings().await?)
    }

    /// Returns the destination as an operator types it.
    pub(super) fn describe_login(&self) -> String {
        self.destination.to_string().trim_start_matches("ssh://").to_owned()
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
        Err(self.describe_failure(&problem, &output.stderr, hint.to_owned()))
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
            // The user's own sessions may need the ports that their configuration forwards.
            "-oClearAllForwardings=yes",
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

    fn describe_failure(&self, problem: &str, printed: &[u8], hint: String) -> Error {
        let mut lines: Vec<_> = String::from_utf8_lossy(printed)
            .lines()
            .filter(|line| !line.is_empty())
            .map(str::to_owned)
            .collect();
        let reasons = lines.split_off(lines.len().saturating_sub(MAX_ERROR_LINES));
        Error::Host { message: format!("{}: {problem}", self.destination.host()), reasons, hint }
    }
}

/// Reads the output of `ssh -G`.
fn parse_direct_host(settings: &str) -> Option<String> {
    let find = |key: &str| {
        let mut pairs = settings.lines().filter_map(|line| line.split_once(' '));
        pairs.find(|(name, value)| *name == key && *value != "none").map(|(_, value)| value)
    };
    if find("proxyjump").is_some() || find("proxycommand").is_some() {
        return None;
    }

    let host = find("hostname")?;
    Some(if host.contains(':') { format!("[{host}]") } else { host.to_owned() })
}

impl Drop for RootShell {
    fn drop(&mut self) {
        // Otherwise the connection ends when it has been idle.
        let _ = self.destination.command(&["-Oexit", &self.control_option()]).as_std_mut().output();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_behind_a_proxy_has_no_direct_address() {
        for (settings, expected) in [
            ("host one\nhostname one.example", Some("one.example")),
            ("hostname 2001:db8::5\nproxycommand none", Some("[2001:db8::5]")),
            ("hostname 10.0.0.5\nproxyjump gate", None),
            ("hostname 10.0.0.5\nproxycommand tunnel %h %p", None),
        ] {
            assert_eq!(parse_direct_host(settings).as_deref(), expected, "{settings}");
        }
    }
}
