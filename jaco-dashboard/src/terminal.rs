//! Connects a WebSocket to a shell in a replica, through the same call as `jaco exec`.
//!
//! Binary messages carry input and output. A text from the browser is a size such as `80x24`, and a
//! text from the server says why the terminal has ended.

use std::{sync::Arc, time::Duration};

use futures::{SinkExt as _, StreamExt as _};
use http::{Request, Response};
use hyper::upgrade::{OnUpgrade, Upgraded};
use hyper_util::rt::TokioIo;
use jaco_client::{
    Client, Error, ErrorCode, Exec, ExecEvent, ReplicaTarget,
    model::{ExecCommand, ReplicaId, TerminalSize},
};
use tokio::{sync::Semaphore, time::timeout};
use tokio_tungstenite::{
    WebSocketStream,
    tungstenite::{
        Message,
        handshake::derive_accept_key,
        protocol::{Role, WebSocketConfig},
    },
};

use crate::{
    responses,
    sessions::is_same_secret,
    visit::{Visit, refuse},
};

pub(crate) const MAX_TERMINALS: usize = 32;
const MAX_MESSAGE_BYTES: usize = 1 << 20;
/// A phone that loses its network closes nothing, so the connection is tested while it is quiet.
const PING_INTERVAL: Duration = Duration::from_secs(30);
const SEND_TIMEOUT: Duration = Duration::from_secs(30);
const CONNECTION_LOST: &str = "The connection was lost.";

type BrowserSocket = WebSocketStream<TokioIo<Upgraded>>;

/// Returns the replica of a request, unless the user cannot have a terminal into it.
pub(crate) fn read_replica(visit: &Visit) -> Result<ReplicaId, Error> {
    let replica: ReplicaId = visit.fields.require("name")?;
    if visit.offers_terminal(&replica) {
        return Ok(replica);
    }
    let message = if visit.has_terminal {
        "your token does not allow commands in this replica"
    } else {
        "terminals are off; `dashboard_terminal: true` in jacod.yaml turns them on"
    };
    Err(refuse(ErrorCode::PermissionDenied, message))
}

/// Accepts the handshake of a WebSocket, and runs its shell in the background.
pub(crate) fn accept(
    visit: &Visit,
    request: &Request<Vec<u8>>,
    slots: Option<&Arc<Semaphore>>,
) -> Result<Response<String>, Error> {
    let replica = read_replica(visit)?;
    let header = |name| request.headers().get(name).and_then(|value| value.to_str().ok());

    // The gate has checked the origin if there is one. The key is the only header that a script can set.
    let form_key = header("sec-websocket-protocol").unwrap_or_default();
    if header("origin").is_none() || !is_same_secret(form_key, &visit.form_key) {
        return Err(refuse(
            ErrorCode::PermissionDenied,
            "the terminal does not belong to this session",
        ));
    }
    let upgrade = request.extensions().get::<OnUpgrade>().cloned();
    let (Some(upgrade), Some(key)) = (upgrade, header("sec-websocket-key")) else {
        return Err(refuse(ErrorCode::ValidationFailed, "a terminal needs a WebSocket"));
    };
    let Some(slot) = slots.and_then(|slots| Arc::clone(slots).try_acquire_owned().ok()) else {
        return Err(refuse(ErrorCode::Conflict, "too many terminals are open"));
    };

    let command = ExecCommand {
        command: vec![visit.fields.parse("shell")?.unwrap_or_else(|| "sh".to_owned())],
        environment: [("TERM".to_owned(), "xterm-256color".to_owned())].into(),
        terminal: parse_size(visit.fields.text("size"))
            .or(Some(TerminalSize { rows: 24, columns: 80 })),
        stdin: true,
        ..ExecCommand::default()
    };
    let client = visit.client.clone();
    let mut session = visit.session.lifetime.subscribe();
    tokio::spawn(async move {
        let Ok(upgraded) = upgrade.await else { return };
        let limit = Some(MAX_MESSAGE_BYTES);
        let config = WebSocketConfig::default().max_message_size(limit).max_frame_size(limit);
        let mut socket =
            WebSocketStream::from_raw_socket(TokioIo::new(upgraded), Role::Server, Some(config))
                .await;

        let reason = tokio::select! {
            result = run_shell(&mut socket, &client, &replica, &command) => {
                result.unwrap_or_else(|error| describe_failure(&error))
            }
            _ = session.changed() => "Your session has ended.".to_owned(),
        };
        tracing::info!(%replica, reason, "closed a terminal of the dashboard");
        // The browser may be gone.
        let _ = timeout(SEND_TIMEOUT, socket.send(Message::text(reason))).await;
        let _ = timeout(SEND_TIMEOUT, socket.close(None)).await;
        drop(slot);
    });
    Ok(responses::switch_to_websocket(&derive_accept_key(key.as_bytes()), form_key))
}

fn describe_failure(error: &Error) -> String {
    match error {
        Error::Api(error) => format!("The terminal was closed: {}.", error.message),
        _ => CONNECTION_LOST.to_owned(),
    }
}

fn parse_size(text: &str) -> Option<TerminalSize> {
    let (columns, rows) = text.split_once('x')?;
    Some(TerminalSize { rows: rows.parse().ok()?, columns: columns.parse().ok()? })
}

/// Runs a shell until either side ends, and says why. The cluster ends it when the token is revoked.
async fn run_shell(
    socket: &mut BrowserSocket,
    client: &Client,
    replica: &ReplicaId,
    command: &ExecCommand,
) -> Result<String, Error> {
    let Exec { input, mut output, .. } =
        client.exec(&ReplicaTarget::Replica(replica.clone()), command).await?;
    let (mut screen, mut keyboard) = socket.split();

    // The directions are independent, because a shell that cannot write does not read either.
    let typing = async {
        while let Some(Ok(message)) = keyboard.next().await {
            // If the shell has ended, its output says why.
            let _ = match message {
                Message::Binary(bytes) => input.write(bytes).await,
                Message::Text(text) => match parse_size(&text) {
                    Some(size) => input.resize(size).await,
                    None => continue,
                },
                _ => continue,
            };
        }
    };
    let printing = async {
        loop {
            let message = match timeout(PING_INTERVAL, output.next()).await {
                Err(_quiet) => Message::Ping(Vec::new().into()),
                Ok(None) => break,
                Ok(Some(event)) => match event? {
                    ExecEvent::Stdout(bytes) | ExecEvent::Stderr(bytes) => Message::Binary(bytes),
                    ExecEvent::Exited(status) => {
                        return Ok(format!("The shell has exited with status {status}."));
                    }
                },
            };
            if !matches!(timeout(SEND_TIMEOUT, screen.send(message)).await, Ok(Ok(()))) {
                break;
            }
        }
        Ok(CONNECTION_LOST.to_owned())
    };

    tokio::select! {
        () = typing => Ok(CONNECTION_LOST.to_owned()),
        result = printing => result,
    }
}
