use jaco_client::{Initialized, IssueToken, Trust};
use jaco_model::model::{Identity, Role};
use jaco_test_machine::reserve_address;

use super::*;

pub(super) struct RemoteTestNode {
    pub(super) node: Node,
    pub(super) runtime: Arc<FakeRuntime>,
    initialized: Initialized,
    dir: tempfile::TempDir,
}

impl RemoteTestNode {
    pub(super) async fn start() -> Self {
        let dir = tempfile::tempdir().unwrap();
        let runtime = Arc::new(FakeRuntime::new());
        let node = start(dir.path(), &runtime).await;
        let initialized = node.init(&"admin".parse().unwrap()).await.unwrap();
        Self { node, runtime, initialized, dir }
    }

    pub(super) fn data_dir(&self) -> std::path::PathBuf {
        self.dir.path().join("data")
    }

    pub(super) async fn with_token(&self, token: &str) -> Client {
        Client::builder()
            .server(self.initialized.api_addr.clone())
            .token(token.to_owned())
            .trust(Trust::Fingerprint(self.initialized.ca_fingerprint.clone()))
            .connect()
            .await
            .unwrap()
    }

    pub(super) async fn token(&self, name: &str, role: Role, ttl: Option<Duration>) -> String {
        let request = IssueToken {
            identity: name.parse().unwrap(),
            role,
            deployments: Vec::new(),
            allow_privileged: false,
            ttl,
            rotate: false,
        };
        self.node.client().issue_token(&request).await.unwrap().token
    }
}

#[tokio::test]
async fn tokens_decide_what_a_remote_caller_may_do() {
    let remote = RemoteTestNode::start().await;
    let admin = remote.with_token(&remote.initialized.token).await;
    assert!(admin.cluster_status().await.unwrap().initialized);
    admin.set_setting("revision_retention", "5").await.unwrap();
    assert_eq!(code(admin.cluster_init("again").await), ErrorCode::PermissionDenied);

    let viewer = remote.token("eye", Role::Viewer, None).await;
    let viewer = remote.with_token(&viewer).await;
    assert_eq!(viewer.nodes().await.unwrap().len(), 1);
    let denied = viewer.set_setting("revision_retention", "9").await;
    assert_eq!(code(denied), ErrorCode::PermissionDenied);
    let denied = viewer.delete(&"shop".parse().unwrap(), false).await;
    assert_eq!(code(denied), ErrorCode::PermissionDenied);
    let denied = viewer.rotate_mesh_key(&"node-a".parse().unwrap()).await;
    assert_eq!(code(denied), ErrorCode::PermissionDenied);

    let expired = remote.token("late", Role::Admin, Some(Duration::from_millis(1))).await;
    let expired = remote.with_token(&expired).await;
    eventually(&expired, "the token to expire", |c| async move {
        let answer = c.nodes().await.err()?;
        (answer.code() == Some(ErrorCode::TokenExpired)).then_some(())
    })
    .await;

    let revoked = remote.token("gone", Role::Admin, None).await;
    let revoked = remote.with_token(&revoked).await;
    revoked.nodes().await.unwrap();
    remote.node.client().revoke_token(&Identity::new("gone").unwrap()).await.unwrap();
    assert_eq!(code(revoked.nodes().await), ErrorCode::TokenRevoked);
    assert_eq!(admin.settings().await.unwrap()["revision_retention"], "5");
    remote.node.shutdown().await.unwrap();
}

#[tokio::test]
async fn guessing_is_slowed_down() {
    let remote = RemoteTestNode::start().await;
    let guess = remote.with_token(&"0".repeat(64)).await;
    for _ in 0..10 {
        assert_eq!(code(guess.nodes().await), ErrorCode::TokenInvalid);
    }
    assert_eq!(code(guess.nodes().await), ErrorCode::RateLimited);
    remote.node.client().nodes().await.unwrap();
    remote.node.shutdown().await.unwrap();
}

#[tokio::test]
async fn plaintext_and_unknown_authorities_are_refused() {
    let remote = RemoteTestNode::start().await;
    let address = format!("http://{}", remote.initialized.api_addr);
    let plain = tonic::transport::Endpoint::from_shared(address);
    let answer = async {
        let channel = plain.unwrap().connect().await.map_err(|e| e.to_string())?;
        jaco_model::pb::cluster_client::ClusterClient::new(channel)
            .status(jaco_model::pb::ClusterStatusRequest {})
            .await
            .map_err(|e| e.to_string())
    };
    assert!(answer.await.is_err());
    let other = Client::builder()
        .server(remote.initialized.api_addr.clone())
        .token(remote.initialized.token.clone())
        .trust(Trust::Fingerprint(format!("sha256:{}", "0".repeat(64))))
        .connect()
        .await;
    assert!(matches!(other, Err(Error::CaMismatch { .. })), "{other:?}");
    remote.node.shutdown().await.unwrap();
}

#[tokio::test]
async fn an_apply_continues_when_its_connection_breaks_during_an_upload() {
    use tokio::{
        io::AsyncReadExt as _,
        net::{TcpListener, TcpStream},
    };

    let remote = RemoteTestNode::start().await;
    let proxy = TcpListener::bind(reserve_address()).await.unwrap();
    let address = proxy.local_addr().unwrap();
    let server = remote.initialized.api_addr.clone();
    let forwarding = tokio::spawn(async move {
        for limit in [1 << 20, u64::MAX] {
            let (mut client, _) = proxy.accept().await.unwrap();
            let mut node = TcpStream::connect(&server).await.unwrap();
            let (requests, mut to_client) = client.split();
            let (mut responses, mut to_node) = node.split();
            let mut requests = requests.take(limit);
            tokio::select! {
                _ = tokio::io::copy(&mut requests, &mut to_node) => {}
                _ = tokio::io::copy(&mut responses, &mut to_client) => {}
            }
        }
    });
    let project = tempfile::tempdir().unwrap();
    let compose = "name: shop\nservices: {web: {image: 'web:1', volumes: ['./data.bin:/data:ro']}}";
    std::fs::write(project.path().join("compose.yaml"), compose).unwrap();
    std::fs::write(project.path().join("data.bin"), vec![7; 4 << 20]).unwrap();
    let trust = Trust::Fingerprint(remote.initialized.ca_fingerprint.clone());
    let builder =
        Client::builder().server(address.to_string()).token(remote.initialized.token.clone());
    let client = builder.trust(trust).connect().await.unwrap();
    let applied =
        client.deploy(&jaco_client::Manifest::read(project.path()).unwrap()).await.unwrap();
    assert_eq!(applied.revision, 1);
    forwarding.abort();
    remote.node.shutdown().await.unwrap();
}
