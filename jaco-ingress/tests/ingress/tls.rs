//! Tests the certificates that clients get, by real handshakes, and the check of certificates.

use std::{
    sync::{Arc, LazyLock},
    time::Duration,
};

use jaco_ingress::{
    Certificate,
    tls::{ACME_TLS, CertificateProblem, Resolver, check_certificate, server_config},
};
use jaco_model::model::{Domain, Timestamp};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use rustls::{
    ClientConfig, ClientConnection, HandshakeKind, RootCertStore, ServerConfig, ServerConnection,
    SupportedProtocolVersion, pki_types::ServerName,
};

const DAY: u64 = 24 * 3600 * 1000;
/// A time in the middle of the lifetime of the certificates that the tests create.
static NOW: LazyLock<Timestamp> = LazyLock::new(|| "2026-06-01T00:00:00Z".parse().unwrap());

fn domain(text: &str) -> Domain {
    text.parse().unwrap()
}

struct Ca(CertifiedIssuer<'static, KeyPair>);

impl Ca {
    fn new() -> Self {
        let mut params = CertificateParams::new(Vec::new()).unwrap();
        params.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        params.distinguished_name.push(DnType::CommonName, "a root");
        Self(CertifiedIssuer::self_signed(params, KeyPair::generate().unwrap()).unwrap())
    }

    fn issue(&self, names: &[&str], days: std::ops::Range<u64>) -> Certificate {
        let names: Vec<String> = names.iter().map(|&n| n.to_owned()).collect();
        let mut params = CertificateParams::new(names).unwrap();
        let start = NOW.0 - 10 * DAY;
        let time = |day: u64| Timestamp(start + day * DAY).to_system_time().into();
        params.not_before = time(days.start);
        params.not_after = time(days.end);
        params.distinguished_name.push(DnType::CommonName, "a leaf");
        let key = KeyPair::generate().unwrap();
        let leaf = params.signed_by(&key, &self.0).unwrap();
        Certificate { chain: leaf.pem() + &self.0.pem(), key: key.serialize_pem().into() }
    }
}

/// Creates a client that accepts every certificate.
fn client(alpn: &[&[u8]], versions: &[&'static SupportedProtocolVersion]) -> ClientConfig {
    #[derive(Debug)]
    struct AcceptAnyCertificate;
    impl rustls::client::danger::ServerCertVerifier for AcceptAnyCertificate {
        fn verify_server_cert(
            &self,
            _: &rustls::pki_types::CertificateDer<'_>,
            _: &[rustls::pki_types::CertificateDer<'_>],
            _: &ServerName<'_>,
            _: &[u8],
            _: rustls::pki_types::UnixTime,
        ) -> Result<rustls::client::danger::ServerCertVerified, rustls::Error> {
            Ok(rustls::client::danger::ServerCertVerified::assertion())
        }
        fn verify_tls12_signature(
            &self,
            _: &[u8],
            _: &rustls::pki_types::CertificateDer<'_>,
            _: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
        }
        fn verify_tls13_signature(
            &self,
            _: &[u8],
            _: &rustls::pki_types::CertificateDer<'_>,
            _: &rustls::DigitallySignedStruct,
        ) -> Result<rustls::client::danger::HandshakeSignatureValid, rustls::Error> {
            Ok(rustls::client::danger::HandshakeSignatureValid::assertion())
        }
        fn supported_verify_schemes(&self) -> Vec<rustls::SignatureScheme> {
            provider().signature_verification_algorithms.supported_schemes()
        }
    }
    let mut config = ClientConfig::builder_with_provider(provider())
        .with_protocol_versions(versions)
        .unwrap()
        .with_root_certificates(RootCertStore::empty())
        .with_no_client_auth();
    config.dangerous().set_certificate_verifier(Arc::new(AcceptAnyCertificate));
    config.alpn_protocols = alpn.iter().map(|p| p.to_vec()).collect();
    config
}

fn provider() -> Arc<rustls::crypto::CryptoProvider> {
    Arc::new(rustls::crypto::aws_lc_rs::default_provider())
}

const VERSIONS: &[&SupportedProtocolVersion] = &[&rustls::version::TLS13, &rustls::version::TLS12];

/// Runs a handshake in memory. Returns the client's connection or the error.
fn handshake(
    server: &Arc<ServerConfig>,
    client: &Arc<ClientConfig>,
    name: &str,
) -> Result<ClientConnection, rustls::Error> {
    let mut server = ServerConnection::new(Arc::clone(server)).unwrap();
    let name = ServerName::try_from(name.to_owned()).unwrap();
    let mut client = ClientConnection::new(Arc::clone(client), name).unwrap();
    let mut wire = Vec::new();
    for _ in 0..8 {
        while client.wants_write() {
            client.write_tls(&mut wire).unwrap();
        }
        server.read_tls(&mut wire.as_slice()).unwrap();
        wire.clear();
        server.process_new_packets()?;
        while server.wants_write() {
            server.write_tls(&mut wire).unwrap();
        }
        client.read_tls(&mut wire.as_slice()).unwrap();
        wire.clear();
        client.process_new_packets()?;
    }
    assert!(!client.is_handshaking() && !server.is_handshaking());
    Ok(client)
}

fn leaf_of(connection: &ClientConnection) -> Vec<u8> {
    connection.peer_certificates().unwrap()[0].to_vec()
}

#[test]
fn a_name_has_its_own_certificate_before_its_wildcard_and_an_unknown_one_none() {
    let ca = Ca::new();
    let stored = [
        (domain("shop.example"), ca.issue(&["shop.example"], 0..90)),
        (domain("*.shop.example"), ca.issue(&["*.shop.example"], 0..90)),
        (domain("api.shop.example"), ca.issue(&["api.shop.example"], 0..90)),
    ];
    let resolver = Arc::new(Resolver::default());
    assert!(resolver.serve(stored.iter().map(|(d, c)| (d, c)), [], None).is_empty());
    let server = server_config(Arc::clone(&resolver) as Arc<_>).unwrap();
    for versions in [VERSIONS, &VERSIONS[1..]] {
        let client = Arc::new(client(&[b"h2", b"http/1.1"], versions));
        for (name, of) in [
            ("shop.example", "shop.example"),
            ("SHOP.example", "shop.example"),
            ("api.shop.example", "api.shop.example"),
            ("www.shop.example", "*.shop.example"),
        ] {
            let connection = handshake(&server, &client, name).unwrap();
            assert_eq!(leaf_of(&connection), resolver.table().leaf(&domain(of)).unwrap(), "{name}");
            assert_eq!(connection.alpn_protocol(), Some(&b"h2"[..]));
        }
        for name in ["other.example", "a.b.shop.example", "example"] {
            handshake(&server, &client, name).expect_err(name);
        }
        handshake(&server, &client, "192.0.2.1").expect_err("no name is sent for an address");
    }
    let fallback = domain("shop.example");
    assert!(resolver.serve(stored.iter().map(|(d, c)| (d, c)), [], Some(&fallback)).is_empty());
    let client = Arc::new(client(&[], VERSIONS));
    for name in ["other.example", "192.0.2.1"] {
        let connection = handshake(&server, &client, name).unwrap();
        assert_eq!(leaf_of(&connection), resolver.table().leaf(&fallback).unwrap(), "{name}");
    }
}

#[test]
fn clients_that_send_no_name_can_get_the_first_certificate() {
    let ca = Ca::new();
    let names = ["blog.example", "shop.example"];
    let stored = names.map(|name| (domain(name), ca.issue(&[name], 0..90)));
    let resolver = Arc::new(Resolver::serving_nameless_clients());
    let server = server_config(Arc::clone(&resolver) as Arc<_>).unwrap();
    let client = Arc::new(client(&[], VERSIONS));
    handshake(&server, &client, "192.0.2.1").expect_err("there is no certificate");
    assert!(resolver.serve(stored.iter().map(|(d, c)| (d, c)), [], None).is_empty());
    let connection = handshake(&server, &client, "192.0.2.1").unwrap();
    assert_eq!(leaf_of(&connection), resolver.table().leaf(&stored[0].0).unwrap());
    handshake(&server, &client, "other.example").expect_err("a wrong name is refused");
}

#[test]
fn what_is_served_is_what_is_stored_and_what_cannot_be_parsed_leaves_the_old() {
    let ca = Ca::new();
    let name = domain("shop.example");
    let first = ca.issue(&["shop.example"], 0..90);
    let second = ca.issue(&["shop.example"], 0..90);
    let resolver = Resolver::default();
    assert!(resolver.serve([(&name, &first)], [], None).is_empty());
    let leaf = resolver.table().leaf(&name).unwrap().to_vec();
    assert!(resolver.serve([(&name, &second)], [], None).is_empty());
    let renewed = resolver.table().leaf(&name).unwrap().to_vec();
    assert_ne!(renewed, leaf);

    let garbage = Certificate { chain: "garbage".to_owned(), key: second.key.clone() };
    let crossed = Certificate { chain: first.chain.clone(), key: second.key.clone() };
    for broken in [&garbage, &crossed] {
        let unserved = resolver.serve([(&name, broken)], [], None);
        assert_eq!(unserved.len(), 1);
        assert!(unserved[0].domain == name && unserved[0].old_is_served, "{unserved:?}");
        assert_eq!(resolver.table().leaf(&name).unwrap(), renewed, "the old one is served on");
    }
    let other = domain("other.example");
    let unserved = resolver.serve([(&other, &garbage)], [], None);
    assert!(!unserved[0].old_is_served, "{unserved:?}");
    assert_eq!(resolver.table().leaf(&name), None, "what is not stored is not served");
}

#[test]
fn a_ca_that_checks_is_shown_the_challenge_and_nobody_else_is() {
    let ca = Ca::new();
    let name = domain("shop.example");
    let certificate = ca.issue(&["shop.example"], 0..90);
    let resolver = Arc::new(Resolver::default());
    let digest = [7; 32];
    assert!(resolver.serve([(&name, &certificate)], [(&name, &digest)], None).is_empty());
    let server = server_config(Arc::clone(&resolver) as Arc<_>).unwrap();

    let checking = Arc::new(client(&[ACME_TLS], VERSIONS));
    let connection = handshake(&server, &checking, "shop.example").unwrap();
    assert_eq!(connection.alpn_protocol(), Some(ACME_TLS));
    let leaf = leaf_of(&connection);
    let identifier = [vec![4, 32], digest.to_vec()].concat();
    assert!(leaf.windows(34).any(|w| w == identifier), "it carries the digest");
    assert_eq!(leaf_of(&handshake(&server, &checking, "shop.example").unwrap()), leaf, "made once");

    let usual = Arc::new(client(&[b"h2", ACME_TLS], VERSIONS));
    let connection = handshake(&server, &usual, "shop.example").unwrap();
    assert_eq!(connection.alpn_protocol(), Some(&b"h2"[..]));
    assert_eq!(leaf_of(&connection), resolver.table().leaf(&name).unwrap());

    assert!(resolver.serve([(&name, &certificate)], [], None).is_empty());
    handshake(&server, &checking, "shop.example").expect_err("without challenge nothing is shown");
}

#[test]
fn sessions_are_resumed_in_both_versions() {
    let ca = Ca::new();
    let name = domain("shop.example");
    let certificate = ca.issue(&["shop.example"], 0..90);
    let resolver = Arc::new(Resolver::default());
    assert!(resolver.serve([(&name, &certificate)], [], None).is_empty());
    let server = server_config(resolver as Arc<_>).unwrap();
    for version in VERSIONS {
        let client = Arc::new(client(&[b"http/1.1"], &[version]));
        let first = handshake(&server, &client, "shop.example").unwrap();
        assert_ne!(first.handshake_kind(), Some(HandshakeKind::Resumed));
        let second = handshake(&server, &client, "shop.example").unwrap();
        assert_eq!(second.handshake_kind(), Some(HandshakeKind::Resumed), "{version:?}");
    }
}

/// A handshake must never see a mixture of an old and a new table.
#[test]
fn handshakes_go_on_while_certificates_are_swapped() {
    let ca = Ca::new();
    let name = domain("shop.example");
    let both = [ca.issue(&["shop.example"], 0..90), ca.issue(&["shop.example"], 0..90)];
    let resolver = Arc::new(Resolver::default());
    resolver.serve([(&name, &both[0])], [], None);
    let server = server_config(Arc::clone(&resolver) as Arc<_>).unwrap();
    let end = std::time::Instant::now() + Duration::from_millis(500);
    let swapping = std::thread::spawn(move || {
        for round in 0_usize.. {
            resolver.serve([(&name, &both[round % 2])], [], None);
            if std::time::Instant::now() > end {
                return round;
            }
        }
        0
    });
    let client = Arc::new(client(&[], VERSIONS));
    while !swapping.is_finished() {
        handshake(&server, &client, "shop.example").unwrap();
    }
    assert!(swapping.join().unwrap() > 10);
}

fn problem(chain: &str, key: &str, name: &str, now: Timestamp) -> CertificateProblem {
    let problem = check_certificate(chain, key, &domain(name), now).unwrap_err();
    assert!(!problem.hint().is_empty());
    problem
}

#[test]
fn a_certificate_of_one_s_own_is_checked_and_each_fault_has_its_name() {
    let ca = Ca::new();
    let good = ca.issue(&["shop.example", "*.shop.example"], 0..90);
    let check = |name: &str| check_certificate(&good.chain, &good.key, &domain(name), *NOW);
    for name in ["shop.example", "www.shop.example", "*.shop.example"] {
        let checked = check(name).unwrap();
        assert_eq!(checked.names, ["shop.example", "*.shop.example"]);
        assert!(checked.issuer.contains("a root"), "{checked:?}");
        assert_eq!(checked.validity.not_before, Timestamp(NOW.0 - 10 * DAY));
    }
    for name in ["a.b.shop.example", "example", "*.example", "shop.example.org"] {
        assert!(matches!(check(name), Err(CertificateProblem::WrongName { .. })), "{name}");
    }

    let chain = good.chain.as_str();
    let key = good.key.as_str();
    let other = ca.issue(&["shop.example"], 0..90);
    assert_eq!(problem(chain, &other.key, "shop.example", *NOW), CertificateProblem::WrongKey);
    let late = problem(chain, key, "shop.example", Timestamp(NOW.0 + 81 * DAY));
    assert!(matches!(late, CertificateProblem::Expired { .. }), "{late}");
    let early = problem(chain, key, "shop.example", Timestamp(NOW.0 - 11 * DAY));
    assert_eq!(early, CertificateProblem::NotYetValid { at: Timestamp(NOW.0 - 10 * DAY) });

    let cut = chain.find("-----END CERTIFICATE-----\n").unwrap() + 26;
    let (leaf, root) = chain.split_at(cut);
    let reversed = problem(&format!("{root}{leaf}"), key, "shop.example", *NOW);
    assert!(matches!(reversed, CertificateProblem::LeafIsCa { .. }), "{reversed}");
    let foreign = ca.issue(&["other.example"], 0..90).chain;
    let foreign = foreign.split_inclusive("-----END CERTIFICATE-----\n").next().unwrap();
    let mixed = problem(&format!("{leaf}{foreign}{root}"), key, "shop.example", *NOW);
    assert!(matches!(&mixed, CertificateProblem::OutOfOrder { position: 1, .. }), "{mixed}");

    for text in ["", "hello", key] {
        assert_eq!(problem(text, key, "shop.example", *NOW), CertificateProblem::NoCertificate);
    }
    let garbage = "-----BEGIN CERTIFICATE-----\nAAAA\n-----END CERTIFICATE-----\n";
    let unreadable = problem(garbage, key, "shop.example", *NOW);
    assert!(
        matches!(unreadable, CertificateProblem::Unreadable { position: 1, .. }),
        "{unreadable}"
    );
    let second = problem(&format!("{leaf}{garbage}"), key, "shop.example", *NOW);
    assert!(matches!(second, CertificateProblem::Unreadable { position: 2, .. }), "{second}");
    for text in ["", "hello", chain] {
        let bad = problem(chain, text, "shop.example", *NOW);
        assert!(matches!(bad, CertificateProblem::BadKey { .. }), "{bad}");
    }
}
