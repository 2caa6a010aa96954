//! Traefik's side: runs the real binary, whose Docker provider reads a set from a mock engine.

mod containers;
mod engine;
mod options;
mod process;

use std::{
    env,
    net::SocketAddr,
    path::{Path, PathBuf},
};

use jaco_test_machine::reserve_address;
use serde_json::json;
use tempfile::TempDir;

pub(crate) use self::options::StaticOptions;
use self::{
    engine::MockEngine,
    options::{EntryPointAddresses, Invocation},
    process::{LoadOutcome, TraefikProcess},
};
use crate::{
    backends::Backends,
    certificate::ProxyCertificate,
    client::{ClientRequest, ProxyClient, ProxyOutcome, Scheme},
    label_set::LabelSet,
};

/// The marker of the file with the certificate.
const CERTIFICATE_MARKER: &str = "certificate";

/// A port of the host that every client can reach.
#[derive(Clone, Copy)]
pub(crate) enum PublicPort {
    Http = 80,
    Https = 443,
}

impl PublicPort {
    pub(crate) fn from_scheme(scheme: Scheme) -> Self {
        match scheme {
            Scheme::Http => Self::Http,
            Scheme::Https => Self::Https,
        }
    }
}

/// Returns the path of Traefik, or reports that the test is skipped.
pub(crate) fn find_binary() -> Option<PathBuf> {
    if let Some(path) = env::var_os("JACO_TEST_TRAEFIK") {
        return Some(Path::new(&path).canonicalize().expect("JACO_TEST_TRAEFIK names a file"));
    }

    let search_path = env::var_os("PATH").unwrap_or_default();
    let mut candidates = env::split_paths(&search_path).map(|folder| folder.join("traefik"));
    let found = candidates.find(|path| path.is_file());
    if found.is_none() {
        eprintln!("SKIPPED: `traefik` is not on the PATH, and JACO_TEST_TRAEFIK is not set");
    }
    found
}

pub(crate) struct ReferenceTraefik {
    binary: PathBuf,
    directory: TempDir,
    addresses: EntryPointAddresses,
    backends: Backends,
    engine: MockEngine,
    client: ProxyClient,
    /// Absent before the first set, and if the current set has crashed Traefik.
    process: Option<TraefikProcess>,
    http: Option<SocketAddr>,
    https: Option<SocketAddr>,
    loads: u64,
    errors: Vec<String>,
}

impl ReferenceTraefik {
    pub(crate) fn new(binary: PathBuf, backends: Backends, certificate: &ProxyCertificate) -> Self {
        let directory = tempfile::tempdir().expect("a temporary directory");
        write_certificate(&directory.path().join(options::CERTIFICATE_FILE), certificate);
        let engine = MockEngine::start(&directory.path().join(options::ENGINE_SOCKET));

        Self {
            binary,
            directory,
            addresses: std::array::from_fn(|_| reserve_address()),
            backends,
            engine,
            client: ProxyClient::new(certificate.build_client_config()),
            process: None,
            http: None,
            https: None,
            loads: 0,
            errors: Vec::new(),
        }
    }

    /// Replaces the set, and waits until Traefik serves it. Traefik is restarted only if its static
    /// options change.
    pub(crate) async fn load(&mut self, set: &LabelSet) {
        let options = StaticOptions::from_service(set.proxy());
        let invocation = options.build_invocation(self.directory.path(), &self.addresses);
        self.http = options.find_public(set.proxy(), PublicPort::Http, &self.addresses);
        self.https = options.find_public(set.proxy(), PublicPort::Https, &self.addresses);
        self.client.close_connections();

        if let Some(outdated) = self.process.take_if(|process| *process.invocation() != invocation)
        {
            outdated.stop().await;
        }

        self.loads += 1;
        let marker = format!("set-{}", self.loads);
        self.engine.replace_containers(containers::describe_all(set, &marker, &self.backends));

        let mut process = self.process.take().unwrap_or_else(|| self.spawn(invocation));
        match process.wait_for_markers(&[CERTIFICATE_MARKER, &marker]).await {
            LoadOutcome::Loaded { errors } => {
                self.errors = errors;
                self.process = Some(process);
            }
            LoadOutcome::Crashed => {
                self.errors = vec!["a panic while loading the labels".to_owned()];
                process.stop().await;
            }
        }
    }

    fn spawn(&self, invocation: Invocation) -> TraefikProcess {
        TraefikProcess::spawn(&self.binary, self.directory.path(), invocation)
    }

    /// Returns the errors that Traefik has logged about the current set.
    pub(crate) fn errors(&self) -> &[String] {
        &self.errors
    }

    pub(crate) async fn send(&mut self, port: PublicPort, request: &ClientRequest) -> ProxyOutcome {
        let entry_point = match port {
            PublicPort::Http => self.http,
            PublicPort::Https => self.https,
        };
        match entry_point {
            Some(address) if self.process.is_some() => self.client.send(address, request).await,
            _ => ProxyOutcome::NoRoute,
        }
    }
}

/// Writes the default certificate for the file provider. Without one, Traefik would generate an RSA
/// key for each set.
fn write_certificate(path: &Path, certificate: &ProxyCertificate) {
    let pair = json!({"certFile": certificate.chain_pem(), "keyFile": certificate.key_pem()});
    let marker = json!({
        "rule": "Host(`certificate.invalid`)",
        "entryPoints": [options::OWN_ENTRY_POINT],
        "service": "noop@internal",
        "tls": {"certResolver": CERTIFICATE_MARKER},
    });
    let config = json!({
        "tls": {"stores": {"default": {"defaultCertificate": pair}}},
        "http": {"routers": {"marker": marker}},
    });

    // The provider reads the file as a template, in which two braces have a meaning.
    std::fs::write(path, format!("{config:#}")).expect("a writable directory");
}
