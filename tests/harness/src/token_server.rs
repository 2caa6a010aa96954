//! Runs a server that gives out the tokens of a registry, in exchange for one identity token.

use std::{
    io::{self, BufReader, Write as _},
    net::{SocketAddr, TcpListener, TcpStream},
    sync::{
        Arc, Mutex, PoisonError,
        atomic::{AtomicBool, Ordering},
    },
    thread,
    time::Duration,
};

use crate::http::read_request;

/// Maximum time without data from a client.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Answers one client after the other, until it is dropped.
#[derive(Debug)]
pub(crate) struct TokenServer {
    at: SocketAddr,
    shared: Arc<Shared>,
}

#[derive(Debug)]
struct Shared {
    /// The only identity token that has not expired.
    valid: Mutex<String>,
    stop: AtomicBool,
    is_rate_limited: AtomicBool,
}

impl TokenServer {
    pub(crate) fn start(at: SocketAddr, valid: &str) -> io::Result<Self> {
        let listener = TcpListener::bind(at)?;
        let valid = Mutex::new(valid.to_owned());
        let stop = AtomicBool::new(false);
        let shared = Arc::new(Shared { valid, stop, is_rate_limited: AtomicBool::new(false) });
        let served = Arc::clone(&shared);
        thread::spawn(move || {
            for client in listener.incoming() {
                if served.stop.load(Ordering::Relaxed) {
                    return;
                }
                // Clients may close the connection at any time.
                let _ = client.and_then(|client| served.serve(&client));
            }
        });
        Ok(Self { at, shared })
    }

    /// Returns the URL to which clients send their identity tokens.
    pub(crate) fn url(&self) -> String {
        format!("http://{}/token", self.at)
    }

    /// Responds to all further requests with 429.
    pub(crate) fn exhaust_rate_limit(&self) {
        self.shared.is_rate_limited.store(true, Ordering::Relaxed);
    }

    /// Lets the present identity token expire, and accepts another one.
    pub(crate) fn replace_token(&self, valid: &str) {
        valid.clone_into(&mut self.shared.valid.lock().unwrap_or_else(PoisonError::into_inner));
    }
}

impl Drop for TokenServer {
    fn drop(&mut self) {
        self.shared.stop.store(true, Ordering::Relaxed);
        // Ends the blocking accept call.
        let _ = TcpStream::connect_timeout(&self.at, READ_TIMEOUT);
    }
}

impl Shared {
    /// Serves one request. Each connection has only one.
    fn serve(&self, mut client: &TcpStream) -> io::Result<()> {
        client.set_read_timeout(Some(READ_TIMEOUT))?;
        let (_, form) = read_request(&mut BufReader::new(client))?;
        let valid = self.valid.lock().unwrap_or_else(PoisonError::into_inner).clone();
        let valid = format!("refresh_token={valid}");
        let is_valid = form.split('&').any(|field| field == valid);
        let (status, answer) = match (is_valid, form.is_empty()) {
            _ if self.is_rate_limited.load(Ordering::Relaxed) => (
                "429 Too Many Requests",
                r#"{"errors": [{"code": "TOOMANYREQUESTS", "message": "too many requests"}]}"#,
            ),
            (true, _) => ("200 OK", r#"{"access_token": "rig", "expires_in": 300}"#),
            (false, true) => (
                "401 Unauthorized",
                r#"{"errors": [{"code": "UNAUTHORIZED", "message": "authentication required"}]}"#,
            ),
            (false, false) => (
                "401 Unauthorized",
                r#"{"errors": [{"code": "UNAUTHORIZED", "message": "the token has expired"}]}"#,
            ),
        };
        write!(
            client,
            "HTTP/1.1 {status}\r\nContent-Type: application/json\r\nContent-Length: {}\r\n\
             Connection: close\r\n\r\n{answer}",
            answer.len()
        )
    }
}
