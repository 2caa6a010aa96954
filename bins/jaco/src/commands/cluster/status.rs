//! Implements `jaco cluster status`: prints what the node that answers knows, before and after init.

use jaco_client::{BackupScheduleStatus, Client};
use jaco_model::model::{ClusterStatus, EdgeStatus};
use serde::Serialize;

use crate::{
    error::Error,
    output::{
        Output,
        style::{age, bytes, span, version},
        table::{Field, Table},
    },
    resources::edge,
};

/// Everything that the command shows.
#[derive(Serialize)]
struct ShownStatus {
    #[serde(flatten)]
    cluster: ClusterStatus,
    /// Absent if there are no scheduled backups, or if the node runs a version without them.
    #[serde(skip_serializing_if = "Option::is_none")]
    backups: Option<BackupScheduleStatus>,
    #[serde(skip_serializing_if = "is_empty")]
    edge: EdgeStatus,
}

fn is_empty(edge: &EdgeStatus) -> bool {
    *edge == EdgeStatus::default()
}

/// Prints the status of the cluster.
///
/// # Errors
/// When no node answers. A node without a cluster is not an error.
pub async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let cluster = client.cluster_status().await?;
    let backups = if cluster.initialized { client.backup_schedule().await.ok() } else { None };
    let backups = backups.filter(|backups| *backups != BackupScheduleStatus::default());
    let edge =
        if cluster.initialized { client.edge_status().await? } else { EdgeStatus::default() };
    let status = ShownStatus { cluster, backups, edge };
    out.result(&status, |out| print(&status, out))
}

fn print(
    ShownStatus { cluster: status, backups, edge }: &ShownStatus,
    out: &mut Output,
) -> Result<(), Error> {
    let now = out.now();
    let mut pair = |name: &str, value: &str| out.line(&format!("{name:<16}{value}"));
    pair("Initialized:", if status.initialized { "true" } else { "false" })?;
    pair("Node:", &status.node)?;
    pair("Version:", &version(&status.version))?;
    if !status.initialized {
        out.say("`jaco cluster init` creates a cluster here");
        return Ok(());
    }
    if let Some(id) = &status.cluster_id {
        pair("Cluster:", &id.to_string())?;
    }
    if let Some(fingerprint) = &status.ca_fingerprint {
        pair("CA fingerprint:", fingerprint)?;
    }
    pair("Leader:", status.leader.as_ref().map_or("none", |l| l.as_str()))?;
    pair("Term:", &status.term.to_string())?;
    pair("Commit index:", &status.commit_index.to_string())?;
    pair("Applied index:", &status.applied_index.to_string())?;
    if let Some(BackupScheduleStatus { last, failure, next, .. }) = backups {
        let last = last.as_ref().map(|last| {
            format!("{} ago, {}, {}", age(now, last.taken_at), bytes(last.bytes), last.location)
        });
        pair("Last backup:", last.as_deref().unwrap_or("none"))?;
        if let Some(failure) = failure {
            pair("Backup failed:", failure)?;
        }
        if let Some(next) = next {
            pair("Next backup:", &format!("in {}", span(next.since(now))))?;
        }
    }
    out.line("")?;
    let table = members(status, edge).render(out);
    out.text(&table)?;
    if edge.is_configured() {
        out.line("")?;
        let table = edge::build_table(edge).render(out);
        out.text(&table)?;
    }
    if status.address_pools.is_empty() && status.service_pool.is_none() {
        return Ok(());
    }
    out.line("")?;
    let table = pools(status).render(out);
    out.text(&table)
}

/// Builds the table of address pools: blocks of addresses for networks, single addresses for services.
fn pools(status: &ClusterStatus) -> Table {
    let mut table = Table::new(&["POOL", "FOR", "USED", "QUARANTINED", "FREE"]);
    let networks = status.address_pools.iter().map(|pool| ("networks", pool));
    for (whom, pool) in networks.chain(status.service_pool.iter().map(|pool| ("services", pool))) {
        table.row([
            pool.pool.as_str().into(),
            whom.into(),
            pool.used.to_string().into(),
            pool.quarantined.to_string().into(),
            pool.free.to_string().into(),
        ]);
    }
    table
}

fn members(status: &ClusterStatus, edge: &EdgeStatus) -> Table {
    let headers = ["NAME", "ADDRESS", "STATUS", "ROLE", "LAG", "LAST CONTACT", "VERSION", "REASON"];
    let mut table = Table::new(&headers);
    for m in &status.members {
        let contact = m.last_contact_ms.map(std::time::Duration::from_millis);
        table.row([
            m.name.as_str().into(),
            m.address.to_string().into(),
            Field::node_status(m.status),
            Field::state(edge::name_role(edge, &m.name, m.role)),
            m.lag.map(|n| n.to_string()).unwrap_or_default().into(),
            contact.map(|c| format!("{} ago", span(c))).unwrap_or_default().into(),
            version(&m.version).into(),
            m.reason.clone().unwrap_or_default().into(),
        ]);
    }
    table
}
