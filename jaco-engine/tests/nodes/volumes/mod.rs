//! Tests that no ordinary command loses, swaps or shares data, whichever machine it comes from.

mod audited;
mod backups;
mod calls;
mod copies;
mod hazards;
mod locating;
mod moves;
mod namesakes;
mod paths;
mod previews;
mod tasks;
mod writers;

use std::{collections::BTreeMap, fs, path::PathBuf};

use jaco_client::{
    Applied, CloneOptions, DumpOptions, ErrorSubcode, EvacuateOptions, ExportOptions,
    ForgetVolumeOptions, ImportOptions, IssueToken, Manifest, MoveOptions, PromoteOptions,
    RemoveVolumeOptions, RestoreOptions, StartedTransfer, StatusQuery, Trust, VolumeBackupOptions,
    VolumeId,
};
use jaco_model::model::{
    Hazard, Mount, MountSource, NodeName, Role, VolumeDetails, VolumeOrigin, VolumeState,
};
use jaco_runtime::{
    ContainerRuntime as _,
    container::{VolumeRequest, label},
};

use super::{
    cluster::{TestNode, start_node, wait_until_ready},
    *,
};

/// A cluster whose engines keep the files of volumes, and a client on a machine that is not a node.
struct Site {
    nodes: Vec<TestNode>,
    /// Its token gives containers no access to the hosts.
    laptop: Client,
    server: (String, Trust),
}

/// A directory with a compose file.
struct Project {
    path: PathBuf,
    _parent: tempfile::TempDir,
}

impl Project {
    fn new(name: &str, compose: &str) -> Self {
        let parent = tempfile::tempdir().unwrap();
        let project = Self { path: parent.path().join(name), _parent: parent };
        project.write("compose.yaml", compose);
        project
    }

    fn write(&self, name: &str, text: &str) -> &Self {
        let path = self.path.join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        fs::write(path, text).unwrap();
        self
    }

    fn manifest(&self) -> Manifest {
        Manifest::read(&self.path).unwrap()
    }

    /// Applies it and waits until it runs.
    async fn deploy(&self, client: &Client) -> Applied {
        deploy(client, &self.manifest()).await
    }

    /// Applies it, although it is refused with a hazard at first.
    async fn confirm(&self, client: &Client, hazard: Hazard) -> Applied {
        assert_eq!(Hazard::from_error(&self.refusal(client).await), [hazard]);
        let mut manifest = self.manifest();
        manifest.allow(hazard);
        deploy(client, &manifest).await
    }

    async fn refusal(&self, client: &Client) -> jaco_model::error::ApiError {
        match client.deploy(&self.manifest()).await {
            Err(Error::Api(error)) => error,
            other => panic!(
                "expected a refusal, got {:?}",
                other.map(|applied| applied.warnings.clone())
            ),
        }
    }
}

async fn deploy(client: &Client, manifest: &Manifest) -> Applied {
    let committed = client.deploy(manifest).await.unwrap();
    let applied = Applied::clone(&committed);
    let result = tokio::time::timeout(TEST_TIMEOUT, committed.wait()).await;
    if !matches!(result, Ok(Ok(_))) {
        panic!("it does not run: {:#?}", client.status(&StatusQuery::default()).await);
    }
    applied
}

impl Site {
    async fn start(names: &[&str]) -> Self {
        let mut nodes: Vec<TestNode> = Vec::new();
        for name in names {
            let dir = tempfile::tempdir().unwrap();
            let runtime = Arc::new(FakeRuntime::new());
            runtime.keep_volumes_in(&dir.path().join("volumes"));
            for image in ["pg:15", "pg:16", "app:1", "app:2", "dump:1"] {
                runtime.add_image(image);
            }
            let node = start_node(dir.path().join("data"), name, &runtime).await;
            nodes.push(TestNode { node, runtime, dir });
        }
        let created = nodes[0].node.init(&"admin".parse().unwrap()).await.unwrap();
        let first = nodes[0].client();
        for node in &nodes[1..] {
            let issued = first.issue_join_token(None).await.unwrap();
            node.client().join(&issued.peer, &issued.token).await.unwrap();
        }
        for node in &nodes {
            wait_until_ready(&node.client(), names.len()).await;
        }
        let server = (created.api_addr.to_string(), Trust::Fingerprint(created.ca_fingerprint));
        let site = Self { nodes, laptop: first, server };
        Self { laptop: site.connect("ci", &[]).await, ..site }
    }

    /// Connects as a deployer of some deployments, or of all.
    async fn connect(&self, identity: &str, deployments: &[&str]) -> Client {
        let request = IssueToken {
            identity: identity.parse().unwrap(),
            role: Role::Deployer,
            deployments: deployments.iter().map(ToString::to_string).collect(),
            allow_privileged: false,
            ttl: None,
            rotate: false,
        };
        let token = self.local().issue_token(&request).await.unwrap().token;
        let (server, trust) = self.server.clone();
        Client::builder().server(server).token(token).trust(trust).connect().await.unwrap()
    }

    /// Returns a client on the first node.
    fn local(&self) -> Client {
        self.nodes[0].client()
    }

    /// Returns the node, the id and the mounts of the newest running container of a service such as `shop/db`. Its
    /// predecessor may still be draining.
    fn container(&self, service: &str) -> (usize, String, Vec<Mount>) {
        let found = self.nodes.iter().enumerate().flat_map(|(at, node)| {
            let running = node
                .runtime
                .containers()
                .into_iter()
                .filter(|container| container.status.is_alive());
            let label = |container: &jaco_runtime::container::Container, key| {
                container.labels.get(key).cloned().unwrap_or_default()
            };
            let own = running.filter(move |c| {
                format!("{}/{}", label(c, label::DEPLOYMENT), label(c, label::SERVICE)) == service
            });
            own.map(move |container| (at, container))
        });
        let newest = found.max_by_key(|(_, container)| container.created_at);
        let (at, container) =
            newest.unwrap_or_else(|| panic!("{service} has no running container"));
        let mounts = self.nodes[at].runtime.mounts(&container.id);
        (at, container.id, mounts)
    }

    /// Returns the node of a service, and the volume or the path that it has at a path in its container.
    fn storage(&self, service: &str, target: &str) -> (usize, String) {
        let (node, _, mounts) = self.container(service);
        let mount = mounts
            .iter()
            .find(|mount| mount.target == target)
            .unwrap_or_else(|| panic!("no {target} in {mounts:?}"));
        match &mount.source {
            MountSource::Volume { name, subpath: Some(subpath), .. } => {
                (node, format!("{name}/{subpath}"))
            }
            MountSource::Volume { name, .. } => (node, name.clone()),
            MountSource::Bind { path, .. } => (node, path.clone()),
            other => panic!("{other:?} is no storage"),
        }
    }

    /// Returns where the test finds the files that a service has at a path in its container.
    fn files(&self, service: &str, target: &str) -> PathBuf {
        let (node, storage) = self.storage(service, target);
        self.nodes[node].dir.path().join("volumes").join(storage)
    }

    /// Creates a volume with a file in it, as Docker Compose does if there is a `project`.
    async fn create_volume(&self, node: usize, name: &str, project: Option<&str>) {
        let labels = project
            .map(|project| ("com.docker.compose.project".to_owned(), project.to_owned()))
            .into_iter()
            .collect();
        let request = VolumeRequest {
            name: name.to_owned(),
            labels,
            driver: String::new(),
            driver_opts: BTreeMap::new(),
        };
        self.nodes[node].runtime.create_volume(&request).await.unwrap();
        fs::write(self.nodes[node].dir.path().join("volumes").join(name).join("rows"), name)
            .unwrap();
    }

    fn has_volume(&self, node: usize, name: &str) -> bool {
        self.nodes[node].runtime.volume_names().iter().any(|volume| volume == name)
    }

    /// Waits until the list of volumes has one with this id that satisfies a condition.
    async fn volume(
        &self,
        id: &str,
        is_expected: impl Fn(&VolumeDetails) -> bool,
    ) -> VolumeDetails {
        let is_expected = &is_expected;
        eventually(&self.local(), id, |client| async move {
            client
                .volume_details(true)
                .await
                .ok()?
                .into_iter()
                .find(|volume| volume.id == id && is_expected(volume))
        })
        .await
    }

    /// Waits until the reason of a replica contains a text.
    async fn reason(&self, text: &str) {
        eventually(&self.local(), text, |client| async move {
            format!("{:?}", client.status(&StatusQuery::default()).await.ok()?)
                .contains(text)
                .then_some(())
        })
        .await;
    }

    async fn delete(&self, deployment: &str, volumes: bool) {
        let handle = self.local().deployment_named(deployment);
        let deleted =
            if volumes { handle.delete_with_volumes().await } else { handle.delete().await };
        deleted.unwrap().wait().await.unwrap();
    }
}

fn node(name: &str) -> NodeName {
    name.parse().unwrap()
}

/// Returns the messages of all warnings, one on each line.
fn warnings(applied: &Applied) -> String {
    applied.warnings.iter().map(|warning| format!("{}\n", warning.message)).collect()
}

/// Returns a compose file whose service `db` has the volume `data` with these attributes.
fn database(volume: &str) -> String {
    format!(
        "services:\n  db: {{image: 'pg:15', volumes: ['data:/db']}}\nvolumes:\n  data: {{{volume}}}\n"
    )
}

/// Returns a jaco.yaml that places `db` on one node.
fn placed_on(node: &str) -> String {
    format!("deployment: shop\nservices: [{{name: db, placement: hosts, hosts: [{node}]}}]\n")
}
