//! Tests the checks of permissions that commands make before the gate.

use std::collections::BTreeMap;

use jaco_model::{
    error::ErrorCode,
    model::{ClusterId, CopyRole, NodeId, VolumeCopy, VolumeRef},
    pb,
};
use jaco_raft::{pki::PeerIdentity, testing::world::stateful};
use jaco_state::{
    command::{Command, Outcome, RecordVolumes, ReportStore},
    registry_login::LoginSecret,
    state::{RepoSettings, VolumeRecord},
    updates::UpdateSelection,
};

use super::*;
use crate::admission::{
    Peer, VisibleDeployments, list_trash, member, permit_login, permit_purge, permit_volumes,
    purge_volume, repos::permit_settings, updates::permit_update,
};

fn limited(role: Role) -> Principal {
    Principal { role, deployments: vec!["b-*".to_owned()], allow_privileged: false, ..deployer() }
}

fn to_code<T>(result: Result<T, ApiError>) -> Option<ErrorCode> {
    result.err().map(|error| error.code)
}

fn deploy(world: &mut World, deployment: &str, keys: &str) {
    let text = format!("services: {{web: {{image: nginx, {keys}}}}}");
    let admitted =
        apply_named(deployment, world, &deployer(), &Source { name: String::new(), text });
    let outcome = world.command(admitted.unwrap().into_command());
    assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
}

/// Lets the node `a` report a volume.
fn find_volume(world: &mut World, volume: &str, owner: &str, is_external: bool) {
    let node = world.node_id("a");
    let found = vec![VolumeRecord::new(&volume.into(), node, &name(owner), is_external)];
    let records = RecordVolumes { node, found, confirmed: BTreeMap::new(), is_inventory: false };
    assert_eq!(world.command(Command::RecordVolumes(records)), Outcome::Done);
}

fn volume_of(deployment: &str) -> VolumeRef {
    let id = format!("{deployment}/data");
    VolumeRef {
        id: id.into(),
        name: format!("jaco_{deployment}_data").into(),
        deployment: name(deployment),
    }
}

#[test]
fn only_a_certificate_of_this_cluster_makes_a_member() {
    let cluster = |digit: &str| name::<ClusterId>(&digit.repeat(32));
    let remote = |cluster: Option<ClusterId>| Peer::Remote {
        address: name("192.0.2.1:7000"),
        certificate: cluster.map(|cluster| PeerIdentity {
            cluster,
            node: name("b"),
            member: NodeId(2),
        }),
    };
    let refusal = |peer| member(cluster("1"), &peer).unwrap_err().message;

    member(cluster("1"), &remote(Some(cluster("1")))).unwrap();
    assert_eq!(refusal(remote(Some(cluster("2")))), "the certificate belongs to another cluster");
    for peer in [remote(None), Peer::InProcess] {
        assert!(refusal(peer).starts_with("only members"));
    }
}

#[test]
fn a_login_may_fill_its_limit_but_not_exceed_it() {
    let admin = Principal { role: Role::Admin, ..deployer() };
    let log_in = |bytes: usize| {
        let login = LoginSecret { username: "ci".to_owned(), password: "x".repeat(bytes - 2) };
        to_code(permit_login(&admin, &login))
    };

    assert_eq!(log_in(16 << 10), None);
    assert_eq!(log_in((16 << 10) + 1), Some(ErrorCode::ValidationFailed));
}

#[test]
fn a_team_updates_only_its_own_images() {
    let mut world = world(&["a"]);
    deploy(&mut world, "a-app", "");
    deploy(&mut world, "b-app", "");
    let update = |deployment| {
        let who = limited(Role::Deployer);
        to_code(permit_update(world.state(), &who, &name(deployment), &UpdateSelection::default()))
    };

    assert_eq!((update("a-app"), update("b-app")), (Some(ErrorCode::PermissionDenied), None));
}

#[test]
fn a_team_sees_no_listener_and_no_finding_of_another() {
    let mut world = world(&["a"]);
    deploy(&mut world, "a-app", "ports: ['5432:80', '5353:53/udp', '127.0.0.1:8081:81']");
    deploy(&mut world, "b-app", "ports: ['5353:53', '127.0.0.1:8082:82']");
    let visible = VisibleDeployments::of(&limited(Role::Viewer));

    for (listener, is_seen) in [
        ("http", true),
        ("5432/tcp", false),
        ("5353/udp", false),
        ("5353/tcp", true),
        ("127.0.0.1:8081/tcp", false),
        ("127.0.0.1:8082/tcp", true),
    ] {
        assert_eq!(visible.includes_listener(world.state(), listener), is_seen, "{listener}");
    }

    for (cause, is_seen) in [
        ("the mesh is down", true),
        ("b-app.web.1 cannot reach example.com", true),
        ("a-app.web.1 has no route", false),
        ("a bridge is missing (a-app/default)", false),
        ("something else listens on 5432/tcp", false),
    ] {
        let finding = pb::Finding { cause: cause.to_owned(), ..pb::Finding::default() };
        assert_eq!(visible.includes_finding(world.state(), &finding), is_seen, "{cause}");
        assert!(VisibleDeployments::of(&deployer()).includes_finding(world.state(), &finding));
    }
}

#[test]
fn a_team_transfers_its_own_volumes_but_none_of_the_host() {
    let mut world = world(&["a"]);
    for (volume, is_external) in
        [("jaco_b-app_data", false), ("pgdata", true), ("/srv/unused", true)]
    {
        find_volume(&mut world, volume, "b-app", is_external);
    }
    world.deploy("b-app", &[("db", stateful(1, "pgdata"), "v1")]);

    let transfer = |who: &Principal, volume| to_code(permit_volumes(world.state(), who, [&volume]));
    let team = limited(Role::Admin);
    assert_eq!(transfer(&team, volume_of("b-app")), None);
    assert_eq!(transfer(&team, volume_of("a-app")), Some(ErrorCode::PermissionDenied));

    for of_host in ["pgdata", "/srv/unused"] {
        let volume = VolumeRef { name: of_host.to_owned().into(), ..volume_of("b-app") };
        assert_eq!(transfer(&team, volume.clone()), Some(ErrorCode::PermissionDenied), "{of_host}");
        assert_eq!(transfer(&Principal { role: Role::Admin, ..deployer() }, volume), None);
    }
}

#[test]
fn only_an_administrator_of_a_deployment_purges_it() {
    let purge = |role, deployment| to_code(permit_purge(&limited(role), &name(deployment)));

    assert_eq!(purge(Role::Admin, "b-app"), None);
    assert_eq!(purge(Role::Admin, "a-app"), Some(ErrorCode::PermissionDenied));
    assert_eq!(purge(Role::Deployer, "b-app"), Some(ErrorCode::PermissionDenied));
}

/// Builds a cluster in which the node `a` has the trash of `a-app` and `b-app`, both deleted by `ci`.
fn fill_trash() -> World {
    let mut world = world(&["a", "b"]);
    let found = ["a-app", "b-app"].map(|deployment| {
        let volumes = [volume_of(deployment)];
        let mut trash = VolumeCopy::new(deployment, CopyRole::Trash, &name("a"), &volumes);
        trash.deleted_by = Some(name("ci"));
        trash
    });
    let report = ReportStore { found: found.into(), ..ReportStore::new(name("a")) };
    assert_eq!(world.command(Command::ReportStore(report)), Outcome::Done);
    world
}

#[test]
fn a_team_sees_only_its_own_trash() {
    let world = fill_trash();
    let listed = list_trash(world.state(), &limited(Role::Viewer));
    assert_eq!(Vec::from_iter(listed.iter().map(|trash| &trash.id)), ["b-app"]);
}

#[test]
fn a_purge_takes_only_the_trash_of_the_named_volume_on_the_named_node() {
    let world = fill_trash();
    let admin = Principal { role: Role::Admin, ..deployer() };
    let purge = |node| {
        let node = world.state().node(world.node_id(node)).unwrap();
        purge_volume(world.state(), &admin, "b-app/data", Some(node))
    };

    let purges = purge("a").unwrap();
    assert_eq!(Vec::from_iter(purges.iter().map(|purge| purge.deployment.as_str())), ["b-app"]);
    assert_eq!(to_code(purge("b")), Some(ErrorCode::VolumeNotFound));
}

#[test]
fn a_refused_purge_does_not_take_the_trash_of_a_namesake_instead() {
    let mut world = fill_trash();
    find_volume(&mut world, "jaco_b-app_data", "a-app", false);

    let purge = purge_volume(world.state(), &limited(Role::Admin), "jaco_b-app_data", None);
    assert_eq!(to_code(purge), Some(ErrorCode::PermissionDenied));
}

#[test]
fn only_a_privileged_caller_lets_a_repository_build_or_run_privileged_services() {
    let plain = limited(Role::Admin);
    let privileged = Principal { allow_privileged: true, ..plain.clone() };
    permit_settings(&plain, &RepoSettings::default()).unwrap();

    for settings in [
        RepoSettings { allow_builds: true, ..RepoSettings::default() },
        RepoSettings { allow_privileged: true, ..RepoSettings::default() },
    ] {
        assert_eq!(to_code(permit_settings(&plain, &settings)), Some(ErrorCode::PrivilegeDenied));
        permit_settings(&privileged, &settings).unwrap();
    }
}
