//! Runs an ACME server that creates accounts but refuses all orders.

use std::{
    io::{self, BufReader, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    path::Path,
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    thread,
    time::Duration,
};

use rustls::{ServerConfig, ServerConnection, StreamOwned, crypto::aws_lc_rs};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _};

use crate::{HarnessError, Result, Rig, http::read_request, identity::ServerIdentity};

const PORT: u16 = 14002;
/// Maximum time without data from a client.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// The response to an order.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Refusal {
    /// The rate limit is exceeded, with the time of the `Retry-After` header if given.
    RateLimit(Option<Duration>),
    /// An HTML page instead of an ACME response.
    Garbage,
}

/// Refuses orders until it is dropped.
#[derive(Debug)]
pub struct RefusingAcmeServer {
    identity: ServerIdentity,
    at: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    refusal: Mutex<Refusal>,
    orders: AtomicUsize,
    stop: AtomicBool,
}

impl RefusingAcmeServer {
    /// Starts the server on the switch of a rig, with its files in `directory`.
    ///
    /// # Errors
    /// A file cannot be written, or the port is in use.
    pub fn start(rig: &Rig, directory: &Path, refusal: Refusal) -> Result<Self> {
        let identity = ServerIdentity::make(directory, rig.gateway())?;
        let failed = |doing: &'static str| HarnessError::file(doing, directory);
        let config = Arc::new(tls(&identity).map_err(failed("serve with the certificate in"))?);
        let at = SocketAddr::new(rig.gateway().into(), PORT);
        let listener = TcpListener::bind(at).map_err(failed("listen for"))?;
        let refusal = refusal.into();
        let orders = AtomicUsize::new(0);
        let stop = false.into();
        let shared = Arc::new(Shared { refusal, orders, stop });
        let served = Arc::clone(&shared);
        thread::spawn(move || {
            for client in listener.incoming() {
                if served.stop.load(Ordering::Relaxed) {
                    return;
                }
                let Ok(client) = client else { continue };
                let config = Arc::clone(&config);
                let shared = Arc::clone(&served);
                // Clients may close the connection at any time.
                thread::spawn(move || drop(shared.serve(client, config, at)));
            }
        });
        Ok(Self { identity, at, shared })
    }

    /// Returns the lines of jacod.yaml with which a node uses this server.
    #[must_use]
    pub fn config(&self) -> String {
        let root = self.identity.root.display();
        format!("acme_ca: https://{}/dir\nacme_ca_bundle: {root}\n", self.at)
    }

    /// Sets the response to further orders.
    pub fn refuse(&self, refusal: Refusal) {
        *self.shared.refusal.lock().unwrap_or_else(PoisonError::into_inner) = refusal;
    }

    /// Returns the number of orders.
    #[must_use]
    pub fn orders(&self) -> usize {
        self.shared.orders.load(Ordering::Relaxed)
    }
}

impl Drop for RefusingAcmeServer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        // Ends the blocking accept call.
        let _ = TcpStream::connect_timeout(&self.at, READ_TIMEOUT);
    }
}

impl Shared {
    /// Serves one request. Each connection has only one.
    fn serve(
        &self,
        client: TcpStream,
        config: Arc<ServerConfig>,
        at: SocketAddr,
    ) -> io::Result<()> {
        client.set_read_timeout(Some(READ_TIMEOUT))?;
        let connection = ServerConnection::new(config).map_err(io::Error::other)?;
        let mut stream = BufReader::new(StreamOwned::new(connection, client));
        let (request, _) = read_request(&mut stream)?;
        let (head, body) = self.answer(&request, &format!("https://{at}"));
        let answer = format!(
            "HTTP/1.1 {head}\r\nreplay-nonce: bm9uY2U\r\ncontent-length: {}\r\n\
             connection: close\r\n\r\n{body}",
            body.len()
        );
        let stream = stream.get_mut();
        stream.write_all(answer.as_bytes())?;
        stream.conn.send_close_notify();
        stream.flush()
    }

    /// Returns the status with further headers, and the body.
    fn answer(&self, request: &str, own: &str) -> (String, String) {
        let says = |head: &str, body: &str| (head.to_owned(), body.to_owned());
        match request {
            "GET /dir" => says(
                "200 OK",
                &format!(
                    r#"{{"newNonce": "{own}/nonce", "newAccount": "{own}/account",
                        "newOrder": "{own}/order"}}"#
                ),
            ),
            "HEAD /nonce" => says("200 OK", ""),
            "POST /account" => {
                says(&format!("201 Created\r\nlocation: {own}/account/1"), r#"{"status": "valid"}"#)
            }
            "POST /order" => {
                self.orders.fetch_add(1, Ordering::Relaxed);
                match *self.refusal.lock().unwrap_or_else(PoisonError::into_inner) {
                    Refusal::RateLimit(again) => {
                        let again = again.map(|t| format!("\r\nretry-after: {}", t.as_secs()));
                        says(
                            &format!("429 Too Many Requests{}", again.unwrap_or_default()),
                            r#"{"type": "urn:ietf:params:acme:error:rateLimited",
                                "detail": "too many orders of yours", "status": 429}"#,
                        )
                    }
                    Refusal::Garbage => says("200 OK", "<html>It works!</html>"),
                }
            }
            _ => says("404 Not Found", ""),
        }
    }
}

fn tls(identity: &ServerIdentity) -> io::Result<ServerConfig> {
    let chain = CertificateDer::from_pem_file(&identity.chain).map_err(io::Error::other)?;
    let key = PrivateKeyDer::from_pem_file(&identity.key).map_err(io::Error::other)?;
    ServerConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
        .with_safe_default_protocol_versions()
        .and_then(|config| config.with_no_client_auth().with_single_cert(vec![chain], key))
        .map_err(io::Error::other)
}
