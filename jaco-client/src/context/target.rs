//! Decides which cluster to connect to. Reads the saved contexts and the CA certificate, and makes no connection.

use std::{
    fmt, fs,
    path::{Path, PathBuf},
};

use super::{Context, ContextError, Contexts, Environment};
use crate::{Error, Trust};

/// Choices that have precedence over the environment and the saved contexts.
///
/// ```no_run
/// # async fn example() -> Result<(), jaco_client::Error> {
/// use jaco_client::{
///     Client,
///     context::{DialOptions, DialTarget, Environment},
/// };
///
/// let mut options = DialOptions::default();
/// options.context = Some("staging".to_owned());
/// let target = DialTarget::resolve(&options, &Environment::from_process())?;
/// let client = Client::builder().target(target).connect().await?;
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default)]
#[non_exhaustive]
pub struct DialOptions {
    /// Addresses of nodes, `host:port`, in the order in which they are tried.
    pub servers: Vec<String>,
    /// The socket of a local daemon. Ignored if there are servers.
    pub socket: Option<PathBuf>,
    /// The name of a saved context. Ignored if there are servers or a socket.
    pub context: Option<String>,
    /// The operator token.
    pub token: Option<String>,
    /// The file with the CA certificate to trust.
    pub ca_cert: Option<PathBuf>,
    /// The fingerprint of the CA to trust. Ignored if there is a certificate.
    pub ca_fingerprint: Option<String>,
}

impl fmt::Debug for DialOptions {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("DialOptions")
            .field("servers", &self.servers)
            .field("socket", &self.socket)
            .field("context", &self.context)
            .finish_non_exhaustive()
    }
}

/// The cluster to connect to, for [`Builder::target`](crate::Builder::target).
#[derive(Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum DialTarget {
    /// The socket of a local daemon.
    Socket(PathBuf),
    /// One or more nodes over TLS.
    Remote {
        /// Their addresses, `host:port`, in the order in which they are tried.
        servers: Vec<String>,
        /// The operator token.
        token: String,
        /// How the nodes prove their identity. `None` if nothing is configured: then a client must not connect unless its
        /// user accepts [`Trust::Unverified`].
        trust: Option<Trust>,
    },
}

impl fmt::Debug for DialTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Socket(path) => f.debug_tuple("Socket").field(path).finish(),
            Self::Remote { servers, trust, .. } => {
                f.debug_tuple("Remote").field(servers).field(trust).finish()
            }
        }
    }
}

impl DialTarget {
    /// Decides which cluster to connect to: the first of `options`, the environment, the current context and the local
    /// socket that names one. The token and the CA are decided in the same order, each on its own.
    ///
    /// # Errors
    /// [`Error::TokenMissing`] when a node is named without a token, [`Error::CaFile`] when a named CA certificate cannot be
    /// read, [`Error::Context`] when a context does not exist or has no servers.
    pub fn resolve(options: &DialOptions, env: &Environment) -> Result<Self, Error> {
        Ok(Self::resolve_with_context(options, env)?.0)
    }

    /// Does the same as [`Self::resolve`], and also returns the name of the saved context, if one is used.
    ///
    /// # Errors
    /// As [`Self::resolve`].
    pub fn resolve_with_context(
        options: &DialOptions,
        env: &Environment,
    ) -> Result<(Self, Option<String>), Error> {
        if !options.servers.is_empty() {
            return Ok((remote(options.servers.clone(), None, options, env)?, None));
        }
        if let Some(socket) = &options.socket {
            return Ok((Self::Socket(socket.clone()), None));
        }
        if let Some(name) = &options.context {
            return Ok((
                resolve_saved(Contexts::load(env)?, name, options, env)?,
                Some(name.clone()),
            ));
        }
        if let Some(servers) = env.filled("JACO_SERVER") {
            let servers = servers.split(',').map(|s| s.trim().to_owned()).collect();
            return Ok((remote(servers, None, options, env)?, None));
        }
        if let Some(socket) = env.filled("JACO_SOCKET") {
            return Ok((Self::Socket(socket.into()), None));
        }
        let contexts = Contexts::load_if_there(env)?;
        match env.filled("JACO_CONTEXT").or_else(|| contexts.current.clone()) {
            Some(name) => Ok((resolve_saved(contexts, &name, options, env)?, Some(name))),
            None => Ok((Self::Socket(env.daemon().unix_socket.clone()), None)),
        }
    }
}

fn resolve_saved(
    mut contexts: Contexts,
    name: &str,
    options: &DialOptions,
    env: &Environment,
) -> Result<DialTarget, Error> {
    let context = contexts.take(name)?;
    // A client without servers connects to the local daemon, which may belong to another cluster.
    if context.servers.is_empty() {
        return Err(ContextError::NoServers { name: name.to_owned() }.into());
    }
    remote(context.servers.clone(), Some(&context), options, env)
}

fn remote(
    servers: Vec<String>,
    context: Option<&Context>,
    options: &DialOptions,
    env: &Environment,
) -> Result<DialTarget, Error> {
    let token = options
        .token
        .clone()
        .or_else(|| env.filled("JACO_TOKEN"))
        .or_else(|| context.map(|c| c.token.clone()))
        .ok_or(Error::TokenMissing)?;
    Ok(DialTarget::Remote { servers, token, trust: find_trust(context, options, env)? })
}

fn find_trust(
    context: Option<&Context>,
    options: &DialOptions,
    env: &Environment,
) -> Result<Option<Trust>, Error> {
    if let Some(path) = &options.ca_cert {
        return read_ca(path);
    }
    if let Some(fingerprint) = &options.ca_fingerprint {
        return Ok(Some(Trust::Fingerprint(fingerprint.clone())));
    }
    if let Some(path) = env.filled("JACO_CA_CERT") {
        return read_ca(Path::new(&path));
    }
    if let Some(fingerprint) = env.filled("JACO_CA_FINGERPRINT") {
        return Ok(Some(Trust::Fingerprint(fingerprint)));
    }
    if let Some(context) = context {
        if let Some(path) = &context.ca_cert {
            return read_ca(path);
        }
        if let Some(fingerprint) = &context.ca_fingerprint {
            return Ok(Some(Trust::Fingerprint(fingerprint.clone())));
        }
    }
    Ok(env.default_ca().map(|path| Trust::CaFile(path.to_owned())))
}

fn read_ca(path: &Path) -> Result<Option<Trust>, Error> {
    match fs::read_to_string(path) {
        Ok(pem) => Ok(Some(Trust::CaPem(pem))),
        Err(source) => Err(Error::CaFile { path: path.to_owned(), source }),
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;
    use crate::{DEFAULT_SOCKET, context::DaemonPaths};

    const TOKENS: [&str; 3] = ["option-token", "env-token", "context-token"];

    struct TestHome {
        home: tempfile::TempDir,
        vars: Vec<(String, String)>,
    }

    impl TestHome {
        /// Creates a home directory with the current context `prod` and another context, `test`.
        fn with_contexts() -> Self {
            let home = Self::without_contexts();
            let context = |server: &str| {
                let mut context = Context::new([server], TOKENS[2]);
                context.ca_fingerprint = Some("context-fingerprint".into());
                context
            };
            let contexts = BTreeMap::from([
                ("prod".to_owned(), context("prod:7000")),
                ("test".to_owned(), context("test:7000")),
            ]);
            let all = Contexts { current: Some("prod".into()), contexts };
            all.store(&home.env()).unwrap();
            home
        }

        fn without_contexts() -> Self {
            let home = tempfile::tempdir().unwrap();
            let vars = vec![("HOME".to_owned(), home.path().display().to_string())];
            Self { home, vars }
        }

        fn set(mut self, vars: &[(&str, &str)]) -> Self {
            self.vars.extend(vars.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
            self
        }

        fn env(&self) -> Environment {
            Environment::new(self.vars.clone(), self.home.path().join("ca.crt"))
        }

        fn file(&self, name: &str) -> PathBuf {
            let path = self.home.path().join(name);
            fs::write(&path, name).unwrap();
            path
        }
    }

    /// Returns the server and token, or the socket.
    fn resolved(options: &DialOptions, home: &TestHome) -> (String, String) {
        match DialTarget::resolve(options, &home.env()).unwrap() {
            DialTarget::Socket(path) => (path.display().to_string(), String::new()),
            DialTarget::Remote { servers, token, .. } => (servers.join(","), token),
        }
    }

    fn pair(server: &str, token: &str) -> (String, String) {
        (server.to_owned(), token.to_owned())
    }

    fn with_server() -> DialOptions {
        DialOptions { servers: vec!["option:7000".into()], ..DialOptions::default() }
    }

    #[test]
    fn the_socket_is_dialled_when_nothing_is_said() {
        let home = TestHome::without_contexts();
        let none = DialOptions::default();
        assert_eq!(resolved(&none, &home), pair(DEFAULT_SOCKET, ""));
        let home = home.set(&[("JACO_SERVER", ""), ("JACO_SOCKET", ""), ("JACO_CONTEXT", "")]);
        assert_eq!(resolved(&none, &home), pair(DEFAULT_SOCKET, ""));
    }

    #[test]
    fn a_daemon_with_other_places_is_found() {
        let home = TestHome::without_contexts();
        let data_dir = home.home.path().to_owned();
        let unix_socket = PathBuf::from("/srv/jaco.sock");
        let env =
            home.env().with_daemon(DaemonPaths { data_dir, unix_socket: unix_socket.clone() });
        let found = DialTarget::resolve(&DialOptions::default(), &env).unwrap();
        assert_eq!(found, DialTarget::Socket(unix_socket));
        fs::create_dir(home.home.path().join("node")).unwrap();
        let ca = home.file("node/ca.crt");
        let with_token = DialOptions { token: Some(TOKENS[0].into()), ..with_server() };
        let found = DialTarget::resolve(&with_token, &env).unwrap();
        let DialTarget::Remote { trust, .. } = found else { panic!("a socket") };
        assert_eq!(trust, Some(Trust::CaFile(ca)));
    }

    #[test]
    fn options_beat_environment_beats_contexts() {
        let none = DialOptions::default();
        let home = TestHome::with_contexts();
        assert_eq!(resolved(&none, &home), pair("prod:7000", TOKENS[2]));
        let home = home.set(&[("JACO_CONTEXT", "test")]);
        assert_eq!(resolved(&none, &home), pair("test:7000", TOKENS[2]));
        let home = home.set(&[("JACO_SOCKET", "/env.sock")]);
        assert_eq!(resolved(&none, &home), pair("/env.sock", ""));
        let home = home.set(&[("JACO_SERVER", "env:7000, env2:7000"), ("JACO_TOKEN", TOKENS[1])]);
        assert_eq!(resolved(&none, &home), pair("env:7000,env2:7000", TOKENS[1]));
        let named = DialOptions { context: Some("prod".into()), ..DialOptions::default() };
        assert_eq!(resolved(&named, &home), pair("prod:7000", TOKENS[1]));
        let socket = DialOptions { socket: Some("/option.sock".into()), ..DialOptions::default() };
        assert_eq!(resolved(&socket, &home), pair("/option.sock", ""));
        let both = DialOptions { token: Some(TOKENS[0].into()), ..with_server() };
        assert_eq!(resolved(&both, &home), pair("option:7000", TOKENS[0]));
        assert_eq!(resolved(&with_server(), &home), pair("option:7000", TOKENS[1]));
    }

    #[test]
    fn a_server_without_a_token_is_refused() {
        let env = TestHome::with_contexts().env();
        let error = DialTarget::resolve(&with_server(), &env).unwrap_err();
        assert!(matches!(error, Error::TokenMissing), "{error:?}");
    }

    #[test]
    fn an_unknown_context_is_refused() {
        let home = TestHome::without_contexts().set(&[("JACO_CONTEXT", "prod")]);
        let error = DialTarget::resolve(&DialOptions::default(), &home.env()).unwrap_err();
        assert!(matches!(error, Error::Context(ContextError::Unknown { .. })), "{error:?}");
    }

    #[test]
    fn a_context_without_servers_does_not_lead_to_the_local_daemon() {
        let home = TestHome::without_contexts();
        let mut all = Contexts::default();
        all.contexts.insert("prod".to_owned(), Context::new([""; 0], TOKENS[2]));
        all.current = Some("prod".to_owned());
        all.store(&home.env()).unwrap();
        let named = DialOptions { context: Some("prod".into()), ..DialOptions::default() };
        for options in [DialOptions::default(), named] {
            let error = DialTarget::resolve(&options, &home.env()).unwrap_err();
            let expected = "the context \"prod\" has no servers";
            assert_eq!(error.to_string(), expected);
        }
    }

    fn trusted(options: &DialOptions, home: &TestHome) -> Option<Trust> {
        let token = Some(TOKENS[0].to_owned());
        let options = DialOptions { token, ..options.clone() };
        match DialTarget::resolve(&options, &home.env()).unwrap() {
            DialTarget::Remote { trust, .. } => trust,
            DialTarget::Socket(_) => panic!("a socket"),
        }
    }

    #[test]
    fn trust_is_option_then_environment_then_context_then_the_node_s_ca() {
        let server = with_server();
        let home = TestHome::with_contexts();
        assert_eq!(trusted(&server, &home), None, "no CA is there");
        let default = home.file("ca.crt");
        assert_eq!(trusted(&server, &home), Some(Trust::CaFile(default)));
        let none = DialOptions::default();
        let fingerprint = |text: &str| Some(Trust::Fingerprint(text.to_owned()));
        assert_eq!(trusted(&none, &home), fingerprint("context-fingerprint"));
        let home = home.set(&[("JACO_CA_FINGERPRINT", "env-fingerprint")]);
        assert_eq!(trusted(&none, &home), fingerprint("env-fingerprint"));
        let env = home.file("env-ca");
        let home = home.set(&[("JACO_CA_CERT", env.to_str().unwrap())]);
        assert_eq!(trusted(&none, &home), Some(Trust::CaPem("env-ca".into())));
        let print = DialOptions { ca_fingerprint: Some("option-print".into()), ..server.clone() };
        assert_eq!(trusted(&print, &home), fingerprint("option-print"));
        let cert = DialOptions { ca_cert: Some(home.file("option-ca")), ..server };
        assert_eq!(trusted(&cert, &home), Some(Trust::CaPem("option-ca".into())));
    }

    #[test]
    fn a_ca_that_is_named_must_be_there() {
        let options = DialOptions {
            token: Some(TOKENS[0].into()),
            ca_cert: Some("/nonexistent/ca.crt".into()),
            ..with_server()
        };
        let env = TestHome::without_contexts().env();
        let error = DialTarget::resolve(&options, &env).unwrap_err();
        assert!(matches!(error, Error::CaFile { .. }), "{error:?}");
    }
}
