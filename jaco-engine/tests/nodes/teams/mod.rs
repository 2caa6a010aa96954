//! Tests two teams on one cluster: team A may change the deployments `a-*`, and team B `b-*`.

mod markers;
mod owners;
mod ports;
mod reach;
mod secrets;
mod table;
mod tokens;

use std::{collections::BTreeMap, fs};

use jaco_client::{Applied, Apply, Goal, IssueToken, SetFile, Wait, WaitResult};
use jaco_model::{
    error::ApiError,
    model::{DeploymentName, FileKind, Role},
};
use jaco_runtime::{ContainerRuntime as _, container::VolumeRequest};

use super::{remote::RemoteTestNode, *};

/// A cluster of one node, and the clients of its users.
struct Teams {
    cluster: RemoteTestNode,
    /// The local socket.
    root: Client,
    a: Client,
    b: Client,
}

impl Teams {
    async fn start() -> Self {
        let cluster = RemoteTestNode::start().await;
        for image in ["app:1", "pg:15"] {
            cluster.runtime.add_image(image);
        }
        let root = cluster.node.client();
        let a = connect(&cluster, &token("team-a", Role::Deployer, "a-*")).await;
        let b = connect(&cluster, &token("team-b", Role::Deployer, "b-*")).await;
        Self { cluster, root, a, b }
    }

    async fn connect(&self, request: &IssueToken) -> Client {
        connect(&self.cluster, request).await
    }

    /// Creates a volume as an operator of the host would.
    async fn create_host_volume(&self, name: &str) {
        let request = VolumeRequest {
            name: name.to_owned(),
            labels: BTreeMap::new(),
            driver: String::new(),
            driver_opts: BTreeMap::new(),
        };
        self.cluster.runtime.create_volume(&request).await.unwrap();
    }

    async fn share(&self, resources: &str) {
        self.root.set_setting("shared_resources", resources).await.unwrap();
    }

    async fn end(self) {
        self.cluster.node.shutdown().await.unwrap();
    }
}

/// Sets the secret `db_password`, and returns its limit.
async fn set_secret(client: &Client, value: &str, deployments: &str) -> Result<Vec<String>, Error> {
    let file = SetFile {
        kind: FileKind::Secret,
        name: "db_password".parse().unwrap(),
        content: value.into(),
        deployments: split(deployments),
    };
    Ok(client.set_file(&file).await?.file.deployments)
}

fn split(list: &str) -> Vec<String> {
    list.split_terminator(',').map(str::to_owned).collect()
}

fn token(name: &str, role: Role, deployments: &str) -> IssueToken {
    IssueToken {
        identity: name.parse().unwrap(),
        role,
        deployments: split(deployments),
        allow_privileged: false,
        ttl: None,
        rotate: false,
    }
}

async fn connect(cluster: &RemoteTestNode, request: &IssueToken) -> Client {
    let issued = cluster.node.client().issue_token(request).await.unwrap();
    cluster.with_token(&issued.token).await
}

fn name(deployment: &str) -> DeploymentName {
    deployment.parse().unwrap()
}

/// Builds a manifest with the service `web`. `service` has its keys, and `rest` the other top-level keys of the compose file.
fn manifest(deployment: &str, service: &str, rest: &str) -> Apply {
    let image = match (service.contains("image:"), deployment.starts_with("a-")) {
        (true, _) => "",
        (false, true) => "image: 'pg:15', ",
        (false, false) => "image: 'app:1', ",
    };
    Apply {
        jaco: format!("deployment: {deployment}\n"),
        compose: format!("services: {{web: {{{image}{service}}}}}\n{rest}\n"),
        ..Apply::default()
    }
}

/// Adds a route to the service `web`.
fn routed(mut apply: Apply, route: &str) -> Apply {
    apply.jaco += &format!("routes: [{{service: web, port: 80, {route}}}]\n");
    apply
}

/// Applies a manifest and waits until it runs.
async fn deploy(client: &Client, apply: Apply) -> Applied {
    let applied = client.apply(apply).await.unwrap();
    wait_for(client, &applied.deployment, Goal::Running, Some(applied.revision)).await;
    applied
}

async fn wait_for(client: &Client, deployment: &DeploymentName, goal: Goal, revision: Option<u64>) {
    let deployment = deployment.clone();
    let timeout = TEST_TIMEOUT;
    let result =
        client.wait(&Wait { deployment, service: None, goal, revision, timeout }, |_| ()).await;
    assert!(matches!(result, Ok(WaitResult::Reached)), "{result:?}");
}

fn refusal<T: std::fmt::Debug>(result: Result<T, Error>) -> ApiError {
    match result {
        Err(Error::Api(error)) => error,
        other => panic!("expected a refusal, got {other:?}"),
    }
}
