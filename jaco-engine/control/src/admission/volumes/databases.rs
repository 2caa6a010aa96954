//! Finds the changes that would start a second writer on the files of a database. Pure.
//!
//! Many services can share their files, such as uploads, and a database cannot. It is recognised by
//! its image, by the path at which the data is mounted, or by the files that the node has found.

use std::collections::BTreeMap;

use jaco_api::{
    manifest::Diagnostic,
    model::{ContainerSpec, DeploymentDefinition, Hazard, Mode, ServiceName, path_below},
};

use super::{
    Inventories,
    access::{DataAccess, DataRoot, list_accesses, paths_overlap},
    list_names,
};
use crate::state::{State, host_path_name};

/// The last parts of the names of images whose servers need their files for themselves.
const IMAGES: &[&str] = &[
    "cassandra",
    "clickhouse-server",
    "cockroach",
    "couchdb",
    "elasticsearch",
    "etcd",
    "influxdb",
    "mariadb",
    "meilisearch",
    "mongo",
    "mongodb",
    "mysql",
    "neo4j",
    "opensearch",
    "percona",
    "percona-server",
    "pgvector",
    "postgis",
    "postgres",
    "postgresql",
    "rabbitmq",
    "redis",
    "timescaledb",
    "timescaledb-ha",
    "valkey",
];

/// The directories in which databases keep their files, whatever their image is called.
const DATA_PATHS: &[&str] = &[
    "/bitnami/mariadb",
    "/bitnami/mysql",
    "/bitnami/postgresql",
    "/data/db",
    "/var/lib/clickhouse",
    "/var/lib/mysql",
    "/var/lib/pgsql",
    "/var/lib/postgresql",
    "/var/opt/mssql",
];

/// The directories in which a database's container has something else than its data.
const OTHER_PATHS: &[&str] = &[
    "/backup",
    "/backups",
    "/docker-entrypoint-initdb.d",
    "/dump",
    "/dumps",
    "/etc",
    "/run",
    "/tmp",
    "/usr/local/etc",
    "/var/log",
    "/var/run",
];

/// The programs with which the command of a database's container starts its server.
const SERVERS: &[&str] = &[
    "docker-entrypoint.sh",
    "mariadbd",
    "mongod",
    "mysqld",
    "postgres",
    "redis-server",
    "valkey-server",
];

fn is_database_image(image: &str) -> bool {
    IMAGES.contains(&image.rsplit('/').next().unwrap_or(image))
}

/// Returns whether a container starts the server of its image, and not a tool such as `pg_dump`.
fn runs_server(container: &ContainerSpec) -> bool {
    let mut words = container.entrypoint.iter().chain(&container.command).flatten();
    words.next().is_none_or(|program| {
        program.starts_with('-') || SERVERS.contains(&program.rsplit('/').next().unwrap_or(program))
    })
}

/// The writers of one manifest.
struct Writers<'a> {
    state: &'a State,
    document: &'a DeploymentDefinition,
    accesses: Vec<DataAccess<'a>>,
}

impl<'a> Writers<'a> {
    fn new(state: &'a State, document: &'a DeploymentDefinition) -> Self {
        let mut accesses = list_accesses(document);
        accesses.retain(DataAccess::writes);
        Self { state, document, accesses }
    }

    fn container(&self, service: &ServiceName) -> &'a ContainerSpec {
        &self.document.services[service].1
    }

    /// Returns the number of a service's containers that keep running on the same data.
    fn count_containers(&self, access: &DataAccess<'_>) -> u32 {
        let (schedule, _) = &self.document.services[access.service];
        if schedule.mode != Mode::Service || schedule.cron.is_some() {
            return 0;
        }

        let nodes = u32::try_from(self.state.nodes().count()).unwrap_or(u32::MAX).max(1);
        match (&access.root, schedule.is_global()) {
            (DataRoot::Network, true) => nodes,
            (_, true) => 1,
            // An absolute path is other data on each node, and the replicas are spread.
            (DataRoot::Host(None), false) => schedule.replicas.div_ceil(nodes),
            (_, false) => schedule.replicas,
        }
    }

    /// Returns whether two services run the same program.
    fn compete(&self, a: &DataAccess<'_>, b: &DataAccess<'_>) -> bool {
        let is_same_image =
            a.image == b.image || (is_database_image(a.image) && is_database_image(b.image));
        let own = self.container(a.service);
        let other = self.container(b.service);
        let is_same_command = own.command == other.command && own.entrypoint == other.entrypoint;
        is_same_image && (is_same_command || (runs_server(own) && runs_server(other)))
    }

    /// Lists the services that write to the data of an access with the same program, each with the
    /// number of its containers.
    fn list_competitors(&self, access: &DataAccess<'_>) -> BTreeMap<&'a ServiceName, u32> {
        let competing = self.accesses.iter().filter(|other| {
            other.overlaps(access)
                && self.compete(access, other)
                && self.count_containers(other) > 0
        });
        competing.map(|other| (other.service, self.count_containers(other))).collect()
    }

    /// Returns the most containers that compete for the data of another manifest's access.
    fn count_most(&self, access: &DataAccess<'_>) -> u32 {
        let same = self.accesses.iter().filter(|own| own.overlaps(access));
        same.map(|own| self.list_competitors(own).values().sum()).max().unwrap_or_default()
    }

    fn is_database(&self, access: &DataAccess<'_>, inventories: Option<&Inventories>) -> bool {
        let target = access.mount.target.as_str();
        let is_below = |paths: &[&str]| paths.iter().any(|path| path_below(target, path).is_some());
        let configured = self.container(access.service).environment.get("PGDATA");

        let name = name_storage(access);
        let mut found = inventories.into_iter().flatten().map(|(_, inventory)| &inventory.volumes);
        is_below(DATA_PATHS)
            || configured.and_then(Option::as_deref).is_some_and(|path| paths_overlap(path, target))
            || (is_database_image(access.image) && !is_below(OTHER_PATHS))
            || found.any(|volumes| volumes.get(&name).is_some_and(|volume| volume.has_database))
    }
}

/// Returns the name of the row of an access's data, or the path if it has no row.
fn name_storage(access: &DataAccess<'_>) -> String {
    match (access.volume(), &access.root) {
        (Some(name), _) => name.to_owned(),
        (None, DataRoot::Host(Some(node))) => host_path_name(node, &access.path),
        (None, _) => access.path.clone(),
    }
}

/// A manifest that is to replace the active one.
pub(crate) struct WriterChange<'a> {
    before: Option<Writers<'a>>,
    after: Writers<'a>,
}

impl<'a> WriterChange<'a> {
    pub(crate) fn new(
        state: &'a State,
        active: Option<&'a DeploymentDefinition>,
        next: &'a DeploymentDefinition,
    ) -> Self {
        Self {
            before: active.map(|active| Writers::new(state, active)),
            after: Writers::new(state, next),
        }
    }

    /// Lists the accesses to data that gets more competing containers than it has today.
    fn list_contested(&self) -> impl Iterator<Item = &DataAccess<'a>> {
        self.after.accesses.iter().filter(|access| {
            let count: u32 = self.after.list_competitors(access).values().sum();
            let today = self.before.as_ref().map_or(0, |before| before.count_most(access));
            count > today.max(1)
        })
    }

    /// Returns whether the files on the nodes could make it a hazard.
    pub(crate) fn adds_writers(&self) -> bool {
        self.list_contested().next().is_some()
    }

    pub(crate) fn find_hazards(&self, inventories: Option<&Inventories>) -> Vec<Diagnostic> {
        let mut hazards = Vec::new();
        for access in self.list_contested() {
            if !self.after.is_database(access, inventories) {
                continue;
            }

            let competitors = Vec::from_iter(self.after.list_competitors(access));
            let writers = match competitors[..] {
                [(service, count)] => format!("{count} replicas of {service}"),
                _ => list_names(competitors.iter().map(|(service, _)| service)),
            };
            let data = self.after.state.describe_volume(&name_storage(access));
            let message =
                format!("{writers} would write to the database files in {data} at the same time");
            let hint = "that corrupts a database: run one server on each volume".to_owned();

            let hazard = Hazard::VolumeShared.to_warning(message, hint);
            if !hazards.contains(&hazard) {
                hazards.push(hazard);
            }
        }
        hazards
    }
}
