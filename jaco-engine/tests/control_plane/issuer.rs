//! Tests accounts with a CA on this host, and the steps of the issuer without one.

use std::{
    io,
    sync::{Arc, Mutex},
    time::Duration,
};

use async_trait::async_trait;
use jaco_control::control::{
    AcmeOptions, Issuer, Propose, ServedProtocols,
    testing::{TermIssuer, name_directory},
};
use jaco_engine::testing::{
    ManualClock,
    builders::{Scenario, Stack, certificate, name},
};
use jaco_ingress::{
    Certificate, MemoryCertStore, acme::AcmeClient, dns::PropagatedDns, testing::FakeDns,
};
use jaco_model::{
    error::ApiError,
    model::{
        CertificateSource, ChallengeKind, Domain, IssuancePhase, IssuanceProgress, Span,
        StoredCertificate, Timestamp,
    },
};
use jaco_raft::watch::{StatePublisher, channel};
use jaco_state::{
    command::{AdvanceIssuance, Command, KeepAccount, Outcome},
    seal::{self, Keyring},
    state::Issuance,
};
use jaco_test_machine::reserve_address;
use rcgen::{CertificateParams, KeyPair};
use rustls_pki_types::PrivatePkcs8KeyDer;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};
use tokio_rustls::{TlsAcceptor, server::TlsStream};
use zeroize::Zeroizing;

const SHOP: &str = "shop.example.com";

/// A CA that has accounts, and refuses every challenge. It records all requests.
struct FakeCa {
    url: String,
    root: String,
    /// True if no account can be registered.
    is_limited: bool,
    requests: Mutex<Vec<String>>,
}

impl FakeCa {
    async fn start(is_limited: bool) -> Arc<Self> {
        let key = KeyPair::generate().unwrap();
        let params = CertificateParams::new(["localhost".to_owned()]).unwrap();
        let own = params.self_signed(&key).unwrap();
        let provider = Arc::new(rustls::crypto::aws_lc_rs::default_provider());
        let tls = rustls::ServerConfig::builder_with_provider(provider)
            .with_safe_default_protocol_versions()
            .unwrap()
            .with_no_client_auth()
            .with_single_cert(
                vec![own.der().clone()],
                PrivatePkcs8KeyDer::from(key.serialize_der()).into(),
            )
            .unwrap();
        let acceptor = TlsAcceptor::from(Arc::new(tls));
        let listener = TcpListener::bind(reserve_address()).await.unwrap();
        let url = format!("https://localhost:{}", listener.local_addr().unwrap().port());
        let ca = Arc::new(Self { url, root: own.pem(), is_limited, requests: Mutex::default() });
        let served = Arc::clone(&ca);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let acceptor = acceptor.clone();
                let ca = Arc::clone(&served);
                tokio::spawn(async move {
                    if let Ok(stream) = acceptor.accept(stream).await {
                        // Clients may close the connection at any time.
                        let _ = ca.serve(stream).await;
                    }
                });
            }
        });
        ca
    }

    /// Serves one request. Each connection has only one.
    async fn serve(&self, stream: TlsStream<TcpStream>) -> io::Result<()> {
        let mut stream = BufReader::new(stream);
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            if stream.read_line(&mut head).await? == 0 {
                return Ok(());
            }
        }
        let head = head.to_ascii_lowercase();
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        let mut body = vec![0; length.map_or(0, |length| length.parse().unwrap())];
        stream.read_exact(&mut body).await?;
        let (status, body) = self.answer(&head.split(' ').take(2).collect::<Vec<_>>().join(" "));
        let answer = format!(
            "HTTP/1.1 {status}\r\nreplay-nonce: bm9uY2U\r\ncontent-length: {}\r\nconnection: close\r\n\r\n{body}",
            body.len()
        );
        stream.write_all(answer.as_bytes()).await?;
        stream.shutdown().await
    }

    fn answer(&self, request: &str) -> (String, String) {
        let url = &self.url;
        let valid = r#"{"status": "valid"}"#.to_owned();
        self.requests.lock().unwrap().push(request.to_owned());
        match request {
            "get /dir" => {
                let urls = format!(
                    r#"{{"newNonce": "{url}/nonce", "newAccount": "{url}/account", "newOrder": "{url}/order"}}"#
                );
                ("200 OK".to_owned(), urls)
            }
            "head /nonce" => ("200 OK".to_owned(), String::new()),
            "post /account" if self.is_limited => {
                let problem = r#"{"type": "urn:ietf:params:acme:error:rateLimited"}"#.to_owned();
                ("429 Too Many Requests".to_owned(), problem)
            }
            "post /account" => {
                let number = self.count(request);
                (format!("201 Created\r\nlocation: {url}/account/{number}"), valid)
            }
            "post /order" | "post /order/1" => {
                let order = serde_json::json!({
                    "status": "pending",
                    "authorizations": [format!("{url}/authorization")],
                    "finalize": format!("{url}/finalize"),
                });
                (format!("201 Created\r\nlocation: {url}/order/1"), order.to_string())
            }
            "post /authorization" => {
                let authorization = serde_json::json!({
                    "identifier": {"type": "dns", "value": SHOP},
                    "status": "pending",
                    "challenges": [{
                        "type": "dns-01",
                        "url": format!("{url}/challenge"),
                        "token": "token",
                        "status": "pending",
                    }],
                });
                ("200 OK".to_owned(), authorization.to_string())
            }
            "post /challenge" => {
                let kind = "urn:ietf:params:acme:error:unauthorized";
                let problem = serde_json::json!({"type": kind, "detail": "No TXT records found"});
                ("403 Forbidden".to_owned(), problem.to_string())
            }
            _ => ("200 OK".to_owned(), valid),
        }
    }

    fn count(&self, request: &str) -> usize {
        self.requests.lock().unwrap().iter().filter(|made| *made == request).count()
    }
}

/// A log of one node: applies commands at once and publishes the state.
struct Log {
    scenario: Mutex<Scenario>,
    publisher: StatePublisher,
}

#[async_trait]
impl Propose for Log {
    async fn propose(&self, _: Option<String>, command: Command) -> Result<Outcome, ApiError> {
        let mut scenario = self.scenario.lock().unwrap();
        let outcome = scenario.run(command);
        self.publisher.publish(Arc::new(scenario.state.clone()));
        match outcome {
            Outcome::Rejected(error) => Err(error),
            outcome => Ok(outcome),
        }
    }
}

/// Builds an issuer for a cluster with a deployment that has a route for the shop.
fn context(options: AcmeOptions, change: impl FnOnce(&mut Scenario)) -> TermIssuer {
    let mut scenario = Scenario::new();
    scenario.run(Stack::new("shop").service("web", "web:1", 1).route(SHOP, "/", "web"));
    change(&mut scenario);
    let (publisher, state) = channel(Arc::new(scenario.state.clone()));
    let clock = Arc::new(ManualClock::at(scenario.now));
    let issuer = Issuer {
        options,
        ways: ServedProtocols { http: true, https: true },
        keyring: Keyring::ephemeral(),
        cache: Arc::new(MemoryCertStore::default()),
    };
    let log = Arc::new(Log { scenario: Mutex::new(scenario), publisher });
    TermIssuer::new(issuer, state, log, clock)
}

fn at(ca: &FakeCa) -> (TermIssuer, AcmeClient) {
    let options = AcmeOptions {
        directory: format!("{}/dir", ca.url),
        extra_roots: Some(ca.root.clone()),
        email: Some("ops@example.com".to_owned()),
        ..AcmeOptions::default()
    };
    let context = context(options, |_| ());
    let client = context.client().unwrap();
    (context, client)
}

/// Returns the addresses under which accounts are stored.
fn stored(context: &TermIssuer) -> Vec<String> {
    let state = context.state.newest();
    let accounts = state.acme_accounts(&context.issuer.options.directory);
    accounts.map(|(email, _)| email.to_owned()).collect()
}

#[tokio::test]
async fn domains_share_one_registration() {
    let ca = FakeCa::start(false).await;
    let (context, client) = at(&ca);
    let (one, two) = tokio::join!(context.account(&client, None), context.account(&client, None));
    let first = one.unwrap();
    assert_eq!(first, two.unwrap());
    assert_eq!(ca.count("post /account"), 1);

    // The CA has forgotten the account, and two orders find out at the same time.
    let again = || context.account(&client, Some(&first));
    let (one, two) = tokio::join!(again(), again());
    let next = one.unwrap();
    assert_eq!(next, two.unwrap());
    assert_ne!(next, first);
    assert_eq!(ca.count("post /account"), 2);
    assert_eq!(stored(&context), ["ops@example.com"]);
}

#[tokio::test]
async fn a_refused_registration_is_the_answer_to_all_that_waited_for_it() {
    let ca = FakeCa::start(true).await;
    let (context, client) = at(&ca);
    let (one, two) = tokio::join!(context.account(&client, None), context.account(&client, None));
    assert_eq!(one.unwrap_err(), two.unwrap_err());
    assert_eq!(ca.count("post /account"), 1);
    context.account(&client, None).await.unwrap_err();
    assert_eq!(ca.count("post /account"), 2, "a later attempt asks again");
}

#[tokio::test]
async fn the_accounts_of_a_released_version_become_one_with_the_present_contact() {
    let ca = FakeCa::start(false).await;
    let (context, client) = at(&ca);
    let mut accounts = Vec::new();
    for email in ["dev@example.com", "it@example.com"] {
        let account = client.register(Some(email), None).await.unwrap();
        let credentials = context.issuer.keyring.seal(seal::ACCOUNT, account.as_bytes());
        let kept = KeepAccount {
            directory: client.directory().to_owned(),
            email: email.to_owned(),
            credentials: Some(credentials),
        };
        context.propose.propose(None, Command::KeepAccount(kept)).await.unwrap();
        accounts.push(account);
    }
    for _ in 0..2 {
        assert_eq!(context.account(&client, None).await.unwrap(), accounts[0]);
        assert_eq!(stored(&context), ["ops@example.com"]);
    }
    assert_eq!(ca.count("post /account"), 2, "no other account is registered");
    assert_eq!(ca.count("post /account/1"), 1, "the contact is updated once");
}

/// Returns a certificate for the shop that is valid from now on, with this text before its chain.
fn issued(now: Timestamp, text: &str, issuer: &str) -> StoredCertificate {
    let of = certificate(SHOP, CertificateSource::Acme);
    let not_after = Timestamp(now.0 + of.not_after.0);
    let issuer = issuer.to_owned();
    let chain = format!("{text}{}", of.chain).into();
    StoredCertificate { chain, issuer, not_before: now, not_after, ..of }
}

/// Runs one pass of the issuer and returns the phase of the shop.
async fn pass(context: &TermIssuer) -> IssuancePhase {
    context.pass().await.unwrap();
    context.state.newest().issuances().find(&name::<Domain>(SHOP)).unwrap().row.phase
}

#[tokio::test]
async fn a_certificate_of_another_ca_is_replaced_and_served_until_then() {
    let options =
        || AcmeOptions { directory: "https://ca.example/dir".to_owned(), ..AcmeOptions::default() };
    for (text, issuer, expected) in [
        ("ACME directory: https://ca.example/dir\n", "CN=Example CA", IssuancePhase::Issued),
        ("ACME directory: https://old.example/dir\n", "CN=Example CA", IssuancePhase::Promoting),
        // Certificates of released versions do not name their directory.
        ("", "CN=Example CA", IssuancePhase::Issued),
        ("", "C=US, O=(STAGING) Let's Encrypt, CN=(STAGING) E1", IssuancePhase::Promoting),
    ] {
        let context = context(options(), |s| {
            let row =
                IssuanceProgress { phase: IssuancePhase::Issued, ..IssuanceProgress::new(s.now) };
            let issuance = Issuance { domain: name(SHOP), row, challenges: Vec::new(), version: 0 };
            let certificate = Some(issued(s.now, text, issuer));
            let step = AdvanceIssuance { issuance, certificate };
            assert_eq!(s.run(Command::AdvanceIssuance(Box::new(step))), Outcome::Done);
        });
        assert_eq!(pass(&context).await, expected, "{text:?} {issuer}");
        let state = context.state.newest();
        assert!(state.certificates().contains(&name::<Domain>(SHOP)), "it is still served");
    }
}

#[tokio::test]
async fn a_cached_certificate_is_used_unless_another_ca_has_issued_it() {
    let directory = "https://ca.example/dir";
    for (from, expected) in
        [(directory, IssuancePhase::Issued), ("https://old.example/dir", IssuancePhase::Promoting)]
    {
        let options = AcmeOptions { directory: directory.to_owned(), ..AcmeOptions::default() };
        let context = context(options, |_| ());
        let key = KeyPair::generate().unwrap();
        let chain = CertificateParams::new([SHOP.to_owned()]).unwrap().self_signed(&key).unwrap();
        let cached = Certificate { chain: chain.pem(), key: Zeroizing::new(key.serialize_pem()) };
        let cached = name_directory(cached, from);
        context.issuer.cache.save(&name(SHOP), &cached).await.unwrap();
        assert_eq!(pass(&context).await, expected, "{from}");
    }
}

#[tokio::test]
async fn an_unused_certificate_is_removed_when_it_has_expired() {
    let context = context(AcmeOptions { enabled: false, ..AcmeOptions::default() }, |s| {
        for (domain, days) in [("old.example.com", 1), ("new.example.com", 3)] {
            let not_after = Timestamp(s.now.0 + days * 86_400_000);
            let of = certificate(domain, CertificateSource::Acme);
            s.store_certificate(StoredCertificate { not_after, ..of });
        }
        s.pass(Span(2 * 86_400_000));
    });
    let due = context.pass().await.unwrap();
    let state = context.state.newest();
    let left: Vec<_> = state.certificates().iter().map(|(domain, _)| domain.as_str()).collect();
    assert_eq!(left, ["new.example.com"]);
    let expiry = state.certificates().find(&name::<Domain>("new.example.com")).unwrap().not_after;
    assert_eq!(due, Some(expiry));
}

#[tokio::test]
async fn a_refused_dns_challenge_says_that_no_name_server_could_be_asked() {
    let ca = FakeCa::start(false).await;
    let provider = Arc::new(FakeDns::new("example.com"));
    let dns = PropagatedDns::new(provider, Vec::new(), Some(Duration::ZERO));
    let options = AcmeOptions {
        directory: format!("{}/dir", ca.url),
        extra_roots: Some(ca.root.clone()),
        challenge: Some(ChallengeKind::Dns01),
        dns: Some(Arc::new(dns)),
        ..AcmeOptions::default()
    };
    let context = context(options, |_| ());
    pass(&context).await;
    context.finish_attempt(name(SHOP)).await;

    let state = context.state.newest();
    let row = format!("{:?}", state.issuances().find(&name::<Domain>(SHOP)).unwrap().row);
    assert!(row.contains("No TXT records found"), "{row}");
    assert!(row.contains("; no name server of the zone could be asked"), "{row}");
}
