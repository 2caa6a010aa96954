//! Sets up the cluster with its application, and reads their state.

use std::{
    collections::BTreeSet,
    sync::{Mutex, MutexGuard, PoisonError, atomic::AtomicBool},
    time::{Duration, SystemTime},
};

use jaco_harness::{ApplicationImage, Daemon, Timeout, in_parallel, until};
use serde_json::Value;

use crate::{Result, SoakError, ledger::Ledger};

/// The time in which the cluster must work again after a fault has ended.
pub(crate) const RECOVERY_TIMEOUT: Timeout = Timeout(Duration::from_mins(3));
const FILES: [(&str, &str); 5] = [
    ("ledger/compose.yaml", include_str!("../project/compose.yaml")),
    ("ledger/jaco.yaml", include_str!("../project/jaco.yaml")),
    ("ledger/web.py", include_str!("../project/web.py")),
    ("rescue/compose.yaml", include_str!("../project/rescue.yaml")),
    ("publish.sh", include_str!("publish.sh")),
];

/// The cluster, with what its clients know about it.
pub(crate) struct Site {
    pub(crate) nodes: Vec<Daemon>,
    /// True while the operator has taken the application down on purpose.
    pub(crate) is_closed: AtomicBool,
    ledger: Mutex<Ledger>,
}

impl Site {
    pub(crate) fn new(nodes: Vec<Daemon>) -> Self {
        Self { nodes, is_closed: AtomicBool::new(false), ledger: Mutex::default() }
    }

    pub(crate) fn deploy(&self) -> Result<()> {
        for image in [ApplicationImage::Postgres, ApplicationImage::Python] {
            let archive = image.ensure_archive()?;
            in_parallel(&self.nodes, |node| node.machine.feed(&["docker", "load"], &archive))?;
        }
        for node in &self.nodes {
            for (name, text) in FILES {
                node.machine.write(name, text)?;
            }
        }

        // By default, the audit log grows in memory for longer than a run, which would hide a leak.
        self.first().run("cluster set audit_retention 500")?;
        self.first().run("secret set password </proc/sys/kernel/random/uuid")?;
        self.first().run("apply ledger --wait")?;
        self.query("ledger", "create table writes (id bigint primary key)")?;

        // Neither the installation nor the image's edit of pg_hba.conf has flushed its files.
        for node in &self.nodes {
            node.machine
                .run_script("sync -f usr $(docker info -f '{{.DockerRootDir}}')/volumes")?;
        }
        Ok(())
    }

    /// Returns the node whose daemon keeps running during a soak, so that its leaks add up.
    pub(crate) fn first(&self) -> &Daemon {
        &self.nodes[0]
    }

    pub(crate) fn ledger(&self) -> MutexGuard<'_, Ledger> {
        self.ledger.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the addresses of the route and the published port on every node.
    pub(crate) fn urls(&self) -> Vec<String> {
        let addresses = self.nodes.iter().map(|node| node.machine.public_address());
        addresses.flat_map(|ip| [80, 8080].map(|port| format!("http://{ip}:{port}"))).collect()
    }

    fn query(&self, deployment: &str, sql: &str) -> Result<String> {
        let command = format!("exec {deployment}/db -- psql -U postgres -Atc '{sql}'");
        insist(&command, || Ok(self.first().run(&command)?))
    }

    pub(crate) fn read_rows(&self, deployment: &str) -> Result<BTreeSet<u64>> {
        let rows = self.query(deployment, "select id from writes")?;
        rows.lines().map(|row| row.parse().map_err(|_| SoakError::Output(row.into()))).collect()
    }

    /// Runs a command that prints a list.
    pub(crate) fn list(&self, arguments: &str) -> Result<Vec<Value>> {
        match insist(arguments, || Ok(self.first().json(arguments)?))? {
            Value::Array(rows) => Ok(rows),
            other => Err(SoakError::Output(other.to_string())),
        }
    }

    /// Returns the index of the node that runs the database.
    pub(crate) fn locate_database(&self) -> Result<usize> {
        let replicas = self.list("get replicas ledger")?;
        let database = replicas.iter().find(|row| row["id"].to_string().contains(".db."));
        let runs_it = |node: &Daemon| database.is_some_and(|row| row["node"] == node.name);
        let index = self.nodes.iter().position(runs_it);
        index.ok_or_else(|| SoakError::Output(format!("no database among {replicas:?}")))
    }

    /// Waits until every node sees a leader and no node that is down.
    pub(crate) fn wait_for_nodes(&self) -> Result<()> {
        insist("all nodes to be up", || {
            for node in &self.nodes {
                let status = node.json("cluster status")?;
                // A removed node has no members.
                for member in status["members"].as_array().into_iter().flatten() {
                    if member["status"] == "down" || status["leader"].is_null() {
                        return Err(SoakError::Outage(status.to_string()));
                    }
                }
            }
            Ok(())
        })
    }

    /// Waits until the application is healthy, and the last writes to each address have succeeded.
    pub(crate) fn settle(&self) -> Result<()> {
        insist("the application to be healthy", || {
            Ok(self.first().run("wait ledger --for running")?)
        })?;

        let began = SystemTime::now();
        insist("writes to succeed on every node", || {
            let ledger = self.ledger();
            for url in self.urls() {
                let newest = ledger.requests.iter().rev().filter(|request| request.url == url);
                let newest: Vec<_> = newest.take(2).collect();
                let is_stale = newest.len() < 2 || newest[1].period.start < began;
                if is_stale || newest.iter().any(|request| request.error.is_some()) {
                    return Err(SoakError::Outage(format!("{newest:?}")));
                }
            }
            Ok(())
        })
    }
}

/// Repeats something that may fail while the cluster recovers.
pub(crate) fn insist<T>(what: &str, mut attempt: impl FnMut() -> Result<T>) -> Result<T> {
    Ok(until(RECOVERY_TIMEOUT, what, || attempt().map_err(|error| error.to_string()))?)
}
