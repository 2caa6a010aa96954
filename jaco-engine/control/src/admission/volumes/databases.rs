//! Finds the changes that would start a second writer on the files of a database. Pure.
//!
//! Many services can share their files, such as uploads, and a database cannot. It is recognised by
//! its image, by the path at which the data is mounted, or by the files that the node has found.

use std::collections::BTreeMap;

use jaco_model::model::{
    Borrowed, ContainerSpec, DeploymentDefinition, Mode, Placement, ServiceName, UpdateOrder,
    image_repository, path_below,
};
use jaco_state::state::{DataWriter, State};

use super::{
    Inventories,
    access::{DataAccess, DataRoot, list_accesses, paths_overlap},
    list_names,
};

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

/// Returns the directory in which a container tells PostgreSQL to keep its files.
pub(super) fn find_pgdata(container: &ContainerSpec) -> Option<&str> {
    container.environment.get("PGDATA")?.as_deref()
}

pub(super) fn is_database_image(image: &str) -> bool {
    IMAGES.contains(&image.rsplit('/').next().unwrap_or(image))
}

/// Returns whether a container starts the server of its image, and not a tool such as `pg_dump`.
fn runs_server(container: &ContainerSpec) -> bool {
    let mut words = container.entrypoint.iter().chain(&container.command).flatten();
    let is_server = words.next().is_none_or(|program| {
        program.starts_with('-') || SERVERS.contains(&program.rsplit('/').next().unwrap_or(program))
    });
    is_server && !words.any(|word| matches!(word.as_str(), "--version" | "--help"))
}

/// Returns whether a container starts the server of a well-known database.
#[must_use]
pub fn starts_database(container: &ContainerSpec) -> bool {
    is_database_image(image_repository(&container.image)) && runs_server(container)
}

/// Returns the service whose mounts a container may write to, because of `volumes_from`.
fn find_lender(container: &ContainerSpec) -> Option<&ServiceName> {
    let sharing = container.beside.as_ref()?;
    (sharing.volumes == Some(Borrowed::AsMounted)).then_some(&sharing.lead)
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

        let mut borrowed = Vec::new();
        for (service, (_, container)) in &document.services {
            let image = image_repository(&container.image);
            let lent =
                accesses.iter().filter(|access| Some(access.service) == find_lender(container));
            borrowed.extend(lent.map(|access| DataAccess { service, image, ..access.clone() }));
        }
        accesses.append(&mut borrowed);
        Self { state, document, accesses }
    }

    fn container(&self, service: &ServiceName) -> &'a ContainerSpec {
        &self.document.services[service].1
    }

    /// Returns the setting that lets a service's new container start while its old one may run.
    fn find_overlap(&self, service: &ServiceName) -> Option<&'static str> {
        let (schedule, _) = &self.document.services[service];
        if schedule.beside.is_some() || schedule.written_data().is_empty() {
            return None;
        }
        if schedule.update.order == UpdateOrder::StartFirst {
            return Some("order: start-first");
        }

        // A lost node may only be cut off, and keep writing to a network volume.
        let is_bound =
            schedule.is_tied() || matches!(schedule.placement, Some(Placement::Hosts(_)));
        let is_unfenced = schedule.reschedule_after.is_some() && !schedule.never_runs_twice();
        (is_unfenced && !is_bound).then_some("jaco.io/reschedule-after")
    }

    /// Lists the database servers that have the mounts of another one, with that. These include
    /// the volumes that an image declares, which no access describes.
    fn list_borrowing_servers(&self) -> Vec<[&'a ServiceName; 2]> {
        let servers = || {
            self.document.services.iter().filter(|(_, (_, container))| starts_database(container))
        };
        let pairs = servers().filter_map(|(service, (_, container))| {
            let (lender, _) = servers().find(|(name, _)| Some(*name) == find_lender(container))?;
            Some([lender, service])
        });
        pairs.collect()
    }

    /// Returns the most containers of a service that run on the same data, also while one is replaced.
    fn count_containers(&self, access: &DataAccess<'_>) -> u32 {
        let (schedule, _) = &self.document.services[access.service];
        if schedule.mode != Mode::Service || schedule.cron.is_some() {
            return 0;
        }

        let nodes = u32::try_from(self.state.servers().count()).unwrap_or(u32::MAX).max(1);
        let lasting = match (&access.root, schedule.is_global()) {
            (DataRoot::Network, true) => nodes,
            (_, true) => 1,
            // An absolute path is other data on each node, and the replicas are spread.
            (DataRoot::Host(None), false) => schedule.replicas.div_ceil(nodes),
            (_, false) => schedule.replicas,
        };
        lasting + u32::from(lasting > 0 && self.find_overlap(access.service).is_some())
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
        let same = self.accesses.iter().filter(|other| other.overlaps(access));
        same.map(|other| self.list_competitors(other).values().sum()).max().unwrap_or_default()
    }
}

/// Returns whether an access of a manifest is to the files of a database.
pub(super) fn has_database_files(
    document: &DeploymentDefinition,
    access: &DataAccess<'_>,
    inventories: Option<&Inventories>,
) -> bool {
    let target = access.mount.target.as_str();
    let is_below = |paths: &[&str]| paths.iter().any(|path| path_below(target, path).is_some());
    let (_, container) = &document.services[access.service];

    let name = access.name_storage();
    let mut found = inventories.into_iter().flatten().map(|(_, inventory)| &inventory.volumes);
    is_below(DATA_PATHS)
        || find_pgdata(container).is_some_and(|path| paths_overlap(path, target))
        || (is_database_image(access.image) && !is_below(OTHER_PATHS))
        || found.any(|volumes| volumes.get(&name).is_some_and(|volume| volume.has_database))
}

/// Returns whether a writer's image, mount path or `PGDATA` identifies a well-known database.
#[must_use]
pub fn is_database_writer(writer: &DataWriter) -> bool {
    let is_below =
        |paths: &[&str]| paths.iter().any(|path| path_below(&writer.target, path).is_some());
    is_below(DATA_PATHS)
        || writer.pgdata.as_ref().is_some_and(|path| paths_overlap(path, &writer.target))
        || (is_database_image(image_repository(&writer.image)) && !is_below(OTHER_PATHS))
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

    /// Describes the databases that would get a second server.
    pub(super) fn list_conflicts(&self, inventories: Option<&Inventories>) -> Vec<String> {
        let mut conflicts = Vec::new();
        for access in self.list_contested() {
            if !has_database_files(self.after.document, access, inventories) {
                continue;
            }

            let competitors = Vec::from_iter(self.after.list_competitors(access));
            let writers = match competitors[..] {
                [(service, 2)] if let Some(setting) = self.after.find_overlap(service) => {
                    format!("with `{setting}`, two containers of {service}")
                }
                [(service, count)] => format!("{count} replicas of {service}"),
                _ => list_names(competitors.iter().map(|(service, _)| service)),
            };
            let data = self.after.state.describe_volume(&access.name_storage());
            conflicts.push(format!(
                "{writers} would write to the database files in {data} at the same time"
            ));
        }
        if conflicts.is_empty() {
            conflicts.extend(self.find_borrowing_conflict());
        }
        conflicts
    }

    fn find_borrowing_conflict(&self) -> Option<String> {
        let today = self.before.as_ref().map(Writers::list_borrowing_servers).unwrap_or_default();
        let mut pairs = self.after.list_borrowing_servers().into_iter();
        let [lender, service] = pairs.find(|pair| !today.contains(pair))?;
        Some(format!("`volumes_from` would start {service} on the database files of {lender}"))
    }
}
