//! The containers behind both proxies: servers that report the request they got, and a service for
//! forward authentication.
//!
//! Each service has a loopback address. A test cannot listen on port 80, so each port of a
//! container stands for a reserved port.

use std::{
    convert::Infallible,
    net::{Ipv4Addr, SocketAddr},
};

use bytes::Bytes;
use http::{Request, Response, StatusCode, header};
use http_body_util::Full;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use jaco_ingress::route::normal;
use jaco_test_machine::reserve_port;
use serde::{Deserialize, Serialize};
use tokio::net::TcpListener;

use crate::label_set::PROXY;

/// The services that a compose file may have.
const SERVICES: [&str; 5] = ["web", "api", "admin", "auth", PROXY];
/// The ports that a container may have, in ascending order.
const PORTS: [u16; 9] = [80, 443, 3000, 8000, 8080, 8443, 8888, 9000, 9091];

/// The start of the URLs of the authentication service.
pub(crate) const AUTH_ORIGIN: &str = "http://auth:9091";
/// The header in which the authentication service names the user.
pub(crate) const USER_HEADER: &str = "remote-user";

/// A request as a backend got it.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Delivery {
    pub(crate) service: String,
    pub(crate) port: u16,
    pub(crate) path: String,
    pub(crate) has_authorization: bool,
    pub(crate) user: Option<String>,
}

#[derive(Clone)]
pub(crate) struct Backends {
    /// The port for each of `PORTS`. They ascend too, because Traefik chooses the lowest one.
    reserved_ports: [u16; PORTS.len()],
}

impl Backends {
    /// Starts a server for each port of each service.
    pub(crate) async fn start() -> Self {
        let mut reserved_ports = PORTS.map(|_| reserve_port());
        reserved_ports.sort_unstable();
        let backends = Self { reserved_ports };

        for service in SERVICES {
            for port in PORTS {
                let address = backends.find_address(service, port);
                let listener = TcpListener::bind(address).await.expect("a free port");
                tokio::spawn(serve(listener, service, port));
            }
        }
        backends
    }

    /// Returns the address that stands for a port of a service.
    pub(crate) fn find_address(&self, service: &str, port: u16) -> SocketAddr {
        (find_ip(service), self.find_port(port)).into()
    }

    /// Returns the reserved port that stands for a port of a container.
    pub(crate) fn find_port(&self, port: u16) -> u16 {
        let position = PORTS.iter().position(|known| *known == port);
        self.reserved_ports[position.unwrap_or_else(|| panic!("no backend has the port {port}"))]
    }
}

/// Returns the address of a service's container.
pub(crate) fn find_ip(service: &str) -> Ipv4Addr {
    let found = (1..).zip(SERVICES).find(|(_, known)| *known == service);
    let (number, _) = found.unwrap_or_else(|| panic!("no backend is named `{service}`"));
    Ipv4Addr::new(127, 1, 0, number)
}

async fn serve(listener: TcpListener, service: &'static str, port: u16) {
    while let Ok((stream, _)) = listener.accept().await {
        let handler = service_fn(move |request: Request<Incoming>| async move {
            let response = match (service, request.uri().path()) {
                ("auth", "/verify") => authenticate(&request, &["ann", "bob"]),
                ("auth", "/verify-admin") => authenticate(&request, &["ann"]),
                _ => report_delivery(&request, service, port),
            };
            Ok::<_, Infallible>(response)
        });
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), handler));
    }
}

fn read_header<'a>(request: &'a Request<Incoming>, name: &str) -> Option<&'a str> {
    let value = request.headers().get(name)?;
    Some(value.to_str().expect("a header in ASCII"))
}

fn report_delivery(request: &Request<Incoming>, service: &str, port: u16) -> Response<Full<Bytes>> {
    let delivery = Delivery {
        service: service.to_owned(),
        port,
        path: request.uri().path().to_owned(),
        has_authorization: request.headers().contains_key(header::AUTHORIZATION),
        user: read_header(request, USER_HEADER).map(str::to_owned),
    };
    let body = serde_json::to_vec(&delivery).expect("strings can be serialized");
    Response::new(body.into())
}

/// Admits the sessions of these users. Like real services, it also exempts some paths, so it
/// matters whether a prefix is stripped before or after the question.
fn authenticate(request: &Request<Incoming>, users: &[&str]) -> Response<Full<Bytes>> {
    let session = read_header(request, "cookie").and_then(|all| all.strip_prefix("session="));
    let path = normal(read_header(request, "x-forwarded-uri").unwrap_or("/"));

    let response = match session {
        Some(user) if users.contains(&user) => Response::builder().header(USER_HEADER, user),
        _ if path.split('/').nth(1) == Some("api") => Response::builder(),
        _ => Response::builder().status(StatusCode::UNAUTHORIZED),
    };
    response.body(Full::default()).expect("a valid response")
}
