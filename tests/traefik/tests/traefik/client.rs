//! Sends a request to a proxy, and classifies the response.

use std::{
    collections::HashMap,
    error::Error,
    fmt,
    net::{Ipv4Addr, SocketAddr},
    sync::Arc,
    time::Duration,
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use http_body_util::{BodyExt as _, Empty};
use hyper::client::conn::http1::{self, SendRequest};
use hyper_util::rt::TokioIo;
use rustls::ClientConfig;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpSocket,
};
use tokio_rustls::TlsConnector;

use crate::{
    backends::{Delivery, USER_HEADER},
    certificate::SERVER_NAME,
};

const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);

/// The address of a client that no address list contains.
pub(crate) const STRANGER: Ipv4Addr = Ipv4Addr::new(127, 9, 0, 1);
/// The address of a client that every address list contains.
pub(crate) const OFFICE: Ipv4Addr = Ipv4Addr::new(127, 2, 0, 5);
/// The address of a client that some address lists contain.
pub(crate) const VPN: Ipv4Addr = Ipv4Addr::new(127, 3, 0, 5);

/// The user that a client claims to be without any proof.
pub(crate) const CLAIMED_USER: &str = "root";

#[derive(Debug, Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) enum Scheme {
    Http,
    Https,
}

#[derive(Clone)]
pub(crate) struct ClientRequest {
    pub(crate) scheme: Scheme,
    pub(crate) host: String,
    pub(crate) path: String,
    pub(crate) client: Ipv4Addr,
    /// The user and the password for basic authentication, with a colon between them.
    pub(crate) login: Option<&'static str>,
    /// The user whose session cookie is sent.
    pub(crate) session: Option<&'static str>,
    /// Sends the headers with which only a proxy may name the client's address and user.
    pub(crate) claims_identity: bool,
}

impl ClientRequest {
    /// Creates the request of a stranger without credentials.
    pub(crate) fn new(scheme: Scheme, host: &str, path: &str) -> Self {
        Self {
            scheme,
            host: host.to_owned(),
            path: path.to_owned(),
            client: STRANGER,
            login: None,
            session: None,
            claims_identity: false,
        }
    }

    /// Returns its host in lower case, without a port and a final dot.
    pub(crate) fn domain(&self) -> String {
        let name = self.host.split_once(':').map_or(self.host.as_str(), |(name, _)| name);
        name.trim_end_matches('.').to_ascii_lowercase()
    }

    fn build(&self) -> Request<Empty<Bytes>> {
        let mut request = Request::get(&self.path).header(header::HOST, &self.host);
        if let Some(login) = self.login {
            let value = format!("Basic {}", STANDARD.encode(login));
            request = request.header(header::AUTHORIZATION, value);
        }
        if let Some(user) = self.session {
            request = request.header(header::COOKIE, format!("session={user}"));
        }
        if self.claims_identity {
            request = request.header("x-forwarded-for", OFFICE.to_string());
            request = request.header(USER_HEADER, CLAIMED_USER);
        }
        request.body(Empty::new()).expect("a valid request")
    }
}

impl fmt::Display for ClientRequest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.scheme == Scheme::Https { "https" } else { "http" };
        write!(f, "{scheme}://{}{} from {}", self.host, self.path, self.client)?;
        if let Some(login) = self.login {
            write!(f, ", login {login}")?;
        }
        if let Some(user) = self.session {
            write!(f, ", session of {user}")?;
        }
        if self.claims_identity {
            write!(f, ", with X-Forwarded-For and Remote-User")?;
        }
        Ok(())
    }
}

/// What a proxy did with a request.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ProxyOutcome {
    Served(Delivery),
    /// Nothing matches the request, or nothing listens for it.
    NoRoute,
    RedirectedToHttps,
    /// The request was redirected to this URL on another host.
    Redirected(String),
    /// The request was challenged or refused, or it failed.
    Refused(StatusCode),
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct ConnectionKey {
    proxy: SocketAddr,
    scheme: Scheme,
    client: Ipv4Addr,
}

type Connection = SendRequest<Empty<Bytes>>;

/// Keeps its connections open, because a handshake takes longer than many requests.
pub(crate) struct ProxyClient {
    tls: Arc<ClientConfig>,
    connections: HashMap<ConnectionKey, Connection>,
}

impl ProxyClient {
    pub(crate) fn new(tls: Arc<ClientConfig>) -> Self {
        Self { tls, connections: HashMap::new() }
    }

    pub(crate) fn close_connections(&mut self) {
        self.connections.clear();
    }

    pub(crate) async fn send(
        &mut self,
        proxy: SocketAddr,
        request: &ClientRequest,
    ) -> ProxyOutcome {
        let key = ConnectionKey { proxy, scheme: request.scheme, client: request.client };
        let exchange = tokio::time::timeout(RESPONSE_TIMEOUT, self.exchange(key, request));
        match exchange.await {
            Ok(Ok(response)) => classify(request, &response),
            Ok(Err(error)) => panic!("{request} failed at {proxy}: {error}"),
            Err(_) => panic!("{request} got no response from {proxy}"),
        }
    }

    async fn exchange(
        &mut self,
        key: ConnectionKey,
        request: &ClientRequest,
    ) -> Result<Response<Bytes>, Box<dyn Error>> {
        let mut connection = match self.connections.remove(&key) {
            Some(connection) if !connection.is_closed() => connection,
            _ => self.connect(key).await?,
        };
        connection.ready().await?;
        let (head, body) = connection.send_request(request.build()).await?.into_parts();
        let body = body.collect().await?.to_bytes();

        if head.headers.get(header::CONNECTION).is_none_or(|value| value != "close") {
            self.connections.insert(key, connection);
        }
        Ok(Response::from_parts(head, body))
    }

    async fn connect(&self, key: ConnectionKey) -> Result<Connection, Box<dyn Error>> {
        let socket = TcpSocket::new_v4()?;
        socket.bind((key.client, 0).into())?;
        let stream = socket.connect(key.proxy).await?;
        stream.set_nodelay(true)?;
        if key.scheme == Scheme::Http {
            return Ok(start_http(stream).await?);
        }

        let connector = TlsConnector::from(Arc::clone(&self.tls));
        let stream = connector.connect(SERVER_NAME.try_into()?, stream).await?;
        Ok(start_http(stream).await?)
    }
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> hyper::Result<Connection> {
    let (sender, connection) = http1::handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}

/// Classifies a response. Backends always send 200, so every other status is the proxy's.
fn classify(request: &ClientRequest, response: &Response<Bytes>) -> ProxyOutcome {
    let status = response.status();
    if status == StatusCode::OK {
        let delivery = serde_json::from_slice(response.body());
        return ProxyOutcome::Served(delivery.expect("the report of a backend"));
    }
    if status == StatusCode::NOT_FOUND {
        return ProxyOutcome::NoRoute;
    }

    let Some(location) = response.headers().get(header::LOCATION) else {
        return ProxyOutcome::Refused(status);
    };
    let location = location.to_str().expect("a URL in ASCII").to_ascii_lowercase();
    if location.starts_with(&format!("https://{}", request.domain())) {
        ProxyOutcome::RedirectedToHttps
    } else {
        ProxyOutcome::Redirected(location)
    }
}
