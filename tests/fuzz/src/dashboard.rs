//! Requests to the dashboard, with a fake cluster behind it.
//!
//! The input is a request line without its version, headers, an empty line and a body. `$PATH`,
//! `$COOKIE` and `$KEY` stand for the secrets of a session, which a fuzzer cannot guess.

use std::net::SocketAddr;

use http::{Method, Request, Response, StatusCode, header};
use jaco_client::{ApiError, ErrorCode, Manifest, testing::FakeCluster};
use jaco_dashboard::Dashboard;

const ORIGIN: &str = "https://localhost";
const COMPOSE: &str = "services: {web: {image: web}}";

/// The secrets of a browser that has signed in.
struct SessionSecrets {
    path: String,
    cookie: String,
    form_key: String,
}

/// Only a session reaches the cluster, only its own forms change it, and no input becomes markup.
pub(crate) fn request(data: &[u8]) {
    let Some(input) = super::text(data) else { return };
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build().unwrap();
    runtime.block_on(Box::pin(check_request(input)));
}

async fn check_request(input: &str) {
    let cluster = FakeCluster::default();
    let client = cluster.client();
    client.deploy(&Manifest::from_text("deployment: shop", COMPOSE)).await.unwrap();
    let dashboard = Dashboard::with_login(Vec::new(), move |token, _| match token {
        "right" => Ok(client.clone()),
        _ => Err(ApiError::new(ErrorCode::TokenInvalid, "the token is invalid").into()),
    });

    let session = sign_in(&dashboard).await;
    let input = input
        .replace("$PATH", &session.path)
        .replace("$COOKIE", &session.cookie)
        .replace("$KEY", &session.form_key);
    let Some(request) = parse_request(&input) else { return };
    let has_session = input.contains(&session.cookie);
    let is_own_form = request.method() == Method::POST
        && request.headers().contains_key(header::ORIGIN)
        && has_session
        && input.contains(&session.form_key);

    let calls = cluster.calls();
    let deployments = cluster.read(|tables| tables.deployments.clone());
    let response = send(&dashboard, request).await;
    check_response(&response);

    let has_signed_in = response.headers().contains_key(header::SET_COOKIE);
    if !has_session && !has_signed_in {
        assert_eq!(cluster.calls(), calls);
        assert!(!response.body().contains(&session.form_key));
    }
    if !is_own_form {
        assert_eq!(cluster.read(|tables| tables.deployments.clone()), deployments);
        // An action ends with a redirect to its progress.
        assert!(has_signed_in || response.status() != StatusCode::SEE_OTHER);
    }
}

fn check_response(response: &Response<String>) {
    assert!(response.headers().contains_key(header::CONTENT_SECURITY_POLICY));

    // The seeds have this tag in every field.
    assert!(!response.body().contains("<fuzz"), "{}", response.body());

    if response.status().is_redirection() {
        let location = response.headers()[header::LOCATION].as_bytes();
        let is_local =
            matches!(location, [b'.', b'/', ..] | [b'/'] | [b'/', b'0'..=b'9' | b'a'..=b'z', ..]);
        assert!(is_local, "{}", location.escape_ascii());
    }
}

async fn sign_in(dashboard: &Dashboard) -> SessionSecrets {
    let login = format!("POST /\nhost: localhost\norigin: {ORIGIN}\n\ntoken=right");
    let response = send(dashboard, parse_request(&login).unwrap()).await;
    let cookie = response.headers()[header::SET_COOKIE].to_str().unwrap();
    let path = find_between(cookie, "Path=/", '/');
    let cookie = find_between(cookie, "jaco_session=", ';');

    // Every page has the form to sign out.
    let visit = format!("GET /{path}/missing\nhost: localhost\ncookie: jaco_session={cookie}");
    let page = send(dashboard, parse_request(&visit).unwrap()).await;
    let form_key = find_between(page.body(), r#"name="form_key" value=""#, '"');
    SessionSecrets { path, cookie, form_key }
}

async fn send(dashboard: &Dashboard, request: Request<Vec<u8>>) -> Response<String> {
    dashboard.respond(request, SocketAddr::from(([127, 0, 0, 1], 0))).await
}

fn find_between(content: &str, start: &str, end: char) -> String {
    let (_, rest) = content.split_once(start).unwrap();
    rest.split(end).next().unwrap().to_owned()
}

/// Returns `None` for a request that the HTTP server would refuse.
fn parse_request(input: &str) -> Option<Request<Vec<u8>>> {
    let (head, body) = input.split_once("\n\n").unwrap_or((input, ""));
    let mut lines = head.lines();
    let (method, target) = lines.next()?.split_once(' ')?;

    let mut request = Request::builder().method(method).uri(target);
    for line in lines {
        let (name, value) = line.split_once(':')?;
        request = request.header(name, value.trim());
    }
    request.body(body.into()).ok()
}
