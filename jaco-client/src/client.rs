//! The client and its connections to the servers of a cluster.

use std::{
    fmt,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use secrecy::{ExposeSecret as _, SecretString};
use tokio::{sync::Mutex, time::timeout};
use tonic::{
    metadata::{Ascii, MetadataValue},
    transport::Channel,
};

use crate::{Builder, Error, Notice, builder::NoticeHook, endpoint::ServerEndpoint};

/// Time that a server has to accept a connection before the next server is tried as well.
const NEXT_SERVER_DELAY: Duration = Duration::from_millis(250);
/// The same after an attempt through SSH, which takes several round trips and may prompt the user.
const NEXT_SSH_DELAY: Duration = Duration::from_secs(5);
/// The same before an attempt through SSH. A server that is merely far away must not cause a login,
/// because firewalls limit their rate.
const SSH_FALLBACK_DELAY: Duration = Duration::from_secs(1);

/// A client of a cluster. Clones are cheap and share connections.
///
/// | to | use |
/// |---|---|
/// | connect | [`from_env`](Self::from_env), [`builder`](Self::builder) |
/// | deploy an application | [`deploy`](Self::deploy), [`diff`](Self::diff) |
/// | scale, restart, roll back or delete a deployment | [`deployment_named`](Self::deployment_named) |
/// | wait for a deployment or node | [`wait_for`](Self::wait_for), [`wait_for_node`](Self::wait_for_node) |
/// | read and follow the status | [`status`](Self::status), [`status_views`](Self::status_views) |
/// | read logs and events | [`logs`](Self::logs), [`events`](Self::events), [`audit_log`](Self::audit_log) |
/// | find the addresses of services | [`ports`](Self::ports), [`route`](Self::route), and `routes` in the status of a deployment |
/// | work inside containers | [`exec`](Self::exec), [`copy_in`](Self::copy_in), [`copy_out`](Self::copy_out), [`forward`](Self::forward) |
/// | manage nodes | [`nodes`](Self::nodes), [`set_availability`](Self::set_availability), [`remove_node`](Self::remove_node) |
/// | list, move, back up or remove volumes | [`volume_details`](Self::volume_details), [`volume`](Self::volume) |
/// | send images without a registry | [`push_image`](Self::push_image) |
/// | manage secrets, configs and tokens | [`set_file`](Self::set_file), [`issue_token`](Self::issue_token) |
#[derive(Clone)]
pub struct Client {
    pub(crate) inner: Arc<ClientState>,
    /// True if calls wait for the restart of the only server. Streams that reconnect have pauses of their own.
    pub(crate) awaits_restart: bool,
}

pub(crate) struct ClientState {
    /// Never empty.
    servers: Vec<ServerChannel>,
    /// Index of the server that answered last.
    current: AtomicUsize,
    pub(crate) authorization: Option<MetadataValue<Ascii>>,
    pub(crate) timeout: Option<Duration>,
    pub(crate) retry_for: Duration,
    notice: NoticeHook,
    /// True once the program was told that answers may be outdated.
    outdated: AtomicBool,
}

struct ServerChannel {
    endpoint: ServerEndpoint,
    channel: Mutex<Option<Channel>>,
    /// True once there was a connection to it.
    reached: AtomicBool,
}

impl ServerChannel {
    /// Returns the connection to this server. Connects if there is none.
    async fn connect(&self) -> Result<Channel, Error> {
        let mut slot = self.channel.lock().await;
        if let Some(channel) = &*slot {
            return Ok(channel.clone());
        }
        let channel = self.endpoint.dial().await?;
        tracing::debug!(server = %self.endpoint, "connected");
        self.reached.store(true, Ordering::Relaxed);
        *slot = Some(channel.clone());
        Ok(channel)
    }
}

impl fmt::Debug for Client {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let servers: Vec<_> = self.inner.servers.iter().map(|s| s.endpoint.to_string()).collect();
        f.debug_struct("Client").field("servers", &servers).finish_non_exhaustive()
    }
}

/// # Connect
impl Client {
    /// Returns a builder for a client.
    pub fn builder() -> Builder {
        Builder::default()
    }

    /// Returns a client for the cluster that the environment names: by `JACO_SERVER`, `JACO_SOCKET` or `JACO_CONTEXT`, by
    /// the current context of `jaco`, or else the local daemon. [`context`](crate::context) has the details. The client
    /// connects at its first call.
    ///
    /// ```no_run
    /// # async fn example() -> Result<(), jaco_client::Error> {
    /// let client = jaco_client::Client::from_env().await?;
    /// println!("{} nodes", client.nodes().await?.len());
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// [`Error::TokenMissing`] and [`Error::TrustMissing`] when a node is named without a token or CA, [`Error::Context`] when
    /// the context does not exist.
    pub async fn from_env() -> Result<Self, Error> {
        Builder::from_env()?.lazy().await
    }

    /// Returns a client that uses an existing connection, usually inside the process.
    #[must_use]
    pub fn from_channel(channel: Channel) -> Self {
        Self::from_endpoint(ServerEndpoint::Ready(channel))
    }

    /// Works like [`Self::from_channel`], and sends a token with each call.
    ///
    /// # Errors
    /// [`Error::TokenMalformed`].
    pub fn from_channel_with_token(channel: Channel, token: &str) -> Result<Self, Error> {
        Self::assemble(
            vec![ServerEndpoint::Ready(channel)],
            Some(&token.into()),
            None,
            Duration::from_secs(10),
            Arc::new(|_| ()),
        )
    }

    /// Returns a client for the node that runs in this process. Only `jaco-engine` needs it.
    #[doc(hidden)]
    #[must_use]
    pub fn from_own_node(channel: Channel) -> Self {
        Self::from_endpoint(ServerEndpoint::OwnNode(channel))
    }

    fn from_endpoint(endpoint: ServerEndpoint) -> Self {
        let retry_for = Duration::from_secs(10);
        Self::with_endpoints(vec![endpoint], None, None, retry_for, Arc::new(|_| ()))
    }

    /// Returns true when the client uses the node of this machine: over the socket of the daemon, or inside its process.
    #[must_use]
    pub fn is_local(&self) -> bool {
        use ServerEndpoint::{OwnNode, Unix};
        self.inner.servers.iter().any(|server| matches!(server.endpoint, Unix(_) | OwnNode(_)))
    }

    /// Returns the server that has answered last, or else the first one. Only `jaco` needs it.
    #[doc(hidden)]
    #[must_use]
    pub fn current_server(&self) -> String {
        self.inner.server().endpoint.to_string()
    }

    pub(crate) fn assemble(
        endpoints: Vec<ServerEndpoint>,
        token: Option<&SecretString>,
        timeout: Option<Duration>,
        retry_for: Duration,
        notice: NoticeHook,
    ) -> Result<Self, Error> {
        let authorization = token
            .map(|t| {
                let mut value =
                    MetadataValue::<Ascii>::try_from(format!("Bearer {}", t.expose_secret()))
                        .map_err(|_| Error::TokenMalformed)?;
                value.set_sensitive(true);
                Ok::<_, Error>(value)
            })
            .transpose()?;
        Ok(Self::with_endpoints(endpoints, authorization, timeout, retry_for, notice))
    }

    fn with_endpoints(
        endpoints: Vec<ServerEndpoint>,
        authorization: Option<MetadataValue<Ascii>>,
        timeout: Option<Duration>,
        retry_for: Duration,
        notice: NoticeHook,
    ) -> Self {
        let servers = endpoints
            .into_iter()
            .map(|endpoint| ServerChannel {
                endpoint,
                channel: Mutex::new(None),
                reached: AtomicBool::new(false),
            })
            .collect();
        Self {
            inner: Arc::new(ClientState {
                servers,
                current: AtomicUsize::new(0),
                authorization,
                timeout,
                retry_for,
                notice,
                outdated: AtomicBool::new(false),
            }),
            awaits_restart: true,
        }
    }

    /// Connects to the first server that answers, without making a call.
    pub(crate) async fn ensure_connected(&self) -> Result<(), Error> {
        self.inner.channel().await?;
        Ok(())
    }
}

impl ClientState {
    fn server(&self) -> &ServerChannel {
        &self.servers[self.current.load(Ordering::Relaxed) % self.servers.len()]
    }

    /// Returns the connection to the current server, or else to the first other server that accepts one. Attempts
    /// overlap, so a dead host costs only [`NEXT_SERVER_DELAY`].
    pub(crate) async fn channel(&self) -> Result<Channel, Error> {
        if let [only] = self.servers.as_slice() {
            return only.connect().await;
        }
        let count = self.servers.len();
        let first = self.current.load(Ordering::Relaxed);
        let mut untried = first..first + count;
        let mut attempts = FuturesUnordered::new();
        let mut refusal = None;
        let uses_ssh =
            |index: usize| matches!(self.servers[index % count].endpoint, ServerEndpoint::Ssh(..));
        loop {
            let mut delay = NEXT_SERVER_DELAY;
            if let Some(index) = untried.next() {
                if uses_ssh(index) {
                    delay = NEXT_SSH_DELAY;
                } else if uses_ssh(index + 1) {
                    delay = SSH_FALLBACK_DELAY;
                }
                attempts.push(async move { (index, self.servers[index % count].connect().await) });
            }
            let Ok(Some((index, result))) = timeout(delay, attempts.next()).await else {
                continue;
            };
            let error = match result {
                Ok(channel) => {
                    self.current.store(index, Ordering::Relaxed);
                    return Ok(channel);
                }
                Err(error) => error,
            };
            if untried.is_empty() && attempts.is_empty() {
                return Err(match refusal {
                    Some(refusal) => refusal,
                    None if error.is_unreachable() => {
                        Error::NoServer { count, last: Box::new(error) }
                    }
                    None => error,
                });
            }
            // A wrong CA explains more than a dead host, but another server may still belong to the cluster.
            if error.is_unreachable() {
                let unreachable = self.servers[index % count].endpoint.to_string();
                self.notify(Notice::NextServer { unreachable });
            } else {
                refusal.get_or_insert(error);
            }
        }
    }

    /// Switches to the next server after `error`. Returns the error once `tried` servers include all of them.
    pub(crate) fn switch_server(&self, error: Error, tried: usize) -> Result<(), Error> {
        let count = self.servers.len();
        let unreachable = self.server().endpoint.to_string();
        self.current.fetch_add(1, Ordering::Relaxed);
        if tried < count {
            self.notify(Notice::NextServer { unreachable });
            return Ok(());
        }
        Err(if count == 1 { error } else { Error::NoServer { count, last: Box::new(error) } })
    }

    /// Returns true when a lost server is probably restarting: it is the only one, and was there before. A connection inside
    /// the process does not come back.
    pub(crate) fn may_return(&self) -> bool {
        match self.servers.as_slice() {
            [
                ServerChannel {
                    endpoint: ServerEndpoint::Ready(_) | ServerEndpoint::OwnNode(_),
                    ..
                },
            ] => false,
            [only] => only.reached.load(Ordering::Relaxed),
            _ => false,
        }
    }

    /// Drops the connection to the current server, so that the next call connects again.
    pub(crate) async fn disconnect(&self) {
        *self.server().channel.lock().await = None;
    }

    pub(crate) fn notify(&self, notice: Notice) {
        (self.notice)(notice);
    }

    /// Notifies the program once that the node has had no contact with a leader for this time.
    pub(crate) fn notify_outdated(&self, silent_for: Duration) {
        if !self.outdated.swap(true, Ordering::Relaxed) {
            self.notify(Notice::Outdated { silent_for });
        }
    }
}
