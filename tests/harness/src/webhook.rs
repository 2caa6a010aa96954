//! Runs a server that records the notifications of a cluster.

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

use serde_json::Value;

use crate::http::read_request;

/// Maximum time without data from a client.
const READ_TIMEOUT: Duration = Duration::from_secs(5);

/// Accepts every JSON message, until it is dropped.
#[derive(Debug)]
pub struct WebhookReceiver {
    at: SocketAddr,
    inbox: Arc<Inbox>,
}

#[derive(Debug, Default)]
struct Inbox {
    messages: Mutex<Vec<Value>>,
    is_closed: AtomicBool,
}

impl WebhookReceiver {
    /// Listens on an address of this machine.
    ///
    /// # Errors
    /// The address cannot be used.
    pub fn start(at: SocketAddr) -> io::Result<Self> {
        let listener = TcpListener::bind(at)?;
        let receiver = Self { at, inbox: Arc::default() };

        let inbox = Arc::clone(&receiver.inbox);
        thread::spawn(move || {
            for client in listener.incoming() {
                if inbox.is_closed.load(Ordering::Relaxed) {
                    return;
                }
                // A daemon that stops may close its connection at any time.
                let _ = client.and_then(|client| inbox.receive(&client));
            }
        });
        Ok(receiver)
    }

    /// Returns the URL for `jaco notify add --webhook`.
    #[must_use]
    pub fn url(&self) -> String {
        format!("http://{}/notifications", self.at)
    }

    /// Returns the messages so far, oldest first.
    #[must_use]
    pub fn messages(&self) -> Vec<Value> {
        self.inbox.messages.lock().unwrap_or_else(PoisonError::into_inner).clone()
    }
}

impl Drop for WebhookReceiver {
    fn drop(&mut self) {
        self.inbox.is_closed.store(true, Ordering::Relaxed);
        // Ends the blocking accept call.
        let _ = TcpStream::connect_timeout(&self.at, READ_TIMEOUT);
    }
}

impl Inbox {
    /// Records the only request of a connection before it responds.
    fn receive(&self, mut client: &TcpStream) -> io::Result<()> {
        client.set_read_timeout(Some(READ_TIMEOUT))?;
        let (_, body) = read_request(&mut BufReader::new(client))?;
        let message = serde_json::from_str(&body)?;

        self.messages.lock().unwrap_or_else(PoisonError::into_inner).push(message);
        client.write_all(b"HTTP/1.1 204 No Content\r\nConnection: close\r\n\r\n")
    }
}
