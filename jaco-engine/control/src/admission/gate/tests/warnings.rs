//! Tests the warnings about resources that a deployment may have taken by accident.

use jaco_model::model::ResourceName;
use jaco_raft::testing::world::name;

use super::*;

const MOUNT: &str = "services: {web: {image: nginx, volumes: ['data:/data']}}\n";
const JOIN: &str = "services: {web: {image: nginx, networks: [net]}}\n";

/// Returns the warnings about `b-app`, which was declared with these external networks.
fn review_team(world: &World, compose: &str, external_networks: &[&str]) -> Vec<Diagnostic> {
    let proposal = Proposal {
        document: &read_document(compose),
        active: None,
        effect: Effect::Activate,
        external_networks: &external_networks.iter().map(|network| name(network)).collect(),
        preview_of: None,
    };
    review(world.state(), &deployer(), &StorageFacts::default(), proposal).unwrap().warnings
}

fn deploy_other(compose: &str) -> World {
    let mut world = world(&["a"]);
    let admitted = admit(&world, &deployer(), "deployment: a-app", compose).unwrap();
    world.command(admitted.into_command());
    world
}

#[test]
fn the_volume_of_another_deployment_is_an_accident_unless_it_is_external_or_still_mounted() {
    let world = deploy_other(&format!("{MOUNT}volumes: {{data: {{}}}}"));
    let count = |volume: &str| review_team(&world, &format!("{MOUNT}volumes: {volume}"), &[]).len();

    assert_eq!(count("{data: {name: jaco_a-app_old}}"), 1);
    assert_eq!(count("{data: {name: jaco_a-app_old, external: true}}"), 0);
    assert_eq!(count("{data: {name: jaco_a-app_data}}"), 0, "the checks of storage warn about it");
}

#[test]
fn the_network_of_another_deployment_is_an_accident_unless_it_is_external() {
    let compose = format!("{JOIN}networks: {{net: {{name: common}}}}");
    let world = deploy_other(&compose);

    assert_eq!(review_team(&world, &compose, &[]).len(), 1);
    assert_eq!(review_team(&world, &compose, &["common"]).len(), 0);
}

#[test]
fn a_domain_may_be_taken_by_accident_but_a_private_network_is_named_on_purpose() {
    let proposal = Proposal {
        document: &read_document("services: {web: {image: nginx}}"),
        active: None,
        effect: Effect::Activate,
        external_networks: &BTreeSet::new(),
        preview_of: None,
    };
    let warn = |kind, claimed| {
        let resource = Resource::Claim(ResourceName::new(kind, claimed));
        let found = Use { resource, owner: Owner::Deployment(name("a-app")), services: [].into() };
        warn_about_accident(world(&["a"]).state(), proposal, &found)
    };

    let message = "b-app now uses domain shop.example of deployment a-app".to_owned();
    let hint = Some("the new routes take requests from that deployment".to_owned());
    assert_eq!(
        warn(ResourceKind::Domain, "shop.example"),
        Some(Diagnostic::of_cluster(message, hint))
    );
    assert_eq!(warn(ResourceKind::Network, "a-app/default"), None);
}
