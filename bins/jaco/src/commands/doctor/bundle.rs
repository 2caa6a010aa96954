//! Implements `jaco doctor --report`, which collects what a maintainer needs into one file.
//!
//! A bundle is most needed when the cluster is broken, so only the connection is required. Any
//! other part that cannot be read is replaced with its error.

use std::{collections::BTreeMap, io::Write as _, path::Path, time::Duration};

use futures::future::join_all;
use jaco_backup::{BackupError, OutputFile};
use jaco_client::{Client, NodeDetail, ProblemQuery, StatusQuery};
use jaco_model::{
    build,
    convert::convert_all,
    model::{CertificateSummary, ClusterStatus, DoctorReport, NodeName, Timestamp},
};
use serde::Serialize;

use super::excerpts::{
    DeploymentExcerpt, ProblemExcerpt, ReplicaExcerpt, TransferExcerpt, VolumeExcerpt,
    mask_settings,
};
use crate::{error::Error, output::Output};

/// The time for which ended problems are included.
const PROBLEM_HISTORY: Duration = Duration::from_hours(7 * 24);

/// The content of the file.
#[derive(Serialize)]
struct SupportBundle {
    created_at: Timestamp,
    client_version: &'static str,
    cluster: ClusterStatus,
    settings: BundlePart<BTreeMap<String, String>>,
    nodes: BundlePart<BTreeMap<NodeName, BundlePart<NodeDetail>>>,
    checks: BundlePart<Vec<DoctorReport>>,
    problems: BundlePart<Vec<ProblemExcerpt>>,
    status: BundlePart<StatusExcerpt>,
    volumes: BundlePart<Vec<VolumeExcerpt>>,
    transfers: BundlePart<Vec<TransferExcerpt>>,
    certificates: BundlePart<Vec<CertificateSummary>>,
}

#[derive(Serialize)]
struct StatusExcerpt {
    /// True if the node has no contact with a leader.
    stale: bool,
    deployments: Vec<DeploymentExcerpt>,
    replicas: Vec<ReplicaExcerpt>,
}

/// A part of the bundle, or the reason why it is missing.
#[derive(Serialize)]
#[serde(untagged)]
enum BundlePart<T> {
    Read(T),
    Missing { error: String },
}

/// The result of the command.
#[derive(Serialize)]
struct WrittenBundle<'a> {
    file: &'a Path,
    /// The parts that could not be read.
    missing: Vec<String>,
}

/// Reads the parts of a bundle.
struct BundleCollector<'a> {
    client: &'a Client,
    out: &'a Output,
    missing: Vec<String>,
}

impl BundleCollector<'_> {
    async fn collect(&mut self) -> Result<SupportBundle, Error> {
        let client = self.client;
        let cluster = client.cluster_status().await?;
        let created_at = self.out.now();

        // Without a quorum, each call may wait for its timeout, so they wait together.
        let parts = tokio::join!(
            client.settings(),
            read_nodes(client),
            client.diagnose(None, false),
            read_problems(client, created_at),
            read_status(client),
            client.volume_details(false),
            client.transfers(),
            client.certs(None),
        );
        let (settings, nodes, checks, problems, status, volumes, transfers, certificates) = parts;

        let nodes = nodes.map(|nodes| self.keep_nodes(nodes));
        Ok(SupportBundle {
            created_at,
            client_version: build::full_version(),
            cluster,
            settings: self.keep("settings", settings.map(mask_settings)),
            nodes: self.keep("nodes", nodes),
            checks: self.keep("checks", checks),
            problems: self.keep("problems", problems),
            status: self.keep("status", status),
            volumes: self.keep("volumes", volumes.map(convert_all)),
            transfers: self.keep("transfers", transfers.map(convert_all)),
            certificates: self.keep("certificates", certificates),
        })
    }

    fn keep_nodes(&mut self, nodes: NodeReadings) -> BTreeMap<NodeName, BundlePart<NodeDetail>> {
        let mut parts = BTreeMap::new();
        for (name, detail) in nodes {
            let part = self.keep(&format!("node {name}"), detail);
            parts.insert(name, part);
        }
        parts
    }

    fn keep<T>(&mut self, name: &str, read: Result<T, jaco_client::Error>) -> BundlePart<T> {
        match read {
            Ok(part) => BundlePart::Read(part),
            Err(error) => {
                self.out.warn(&format!("the bundle lacks the part \"{name}\": {error}"));
                self.missing.push(name.to_owned());
                BundlePart::Missing { error: error.to_string() }
            }
        }
    }
}

type NodeReadings = Vec<(NodeName, Result<NodeDetail, jaco_client::Error>)>;

async fn read_nodes(client: &Client) -> Result<NodeReadings, jaco_client::Error> {
    let names = client.nodes().await?.into_iter().map(|summary| summary.node.name);
    let readings = names.map(|name| async move {
        let detail = client.node(&name).await.map(drop_task_messages);
        (name, detail)
    });
    Ok(join_all(readings).await)
}

/// Reduces the errors of the leader's tasks to their codes. A message may quote a URL or a server.
fn drop_task_messages(mut node: NodeDetail) -> NodeDetail {
    for error in node.tasks.iter_mut().filter_map(|task| task.error.as_mut()) {
        error.truncate(error.find(':').unwrap_or_default());
    }
    node
}

async fn read_problems(
    client: &Client,
    now: Timestamp,
) -> Result<Vec<ProblemExcerpt>, jaco_client::Error> {
    let mut query = ProblemQuery::default();
    query.ended_since = Some(Timestamp(now.0.saturating_sub(PROBLEM_HISTORY.as_millis() as u64)));
    query.skip_remedies = true;

    let report = client.problem_report(&query).await?;
    Ok(convert_all(report.current.into_iter().chain(report.ended)))
}

async fn read_status(client: &Client) -> Result<StatusExcerpt, jaco_client::Error> {
    let view = client.status(&StatusQuery::default()).await?;
    Ok(StatusExcerpt {
        stale: view.is_stale(),
        deployments: convert_all(view.deployments().cloned()),
        replicas: convert_all(view.replicas().cloned()),
    })
}

/// Writes a bundle. A failed check is a part of it, and not an error.
pub(super) async fn write(path: &Path, client: &Client, out: &mut Output) -> Result<(), Error> {
    // A wrong path should fail before the checks take their time.
    let file = (path != "-").then(|| OutputFile::create(path)).transpose()?;

    let mut collector = BundleCollector { client, out, missing: Vec::new() };
    let bundle = Box::pin(collector.collect()).await?;
    let written = WrittenBundle { file: path, missing: collector.missing };

    let json = serde_json::to_string_pretty(&bundle).expect("all keys are strings");
    if let Some(mut file) = file {
        let failed = |source| BackupError::File { operation: "write", path: path.into(), source };
        writeln!(file, "{json}").map_err(failed)?;
        file.publish()?;
        out.result(&written, |out| out.line(&format!("Wrote {}.", path.display())))?;
    } else {
        json.lines().try_for_each(|line| out.line(line))?;
    }

    out.flush()?;
    out.say("It has no secrets, but it names your hosts, addresses, domains and images.");
    Ok(())
}
