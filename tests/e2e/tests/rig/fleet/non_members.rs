//! Tests that non-members cannot use the internal services on the two ports of a node.

use std::{fs, io, path::Path, sync::Arc, time::Duration};

use hyper_util::rt::TokioIo;
use jaco_e2e::{Fleet, Outcome};
use jaco_model::pb::{
    ProposeRequest, RaftMessage, ReadIndexRequest, internal_client::InternalClient,
    raft_client::RaftClient,
};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, IsCa, KeyPair, SanType};
use rustls::{AlertDescription, ClientConfig, RootCertStore, crypto::aws_lc_rs};
use rustls_pki_types::{CertificateDer, PrivateKeyDer, ServerName, pem::PemObject as _};
use tokio::{io::AsyncReadExt as _, net::TcpStream};
use tokio_rustls::{TlsConnector, client::TlsStream};
use tonic::{
    Code, Request, Status,
    transport::{Channel, Endpoint},
};

const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(10);

/// A client certificate and its key as PEM.
pub(crate) struct ClientIdentity {
    certificate: String,
    key: String,
}

impl ClientIdentity {
    /// Reads the certificate of a node from its data directory.
    pub(crate) fn of(data_dir: &Path, name: &str) -> Outcome<Self> {
        let read = |end: &str| fs::read_to_string(data_dir.join(format!("node/{name}.{end}")));
        Ok(Self { certificate: read("crt")?, key: read("key")? })
    }

    /// Creates a certificate with the names of a member but from another CA.
    fn forged(cluster: &str, name: &str) -> Outcome<Self> {
        let mut authority = CertificateParams::new(Vec::new())?;
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let authority = CertifiedIssuer::self_signed(authority, KeyPair::generate()?)?;
        let mut leaf = CertificateParams::new(vec![name.to_owned()])?;
        let identity = format!("jaco://{cluster}/node/{name}").as_str().try_into()?;
        leaf.subject_alt_names.push(SanType::URI(identity));
        let key = KeyPair::generate()?;
        let certificate = leaf.signed_by(&key, &authority)?.pem();
        Ok(Self { certificate, key: key.serialize_pem() })
    }
}

/// A client for one port of a node.
pub(crate) struct PortClient {
    address: String,
    config: Arc<ClientConfig>,
}

impl PortClient {
    /// Creates a client for a port of node `n`. It verifies the node's certificate and uses this client
    /// certificate, if any.
    pub(crate) fn at(
        fleet: &Fleet,
        n: usize,
        port: u16,
        shown: Option<&ClientIdentity>,
    ) -> Outcome<Self> {
        let node = fleet.cluster().node(n);
        let mut roots = RootCertStore::empty();
        roots.add(CertificateDer::from_pem_file(node.data_dir().join("node/ca.crt"))?)?;
        let builder = ClientConfig::builder_with_provider(Arc::new(aws_lc_rs::default_provider()))
            .with_safe_default_protocol_versions()?
            .with_root_certificates(roots);
        let mut config = match shown {
            None => builder.with_no_client_auth(),
            Some(shown) => builder.with_client_auth_cert(
                vec![CertificateDer::from_pem_slice(shown.certificate.as_bytes())?],
                PrivateKeyDer::from_pem_slice(shown.key.as_bytes())?,
            )?,
        };
        config.alpn_protocols = vec![b"h2".to_vec()];
        let address = fleet.cluster().rig().host(n).address();
        Ok(Self { address: format!("{address}:{port}"), config: Arc::new(config) })
    }

    async fn connect(&self) -> io::Result<TlsStream<TcpStream>> {
        let tcp = TcpStream::connect(&self.address).await?;
        let ip = tcp.peer_addr()?.ip();
        TlsConnector::from(Arc::clone(&self.config)).connect(ServerName::from(ip), tcp).await
    }

    /// Connects and returns the TLS alert with which the server refuses, or `None` if it accepts.
    pub(crate) fn alert(&self) -> Outcome<Option<AlertDescription>> {
        let knock = async {
            let mut stream = self.connect().await?;
            // The server verifies the client certificate only after the client has finished its handshake.
            stream.read(&mut [0; 1]).await
        };
        let knocked = block_on(async { tokio::time::timeout(HANDSHAKE_TIMEOUT, knock).await })?;
        let Ok(Err(error)) = knocked else { return Ok(None) };
        let cause = error.get_ref().and_then(|e| e.downcast_ref::<rustls::Error>());
        match cause {
            Some(rustls::Error::AlertReceived(alert)) => Ok(Some(*alert)),
            _ => Err(error.into()),
        }
    }

    async fn channel(&self) -> Outcome<Channel> {
        let address = self.address.clone();
        let config = Arc::clone(&self.config);
        let connector = tower::service_fn(move |_| {
            let door = Self { address: address.clone(), config: Arc::clone(&config) };
            async move { door.connect().await.map(TokioIo::new) }
        });
        Ok(Endpoint::from_static("http://member").connect_with_connector(connector).await?)
    }

    /// Sends requests of the internal API, with or without an operator token.
    pub(crate) fn internal(&self, token: Option<&str>) -> Outcome<[Result<(), Status>; 2]> {
        block_on(async {
            let mut client = InternalClient::new(self.channel().await?);
            let index =
                client.read_index(with(token, ReadIndexRequest::default())?).await.map(drop);
            let nothing = ProposeRequest::default();
            let propose = client.propose(with(token, nothing)?).await.map(drop);
            Ok([index, propose])
        })?
    }

    /// Sends an empty vote request.
    pub(crate) fn vote(&self, token: Option<&str>) -> Outcome<Result<(), Status>> {
        block_on(async {
            let mut client = RaftClient::new(self.channel().await?);
            let nothing = RaftMessage::default();
            Ok(client.vote(with(token, nothing)?).await.map(drop))
        })?
    }
}

fn with<T>(token: Option<&str>, message: T) -> Outcome<Request<T>> {
    let mut request = Request::new(message);
    if let Some(token) = token {
        request.metadata_mut().insert("authorization", format!("Bearer {token}").parse()?);
    }
    Ok(request)
}

fn block_on<F: Future>(future: F) -> io::Result<F::Output> {
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    Ok(runtime.block_on(future))
}

pub(crate) fn only_members_reach_the_inner_ports(fleet: &mut Fleet) -> Outcome {
    let init = fleet.form()?;
    let text = |key: &str| init[key].as_str().unwrap_or_default().to_owned();
    let operator = text("token");
    let cluster = text("cluster_id");
    let leader = fleet.cluster().leader(&[0, 1, 2])?;
    let other = fleet.cluster().node((leader + 1) % 3);
    let member = ClientIdentity::of(other.data_dir(), other.name())?;
    let forged = ClientIdentity::forged(&cluster, other.name())?;

    // Members are accepted, so the refusals below depend on the caller.
    let [index, propose] = PortClient::at(fleet, leader, 7000, Some(&member))?.internal(None)?;
    assert!(index.is_ok(), "{index:?}");
    let propose = propose.expect_err("no command").code();
    assert!(!denied(propose), "a member is understood, its message is not: {propose:?}");
    let client = PortClient::at(fleet, leader, 7001, Some(&member))?;
    let vote = client.vote(None)?.expect_err("no vote");
    assert!(!denied(vote.code()), "{vote:?}");

    for n in 0..3 {
        let name = fleet.cluster().node(n).name();
        for token in [None, Some(operator.as_str())] {
            for answer in PortClient::at(fleet, n, 7000, None)?.internal(token)? {
                let code = answer.expect_err("only members get an answer").code();
                assert!(denied(code), "{name}, token {}: {code:?}", token.is_some());
            }
            let raft = PortClient::at(fleet, n, 7001, None)?.vote(token);
            assert!(raft.is_err() || raft.is_ok_and(|vote| vote.is_err()), "{name}");
        }
        let bare = PortClient::at(fleet, n, 7001, None)?.alert()?;
        assert_eq!(bare, Some(AlertDescription::CertificateRequired), "{name}: no certificate");
        for port in [7000, 7001] {
            let alert = PortClient::at(fleet, n, port, Some(&forged))?.alert()?;
            assert!(alert.is_some(), "{name}:{port} lets a forged certificate in");
        }
        // The Raft port does not accept operator tokens.
        let cli = fleet.cli(n).over_tls(
            &format!("{}:7001", fleet.cluster().rig().host(n).address()),
            &["--token", &operator, "--ca-fingerprint", &text("ca_fingerprint")],
        );
        let output = cli.try_run(&["status", "--timeout", "5s"])?;
        assert_eq!(output.code, 1, "{output:?}");
    }
    Ok(())
}

fn denied(code: Code) -> bool {
    matches!(code, Code::PermissionDenied | Code::Unauthenticated)
}
