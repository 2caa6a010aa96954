//! Serves the few calls of Docker's Engine API that Traefik's provider makes.

use std::{convert::Infallible, path::Path};

use bytes::Bytes;
use http::{Request, Response, StatusCode};
use http_body_util::{BodyExt as _, Full, StreamBody, combinators::BoxBody};
use hyper::{
    body::{Frame, Incoming},
    server::conn::http1,
    service::service_fn,
};
use hyper_util::rt::TokioIo;
use serde_json::{Value as Json, json};
use tokio::{net::UnixListener, sync::watch};
use tokio_stream::{StreamExt as _, wrappers::WatchStream};

const API_VERSION: &str = "1.44";
const START_EVENT: &str = "{\"Type\": \"container\", \"Action\": \"start\"}\n";

type Containers = watch::Receiver<Vec<Json>>;
type EngineBody = BoxBody<Bytes, Infallible>;

pub(super) struct MockEngine {
    containers: watch::Sender<Vec<Json>>,
}

impl MockEngine {
    pub(super) fn start(socket: &Path) -> Self {
        let listener = UnixListener::bind(socket).expect("a socket in a new directory");
        let (containers, receiver) = watch::channel(Vec::new());
        tokio::spawn(serve(listener, receiver));
        Self { containers }
    }

    /// Replaces the containers by these results of an inspection, and sends an event.
    pub(super) fn replace_containers(&self, containers: Vec<Json>) {
        self.containers.send_replace(containers);
    }
}

async fn serve(listener: UnixListener, containers: Containers) {
    while let Ok((stream, _)) = listener.accept().await {
        let containers = containers.clone();
        let handler = service_fn(move |request: Request<Incoming>| {
            let response = respond(request.uri().path(), &containers);
            async move { Ok::<_, Infallible>(response) }
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), handler));
    }
}

fn respond(path: &str, containers: &Containers) -> Response<EngineBody> {
    let segments: Vec<&str> = path.split('/').collect();
    let body = match segments[..] {
        [.., "_ping" | "version"] => Some(encode(&json!({"ApiVersion": API_VERSION}))),
        [.., "events"] => Some(stream_events(containers.clone())),
        [.., "containers", "json"] => {
            let all = containers.borrow();
            Some(encode(&all.iter().map(|container| json!({"Id": container["Id"]})).collect()))
        }
        [.., "containers", id, "json"] => {
            containers.borrow().iter().find(|container| container["Id"] == id).map(encode)
        }
        _ => None,
    };

    let status = if body.is_some() { StatusCode::OK } else { StatusCode::NOT_FOUND };
    let response = Response::builder().status(status).header("api-version", API_VERSION);
    response.body(body.unwrap_or_default()).expect("a valid response")
}

fn encode(value: &Json) -> EngineBody {
    Full::from(value.to_string()).boxed()
}

/// Sends an event for each change. The first one is sent immediately, because the containers may
/// have changed since Traefik listed them.
fn stream_events(containers: Containers) -> EngineBody {
    let events = WatchStream::new(containers).map(|_| Ok(Frame::data(Bytes::from(START_EVENT))));
    StreamBody::new(events).boxed()
}
