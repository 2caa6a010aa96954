//! Compares whole states for tests and simulations, which do it very often.

use super::{State, Table, snapshot};

impl State {
    /// Returns true if both states have the same snapshot. Encodes them only if their rows differ, because that takes
    /// much longer than to compare equal rows.
    #[must_use]
    pub fn has_same_snapshot(&self, other: &Self) -> bool {
        self.index == other.index
            && (has_same_rows(self, other) || snapshot::write(self) == snapshot::write(other))
    }
}

/// Compares every table, but neither the raft index nor the indexes of the tables. Names all fields, so that a new field of
/// [`State`] does not compile before it is added here.
fn has_same_rows(one: &State, other: &State) -> bool {
    let State {
        index: _,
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
    } = one;
    *cluster == other.cluster
        && *settings == other.settings
        && *backup_settings == other.backup_settings
        && *access_settings == other.access_settings
        && *traefik_config == other.traefik_config
        && is_same(owners, &other.owners)
        && is_same(nodes, &other.nodes)
        && is_same(tokens, &other.tokens)
        && is_same(retired_tokens, &other.retired_tokens)
        && is_same(join_tokens, &other.join_tokens)
        && is_same(documents, &other.documents)
        && is_same(files, &other.files)
        && is_same(deployments, &other.deployments)
        && is_same(revisions, &other.revisions)
        && is_same(replicas, &other.replicas)
        && is_same(tasks, &other.tasks)
        && is_same(inactive_services, &other.inactive_services)
        && is_same(failed_replicas, &other.failed_replicas)
        && is_same(volumes, &other.volumes)
        && is_same(replica_volumes, &other.replica_volumes)
        && is_same(volumes_left_at, &other.volumes_left_at)
        && is_same(transfers, &other.transfers)
        && *monitoring == other.monitoring
        && *edge == other.edge
        && is_same(repos, &other.repos)
        && is_same(updates, &other.updates)
        && *update_settings == other.update_settings
        && is_same(modes, &other.modes)
        && is_same(copies, &other.copies)
        && is_same(volume_backups, &other.volume_backups)
        && is_same(tombstones, &other.tombstones)
        && is_same(protections, &other.protections)
        && is_same(data_histories, &other.data_histories)
        && is_same(data_losses, &other.data_losses)
        && is_same(inventoried_nodes, &other.inventoried_nodes)
        && is_same(subnets, &other.subnets)
        && is_same(virtual_addresses, &other.virtual_addresses)
        && is_same(released_addresses, &other.released_addresses)
        && is_same(certificates, &other.certificates)
        && is_same(issuances, &other.issuances)
        && is_same(acme_accounts, &other.acme_accounts)
        && is_same(closed_listeners, &other.closed_listeners)
        && is_same(events, &other.events)
        && is_same(audit, &other.audit)
        && is_same(requests, &other.requests)
}

fn is_same<K: Ord + Clone, V: PartialEq>(one: &Table<K, V>, other: &Table<K, V>) -> bool {
    one.len() == other.len() && one.iter().zip(other.iter()).all(|(row, same)| row == same)
}
