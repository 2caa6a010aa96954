//! Reads and writes `contexts.yaml` in the user's configuration directory. Only the owner may read the file
//! because it contains tokens.

use std::{collections::BTreeMap, fmt, io, path::PathBuf};

use super::{
    Environment,
    yaml::{self, InvalidContexts},
};
use crate::local_file::{FileError, read_text, write_private};

/// The reason why a saved context cannot be used.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ContextError {
    /// The context does not exist.
    #[error("there is no context {name:?}")]
    Unknown {
        /// Its name.
        name: String,
    },
    /// The context has no servers.
    #[error("the context {name:?} has no servers")]
    NoServers {
        /// Its name.
        name: String,
    },
    /// The file with the contexts cannot be read or written.
    #[error("{path}: {source}", path = path.display())]
    File {
        /// The file.
        path: PathBuf,
        /// The problem with it.
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// The directory of the file is unknown.
    #[error("neither XDG_CONFIG_HOME nor HOME is set")]
    NoHome,
}

/// A saved cluster and how to connect to it.
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct Context {
    /// The addresses of nodes, `host:port`, in the order in which they are tried.
    pub servers: Vec<String>,
    /// The operator token.
    pub token: String,
    /// The file with the CA certificate to trust.
    pub ca_cert: Option<PathBuf>,
    /// The fingerprint of the CA to trust.
    pub ca_fingerprint: Option<String>,
}

impl fmt::Debug for Context {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Context").field("servers", &self.servers).finish_non_exhaustive()
    }
}

impl Context {
    /// Creates a context without a CA.
    #[must_use]
    pub fn new<S: Into<String>>(
        servers: impl IntoIterator<Item = S>,
        token: impl Into<String>,
    ) -> Self {
        let servers = servers.into_iter().map(Into::into).collect();
        Self { servers, token: token.into(), ca_cert: None, ca_fingerprint: None }
    }
}

/// All saved clusters of a user.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Contexts {
    /// The context that is used by default.
    pub current: Option<String>,
    /// The contexts by name.
    pub contexts: BTreeMap<String, Context>,
}

impl Contexts {
    /// Returns the path of the file with the contexts.
    ///
    /// # Errors
    /// [`ContextError::NoHome`].
    pub fn path(env: &Environment) -> Result<PathBuf, ContextError> {
        env.filled("XDG_CONFIG_HOME")
            .map(PathBuf::from)
            .or_else(|| env.filled("HOME").map(|home| PathBuf::from(home).join(".config")))
            .map(|config| config.join("jaco/contexts.yaml"))
            .ok_or(ContextError::NoHome)
    }

    /// Reads the file with the contexts. A missing file means no contexts.
    ///
    /// # Errors
    /// [`ContextError::File`], [`ContextError::NoHome`].
    pub fn load(env: &Environment) -> Result<Self, ContextError> {
        let path = Self::path(env)?;
        let bad = |source| ContextError::File { path: path.clone(), source };
        match read_text(&path) {
            Ok(text) => Self::parse(&text).map_err(|e| bad(Box::new(e))),
            Err(FileError::Read { source }) if source.kind() == io::ErrorKind::NotFound => {
                Ok(Self::default())
            }
            Err(e) => Err(bad(Box::new(e))),
        }
    }

    /// Works like [`Contexts::load`], but a missing home directory means no contexts.
    pub(super) fn load_if_there(env: &Environment) -> Result<Self, ContextError> {
        match Self::load(env) {
            Err(ContextError::NoHome) => Ok(Self::default()),
            other => other,
        }
    }

    /// Parses the file. Errors never quote its text because it contains tokens.
    ///
    /// # Errors
    /// When the text is not valid.
    #[doc(hidden)]
    pub fn parse(text: &str) -> Result<Self, InvalidContexts> {
        yaml::parse(text)
    }

    /// Returns the text of the file.
    ///
    /// # Errors
    /// When the path of a certificate is not UTF-8.
    #[doc(hidden)]
    pub fn to_text(&self) -> Result<String, InvalidContexts> {
        yaml::write(self)
    }

    /// Replaces the file. Only its owner can read it.
    ///
    /// # Errors
    /// [`ContextError::File`], [`ContextError::NoHome`].
    pub fn store(&self, env: &Environment) -> Result<(), ContextError> {
        let path = Self::path(env)?;
        let bad = |source| ContextError::File { path: path.clone(), source };
        let text = self.to_text().map_err(|e| bad(Box::new(e)))?;
        write_private(&path, &text).map_err(|e| bad(Box::new(e)))
    }

    /// Removes a context from the list and returns it.
    ///
    /// # Errors
    /// [`ContextError::Unknown`].
    pub fn take(&mut self, name: &str) -> Result<Context, ContextError> {
        self.contexts.remove(name).ok_or_else(|| ContextError::Unknown { name: name.to_owned() })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_is_stored_is_read_back_and_private() {
        use std::os::unix::fs::PermissionsExt as _;
        let home = tempfile::tempdir().unwrap();
        let env = Environment::new([("HOME", home.path().to_str().unwrap())], "/nonexistent");
        // YAML could take these tokens for numbers.
        for token in ["1".repeat(64), format!("{}e9", "1".repeat(62)), "ab".repeat(32)] {
            let mut context = Context::new(["10.0.0.1:7000", "[::1]:7000"], token);
            context.ca_fingerprint = Some(format!("sha256:{}", "0".repeat(64)));
            let contexts = BTreeMap::from([("prod".to_owned(), context)]);
            let all = Contexts { current: Some("prod".into()), contexts };
            all.store(&env).unwrap();
            assert_eq!(Contexts::load(&env).unwrap(), all);
        }
        let path = Contexts::path(&env).unwrap();
        assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
        assert_eq!(std::fs::read_dir(path.parent().unwrap()).unwrap().count(), 1, "no draft stays");
    }

    #[test]
    fn a_file_that_was_written_by_hand_is_understood() {
        let text = "\
# My clusters
current: ~
contexts:
  prod:
    servers: &nodes
      - 10.0.0.1:7000
      - '[::1]:7000'
    token: &token 0012
    ca_cert: /etc/jaco/ca.crt
  'a b': {servers: [], ca_fingerprint: null, token: *token }
";
        let all = Contexts::parse(text).unwrap();
        let mut prod = Context::new(["10.0.0.1:7000", "[::1]:7000"], "0012");
        prod.ca_cert = Some("/etc/jaco/ca.crt".into());
        let other = Context::new([""; 0], "0012");
        let contexts = BTreeMap::from([("prod".to_owned(), prod), ("a b".to_owned(), other)]);
        assert_eq!(all, Contexts { current: None, contexts });
        assert_eq!(Contexts::parse(&all.to_text().unwrap()).unwrap(), all);
        assert_eq!(Contexts::parse("").unwrap(), Contexts::default());
    }

    #[test]
    fn every_name_and_token_is_read_back() {
        let odd = ["", "~", "null", "<<", "true", "0x1f", " a", "a: #b", "a\n b\n", "'\"\\"];
        let unprintable = ["\0", "\u{85}", "\u{2028}", "\u{feff}a", "\u{fffe}", "a\rb"];
        let long = ["a".repeat(2000), "a b ".repeat(500)];
        for text in odd.into_iter().chain(unprintable).map(str::to_owned).chain(long) {
            let contexts = BTreeMap::from([(text.clone(), Context::new([&text], &text))]);
            let all = Contexts { current: Some(text), contexts };

            let written = all.to_text().unwrap();

            assert_eq!(Contexts::parse(&written), Ok(all), "{written}");
        }
    }

    #[test]
    fn a_broken_file_is_refused_with_its_line_and_without_quoting_it() {
        let token = "ab".repeat(32);
        for broken in [
            format!("contexts:\n  a: {{token: {token}"),
            format!("{token}: {token}"),
            format!("current: a\ncontexts: {token}"),
            format!("contexts:\n  a: {{token: {token}}}"),
            format!("contexts:\n  a: {{servers: {token}, token: {token}}}"),
        ] {
            let error = Contexts::parse(&broken).unwrap_err().to_string();
            assert!(error.starts_with("line ") && !error.contains(&token), "{error}");
        }
    }
}
