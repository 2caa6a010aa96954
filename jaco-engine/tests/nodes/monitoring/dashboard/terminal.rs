//! Opens terminals over real WebSockets.

use futures::{SinkExt as _, StreamExt as _};
use hyper::{server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use tokio::io::DuplexStream;
use tokio_tungstenite::{
    WebSocketStream, client_async,
    tungstenite::{self, Message, client::IntoClientRequest as _},
};

use super::*;

impl Visitor {
    /// Runs `cat` in the database, or returns the status of the refusal. An empty value removes a header.
    async fn open_terminal(
        &self,
        changes: &[(&'static str, &str)],
    ) -> Result<WebSocketStream<DuplexStream>, u16> {
        let (near, far) = tokio::io::duplex(4096);
        let dashboard = Arc::clone(&self.dashboard);
        let service = service_fn(move |request: Request<_>| {
            let dashboard = Arc::clone(&dashboard);
            async move {
                Ok::<_, String>(
                    dashboard.respond(request.map(|_| Vec::new()), VISITOR.into()).await,
                )
            }
        });
        tokio::spawn(
            http1::Builder::new().serve_connection(TokioIo::new(far), service).with_upgrades(),
        );

        let url = format!("wss://localhost{}terminal-socket?name=shop.db.1&shell=cat", self.root);
        let mut request = url.into_client_request().unwrap();
        let key = self.form.rsplit('=').next().unwrap();
        let usual = [
            ("origin", "https://localhost"),
            ("cookie", &self.cookie),
            ("sec-websocket-protocol", key),
        ];
        for (name, value) in [&usual, changes].concat() {
            match value {
                "" => request.headers_mut().remove(name),
                _ => request.headers_mut().insert(name, value.parse().unwrap()),
            };
        }
        match client_async(request, near).await {
            Ok((socket, _)) => Ok(socket),
            Err(tungstenite::Error::Http(response)) => Err(response.status().into()),
            Err(error) => panic!("{error}"),
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_the_page_of_a_deployer_opens_a_terminal_and_it_ends_with_the_session_or_the_token() {
    let (host, stranger) = start_shop().await;
    for (identity, role, limit) in [
        ("viewer", Role::Viewer, &[][..]),
        ("blogger", Role::Deployer, &["blog"]),
        ("lead", Role::Admin, &["blog"]),
    ] {
        let visitor = stranger.sign_in(&issue_token(&host, identity, role, limit).await).await;
        assert_eq!(visitor.status("GET", "terminal?name=shop.db.1").await, 403);
        assert_eq!(visitor.open_terminal(&[]).await.err(), Some(403), "{identity}");
    }

    let token = issue_token(&host, "ann", Role::Deployer, &["shop"]).await;
    let visitor = stranger.sign_in(&token).await;
    for (header, status) in [
        (("origin", "https://localhost:8443"), 403),
        (("origin", "null"), 403),
        (("origin", ""), 403),
        (("sec-websocket-protocol", "guess"), 403),
        (("cookie", ""), 401),
    ] {
        assert_eq!(visitor.open_terminal(&[header]).await.err(), Some(status), "{header:?}");
    }

    for ending in ["session has ended", "revoked"] {
        let visitor = stranger.sign_in(&token).await;
        let mut socket = visitor.open_terminal(&[]).await.unwrap();
        socket.send(Message::binary("hello")).await.unwrap();
        assert_eq!(socket.next().await.unwrap().unwrap(), Message::binary("hello"));

        if ending == "revoked" {
            host.client().revoke_token(&"ann".parse().unwrap()).await.unwrap();
        } else {
            visitor.status("POST", "sign-out").await;
        }
        // The first `hello` was only the echo.
        let mut socket = socket.skip_while(|message| {
            std::future::ready(message.as_ref().is_ok_and(Message::is_binary))
        });
        let reason = socket.next().await.unwrap().unwrap().to_string();
        assert!(reason.contains(ending), "{reason}");
        assert!(socket.next().await.unwrap().unwrap().is_close());
    }
}
