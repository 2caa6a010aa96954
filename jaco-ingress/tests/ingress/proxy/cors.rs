//! Tests the responses to cross-origin requests.

use http::HeaderValue;
use jaco_ingress::route::{AuthEndpoint, Route};
use jaco_model::model::{CorsPolicy, Span};

use super::{
    policies::{serve, status},
    support::{TestSite, route, server, text},
};

const APP: &str = "https://app.test";

fn list(entries: &[&str]) -> Vec<String> {
    entries.iter().map(|entry| (*entry).to_owned()).collect()
}

/// Returns a route to a service that would let every site read its responses.
async fn generous_route() -> Route {
    let replica = server(|_| async {
        let mut response = text("by app");
        for (name, value) in [
            ("access-control-allow-origin", "*"),
            ("access-control-allow-credentials", "true"),
            ("vary", "cookie"),
            ("x-total", "7"),
        ] {
            response.headers_mut().insert(name, HeaderValue::from_static(value));
        }
        response
    });
    route("a.test", "/", &[replica.await])
}

async fn send_preflight(site: &TestSite, origin: &str) -> String {
    site.raw(format!(
        "OPTIONS /x HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nOrigin: {origin}\r\n\
         Access-Control-Request-Method: PATCH\r\n\
         Access-Control-Request-Headers: authorization,x-a\r\n\r\n"
    ))
    .await
}

async fn get_from(site: &TestSite, origin: &str) -> String {
    site.get("a.test", "/", &format!("Origin: {origin}\r\n")).await
}

/// Lists the CORS headers of a response in order, without their common prefix.
fn cors_lines(answer: &str) -> Vec<&str> {
    let mut lines: Vec<_> =
        answer.lines().filter_map(|line| line.strip_prefix("access-control-")).collect();
    lines.sort_unstable();
    lines
}

#[tokio::test]
async fn preflights_get_a_response_before_authentication_and_are_never_forwarded() {
    let mut cors = CorsPolicy::new(list(&[APP]));
    cors.methods = list(&["DELETE", "PUT"]);
    cors.headers = list(&["authorization"]);
    cors.credentials = true;
    cors.max_age = Some(Span::secs(600));
    let mut locked = generous_route().await;
    locked.options.basic_auth = Some(Vec::new());
    let site = serve(vec![locked], |policy| {
        policy.cors = Some(cors);
        policy.auth = Some(AuthEndpoint::default());
        policy.allow_preflight = true;
    })
    .await;

    let answer = send_preflight(&site, APP).await;
    assert_eq!(status(&answer), "204");
    let expected = [
        "allow-credentials: true",
        "allow-headers: authorization",
        "allow-methods: DELETE, PUT",
        "allow-origin: https://app.test",
        "max-age: 600",
    ];
    assert_eq!(cors_lines(&answer), expected);
    assert!(answer.contains("vary: origin, access-control-request-method"), "{answer}");

    let answer = send_preflight(&site, "https://other.test").await;
    assert!(status(&answer) == "204" && cors_lines(&answer).is_empty(), "{answer}");

    // Other requests meet the guards, and the script may read the refusal.
    let answer = get_from(&site, APP).await;
    assert_eq!(status(&answer), "401");
    assert_eq!(cors_lines(&answer), ["allow-credentials: true", "allow-origin: https://app.test"]);
    let options = "OPTIONS / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\r\n";
    assert_eq!(status(&site.raw(options).await), "401");
}

#[tokio::test]
async fn a_denied_address_gets_no_preflight_response() {
    let mut closed = generous_route().await;
    closed.options.deny = vec!["127.0.0.0/8".parse().unwrap()];
    let site =
        serve(vec![closed], |policy| policy.cors = Some(CorsPolicy::new(list(&[APP])))).await;
    assert_eq!(status(&send_preflight(&site, APP).await), "403");
}

#[tokio::test]
async fn the_route_and_not_the_service_decides_who_may_read_a_response() {
    let mut cors = CorsPolicy::new(list(&[APP]));
    cors.expose_headers = list(&["x-total"]);
    let site = serve(vec![generous_route().await], |policy| policy.cors = Some(cors)).await;

    let answer = get_from(&site, APP).await;
    assert_eq!(cors_lines(&answer), ["allow-origin: https://app.test", "expose-headers: x-total"]);

    for origin in ["https://app.test.other.test", "http://app.test", "https://app.test:1", "null"] {
        let answer = get_from(&site, origin).await;
        assert!(answer.contains("by app") && cors_lines(&answer).is_empty(), "{answer}");
    }
    let answer = site.get("a.test", "/", "").await;
    assert!(answer.contains("vary: cookie") && answer.contains("vary: origin"), "{answer}");
}

#[tokio::test]
async fn a_star_is_spelled_out_where_browsers_would_not_understand_it() {
    let mut cors = CorsPolicy::new(list(&[APP]));
    cors.methods = list(&["*"]);
    cors.headers = list(&["*"]);
    cors.expose_headers = list(&["*"]);
    cors.credentials = true;
    let site = serve(vec![generous_route().await], |policy| policy.cors = Some(cors)).await;

    let answer = send_preflight(&site, APP).await;
    for line in ["allow-methods: PATCH", "allow-headers: authorization, x-a"] {
        assert!(cors_lines(&answer).contains(&line), "{answer}");
    }
    let answer = get_from(&site, APP).await;
    let exposed = cors_lines(&answer).pop().unwrap();
    assert!(exposed.starts_with("expose-headers") && exposed.contains("x-total"), "{answer}");

    let public = CorsPolicy::new(list(&["*"]));
    let site = serve(vec![generous_route().await], |policy| policy.cors = Some(public)).await;
    assert_eq!(cors_lines(&get_from(&site, APP).await), ["allow-origin: *"]);
}
