//! Calls the engine's API directly, because the `docker` program could only get a registry's
//! password from a file.

use std::process::Stdio;

use http::Request;
use http_body_util::BodyExt as _;
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper_util::rt::TokioIo;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::UnixStream,
    process::Command,
};

use super::{PROGRAM, export::Failure};

/// The engine of the current Docker context.
pub(super) struct EngineApi {
    /// `None` for an engine behind TCP or SSH.
    socket: Option<String>,
    /// The connection of the last call. Another one may cost an SSH login.
    idle: Option<SendRequest<String>>,
}

impl EngineApi {
    pub(super) async fn find() -> Result<Self, Failure> {
        let host =
            super::run(&["context", "inspect", "--format", "{{.Endpoints.docker.Host}}"]).await?;
        let socket = str::from_utf8(&host)?.trim().strip_prefix("unix://").map(str::to_owned);
        Ok(Self { socket, idle: None })
    }

    /// Returns whether the engine is behind a socket of this machine. It may be in a VM anyway.
    pub(super) fn is_local(&self) -> bool {
        self.socket.is_some()
    }

    /// Sends a request, and returns the body of a successful response.
    pub(super) async fn call(&mut self, request: Request<String>) -> Result<String, Failure> {
        let mut sender = self.take_connection().await?;
        let (head, body) = sender.send_request(request).await?.into_parts();
        let text = String::from_utf8_lossy(&body.collect().await?.to_bytes()).into_owned();
        self.idle = Some(sender);

        if head.status.is_success() { Ok(text) } else { Err(text.trim().into()) }
    }

    async fn take_connection(&mut self) -> Result<SendRequest<String>, Failure> {
        if let Some(mut sender) = self.idle.take()
            && sender.ready().await.is_ok()
        {
            return Ok(sender);
        }
        if let Some(socket) = &self.socket {
            return start_http(UnixStream::connect(socket).await?).await;
        }

        // The program ends with its input.
        let mut dial = Command::new(PROGRAM);
        dial.args(["system", "dial-stdio"]).stderr(Stdio::null());
        let child = dial.stdin(Stdio::piped()).stdout(Stdio::piped()).spawn()?;
        let (output, input) = child.stdout.zip(child.stdin).ok_or("docker has no streams")?;
        start_http(tokio::io::join(output, input)).await
    }
}

async fn start_http(
    stream: impl AsyncRead + AsyncWrite + Unpin + Send + 'static,
) -> Result<SendRequest<String>, Failure> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    tokio::spawn(connection);
    Ok(sender)
}
