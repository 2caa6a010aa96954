//! The checks of routes.

use jaco_model::model::Span;

use crate::support::{Memory, assert_error, resolved};

const WEB: &str = "services:\n  web:\n    image: nginx\n";

fn manifest(check: &str) -> String {
    let route = "domain: shop.example, path: /api, service: web, port: 80";
    format!("deployment: shop\nroutes:\n  - {{{route}, check: {check}}}\n")
}

#[test]
fn a_check_is_a_path_or_a_mapping_and_reaches_the_cluster() {
    for (text, path, status, seconds) in [
        ("/api/health", "/api/health", None, 30),
        ("{}", "/api", None, 30),
        ("{path: '/api?deep=1', status: 401, interval: 5s}", "/api?deep=1", Some(401), 5),
    ] {
        let sent = resolved(&manifest(text), WEB, &Memory::default());
        let route = sent.document.routes[0].clone();
        let found = route.options.check.unwrap();
        assert_eq!(
            (&*found.path, found.status, found.interval),
            (path, status, Span::secs(seconds))
        );
    }
}

#[test]
fn a_check_that_no_client_could_send_is_refused() {
    for (text, phrase) in [
        ("health", "no valid path"),
        ("'/api/a b'", "no valid path"),
        ("/health", "does not match"),
        ("/apiary", "does not match"),
        ("{interval: 100ms}", "from 1s to 1h"),
        ("{status: 99}", "200"),
    ] {
        assert_error(&manifest(text), WEB, phrase);
    }
}
