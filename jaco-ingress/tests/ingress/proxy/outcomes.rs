//! Tests what the ingress reports about the requests of a route, and its checks.

use http::StatusCode;
use jaco_model::model::{RequestOutcomes, RouteCheck};

use crate::proxy::support::{TestSite, config, route, server, text};

const DOMAIN: &str = "shop.example";

/// Starts a route whose replica responds with the status in the path.
async fn start() -> TestSite {
    let replica = server(|request| async move {
        let mut response = text("");
        *response.status_mut() = request.uri().path()[1..].parse::<StatusCode>().unwrap();
        response
    });
    TestSite::new(config([route(DOMAIN, "/", &[replica.await])])).await
}

#[tokio::test]
async fn only_requests_that_say_something_about_the_service_count() {
    let site = start().await;
    for path in ["/200", "/302", "/404", "/401", "/501", "/500", "/504"] {
        site.get(DOMAIN, path, "").await;
    }
    site.get("scanned.example", "/500", "").await;

    let taken = site.ingress.take_outcomes();
    let expected = RequestOutcomes { served: 2, errors: 1, timeouts: 1 };
    assert_eq!(Vec::from_iter(taken.routes.iter().map(|(_, counts)| *counts)), [expected]);
    assert_eq!(Vec::from_iter(taken.replicas.iter().map(|(_, counts)| *counts)), [expected]);
    assert!(site.ingress.take_outcomes().routes.is_empty());
}

#[tokio::test]
async fn a_check_expects_its_status_and_is_no_client() {
    let site = start().await;
    for (path, status, passes) in [
        ("/200", None, true),
        ("/302", None, true),
        ("/404", None, false),
        ("/500", None, false),
        ("/401", Some(401), true),
        ("/200", Some(204), false),
    ] {
        let mut check = RouteCheck::new(path);
        check.status = status;
        let result = site.ingress.check_route(DOMAIN, "/", &check).await.unwrap();
        assert_eq!(result.is_ok(), passes, "{path} {status:?}: {result:?}");
    }

    let taken = site.ingress.take_outcomes();
    assert!(taken.routes.is_empty());
    assert_eq!(taken.replicas[0].1, RequestOutcomes { served: 3, errors: 3, timeouts: 0 });
}
