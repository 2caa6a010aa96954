//! Builds the requests to the engine for one replica. Pure.
//!
//! Input: an assigned replica. Output: requests for its container, networks and volumes. This module never looks at
//! what the engine has.

use std::sync::Arc;

use jaco_model::model::{
    AssignedNetwork, AssignedReplica, AssignedVolumes, Attachment, ClusterId, ContainerSpec,
    Lineage, MountSource, NetworkName, NetworkSpec, ReplicaId, StartCheck,
};

use crate::{
    container::{ContainerRequest, Labels, NetworkJoin, NetworkRequest, VolumeRequest, label},
    reconcile::NetworkReadiness,
};

/// Environment variable with the time of a scheduled run. It overrides the user's.
const SCHEDULED_RUN_VARIABLE: &str = "JACO_TICK";

/// Returns the name of a replica's container.
#[must_use]
pub fn container_name(id: &ReplicaId) -> String {
    format!("jaco.{id}")
}

/// Returns the label that all objects of a cluster carry.
#[must_use]
pub fn cluster_labels(cluster: ClusterId) -> Labels {
    Labels::from([(label::CLUSTER.to_owned(), cluster.to_string())])
}

/// Returns the labels that identify the containers of one replica.
#[must_use]
pub fn replica_labels(cluster: ClusterId, replica: &str) -> Labels {
    let mut labels = cluster_labels(cluster);
    labels.insert(label::REPLICA.to_owned(), replica.to_owned());
    labels
}

/// Returns the request for the container of a replica.
#[must_use]
pub fn container(
    cluster: ClusterId,
    replica: &AssignedReplica,
    spec: &Arc<ContainerSpec>,
) -> ContainerRequest {
    let id = &replica.id;
    let mut spec = Arc::clone(spec);
    if AssignedVolumes::are_attached(&spec) {
        if let Some(lineage) = AssignedVolumes::read(&spec).replaced {
            describe_replaced_data(&lineage, Arc::make_mut(&mut spec));
        }
        // These facts are for the agent, and they change while the container runs.
        AssignedVolumes::detach(Arc::make_mut(&mut spec));
    }
    if StartCheck::read(&spec) != StartCheck::default() {
        StartCheck::default().attach(Arc::make_mut(&mut spec));
    }
    let mut labels = spec.labels.clone();
    labels.extend(replica_labels(cluster, &id.to_string()));
    labels.extend(
        [
            (label::DEPLOYMENT, id.deployment.to_string()),
            (label::SERVICE, id.service.to_string()),
            (label::GENERATION, replica.generation.to_string()),
            (label::REVISION, replica.revision.to_string()),
        ]
        .map(|(k, v)| (k.to_owned(), v)),
    );
    if let Some(scheduled_at) = replica.tick {
        labels.insert(label::SCHEDULED_RUN.to_owned(), scheduled_at.to_string());
        let environment = &mut Arc::make_mut(&mut spec).environment;
        environment.insert(SCHEDULED_RUN_VARIABLE.to_owned(), Some(scheduled_at.to_string()));
    }
    ContainerRequest {
        name: container_name(id),
        labels,
        networks: joins(id, &spec.networks),
        files: replica.files.clone(),
        spec,
        lead: None,
    }
}

/// Tells a container that its data is not what the previous one left, so that it can replay a log.
fn describe_replaced_data(lineage: &Lineage, spec: &mut ContainerSpec) {
    let variables = [
        ("JACO_DATA_SOURCE", lineage.source.unwrap_or_default().to_string()),
        ("JACO_DATA_TIME", lineage.began_at.to_string()),
        ("JACO_DATA_ID", lineage.id.clone()),
    ];
    spec.environment.extend(variables.map(|(name, value)| (name.to_owned(), Some(value))));
}

/// Attaches a sidecar's container to the main container with this id.
#[must_use]
pub fn attach_to_container(
    main_container: &str,
    mut request: ContainerRequest,
) -> ContainerRequest {
    request.labels.insert(label::MAIN_CONTAINER.to_owned(), main_container.to_owned());
    request.lead = Some(main_container.to_owned());
    request
}

/// Returns the network that provides the default gateway of a container. All networks must have access to the outside.
#[must_use]
pub fn gateway_network(attachments: &[Attachment]) -> Option<&NetworkName> {
    gateway_network_where(attachments, |_| false)
}

/// Returns the network that provides the default gateway of a container. An internal network does so only when there is
/// no other.
pub fn gateway_network_where(
    attachments: &[Attachment],
    is_internal: impl Fn(&NetworkName) -> bool,
) -> Option<&NetworkName> {
    let is_explicit = attachments.iter().any(|a| a.gw_priority != 0);
    let priority = |a: &Attachment| if is_explicit { a.gw_priority } else { 0 };
    // Of networks with equal priority, the first one wins.
    let by_place = sorted(attachments).into_iter().rev();
    let first = by_place.max_by_key(|a| (!is_internal(&a.network), priority(a)));
    first.map(|attachment| &attachment.network)
}

/// Lowers the gateway priority of internal networks below that of the others.
pub fn prefer_open_networks(joins: &mut [NetworkJoin], is_internal: impl Fn(&NetworkJoin) -> bool) {
    let lowest = joins.iter().filter(|join| !is_internal(join)).map(|join| join.gateway).min();
    let highest = joins.iter().filter(|join| is_internal(join)).map(|join| join.gateway).max();
    if let (Some(lowest), Some(highest)) = (lowest, highest) {
        let down = highest.saturating_sub(lowest).saturating_add(1).max(0);
        for join in joins.iter_mut().filter(|join| is_internal(join)) {
            join.gateway = join.gateway.saturating_sub(down);
        }
    }
}

fn sorted(attachments: &[Attachment]) -> Vec<&Attachment> {
    let mut sorted: Vec<&Attachment> = attachments.iter().collect();
    sorted.sort_by(|a, b| b.priority.cmp(&a.priority).then_with(|| a.network.cmp(&b.network)));
    sorted
}

/// Returns the networks with the highest priority first. Equal priorities are sorted by name, so that the order never
/// varies. The first network provides the default gateway, unless the attachments choose one.
fn joins(id: &ReplicaId, attachments: &[Attachment]) -> Vec<NetworkJoin> {
    let is_explicit = attachments.iter().any(|a| a.gw_priority != 0);
    sorted(attachments)
        .into_iter()
        .enumerate()
        .map(|(place, a)| {
            let mut aliases = vec![id.service.to_string()];
            aliases.extend(a.aliases.iter().filter(|x| **x != *id.service.as_str()).cloned());
            aliases.dedup();
            let by_place = if place == 0 { 1 } else { -i64::try_from(place).unwrap_or(0) };
            NetworkJoin {
                network: NetworkSpec::engine_name(&id.deployment, &a.network),
                aliases,
                gateway: if is_explicit { i64::from(a.gw_priority) } else { by_place },
                interface: a.interface_name.clone(),
                driver_opts: a.driver_opts.clone(),
            }
        })
        .collect()
}

/// Returns the request for a network of a deployment. `readiness` is the network that the node prepares itself.
#[must_use]
pub fn network(
    cluster: ClusterId,
    name: &str,
    assigned: &AssignedNetwork,
    readiness: Option<&NetworkReadiness>,
) -> NetworkRequest {
    let mut labels = assigned.spec.labels.clone();
    labels.extend(network_labels(cluster, assigned));
    let mut driver_opts = assigned.spec.driver_opts.clone();
    if let Some(subnet) = &assigned.subnet {
        driver_opts.insert(NetworkRequest::BRIDGE_NAME.to_owned(), subnet.bridge.clone());
    }
    let policed = readiness.is_some_and(|u| u.policed) && assigned.subnet.is_some();
    if policed {
        // The node translates addresses and isolates internal networks itself. The engine would
        // also cut the containers of an internal network off from other nodes.
        driver_opts.insert(NetworkRequest::MASQUERADE.to_owned(), "false".to_owned());
        // The node's own rules decide which containers may connect. The engine's rules would drop
        // packets from the mesh.
        let unprotected = "nat-unprotected".to_owned();
        driver_opts.insert(NetworkRequest::GATEWAY_MODE.to_owned(), unprotected);
        labels.insert(label::POLICED.to_owned(), "true".to_owned());
    }
    if let Some(mtu) = readiness.and_then(|u| u.mtu) {
        driver_opts.entry(NetworkRequest::MTU.to_owned()).or_insert_with(|| mtu.to_string());
    }
    NetworkRequest {
        name: name.to_owned(),
        labels,
        internal: assigned.spec.internal && !policed,
        driver_opts,
        addresses: assigned.subnet.as_ref().map(|s| (s.prefix, s.gateway)),
    }
}

/// Labels a network with the gateway mode that an engine of this API version really sets. So a network that an older
/// engine has made is renewed when the engine can do it.
pub(crate) fn label_gateway_mode(request: &mut NetworkRequest, api: &str) {
    let spoken = api.split_once('.').and_then(|(major, minor)| {
        Some((major.parse::<usize>().ok()?, minor.parse::<usize>().ok()?))
    });
    let mode = request.driver_opts.get(NetworkRequest::GATEWAY_MODE).cloned();
    let mode = mode.filter(|_| spoken.is_some_and(|api| api >= NetworkRequest::GATEWAY_MODE_API));
    request.labels.extend(mode.map(|mode| (label::GATEWAY_MODE.to_owned(), mode)));
}

/// Returns the labels that mark a network as one of this cluster.
#[must_use]
pub fn network_labels(cluster: ClusterId, assigned: &AssignedNetwork) -> Labels {
    let mut labels = cluster_labels(cluster);
    labels.insert(label::DEPLOYMENT.to_owned(), assigned.deployment.to_string());
    labels.insert(label::NETWORK.to_owned(), assigned.network.to_string());
    if let Some(subnet) = &assigned.subnet {
        labels.insert(label::SUBNET.to_owned(), subnet.prefix.to_string());
    }
    labels
}

/// Returns the volumes that must exist before a container is created: requests for those that JACO creates, and the
/// names of external ones.
#[must_use]
pub fn volumes(
    cluster: ClusterId,
    id: &ReplicaId,
    spec: &ContainerSpec,
) -> (Vec<VolumeRequest>, Vec<String>) {
    let mut made = Vec::new();
    let mut awaited = Vec::new();
    for mount in &spec.mounts {
        let MountSource::Volume { name, external, driver, driver_opts, labels: own, .. } =
            &mount.source
        else {
            continue;
        };
        if name.is_empty() {
            continue;
        }
        if *external {
            awaited.push(name.clone());
            continue;
        }
        let mut labels = own.clone();
        labels.extend(cluster_labels(cluster));
        labels.insert(label::DEPLOYMENT.to_owned(), id.deployment.to_string());
        made.push(VolumeRequest {
            name: name.clone(),
            driver: driver.clone(),
            driver_opts: driver_opts.clone(),
            labels,
        });
    }
    (made, awaited)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::sample;

    #[test]
    fn our_labels_win_and_the_name_is_the_replica() {
        let mut spec = ContainerSpec { image: "x".into(), ..Default::default() };
        spec.labels.insert("jaco.cluster_id".into(), "forged".into());
        spec.labels.insert("team".into(), "blue".into());
        let replica = sample::replica("shop.web.2", 7);
        let request = container(sample::cluster(), &replica, &Arc::new(spec));
        assert_eq!(request.name, "jaco.shop.web.2");
        let expected = [
            (label::CLUSTER, sample::cluster().to_string()),
            (label::DEPLOYMENT, "shop".into()),
            (label::GENERATION, "7".into()),
            (label::REPLICA, "shop.web.2".into()),
            (label::REVISION, "1".into()),
            (label::SERVICE, "web".into()),
            ("team", "blue".into()),
        ];
        assert_eq!(request.labels, expected.map(|(k, v)| (k.to_owned(), v)).into());
    }

    #[test]
    fn a_container_knows_its_scheduled_time() {
        let mut spec = ContainerSpec { image: "x".into(), ..Default::default() };
        spec.environment.insert("JACO_TICK".into(), Some("forged".into()));
        let spec = Arc::new(spec);
        let replica = AssignedReplica {
            tick: Some(jaco_model::model::Timestamp(1_773_144_000_000)),
            ..sample::replica("shop.backup.2", 1)
        };
        let request = container(sample::cluster(), &replica, &spec);
        assert_eq!(request.labels[label::SCHEDULED_RUN], "2026-03-10T12:00:00.000Z");
        let reported = request.spec.environment["JACO_TICK"].as_deref();
        assert_eq!(reported, Some("2026-03-10T12:00:00.000Z"));
        let other = container(sample::cluster(), &sample::replica("shop.web.1", 1), &spec);
        assert!(!other.labels.contains_key(label::SCHEDULED_RUN));
        assert_eq!(other.spec.environment["JACO_TICK"].as_deref(), Some("forged"));
    }

    #[test]
    fn the_network_with_the_highest_priority_comes_first_and_answers_to_the_service_name() {
        let attachment = |name: &str, priority, aliases: &[&str]| Attachment {
            network: name.parse().unwrap(),
            aliases: aliases.iter().map(|a| (*a).to_owned()).collect(),
            priority,
            ..Attachment::to("any".parse().unwrap())
        };
        let spec = ContainerSpec {
            networks: vec![
                attachment("b", 0, &[]),
                attachment("a", 0, &["web", "www"]),
                attachment("front", 10, &[]),
            ],
            ..Default::default()
        };
        let request =
            container(sample::cluster(), &sample::replica("shop.web.1", 1), &Arc::new(spec));
        let seen: Vec<_> =
            request.networks.iter().map(|n| (n.network.as_str(), n.aliases.join(","))).collect();
        assert_eq!(
            seen,
            [
                ("jaco_shop_front", "web".to_owned()),
                ("jaco_shop_a", "web,www".to_owned()),
                ("jaco_shop_b", "web".to_owned())
            ]
        );
    }

    #[test]
    fn volumes_are_labelled_and_external_ones_only_awaited() {
        let volume = |name: &str, external| jaco_model::model::Mount {
            source: MountSource::Volume {
                name: name.into(),
                external,
                driver: String::new(),
                driver_opts: Default::default(),
                nocopy: false,
                subpath: None,
                labels: [("team".to_owned(), "blue".to_owned())].into(),
            },
            target: "/data".into(),
            read_only: false,
        };
        let spec = ContainerSpec {
            mounts: vec![volume("jaco_shop_db", false), volume("backup", true), volume("", false)],
            ..Default::default()
        };
        let id = "shop.db.1".parse().unwrap();
        let (made, awaited) = volumes(sample::cluster(), &id, &spec);
        assert_eq!(made.len(), 1);
        assert_eq!(made[0].labels[label::DEPLOYMENT], "shop");
        assert_eq!(made[0].labels["team"], "blue");
        assert_eq!(awaited, ["backup"]);
    }

    #[test]
    fn the_attachments_say_which_network_provides_the_gateway() {
        let attachment = |name: &str, priority, gw_priority| Attachment {
            priority,
            gw_priority,
            ..Attachment::to(name.parse().unwrap())
        };
        let gateways = |networks: Vec<Attachment>| {
            let spec = Arc::new(ContainerSpec { networks, ..Default::default() });
            let replica = sample::replica("shop.web.1", 1);
            let request = container(sample::cluster(), &replica, &spec);
            request.networks.into_iter().map(|n| (n.network, n.gateway)).collect::<Vec<_>>()
        };
        let named = |all: &[(&str, i64)]| {
            all.iter().map(|(n, g)| (format!("jaco_shop_{n}"), *g)).collect::<Vec<_>>()
        };
        let quiet = vec![attachment("a", 0, 0), attachment("b", 9, 0), attachment("c", 0, 0)];
        assert_eq!(gateways(quiet), named(&[("b", 1), ("a", -1), ("c", -2)]));
        let explicit = vec![attachment("a", 0, 5), attachment("b", 9, -3)];
        assert_eq!(gateways(explicit), named(&[("b", -3), ("a", 5)]));
    }

    #[test]
    fn a_network_without_a_way_out_provides_the_gateway_only_where_there_is_no_other() {
        let attachment = |name: &str, gw_priority| Attachment {
            gw_priority,
            ..Attachment::to(name.parse().unwrap())
        };
        for (networks, expected) in [
            (vec![attachment("back", 0), attachment("front", 0), attachment("web", 0)], "front"),
            (vec![attachment("back", 9), attachment("front", 0), attachment("web", 3)], "web"),
            (vec![attachment("back", 0), attachment("backup", 0)], "back"),
        ] {
            let internal = |name: &str| name.contains("back");
            let chosen = gateway_network_where(&networks, |name| internal(name.as_str()));
            assert_eq!(chosen.unwrap().as_str(), expected);
            let spec = Arc::new(ContainerSpec { networks, ..Default::default() });
            let replica = sample::replica("shop.web.1", 1);
            let mut joins = container(sample::cluster(), &replica, &spec).networks;
            prefer_open_networks(&mut joins, |join| internal(&join.network));
            let first = joins.iter().max_by_key(|join| join.gateway).unwrap();
            assert_eq!(first.network, format!("jaco_shop_{expected}"));
        }
    }
}
