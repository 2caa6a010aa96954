use tokio::sync::watch;

use super::*;
use crate::{
    container::{ContainerRuntime as _, EngineVersion, NoCredentials, VolumeRequest},
    reconcile::NetworkReadiness,
    testing::{FakeRuntime, Op, sample},
};

fn desired_network() -> NetworkRequest {
    let assignment = sample::assignment([sample::replica("shop.web.1", 1)]);
    let (name, assigned) = assignment.networks.first_key_value().unwrap();
    spec::network(assignment.cluster, name, assigned, None)
}
fn existing(labels: &[(&str, &str)]) -> Network {
    let mut all = desired_network().labels;
    all.extend(labels.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
    Network { id: "n1".into(), name: desired_network().name, labels: all }
}

#[test]
fn only_our_own_network_is_used_and_only_another_clusters_is_replaced() {
    let step = |networks: &[Network]| network_step(networks, &desired_network());
    let unlabelled = Network { labels: Labels::new(), ..existing(&[]) };
    assert_eq!(step(&[]), NetworkStep::Make);
    assert_eq!(step(&[existing(&[])]), NetworkStep::Keep);
    assert_eq!(step(&[existing(&[("user", "x")])]), NetworkStep::Keep);
    assert_eq!(step(&[existing(&[(label::CLUSTER, "x")])]), NetworkStep::Replace("n1".into()));
    assert_eq!(step(&[existing(&[(label::DEPLOYMENT, "x")])]), NetworkStep::Refuse);
    assert_eq!(step(std::slice::from_ref(&unlabelled)), NetworkStep::Refuse);
    assert_eq!(step(&[unlabelled, existing(&[])]), NetworkStep::Keep);
}

#[test]
fn a_network_of_ours_with_other_addresses_is_renewed() {
    let plain = desired_network();
    let mut desired = plain.clone();
    desired.labels.insert(label::SUBNET.into(), "10.244.1.0/24".into());
    let step = |labels: &[(&str, &str)], desired| network_step(&[existing(labels)], desired);
    let renew = || NetworkStep::Renew("n1".into());
    assert_eq!(step(&[], &desired), renew(), "from before networks had addresses of their own");
    assert_eq!(step(&[(label::SUBNET, "10.244.1.0/24")], &desired), NetworkStep::Keep);
    assert_eq!(step(&[(label::SUBNET, "10.244.2.0/24")], &desired), renew());
    assert_eq!(step(&[(label::SUBNET, "10.244.2.0/24")], &plain), NetworkStep::Keep);
}

/// Returns the request for a network that the node filters, with an engine of this API version.
fn policed_network(api: &str) -> NetworkRequest {
    let readiness = NetworkReadiness { policed: true, ..NetworkReadiness::default() };
    let mut assignment = sample::assignment([sample::replica("shop.web.1", 1)]);
    for network in assignment.networks.values_mut() {
        network.subnet = Some(sample::subnet("10.244.1.0/24"));
    }
    let (name, assigned) = assignment.networks.first_key_value().unwrap();
    let mut desired = spec::network(assignment.cluster, name, assigned, Some(&readiness));
    spec::label_gateway_mode(&mut desired, api);
    desired
}

/// An older engine drops the packets of other nodes once it is upgraded.
#[test]
fn a_network_of_an_older_engine_is_renewed_when_the_engine_has_gateway_modes() {
    let step = |made_with, present| {
        let NetworkRequest { name, labels, .. } = policed_network(made_with);
        network_step(&[Network { id: "n1".into(), name, labels }], &policed_network(present))
    };
    assert_eq!(step("1.47", "1.48"), NetworkStep::Renew("n1".into()));
    assert_eq!(step("1.48", "1.53"), NetworkStep::Keep);
    assert_eq!(step("1.47", "1.47"), NetworkStep::Keep);
    assert_eq!(step("1.48", "1.47"), NetworkStep::Keep);
    assert_eq!(step("1.47", ""), NetworkStep::Keep, "the engine is away");
}

#[test]
fn containers_move_to_another_network_only_if_it_has_the_same_addresses() {
    let desired = policed_network("1.52");
    let step = |changes: &[(&str, &str)]| {
        let mut labels = desired.labels.clone();
        labels.extend(changes.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())));
        network_step(&[Network { id: "n1".into(), name: desired.name.clone(), labels }], &desired)
    };
    assert_eq!(step(&[]), NetworkStep::Keep);
    let drops_packets = (label::GATEWAY_MODE, "nat");
    assert_eq!(step(&[drops_packets]), NetworkStep::Open("n1".into()));
    let elsewhere = (label::SUBNET, "10.244.2.0/24");
    assert_eq!(step(&[drops_packets, elsewhere]), NetworkStep::Renew("n1".into()));
}

#[tokio::test(start_paused = true)]
async fn a_network_that_other_nodes_cannot_reach_is_replaced_once_none_of_its_containers_runs() {
    let replica = sample::replica("shop.web.1", 1);
    let mut assignment = sample::assignment([replica.clone()]);
    for network in assignment.networks.values_mut() {
        network.subnet = Some(sample::subnet("10.244.1.0/24"));
        // This is how the driver describes a network of the former engine after an upgrade.
        network.spec.labels.insert(label::GATEWAY_MODE.to_owned(), "nat".to_owned());
    }
    let (_assignment, assignments) = watch::channel(Some(Arc::new(assignment)));
    let readiness = NetworkReadiness { policed: true, ..NetworkReadiness::default() };
    let (_readiness, ready) = watch::channel(Some(Arc::new(readiness)));
    let fake = FakeRuntime::new();
    fake.add_image("app:1");
    let runtime = Arc::new(fake.clone());
    let engine = SharedEngine::new(runtime, Arc::new(NoCredentials), assignments, None);
    let engine = engine.with_network_readiness(Some(ready));
    let cluster = sample::cluster();
    let container = replica.spec.clone().unwrap();
    let mode_with = async |api: &str| {
        engine.mark_up(EngineVersion { api: api.to_owned(), ..EngineVersion::default() });
        engine.ensure_networks(cluster, &replica, &container).await.unwrap();
        let networks = fake.networks(&Labels::new()).await.unwrap();
        networks[0].labels[label::GATEWAY_MODE].clone()
    };
    assert_eq!(mode_with("1.47").await, "nat");
    let id = fake.create(&spec::container(cluster, &replica, &container)).await.unwrap();
    fake.start(&id).await.unwrap();
    assert_eq!(mode_with("1.52").await, "nat", "what runs is not disconnected");
    fake.stop(&id).await.unwrap();
    assert_eq!(mode_with("1.52").await, "nat-unprotected");
}

#[test]
fn addresses_that_are_not_its_own_any_more_are_held_by_a_network_that_stays() {
    let mut assignment = sample::assignment([sample::replica("shop.web.1", 1)]);
    let needed = |a: &Assignment, labels: &[(&str, &str)]| network_need(&existing(labels), a);
    assert_eq!(needed(&assignment, &[]), NetworkNeed::Yes);
    assert_eq!(
        needed(&assignment, &[(label::SUBNET, "10.244.1.0/24")]),
        NetworkNeed::OtherAddresses
    );
    for network in assignment.networks.values_mut() {
        network.subnet = Some(sample::subnet("10.244.1.0/24"));
    }
    assert_eq!(needed(&assignment, &[(label::SUBNET, "10.244.1.0/24")]), NetworkNeed::Yes);
    assert_eq!(needed(&assignment, &[]), NetworkNeed::Yes);
    assignment.networks.clear();
    assert_eq!(needed(&assignment, &[]), NetworkNeed::No);
}

#[tokio::test]
async fn a_volume_that_somebody_else_has_just_removed_is_gone() {
    let mut assignment = sample::assignment([]);
    assignment.remove_volumes.insert("data".to_owned());
    let labels = spec::cluster_labels(assignment.cluster);
    let fake = FakeRuntime::new();
    let request = VolumeRequest { name: "data".to_owned(), labels, ..VolumeRequest::default() };
    fake.create_volume(&request).await.unwrap();
    fake.fail_next(Op::RemoveVolume, RuntimeError::NotFound { message: String::new() });

    let engine =
        SharedEngine::new(Arc::new(fake), Arc::new(NoCredentials), watch::channel(None).1, None);
    let removals = engine.remove_volumes_to_go(&assignment).await.unwrap();
    assert_eq!(removals.gone, assignment.remove_volumes);
}
