//! Parses the URLs that forges offer for cloning, and refuses all others.

use jaco_https::reqwest::Url;
use percent_encoding::percent_decode_str;

use crate::GitError;

const MAX_URL_BYTES: usize = 2_000;
const UNSUPPORTED: GitError =
    GitError::Url("must look like https://host/owner/name.git or git@host:owner/name.git");

/// The transport to a Git server.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum GitScheme {
    /// HTTPS.
    Https,
    /// Plain HTTP.
    Http,
    /// SSH.
    Ssh,
}

/// The URL of a repository, without a password.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct GitUrl {
    text: String,
    scheme: GitScheme,
    parts: Url,
}

/// The credentials that an HTTP URL has contained. They may be empty.
#[derive(Default)]
pub struct UrlCredentials {
    /// The user, or a token.
    pub username: String,
    /// The password.
    pub password: String,
}

impl GitUrl {
    /// Parses a URL, and separates its credentials.
    ///
    /// # Errors
    /// [`GitError::Url`], also for local paths and for transports that run commands.
    pub fn parse(text: &str) -> Result<(Self, UrlCredentials), GitError> {
        let text = text.trim();
        let is_odd = |c: char| c.is_whitespace() || c.is_control() || "\"\\?#".contains(c);
        if text.len() > MAX_URL_BYTES || text.contains(is_odd) {
            return Err(UNSUPPORTED);
        }

        // The path of `user@host:path` is relative, so that form cannot be rewritten for git.
        let is_short = !text.contains("://");
        let parsed = match text.split_once(':') {
            _ if !is_short => Url::parse(text),
            Some((host, path)) if !host.contains('/') && !path.starts_with([':', '-']) => {
                Url::parse(&format!("ssh://{host}/{path}"))
            }
            _ => return Err(UNSUPPORTED),
        };
        let mut parts = parsed.map_err(|_| UNSUPPORTED)?;
        let scheme = match parts.scheme() {
            "https" => GitScheme::Https,
            "http" => GitScheme::Http,
            "ssh" => GitScheme::Ssh,
            _ => return Err(UNSUPPORTED),
        };
        let is_option = |word: &str| word.starts_with('-') || word.contains('%');
        if parts.host_str().is_none_or(is_option) {
            return Err(UNSUPPORTED);
        }

        let mut credentials = UrlCredentials::default();
        if scheme != GitScheme::Ssh {
            let decode = |text| percent_decode_str(text).decode_utf8_lossy().into_owned();
            credentials.username = decode(parts.username());
            credentials.password = decode(parts.password().unwrap_or_default());
            parts.set_username("").and(parts.set_password(None)).map_err(|()| UNSUPPORTED)?;
        } else if parts.password().is_some()
            || parts.username().is_empty()
            || is_option(parts.username())
        {
            return Err(UNSUPPORTED);
        }

        let text = if is_short { text.to_owned() } else { parts.to_string() };
        Ok((Self { text, scheme, parts }, credentials))
    }

    /// Returns the URL for git.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Returns its transport.
    #[must_use]
    pub const fn scheme(&self) -> GitScheme {
        self.scheme
    }

    /// Returns the server's name or address.
    #[must_use]
    pub fn host(&self) -> &str {
        self.parts.host_str().unwrap_or_default()
    }

    /// Returns the server's port.
    #[must_use]
    pub fn port(&self) -> u16 {
        self.parts.port_or_known_default().unwrap_or(22)
    }

    /// Returns the server's web address. For SSH, it is a guess.
    pub(crate) fn origin(&self) -> String {
        match self.scheme {
            GitScheme::Ssh => format!("https://{}", self.host()),
            GitScheme::Https | GitScheme::Http => self.parts.origin().ascii_serialization(),
        }
    }

    /// Returns the path without `.git`, such as `owner/name`.
    pub(crate) fn project(&self) -> &str {
        self.parts.path().trim_matches('/').trim_end_matches(".git").trim_end_matches('/')
    }

    /// Returns the name of the directory that `git clone` would create.
    #[must_use]
    pub fn directory_name(&self) -> &str {
        let last = self.project().rsplit('/').next();
        last.filter(|name| !name.trim_matches('.').is_empty()).unwrap_or("app")
    }
}
