//! Tests networks that deployments share, from their manifests to what nodes and clients see.

use std::sync::Arc;

use jaco_manifest::Source;
use jaco_model::model::{
    Attachment, ContainerSpec, Digest, FileContent, NamedFile, NetworkName, NodeId,
};
use jaco_state::{
    assignment::{Documents, node_network_config},
    summary::networks,
};

use super::tests::{apply_named, deployer, world};

/// Attaches every container to the default network.
struct DefaultNetwork;

impl Documents for DefaultNetwork {
    fn container(&self, _: &Digest) -> Option<Arc<ContainerSpec>> {
        let networks = vec![Attachment::to(NetworkName::default_network())];
        Some(Arc::new(ContainerSpec { networks, ..ContainerSpec::default() }))
    }
    fn file(&self, _: &NamedFile) -> Option<FileContent> {
        None
    }
}

#[test]
fn a_network_that_deployments_share_appears_once_with_all_who_are_in_it() {
    let mut world = world(&["a"]);
    for (deployment, key) in [("blog", "edge"), ("shop", "proxy")] {
        let text = format!(
            "services: {{web: {{image: 'web:1', networks: [{key}, default]}}}}\nnetworks: {{{key}: {{external: true, name: proxy}}}}\n"
        );
        let compose = Source { name: "compose.yml".to_owned(), text };
        let admitted = apply_named(deployment, &world, &deployer(), &compose).unwrap();
        world.command(admitted.into_command());
    }
    world.settle(&[]);
    let found = networks(world.state());
    let found: Vec<_> = found
        .iter()
        .map(|n| (n.name.as_str(), n.shared, n.services.join(" "), n.nodes.len()))
        .collect();
    let expected = [
        ("proxy", true, "blog/web shop/web", 1),
        ("blog/default", false, "blog/web", 1),
        ("shop/default", false, "shop/web", 1),
    ];
    assert_eq!(found, expected.map(|(name, shared, all, n)| (name, shared, all.to_owned(), n)));
}

#[test]
fn deployments_that_share_a_network_have_the_blocks_of_all_and_others_do_not() {
    let mut world = world(&["a", "b"]);
    for (deployment, network) in [
        ("blog", "external: true, name: proxy"),
        ("shop", "external: true, name: proxy"),
        ("wiki", ""),
    ] {
        let text = format!(
            "services: {{web: {{image: 'web:1', deploy: {{replicas: 2}}}}}}\nnetworks: {{default: {{{network}}}}}\n"
        );
        let compose = Source { name: "compose.yml".to_owned(), text };
        let admitted = apply_named(deployment, &world, &deployer(), &compose).unwrap();
        world.command(admitted.into_command());
    }
    world.settle(&[]);
    let network_config = node_network_config(world.state(), NodeId(1), &DefaultNetwork).unwrap();
    let network = |deployment: &str| {
        let mut networks = network_config.networks.iter();
        networks.find(|(id, _)| id.deployment.as_str() == deployment).unwrap().1
    };
    assert_eq!(network("shop").blocks.len(), 4, "two deployments on two nodes");
    assert_eq!(network("shop").blocks, network("blog").blocks);
    assert!(network("wiki").blocks.is_disjoint(&network("shop").blocks));
}
