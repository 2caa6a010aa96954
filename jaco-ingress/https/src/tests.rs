//! Tests the client against servers on loopback.

use std::net::SocketAddr;

use jaco_test_machine::reserve_address;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair, date_time_ymd};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::TcpListener,
};

use super::*;

/// Redirects `/from/?LOCATION`, and returns any other request as the body.
async fn respond(stream: &mut (impl AsyncReadExt + AsyncWriteExt + Unpin)) -> String {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        head.push(stream.read_u8().await.unwrap().into());
    }
    let response = match head.split(' ').nth(1).unwrap().strip_prefix("/from/?") {
        _ if head.starts_with("CONNECT") => "200 OK\r\n\r\n".to_owned(),
        Some(location) => format!("307 Moved\r\nconnection: close\r\nlocation: {location}\r\n\r\n"),
        None => {
            format!("200 OK\r\nconnection: close\r\ncontent-length: {}\r\n\r\n{head}", head.len())
        }
    };
    stream.write_all(format!("HTTP/1.1 {response}").as_bytes()).await.unwrap();
    head
}

/// Starts a server whose certificate is its own CA. It is also a proxy that leads to itself.
async fn serve(name: &str, last_year: i32) -> (SocketAddr, CertificateDer<'static>) {
    let key = KeyPair::generate().unwrap();
    let mut facts = CertificateParams::new([name.to_owned()]).unwrap();
    facts.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    facts.not_after = date_time_ymd(last_year, 1, 1);
    let certificate = facts.self_signed(&key).unwrap().der().clone();
    let provider = default_provider();
    let tls = rustls::ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key.into());
    let tls = tokio_rustls::TlsAcceptor::from(Arc::new(tls.unwrap()));
    let listener = TcpListener::bind(reserve_address()).await.unwrap();
    let address = listener.local_addr().unwrap();
    tokio::spawn(async move {
        while let Ok((mut stream, _)) = listener.accept().await {
            let mut first = [0];
            stream.peek(&mut first).await.unwrap();
            let is_tls =
                !first[0].is_ascii_uppercase() || respond(&mut stream).await.starts_with("CONNECT");
            if is_tls && let Ok(mut stream) = tls.accept(stream).await {
                respond(&mut stream).await;
            }
        }
    });
    (address, certificate)
}

async fn fetch(client: ClientBuilder, url: String) -> String {
    match client.build().unwrap().get(url).bearer_auth("secret").send().await {
        Ok(response) => response.text().await.unwrap(),
        Err(error) => HttpsError::from(error).describe(),
    }
}

#[tokio::test]
async fn a_self_signed_ca_serves_if_it_is_trusted_valid_and_has_the_name() {
    for (name, year, is_trusted, expected) in [
        ("127.0.0.1", 2999, true, "GET / "),
        ("127.0.0.1", 2999, false, "UnknownIssuer"),
        ("127.0.0.1", 2001, true, "expired"),
        ("other.test", 2999, true, "not valid for name"),
    ] {
        let (address, certificate) = serve(name, year).await;
        let client = configure_with(Vec::from_iter(is_trusted.then_some(certificate)), |_| None);
        let result = fetch(client.unwrap(), format!("https://{address}/")).await;
        assert!(result.contains(expected), "{result}");
    }
}

#[tokio::test]
async fn redirects_may_be_relative_but_keep_tls_and_credentials_safe() {
    let (first, one) = serve("127.0.0.1", 2999).await;
    let (second, two) = serve("127.0.0.1", 2999).await;
    for (location, expected, has_secret) in [
        ("../files/x".to_owned(), "GET /files/x ", true),
        (format!("//{second}/x"), "GET /x ", false),
        (format!("http://{first}/x"), "not allowed", false),
    ] {
        let client = configure_with(vec![one.clone(), two.clone()], |_| None).unwrap();
        let result = fetch(client, format!("https://{first}/from/?{location}")).await;
        assert!(result.contains(expected) && result.contains("secret") == has_secret, "{result}");
    }
}

#[tokio::test]
async fn proxies_are_used_except_for_loopback_and_listed_hosts() {
    let (proxy, certificate) = serve("store.test", 2999).await;
    let (direct, _) = serve("other.test", 2999).await;
    let variable = |name: &str| match name {
        "https_proxy" => Some(proxy.to_string()),
        "HTTP_PROXY" => Some(format!("http://me:pw@{proxy}")),
        "no_proxy" => Some("*.inner.test".to_owned()),
        _ => None,
    };
    for (url, expected) in [
        ("https://store.test", "GET / "),
        ("http://store.test", "proxy-authorization: Basic"),
        ("http://a.inner.test", "GET / "),
        ("http://127.0.0.1", "GET / "),
    ] {
        let client = configure_with(vec![certificate.clone()], variable).unwrap();
        let result = fetch(
            client.resolve("store.test", direct).resolve("a.inner.test", direct),
            format!("{url}:{}", direct.port()),
        )
        .await;
        assert!(result.contains(expected), "{url}: {result}");
    }
    assert!(matches!(
        configure_with(Vec::new(), |_| Some("http://[".to_owned())),
        Err(HttpsError::Proxy("HTTPS_PROXY"))
    ));
}
