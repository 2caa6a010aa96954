//! Configures a [`Client`]: servers, token, trust and time limits.

use std::{fmt, path::PathBuf, sync::Arc, time::Duration};

use secrecy::{ExposeSecret as _, SecretString};

use crate::{
    Client, Error, SshDestination, Trust,
    context::{DialOptions, DialTarget, Environment},
    endpoint::{ServerAddr, ServerEndpoint, SshServer},
};

/// Default path of the socket of the local daemon.
pub const DEFAULT_SOCKET: &str = "/var/run/jaco/jaco.sock";

/// An event during a call that a program may show to its user.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub enum Notice {
    /// The cluster has no leader, so the call is retried. Sent once per call.
    NoLeader,
    /// A stream was lost and is opened again. Sent once per outage.
    StreamLost,
    /// A server is unreachable, so the client tries the next one.
    NextServer {
        /// The server that did not answer.
        unreachable: String,
    },
    /// The only server is gone, so the call is retried until it is back. Sent once per call.
    ConnectionLost,
    /// The node has no contact with a leader, so its answers may be outdated. Sent once per client.
    Outdated {
        /// Time since its last contact.
        silent_for: Duration,
    },
    /// An apply waits until a node has fetched images, because they determine the ports of routes.
    /// Sent immediately, and then every ten seconds. The client's timeout does not end this wait.
    #[non_exhaustive]
    FetchingImages {
        /// The images, as the compose file names them.
        images: Vec<String>,
        /// The time since the wait began.
        elapsed: Duration,
    },
}

pub(crate) type NoticeHook = Arc<dyn Fn(Notice) + Send + Sync>;

/// Builds a [`Client`]. It uses the local socket unless a server is given.
#[derive(Clone)]
#[must_use]
pub struct Builder {
    socket: PathBuf,
    servers: Vec<String>,
    token: Option<SecretString>,
    trust: Option<Trust>,
    timeout: Option<Duration>,
    retry_for: Duration,
    notice: NoticeHook,
    ssh_socket_directory: Option<PathBuf>,
}

impl fmt::Debug for Builder {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Builder")
            .field("socket", &self.socket)
            .field("servers", &self.servers)
            .field("trust", &self.trust)
            .finish_non_exhaustive()
    }
}

impl Default for Builder {
    fn default() -> Self {
        Self {
            socket: DEFAULT_SOCKET.into(),
            servers: Vec::new(),
            token: None,
            trust: None,
            timeout: None,
            retry_for: Duration::from_secs(10),
            notice: Arc::new(|_| ()),
            ssh_socket_directory: None,
        }
    }
}

impl Builder {
    /// Begins with the cluster that the environment names, as [`Client::from_env`] does.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), jaco_client::Error> {
    /// use std::time::Duration;
    ///
    /// use jaco_client::Builder;
    ///
    /// let client = Builder::from_env()?.timeout(Duration::from_secs(30)).connect().await?;
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// As [`DialTarget::resolve`].
    pub fn from_env() -> Result<Self, Error> {
        Self::from_options(&DialOptions::default())
    }

    /// Begins with a saved cluster. The variables `JACO_TOKEN`, `JACO_CA_CERT` and `JACO_CA_FINGERPRINT` have precedence over
    /// what is saved.
    ///
    /// # Errors
    /// As [`DialTarget::resolve`].
    pub fn from_context(name: impl Into<String>) -> Result<Self, Error> {
        Self::from_options(&DialOptions { context: Some(name.into()), ..DialOptions::default() })
    }

    fn from_options(options: &DialOptions) -> Result<Self, Error> {
        let target = DialTarget::resolve(options, &Environment::from_process())?;
        Ok(Self::default().target(target))
    }

    /// Sets the cluster to connect to, with its token and trust.
    pub fn target(mut self, target: DialTarget) -> Self {
        match target {
            DialTarget::Socket(path) => {
                self.socket = path;
                self.servers.clear();
            }
            DialTarget::Remote { servers, token, trust } => {
                self.servers = servers;
                self.token = Some(token.into());
                self.trust = trust;
            }
        }
        self
    }

    /// Sets the socket of the local daemon.
    pub fn socket(mut self, path: impl Into<PathBuf>) -> Self {
        self.socket = path.into();
        self
    }

    /// Adds a remote node, `host:port`. When one is unreachable or slow to connect, the client tries the next one.
    pub fn server(mut self, address: impl Into<String>) -> Self {
        self.servers.push(address.into());
        self
    }

    /// Adds several remote nodes.
    pub fn servers<S: Into<String>>(mut self, addresses: impl IntoIterator<Item = S>) -> Self {
        self.servers.extend(addresses.into_iter().map(Into::into));
        self
    }

    /// Sets the operator token. Remote nodes require it.
    pub fn token(mut self, token: impl Into<SecretString>) -> Self {
        self.token = Some(token.into());
        self
    }

    /// Sets how remote nodes prove their identity. Required for remote nodes.
    pub fn trust(mut self, trust: Trust) -> Self {
        self.trust = Some(trust);
        self
    }

    /// Limits the time of a call, retries included. For a stream, it limits the time until it is open.
    pub fn timeout(mut self, limit: Duration) -> Self {
        self.timeout = Some(limit);
        self
    }

    /// Sets how long calls are retried while the cluster has no leader, or while the only server restarts. The default is
    /// 10 s.
    pub fn retry_for(mut self, limit: Duration) -> Self {
        self.retry_for = limit;
        self
    }

    /// Sets a function that receives every [`Notice`].
    pub fn on_notice(mut self, hook: impl Fn(Notice) + Send + Sync + 'static) -> Self {
        self.notice = Arc::new(hook);
        self
    }

    /// Shares SSH logins with other programs, through sockets in a directory that only this user
    /// can access. A process of `ssh` then outlives the program. Only `jaco` needs it.
    #[doc(hidden)]
    pub fn share_ssh_logins(mut self, socket_directory: PathBuf) -> Self {
        self.ssh_socket_directory = Some(socket_directory);
        self
    }

    /// Connects to the first server that answers.
    ///
    /// # Errors
    /// When no server is reachable, or when a server is not a node of the cluster.
    pub async fn connect(self) -> Result<Client, Error> {
        let client = self.lazy().await?;
        client.ensure_connected().await?;
        Ok(client)
    }

    /// Returns a client that connects at its first call.
    ///
    /// # Errors
    /// When an address, the token or the CA certificate is invalid.
    pub async fn lazy(self) -> Result<Client, Error> {
        let endpoints = if self.servers.is_empty() {
            vec![ServerEndpoint::Unix(self.socket.clone())]
        } else {
            let token = self.token.as_ref().ok_or(Error::TokenMissing)?.expose_secret();
            if token.len() != 64 || !token.bytes().all(|b| b.is_ascii_hexdigit()) {
                return Err(Error::TokenMalformed);
            }
            let config = self.trust.as_ref().ok_or(Error::TrustMissing)?.tls_config().await?;
            self.servers
                .iter()
                .map(|s| match SshDestination::from_server(s) {
                    Some(destination) => {
                        let socket_directory = self.ssh_socket_directory.clone();
                        let server = SshServer { destination, socket_directory };
                        Ok(ServerEndpoint::Ssh(server, Arc::clone(&config)))
                    }
                    None => Ok(ServerEndpoint::Tls(s.parse::<ServerAddr>()?, Arc::clone(&config))),
                })
                .collect::<Result<_, Error>>()?
        };
        // The socket identifies the caller by its user id and ignores tokens.
        let token = self.token.filter(|_| !self.servers.is_empty());
        Client::assemble(endpoints, token.as_ref(), self.timeout, self.retry_for, self.notice)
    }
}
