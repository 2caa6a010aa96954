//! Encodes and decodes the state as a versioned snapshot.
//!
//! A snapshot contains every table and no index. Reading one replaces the whole state and rebuilds the indexes.
//! Secrets are in it only as [`Sealed`] values.

use std::{collections::BTreeMap, fmt::Display, str::FromStr, sync::Arc};

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AccessSettings, AuditEvent, BackupSettings, Deployment, InvalidSetting, JoinToken,
        NamedFile, Node, NodeId, OperatorToken, Replica, ReplicaEvent, Sealed, Settings,
        StoredCertificate, Subnet, VirtualAddress,
    },
    pb,
};
use prost::Message as _;

use super::{
    Cluster, DataHistory, DataLoss, Document, Issuance, ReleasedAddress, Remembered, ReplicaVolume,
    RetiredToken, State, StoredRevision, Table, Tombstone, VolumeProtection, VolumeRecord,
    row::{Row, optional},
};
use crate::command;

/// The version that this code writes, and the newest that it reads.
pub const VERSION: u32 = 1;

/// The reasons why a snapshot cannot be read.
#[derive(Debug, thiserror::Error)]
pub enum SnapshotError {
    /// The bytes are not valid protobuf.
    #[error("the snapshot cannot be read")]
    Malformed(#[from] prost::DecodeError),
    /// Written by a newer version of JACO.
    #[error(
        "the snapshot has format {found}, this version of JACO reads up to {VERSION}: \
         upgrade this node"
    )]
    Newer {
        /// Its format.
        found: u32,
    },
    /// It has fields that this version would lose.
    #[error("the snapshot has data that this version of JACO does not know: upgrade this node")]
    UnknownContent,
    /// A value in it breaks a rule of the model.
    #[error("the snapshot contains an invalid {table}")]
    Invalid {
        /// The table.
        table: &'static str,
        /// The value.
        #[source]
        source: InvalidMessage,
    },
    /// A setting in it does not exist or does not fit.
    #[error("the snapshot contains an invalid setting")]
    Setting {
        /// The problem.
        #[source]
        source: Box<dyn std::error::Error + Send + Sync>,
    },
    /// An outcome in it cannot be read.
    #[error("the snapshot contains an unreadable outcome")]
    Outcome(#[from] command::DecodeError),
}

/// Encodes the state. The same state always gives the same bytes.
#[must_use]
pub fn write(state: &State) -> Vec<u8> {
    message(state).encode_to_vec()
}

/// Converts every table. Names all fields, so that a new field of [`State`] does not compile before it is added
/// here.
fn message(state: &State) -> pb::Snapshot {
    let State {
        index,
        cluster,
        settings,
        backup_settings,
        access_settings,
        traefik_config,
        nodes,
        tokens,
        retired_tokens,
        join_tokens,
        documents,
        files,
        deployments,
        revisions,
        replicas,
        tasks,
        inactive_services,
        failed_replicas,
        volumes,
        replica_volumes,
        volumes_left_at,
        transfers,
        copies,
        volume_backups,
        tombstones,
        protections,
        data_histories,
        monitoring,
        edge,
        repos,
        updates,
        update_settings,
        modes,
        data_losses,
        inventoried_nodes,
        owners,
        subnets,
        virtual_addresses,
        released_addresses,
        certificates,
        issuances,
        acme_accounts,
        closed_listeners,
        events,
        audit,
        requests,
        node_names: _,
        token_hashes: _,
        replicas_by_node: _,
        events_by_replica: _,
        routes: _,
        ports: _,
        load: _,
        subnets_by_node: _,
        subnets_by_address: _,
        quarantine: _,
        services_by_address: _,
        blocks: _,
    } = state;
    pb::Snapshot {
        version: VERSION,
        index: *index,
        cluster: cluster.as_deref().map(Cluster::write),
        settings: settings
            .entries()
            .into_iter()
            .chain(backup_settings.changed_entries())
            .chain(access_settings.changed_entries())
            .map(|(k, v)| (k.to_owned(), v))
            .collect(),
        traefik_config: traefik_config.as_deref().map(Row::write),
        nodes: nodes.iter().map(|(_, n)| (**n).clone().into()).collect(),
        tokens: rows(tokens),
        retired_tokens: retired_tokens.iter().map(|(k, v)| (*k, (**v).clone()).write()).collect(),
        join_tokens: rows(join_tokens),
        documents: documents.iter().map(|(k, v)| (*k, v.sealed.clone()).write()).collect(),
        files: rows(files),
        deployments: rows(deployments),
        revisions: revisions
            .iter()
            .map(|((name, _), v)| (name.clone(), Arc::clone(v)).write())
            .collect(),
        replicas: rows(replicas),
        tasks: write_named(tasks),
        inactive_services: write_named(inactive_services),
        failed_replicas: rows(failed_replicas),
        volumes: rows(volumes),
        replica_volumes: rows(replica_volumes),
        transfers: write_named(transfers),
        monitoring: monitoring.write(),
        edge: edge.write(),
        repos: write_named(repos),
        updates: write_named(updates),
        update_settings: update_settings.write(),
        modes: write_named(modes),
        copies: write_named(copies),
        volume_backups: write_named(volume_backups),
        tombstones: rows(tombstones),
        protections: rows(protections),
        data_histories: rows(data_histories),
        volumes_left_at: volumes_left_at.iter().map(|(id, at)| (id.to_string(), **at)).collect(),
        data_losses: data_losses
            .iter()
            .map(|(key, loss)| (key.clone(), DataLoss::clone(loss)).write())
            .collect(),
        inventoried_nodes: inventoried_nodes.iter().map(|(node, _)| node.0).collect(),
        owners: owners.iter().map(|(name, owner)| (name.clone(), owner.to_string())).collect(),
        subnets: rows(subnets),
        virtual_addresses: rows(virtual_addresses),
        released_addresses: rows(released_addresses),
        certificates: rows(certificates),
        issuances: rows(issuances),
        acme_accounts: acme_accounts
            .iter()
            .map(|(account, sealed)| (account.clone(), (**sealed).clone()).write())
            .collect(),
        closed_listeners: closed_listeners
            .iter()
            .map(|(node, closed)| pb::ClosedListenersRow {
                node: node.0,
                reasons: (**closed).clone(),
            })
            .collect(),
        events: events.iter().map(|(_, e)| (**e).clone().into()).collect(),
        audit: audit.iter().map(|(_, e)| (**e).clone().into()).collect(),
        requests: requests
            .iter()
            .map(|(id, r)| pb::RequestRow {
                id: id.clone(),
                index: r.index,
                outcome: command::encode_outcome(&r.outcome),
            })
            .collect(),
    }
}

fn rows<K: Ord + Clone, V: Row>(table: &Table<K, V>) -> Vec<V::Message> {
    table.iter().map(|(_, row)| row.write()).collect()
}

fn write_named<K: Ord + Clone + Display, V: Row>(
    table: &Table<K, V>,
) -> BTreeMap<String, V::Message> {
    table.iter().map(|(key, row)| (key.to_string(), row.write())).collect()
}

/// Decodes what [`write()`] encoded.
///
/// # Errors
/// [`SnapshotError`] if the bytes are damaged or of a newer version. Never skips unknown data.
pub fn read(bytes: &[u8]) -> Result<State, SnapshotError> {
    let m = pb::Snapshot::decode(bytes)?;
    if m.version > VERSION {
        return Err(SnapshotError::Newer { found: m.version });
    }
    if m.encoded_len() != bytes.len() {
        return Err(SnapshotError::UnknownContent);
    }
    let (settings, backup_settings, access_settings) = settings(&m.settings)?;
    let mut state = State {
        index: m.index,
        cluster: m.cluster.map(|c| value("cluster", Cluster::read(c))).transpose()?.map(Arc::new),
        settings: Arc::new(settings),
        backup_settings: Arc::new(backup_settings),
        access_settings: Arc::new(access_settings),
        traefik_config: value("traefik_config", optional(m.traefik_config))?.map(Arc::new),
        nodes: table("node", m.nodes, |n| {
            let node = Node::try_from(n)?;
            Ok((node.id, node))
        })?,
        tokens: keyed("token", m.tokens, |t: &OperatorToken| t.identity.clone())?,
        retired_tokens: table("retired token", m.retired_tokens, <(_, RetiredToken)>::read)?,
        join_tokens: keyed("join token", m.join_tokens, |t: &JoinToken| t.hash)?,
        documents: table("document", m.documents, |d| {
            let (digest, sealed) = <(_, Sealed)>::read(d)?;
            Ok((digest, Document { sealed, references: 0 }))
        })?,
        files: keyed("secret or config", m.files, |f: &NamedFile| f.id.clone())?,
        deployments: keyed("deployment", m.deployments, |d: &Deployment| d.name.clone())?,
        revisions: read_table("revision", m.revisions, |r| {
            let (name, revision) = <(_, Arc<StoredRevision>)>::read(r)?;
            Ok(((name, revision.number), revision))
        })?,
        replicas: keyed("replica", m.replicas, |r: &Replica| r.id.clone())?,
        tasks: read_named("task", m.tasks)?,
        inactive_services: read_named("inactive service", m.inactive_services)?,
        failed_replicas: keyed("failed replica", m.failed_replicas, |r: &Replica| {
            (r.id.clone(), r.generation)
        })?,
        volumes: keyed("volume", m.volumes, |v: &VolumeRecord| {
            (v.volume.name.clone(), v.volume.node)
        })?,
        replica_volumes: keyed("volume of a replica", m.replica_volumes, |v: &ReplicaVolume| {
            (v.replica.clone(), v.path.clone())
        })?,
        transfers: read_named("transfer", m.transfers)?,
        monitoring: Arc::new(value("monitoring", Row::read(m.monitoring))?),
        edge: Arc::new(value("edge", Row::read(m.edge))?),
        repos: read_named("repository", m.repos)?,
        updates: read_named("update", m.updates)?,
        update_settings: Arc::new(value("setting", Row::read(m.update_settings))?),
        modes: read_named("mode", m.modes)?,
        copies: read_named("copy", m.copies)?,
        volume_backups: read_named("backup of a volume", m.volume_backups)?,
        tombstones: keyed("tombstone", m.tombstones, |row: &Tombstone| {
            (row.node.clone(), row.directory.clone())
        })?,
        data_histories: keyed("history of data", m.data_histories, |row: &DataHistory| {
            row.lineage.clone()
        })?,
        protections: keyed("protection", m.protections, |row: &VolumeProtection| {
            (row.deployment.clone(), row.name.clone())
        })?,
        volumes_left_at: table(
            "volume of a replica",
            Vec::from_iter(m.volumes_left_at),
            |(id, at)| Ok((parse("replica", &id)?, at)),
        )?,
        data_losses: table("data loss", m.data_losses, <(_, DataLoss)>::read)?,
        inventoried_nodes: table("node", m.inventoried_nodes, |node| Ok((NodeId(node), ())))?,
        owners: table(
            "owner",
            m.owners.into_iter().collect(),
            |(name, owner): (String, String)| Ok((name, parse("deployment", &owner)?)),
        )?,
        subnets: keyed("subnet", m.subnets, |s: &Subnet| s.key.clone())?,
        virtual_addresses: keyed(
            "virtual address",
            m.virtual_addresses,
            |row: &VirtualAddress| row.key.clone(),
        )?,
        released_addresses: keyed(
            "virtual address",
            m.released_addresses,
            |released: &ReleasedAddress| released.row.address,
        )?,
        certificates: table("certificate", m.certificates, |c| {
            let certificate = StoredCertificate::read(c)?;
            Ok((parse("domain", &certificate.domain)?, certificate))
        })?,
        issuances: keyed("issuance", m.issuances, |i: &Issuance| i.domain.clone())?,
        acme_accounts: table("account", m.acme_accounts, <(_, Sealed)>::read)?,
        closed_listeners: table("closed listener", m.closed_listeners, |row| {
            Ok((NodeId(row.node), row.reasons))
        })?,
        events: table("replica event", m.events, |e| {
            let event = ReplicaEvent::try_from(e)?;
            Ok((event.sequence, event))
        })?,
        audit: table("audit event", m.audit, |e| {
            let event = AuditEvent::try_from(e)?;
            Ok((event.sequence, event))
        })?,
        requests: requests(m.requests)?,
        ..State::default()
    };
    state.rebuild_indexes();
    Ok(state)
}

fn value<T>(table: &'static str, read: Result<T, InvalidMessage>) -> Result<T, SnapshotError> {
    read.map_err(|source| SnapshotError::Invalid { table, source })
}

fn read_table<M, K: Ord + Clone, V>(
    name: &'static str,
    messages: Vec<M>,
    read: impl Fn(M) -> Result<(K, Arc<V>), InvalidMessage>,
) -> Result<Table<K, V>, SnapshotError> {
    let mut table = Table::default();
    for message in messages {
        let (key, row) = value(name, read(message))?;
        table.put(key, row);
    }
    Ok(table)
}

fn table<M, K: Ord + Clone, V>(
    name: &'static str,
    messages: Vec<M>,
    read: impl Fn(M) -> Result<(K, V), InvalidMessage>,
) -> Result<Table<K, V>, SnapshotError> {
    read_table(name, messages, |m| read(m).map(|(key, row)| (key, Arc::new(row))))
}

fn keyed<K: Ord + Clone, V: Row>(
    name: &'static str,
    messages: Vec<V::Message>,
    key: impl Fn(&V) -> K,
) -> Result<Table<K, V>, SnapshotError> {
    table(name, messages, |m| V::read(m).map(|row| (key(&row), row)))
}

fn read_named<K: Ord + Clone + FromStr<Err: Display>, V: Row>(
    name: &'static str,
    messages: BTreeMap<String, V::Message>,
) -> Result<Table<K, V>, SnapshotError> {
    table(name, Vec::from_iter(messages), |(key, m)| Ok((parse("key", &key)?, V::read(m)?)))
}

fn settings(
    entries: &BTreeMap<String, String>,
) -> Result<(Settings, BackupSettings, AccessSettings), SnapshotError> {
    let read = || {
        let mut backup = BackupSettings::default();
        let mut access = AccessSettings::default();
        let mut other = Vec::new();
        for (key, value) in entries.iter().map(|(key, value)| (key.as_str(), value.as_str())) {
            if BackupSettings::KEYS.contains(&key) {
                backup = backup.with(key, value)?;
            } else if AccessSettings::KEYS.contains(&key) {
                access = access.with(key, value)?;
            } else {
                other.push((key, value));
            }
        }
        Ok((Settings::from_entries(other)?, backup, access))
    };
    read().map_err(|e: InvalidSetting| SnapshotError::Setting { source: Box::new(e) })
}

fn requests(messages: Vec<pb::RequestRow>) -> Result<Table<String, Remembered>, SnapshotError> {
    let mut table = Table::default();
    for m in messages {
        let outcome = command::decode_outcome(&m.outcome)?;
        table.put(m.id, Arc::new(Remembered { index: m.index, outcome }));
    }
    Ok(table)
}
