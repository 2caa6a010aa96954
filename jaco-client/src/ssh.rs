//! Reaches hosts through the system's `ssh`, so that the user's keys, jump hosts and known hosts apply.

use std::{
    fmt,
    net::{Ipv4Addr, SocketAddr},
    process::Stdio,
    str::FromStr,
};

use tokio::process::Command;

const DEFAULT_API: SocketAddr = SocketAddr::new(std::net::IpAddr::V4(Ipv4Addr::LOCALHOST), 7000);

/// A host that `ssh` can reach: `[ssh://][user@]host[:port][/api]`.
///
/// `api` is the address of the daemon as seen from the host, by default `127.0.0.1:7000`. The text form is a valid
/// [server](crate::Builder::server).
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct SshDestination {
    user: Option<String>,
    host: String,
    port: Option<u16>,
    pub(crate) api: SocketAddr,
}

/// A text that is not an [`SshDestination`].
#[derive(Debug, thiserror::Error)]
#[error("expected [user@]host[:port], with an IPv6 address in brackets")]
pub struct InvalidSshDestination;

impl SshDestination {
    /// Returns the destination of a server that begins with `ssh://`.
    #[must_use]
    pub fn from_server(server: &str) -> Option<Self> {
        strip_scheme(server)?.parse().ok()
    }

    /// Returns the host name or address.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Sets the address of the daemon.
    #[must_use]
    pub fn with_api(self, api: SocketAddr) -> Self {
        Self { api, ..self }
    }

    /// Returns an `ssh` command for this host. Arguments that you add are run there.
    #[must_use]
    pub fn command(&self, options: &[&str]) -> Command {
        let mut command = Command::new("ssh");
        command
            .args(["-T", "-oConnectTimeout=15", "-oServerAliveInterval=10", "-oRemoteCommand=none"])
            .args(options);
        command
            .args(self.user.iter().map(|user| format!("-l{user}")))
            .args(self.port.map(|port| format!("-p{port}")));
        command.args(["--", self.host.trim_matches(['[', ']'])]).kill_on_drop(true);
        command
    }

    /// Returns the settings that `ssh` would use for this host, as `ssh -G` prints them, or `None`
    /// if that fails. Only `jaco` needs it.
    #[doc(hidden)]
    pub async fn read_settings(&self) -> Option<String> {
        let output = self.command(&["-G"]).stdin(Stdio::null()).output().await.ok()?;
        if !output.status.success() {
            return None;
        }
        Some(String::from_utf8_lossy(&output.stdout).into_owned())
    }
}

fn strip_scheme(text: &str) -> Option<&str> {
    text.split_once("://")
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("ssh"))
        .map(|(_, rest)| rest)
}

/// Returns whether a name is harmless as an argument, and in the shell that runs a `ProxyCommand`.
fn is_plain(name: &str) -> bool {
    !name.is_empty()
        && !name.starts_with('-')
        && name.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"._-@".contains(&byte))
}

impl FromStr for SshDestination {
    type Err = InvalidSshDestination;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let text = strip_scheme(text).unwrap_or(text);
        let (login, api) = text.split_once('/').unwrap_or((text, ""));
        let api = if api.is_empty() {
            DEFAULT_API
        } else {
            api.parse().map_err(|_| InvalidSshDestination)?
        };
        let (user, address) =
            login.rsplit_once('@').map_or((None, login), |(user, address)| (Some(user), address));
        let (host, port) = match address.rsplit_once(':').filter(|_| !address.ends_with(']')) {
            Some((host, port)) => (host, Some(port.parse().map_err(|_| InvalidSshDestination)?)),
            None => (address, None),
        };
        let is_host = is_plain(host) || format!("{host}:22").parse::<SocketAddr>().is_ok();
        let is_valid = is_host && user.is_none_or(is_plain) && port != Some(0);
        is_valid
            .then(|| Self { user: user.map(str::to_owned), host: host.to_owned(), port, api })
            .ok_or(InvalidSshDestination)
    }
}

impl fmt::Display for SshDestination {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let user = self.user.as_ref().map(|user| format!("{user}@"));
        write!(f, "ssh://{}{}", user.unwrap_or_default(), self.host)?;
        if let Some(port) = &self.port {
            write!(f, ":{port}")?;
        }
        if self.api == DEFAULT_API { Ok(()) } else { write!(f, "/{}", self.api) }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_survives_its_text_form() {
        for text in
            ["my_alias", "ann@corp@a.example:2222", "root@[2001:db8::1]", "[::1]:22/10.0.0.5:7100"]
        {
            let destination: SshDestination = text.parse().unwrap();
            assert_eq!(destination.to_string(), format!("ssh://{text}"));
            assert_eq!(SshDestination::from_server(&format!("SSH://{text}")), Some(destination));
        }
    }

    #[test]
    fn nothing_becomes_an_option_or_a_command() {
        for text in [
            "",
            "-oProxyCommand=x",
            "-l@a",
            "a;b",
            "$(x)@a",
            "a b",
            "@a",
            "a@",
            "a:0",
            "a:x",
            "::1",
            "a/b",
            "https://a",
        ] {
            assert!(text.parse::<SshDestination>().is_err(), "{text}");
        }
    }
}
