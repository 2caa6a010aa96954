//! Tests the conversation with a mail server on loopback.

use std::sync::Arc;

use jaco_https::CertificateDer;
use jaco_model::model::NotificationKind;
use jaco_test_machine::reserve_address;
use rcgen::{BasicConstraints, CertificateParams, IsCa, KeyPair};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncRead, AsyncWrite, AsyncWriteExt as _, BufReader},
    net::TcpListener,
};
use tokio_rustls::TlsAcceptor;

use super::{server::Encryption, *};

/// The behaviour of the server.
#[derive(Clone, Copy)]
struct Setup {
    /// `ADDRESS` stands for the server.
    url: &'static str,
    /// The name in its self-signed certificate.
    name: &'static str,
    is_trusted: bool,
    offers_tls: bool,
    login_response: &'static str,
}

const PLAIN: Setup = Setup {
    url: "smtp://me:p%40ss@ADDRESS",
    name: "127.0.0.1",
    is_trusted: true,
    offers_tls: true,
    login_response: "235 ok",
};
const ENCRYPTED_URLS: [&str; 3] = [
    "smtps://me:p%40ss@ADDRESS",
    "smtp://me:p%40ss@ADDRESS?tls=required",
    "smtp://me:p%40ss@ADDRESS?tls=opportunistic",
];
/// `me` and `p@ss`.
const LOGIN: &str = "AUTH PLAIN AG1lAHBAc3M=";

/// Responds to commands and records them. Returns true if the client begins TLS.
async fn converse(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    setup: Setup,
    heard: &mut Vec<String>,
) -> bool {
    let mut lines = BufReader::new(stream).lines();
    let mut is_in_data = false;
    while let Ok(Some(line)) = lines.next_line().await {
        let response = match line.split(' ').next().unwrap() {
            "." => "250 queued",
            _ if is_in_data => continue,
            "EHLO" if setup.offers_tls => "250-test\r\n250-STARTTLS\r\n250 AUTH PLAIN",
            "EHLO" => "250-test\r\n250 AUTH PLAIN",
            "AUTH" => setup.login_response,
            "DATA" => "354 go on",
            "STARTTLS" => "220 go on",
            _ => "250 ok",
        };
        lines.get_mut().write_all(format!("{response}\r\n").as_bytes()).await.unwrap();
        if line == "STARTTLS" {
            return true;
        }
        is_in_data = line == "DATA";
        heard.push(line);
    }
    false
}

/// Creates what `openssl req -x509` creates: a certificate that is its own CA.
fn create_certificate(name: &str) -> (TlsAcceptor, CertificateDer<'static>) {
    let key = KeyPair::generate().unwrap();
    let mut facts = CertificateParams::new([name.to_owned()]).unwrap();
    facts.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
    let certificate = facts.self_signed(&key).unwrap().der().clone();
    let provider = rustls::crypto::aws_lc_rs::default_provider();
    let config = rustls::ServerConfig::builder_with_provider(provider.into())
        .with_safe_default_protocol_versions()
        .unwrap()
        .with_no_client_auth()
        .with_single_cert(vec![certificate.clone()], key.into());
    (TlsAcceptor::from(Arc::new(config.unwrap())), certificate)
}

fn parse_server(url: &str, sender: &str) -> Result<MailServer, ChannelError> {
    MailServer::from_url(&url.parse().unwrap(), &sender.parse().unwrap())
}

/// Sends a mail, and returns the result with the commands that the server has got.
async fn exchange(setup: Setup) -> (Result<(), ChannelError>, Vec<String>) {
    let address = reserve_address();
    let listener = TcpListener::bind(address).await.unwrap();
    let (tls, certificate) = create_certificate(setup.name);
    let serving = tokio::spawn(async move {
        let (mut stream, _) = listener.accept().await.unwrap();
        let mut heard = Vec::new();
        if setup.url.starts_with("smtps") {
            let mut stream = tls.accept(stream).await.unwrap();
            stream.write_all(b"220 test\r\n").await.unwrap();
            converse(stream, setup, &mut heard).await;
        } else {
            stream.write_all(b"220 test\r\n").await.unwrap();
            if converse(&mut stream, setup, &mut heard).await {
                converse(tls.accept(stream).await.unwrap(), setup, &mut heard).await;
            }
        }
        heard
    });

    let sender = "jaco@shop.example";
    let mail = Message::builder().from(sender.parse().unwrap());
    let mail = mail.to("ops@else.example".parse().unwrap()).body("text".to_owned()).unwrap();
    let server = parse_server(&setup.url.replace("ADDRESS", &address.to_string()), sender).unwrap();
    let root = if setup.is_trusted { certificate } else { create_certificate(setup.name).1 };
    let result = server.send(&mail, || vec![root]).await;
    (result, serving.await.unwrap())
}

#[tokio::test]
async fn a_mail_begins_with_the_domain_of_its_sender() {
    let (result, heard) = exchange(PLAIN).await;
    result.unwrap();
    let envelope = ["MAIL FROM:<jaco@shop.example>", "RCPT TO:<ops@else.example>"];
    assert_eq!(heard, ["EHLO shop.example", LOGIN, envelope[0], envelope[1], "DATA", ".", "QUIT"]);
}

#[test]
fn the_greeting_is_ascii_and_can_be_set_in_the_url() {
    let greet = |url, sender| parse_server(url, sender).unwrap().greeting.to_string();
    assert_eq!(greet("smtp://mail.example/", "a@bücher.example"), "xn--bcher-kva.example");
    assert_eq!(greet("smtp://mail.example/n1.example?tls=off", "a@shop.example"), "n1.example");
}

#[test]
fn a_server_on_another_host_needs_tls_by_default() {
    let parse = |url| parse_server(url, "a@shop.example");
    for (url, expected) in [
        ("smtp://mail.example", ("mail.example", 587, Encryption::StartTls)),
        ("smtp://mail.example?tls=off", ("mail.example", 25, Encryption::Never)),
        ("smtps://mail.example", ("mail.example", 465, Encryption::FromStart)),
        ("smtp://[::1]:2525", ("::1", 2525, Encryption::Never)),
    ] {
        let server = parse(url).unwrap();
        assert_eq!((server.host.as_str(), server.port, server.encryption), expected);
    }
    for url in ["smtp://mail.example?tls=no", "smtps://mail.example?x=1", "smtp://me:1#2@mail"] {
        assert!(matches!(parse(url), Err(ChannelError::Url(_))), "{url}");
    }
}

#[tokio::test]
async fn a_self_signed_certificate_that_the_host_trusts_is_accepted() {
    for url in ENCRYPTED_URLS {
        let (result, heard) = exchange(Setup { url, ..PLAIN }).await;
        assert!(result.is_ok() && heard.iter().any(|line| line == LOGIN), "{url}: {result:?}");
    }
}

#[tokio::test]
async fn a_server_that_is_not_verified_gets_neither_the_password_nor_the_mail() {
    let mut cases =
        vec![(Setup { url: ENCRYPTED_URLS[1], offers_tls: false, ..PLAIN }, "STARTTLS")];
    for url in ENCRYPTED_URLS {
        cases.push((Setup { url, is_trusted: false, ..PLAIN }, "UnknownIssuer"));
        cases.push((Setup { url, name: "else.example", ..PLAIN }, "not valid for name"));
    }
    for (setup, expected) in cases {
        let (result, heard) = exchange(setup).await;
        let message = result.unwrap_err().to_string();
        assert!(message.contains(expected), "{}: {message}", setup.url);
        assert!(heard.iter().all(|line| line.starts_with("EHLO")), "{}: {heard:?}", setup.url);
    }
}

#[tokio::test]
async fn only_a_permanent_error_is_a_refusal() {
    for (login_response, is_refusal) in [("535 5.7.8 wrong", true), ("454 4.7.0 later", false)] {
        let (result, _) = exchange(Setup { login_response, ..PLAIN }).await;
        let error = result.unwrap_err();
        assert_eq!(error.is_refusal(NotificationKind::Email), is_refusal, "{error}");
        assert!(error.to_string().contains(&login_response[4..]), "{error}");
    }
}
