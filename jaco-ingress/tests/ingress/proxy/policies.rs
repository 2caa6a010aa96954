//! Tests forward authentication, hashed passwords, maintenance, error pages and TLS passthrough.

use std::net::SocketAddr;

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jaco_ingress::{
    Limits, Transport,
    route::{AuthEndpoint, Credential, PassthroughTarget, Route, RoutePolicy},
};
use jaco_test_machine::reserve_address;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};

use super::{
    support::{TestSite, config, echo, listen, read_to_end, route, server, text, upstream},
    tls::{connect, self_signed},
};

const SESSION: &str = "Cookie: session=ann\r\n";

/// Serves routes, the first of which has a policy.
pub(super) async fn serve(
    mut routes: Vec<Route>,
    change: impl FnOnce(&mut RoutePolicy),
) -> TestSite {
    let site = TestSite::start(config([]), Limits::default(), Transport::Plain).await;
    change(&mut routes[0].options.policy);
    assert_eq!(site.ingress.set(config(routes)), []);
    site
}

pub(super) fn status(answer: &str) -> &str {
    &answer[9..12]
}

/// Starts a service that approves one session, and tells everybody else what it was asked.
async fn start_portal() -> SocketAddr {
    server(|request| async move {
        let mut response =
            text(format!("{} {} {:?}", request.method(), request.uri(), request.headers()));
        if request.headers().get("cookie").is_none_or(|cookie| cookie != "session=ann") {
            *response.status_mut() = http::StatusCode::FOUND;
        }
        for (name, value) in
            [("remote-user", "ann"), ("set-cookie", "renewed=1"), ("x-internal", "1")]
        {
            response.headers_mut().insert(name, http::HeaderValue::from_static(value));
        }
        response
    })
    .await
}

async fn serve_behind(portal: SocketAddr) -> TestSite {
    let app = [echo("app").await];
    let auth = AuthEndpoint {
        upstreams: vec![upstream(portal, 9)],
        path: "/verify?rd=1".to_owned(),
        except: vec!["/api".to_owned()],
        copy_headers: ["remote-user", "x-role"].map(http::HeaderName::from_static).into(),
    };
    serve(vec![route("a.test", "/", &app), route("open.test", "/", &app)], |policy| {
        policy.auth = Some(auth)
    })
    .await
}

#[tokio::test]
async fn only_approved_requests_pass_and_keep_their_body() {
    let site = serve_behind(start_portal().await).await;
    let post = |lines| {
        site.raw(format!("POST /a?b=c HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\nContent-Length: 2\r\n{lines}\r\nhi"))
    };
    let denied = post("").await;
    for part in [
        "302",
        "GET /verify?rd=1",
        r#"method": "POST""#,
        r#"uri": "/a?b=c""#,
        r#"forwarded-host": "a.test""#,
    ] {
        assert!(denied.contains(part), "{part} in {denied}");
    }
    let passed = post(SESSION).await;
    assert!(
        ["remote-user: ann", "set-cookie: renewed=1", "body 2 hi"]
            .iter()
            .all(|part| passed.contains(part))
            && !passed.contains("x-internal"),
        "{passed}"
    );
    assert_eq!(
        status(&serve_behind(reserve_address()).await.get("a.test", "/", SESSION).await),
        "503"
    );
}

#[tokio::test]
async fn no_spelling_of_an_identity_header_reaches_a_service() {
    let site = serve_behind(start_portal().await).await;
    let names = [
        "Remote-User",
        "REMOTE-GROUPS",
        "X-Role",
        "X-Forwarded-User",
        "X-Forwarded-Uri",
        "X-Forwarded-Host",
        "X-Original-URL",
        "X-Real-IP",
    ];
    for mark in ["-", "_", ".", "~", "*"] {
        let forged: String =
            names.iter().map(|name| format!("{}: forged\r\n", name.replace('-', mark))).collect();
        for (host, path, session, expected) in [
            ("a.test", "/", "", "302"),
            ("a.test", "/", SESSION, "200"),
            ("a.test", "/api", "", "200"),
            ("open.test", "/", "", "200"),
        ] {
            let answer = site.get(host, path, &format!("{forged}{forged}{session}")).await;
            assert!(status(&answer) == expected && !answer.contains("forged"), "{answer}");
        }
    }
    let head = "POST / HTTP/1.1\r\nHost: a.test\r\nConnection: close, remote-user\r\nTransfer-Encoding: chunked\r\nTrailer: remote-user";
    let answer = site
        .raw(format!("{head}\r\n{SESSION}\r\n2\r\nhi\r\n0\r\nRemote-User: forged\r\n\r\n"))
        .await;
    assert!(
        answer.contains("remote-user: ann")
            && answer.contains("body 2 hi")
            && !answer.contains("forged"),
        "{answer}"
    );
}

#[tokio::test]
async fn an_exception_covers_only_unambiguous_paths() {
    let site = serve_behind(start_portal().await).await;
    for path in ["/api", "/api/a%2fb", "/api/x?next=../y"] {
        assert_eq!(status(&site.get("a.test", path, "").await), "200", "{path}");
    }
    for path in [
        "/apix",
        "/api/../admin",
        "/admin/../api",
        "/api/%2e%2e/admin",
        "/api/..;/admin",
        "/api/..%2Fadmin",
        "/api/%252e%252e/admin",
        "/?/api",
    ] {
        assert_eq!(status(&site.get("a.test", path, "").await), "302", "{path}");
    }
}

#[tokio::test]
async fn hashed_passwords_are_checked_and_preflights_pass_on_request() {
    // The hashes come from libxcrypt and OpenSSL.
    let users = [
        ("a", "s3cret", "$2y$04$abcdefghijklmnopqrstuuLZYjhNQAOdpbzt4WxWlUHjv1wsyH5DG"),
        ("b", "s3cret", "$apr1$r31Vx9ab$NNyRBQzQKg.hxT/10Nbch/"),
        (
            "c",
            "a-rather-long-password-of-more-than-16-bytes",
            "$apr1$r31Vx9ab$SYJXazOVMUB76s26sT0fv0",
        ),
        ("d", "s3cret", "{SHA}/vNB+F2HQ559kaLUZbmHHvZrXpg="),
    ];
    let mut locked = route("a.test", "/", &[echo("app").await]);
    locked.options.basic_auth = Some(Vec::new());
    for (allow_preflight, preflight) in [(false, "401"), (true, "200")] {
        let hashed = users.map(|(user, _, hash)| Credential {
            user: user.to_owned(),
            password: hash.to_owned().into(),
        });
        let site = serve(vec![locked.clone()], |policy| {
            (policy.hashed_users, policy.allow_preflight) = (hashed.into(), allow_preflight)
        })
        .await;
        for (user, password, hash) in users {
            for (user, password, expected) in [
                (user, password, "200"),
                (user, password, "200"),
                (user, hash, "401"),
                (user, "", "401"),
                ("eve", password, "401"),
            ] {
                let answer = site
                    .get(
                        "a.test",
                        "/",
                        &format!(
                            "Authorization: Basic {}\r\n",
                            STANDARD.encode(format!("{user}:{password}"))
                        ),
                    )
                    .await;
                assert!(
                    status(&answer) == expected && !answer.contains("authorization"),
                    "{user}:{password}: {answer}"
                );
            }
        }
        let cors = "Origin: https://b.test\r\nAccess-Control-Request-Method: PUT\r\n";
        for (method, lines, expected) in
            [("OPTIONS", cors, preflight), ("OPTIONS", "", "401"), ("GET", cors, "401")]
        {
            assert_eq!(status(&site.raw(format!("{method} / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n{lines}\r\n")).await), expected);
        }
    }
}

#[tokio::test]
async fn maintenance_and_errors_have_pages() {
    let dead = [reserve_address()];
    for (allowed, replicas, expected, page) in [
        ("10.0.0.0/8", &dead[..], "503", "<h1>Down for maintenance"),
        ("127.0.0.1/32", &dead, "502", "<p>502"),
        ("127.0.0.1/32", &[], "503", "<p>other"),
    ] {
        let site = serve(vec![route("a.test", "/", replicas)], |policy| {
            policy.maintenance = Some(Vec::from_iter(allowed.parse().ok()));
            policy.error_pages =
                [(Some(http::StatusCode::BAD_GATEWAY), "<p>502".into()), (None, "<p>other".into())]
                    .into();
        });
        let answer = site.await.get("a.test", "/", "").await;
        assert!(
            status(&answer) == expected && answer.contains(page) && answer.contains("text/html"),
            "{answer}"
        );
    }
}

#[tokio::test]
async fn the_paths_below_an_exact_one_go_to_the_shorter_prefix() {
    let routes = vec![
        route("a.test", "/a/b", &[echo("exact").await]),
        route("a.test", "/", &[echo("rest").await]),
    ];
    let site = serve(routes.clone(), |policy| policy.exact_path = true).await;
    assert!(
        site.get("a.test", "/a/b?c", "").await.contains("by exact")
            && site.get("a.test", "/a/b/c", "").await.contains("by rest")
    );
    let site = serve(routes[1..].to_vec(), |policy| policy.exact_path = true).await;
    assert_eq!(
        [status(&site.get("a.test", "/", "").await), status(&site.get("a.test", "/x", "").await)],
        ["200", "404"]
    );
}

fn pass_to(address: SocketAddr) -> impl FnOnce(&mut RoutePolicy) {
    move |policy| {
        policy.passthrough = Some(PassthroughTarget {
            upstreams: vec![upstream(address, 1)],
            ..PassthroughTarget::default()
        })
    }
}

#[tokio::test]
async fn tls_passes_through_unless_another_route_claims_the_domain() {
    let (ours, our_roots) = self_signed();
    let (theirs, their_roots) = self_signed();
    let app = [echo("app").await];
    let own_proxy = TestSite::start(config([]), Limits::default(), theirs).await;
    for (passed, claimed, roots) in [
        ("", "b.test", &their_roots),
        ("a.test", "", &their_roots),
        ("", "a.test", &our_roots),
        ("", "*.test", &our_roots),
    ] {
        let plain = serve(
            vec![route(passed, "/", &app), route(claimed, "/x", &app)],
            pass_to(own_proxy.address),
        )
        .await;
        // The handshake succeeds only with the expected certificate.
        connect(&TestSite::listen(plain.ingress.clone(), ours.clone()).await, roots, b"http/1.1")
            .await;
        let challenge = plain.get("a.test", "/.well-known/acme-challenge/theirs", "").await;
        assert_eq!(challenge.contains("by app"), std::ptr::eq(roots, &their_roots), "{challenge}");
    }
}

#[tokio::test]
async fn passthrough_keeps_every_byte_and_respects_denied_clients() {
    let mirror = listen(|mut stream| async move {
        let mut bytes = [0; 9];
        stream.read_exact(&mut bytes).await.expect("a greeting");
        stream.write_all(&bytes).await.expect("an open connection");
    })
    .await;
    for (denied, expected) in [("10.0.0.0/8", "not a TLS"), ("127.0.0.0/8", "")] {
        let mut any = route("", "/", &[]);
        any.options.deny.extend(denied.parse::<ipnet::IpNet>());
        let transport: Transport = self_signed().0;
        let mut stream =
            TestSite::listen(serve(vec![any], pass_to(mirror)).await.ingress, transport)
                .await
                .connect()
                .await;
        stream.write_all(b"not a TLS").await.expect("an open connection");
        assert_eq!(read_to_end(&mut stream).await, expected);
    }
}

#[tokio::test]
async fn a_password_is_forwarded_only_on_request_and_only_if_it_was_checked() {
    let mut locked = route("a.test", "/", &[echo("app").await]);
    let ann = Credential { user: "ann".to_owned(), password: "s3cret".to_owned().into() };
    locked.options.basic_auth = Some(vec![ann]);
    let credentials = STANDARD.encode("ann:s3cret");

    for forward_password in [false, true] {
        let site = serve(vec![locked.clone()], |policy| {
            policy.forward_password = forward_password;
            policy.allow_preflight = true;
        })
        .await;
        let answer =
            site.get("a.test", "/", &format!("Authorization: Basic {credentials}\r\n")).await;
        assert_eq!(status(&answer), "200");
        assert_eq!(answer.contains(&credentials), forward_password, "{answer}");

        let preflight = "OPTIONS / HTTP/1.1\r\nHost: a.test\r\nConnection: close\r\n\
                         Origin: http://b.test\r\nAccess-Control-Request-Method: PUT\r\n\
                         Authorization: Basic unchecked\r\n\r\n";
        let answer = site.raw(preflight).await;
        assert!(status(&answer) == "200" && !answer.contains("unchecked"), "{answer}");
    }
}

#[tokio::test]
async fn only_a_401_of_the_authentication_service_leads_to_the_login_page() {
    let portal = server(|request| async move {
        let mut response = text("");
        let verdict =
            request.headers().get("x-verdict").map_or(&b"401"[..], |value| value.as_bytes());
        *response.status_mut() = http::StatusCode::from_bytes(verdict).unwrap();
        response.headers_mut().insert("set-cookie", http::HeaderValue::from_static("session="));
        response
    })
    .await;
    let auth = AuthEndpoint {
        upstreams: vec![upstream(portal, 9)],
        path: "/oauth2/auth".to_owned(),
        ..AuthEndpoint::default()
    };
    let site = serve(vec![route("a.test", "/", &[echo("app").await])], |policy| {
        policy.auth = Some(auth);
        policy.login_url = Some("/oauth2/start?rd={url}".to_owned());
    })
    .await;

    let answer = site.get("a.test:8080", "/a%20b?c=d&e", "X-Forwarded-Host: b.test\r\n").await;
    let location =
        "location: /oauth2/start?rd=http%3A%2F%2Fa.test%3A8080%2Fa%2520b%3Fc%3Dd%26e\r\n";
    assert_eq!(status(&answer), "302");
    assert!(answer.contains(location) && answer.contains("set-cookie: session="), "{answer}");

    assert_eq!(status(&site.get("a.test", "/", "X-Verdict: 403\r\n").await), "403");
    assert!(site.get("a.test", "/", "X-Verdict: 202\r\n").await.contains("by app"));
    // The login page has no route of its own here, so a redirect would never end.
    assert_eq!(status(&site.get("a.test", "/oauth2/start?rd=x", "").await), "401");
}

#[tokio::test]
async fn a_map_of_policies_adds_guards_and_removes_none() {
    let replicas = [echo("web").await];
    let mut closed = RoutePolicy::default();
    closed.maintenance = Some(Vec::new());
    let mut routes = ["a.test", "b.test", "c.test"].map(|domain| route(domain, "/", &replicas));
    routes[1].options.policy = closed.clone();
    let policies = ["a.test", "unknown.test"]
        .map(|domain| ((domain.to_owned(), "/".to_owned()), closed.clone()));

    let site = TestSite::new(config([])).await;
    assert_eq!(site.ingress.set_with_policies(config(routes), policies.into()), []);

    for (domain, expected) in [("a.test", "503"), ("b.test", "503"), ("c.test", "200")] {
        assert_eq!(status(&site.get(domain, "/", "").await), expected, "{domain}");
    }
}
