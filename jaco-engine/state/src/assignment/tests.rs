use std::{collections::BTreeMap, sync::Arc};

use jaco_model::model::{
    Assignment, Attachment, ContainerSpec, DependencyCondition, Digest, FailureAction, FileContent,
    FileMount, FileSource, Health, Hook, Intent, Mode, NamedFile, NetworkName, NodeCondition,
    NodeId, Observation, ReplicaState, RolloutPhase, ServiceDefinition, Span, UpdateConfig,
};

use super::{Documents, depend, files, project, trash_to_fill, waiting_on};
use crate::{
    command::{
        Command, DeleteDeployment, NoteVolumes, Outcome, RestartDeployment, ScaleDeployment,
        SetFile, SetStopped, VolumeRemoval,
    },
    state::State,
    testing::{
        builders::{Scenario, sealed},
        world::{World, name, seen, service, stateful},
    },
};

/// Container documents by the digest of their image name.
#[derive(Default)]
struct Opened(BTreeMap<Digest, Arc<ContainerSpec>>);

impl Opened {
    fn of(contents: &[&str]) -> Self {
        let document = |content: &&str| {
            let network = NetworkName::default_network();
            let attachment = Attachment::to(network);
            let image = (*content).to_owned();
            let spec = ContainerSpec { image, networks: vec![attachment], ..Default::default() };
            (Digest::of(content.as_bytes()), Arc::new(spec))
        };
        Self(contents.iter().map(document).collect())
    }
}

impl Documents for Opened {
    fn container(&self, digest: &Digest) -> Option<Arc<ContainerSpec>> {
        self.0.get(digest).cloned()
    }
    fn file(&self, file: &NamedFile) -> Option<FileContent> {
        Some(FileContent(file.content.bytes.to_vec().into()))
    }
}

fn assignment(world: &World, contents: &[&str]) -> Assignment {
    project(world.state(), NodeId(1), &Opened::of(contents), true).unwrap()
}

fn depending(on: &str, condition: DependencyCondition) -> ServiceDefinition {
    ServiceDefinition { depends_on: BTreeMap::from([(name(on), condition)]), ..service(1) }
}

#[test]
fn files_come_from_the_document_and_from_the_cluster() {
    let file = |target: &str, source| FileMount {
        target: target.to_owned(),
        source,
        uid: 1,
        gid: 2,
        mode: 0o400,
    };
    let named = FileSource::Named(name("secret/db"));
    let own = FileSource::Content("own".into());
    let spec = ContainerSpec {
        files: vec![file("/own", own), file("/run/secrets/db", named)],
        ..Default::default()
    };
    let mut state = Scenario::new();
    let (given, missing) = files(&state.state, &name("shop"), Some(&spec), &Opened::default());
    assert_eq!(given.iter().map(|f| f.target.as_str()).collect::<Vec<_>>(), ["/own"]);
    assert_eq!(missing, ["secret db, which the cluster does not have"]);

    state.run(Command::SetFile(SetFile {
        id: name("secret/db"),
        content: sealed(b"x"),
        size: 1,
        deployments: Vec::new(),
    }));
    let (given, missing) = files(&state.state, &name("shop"), Some(&spec), &Opened::default());
    assert_eq!((given.len(), given[1].uid, given[1].gid, given[1].mode), (2, 1, 2, 0o400));
    assert_eq!(missing, [""; 0]);

    let content = sealed(b"y");
    let deployments = vec!["blog".to_owned()];
    state.run(Command::SetFile(SetFile { id: name("secret/db"), content, size: 1, deployments }));
    let (given, missing) = files(&state.state, &name("shop"), Some(&spec), &Opened::default());
    assert_eq!(
        (given.len(), missing),
        (1, vec!["secret db, which its deployment may not use".to_owned()])
    );
}

#[test]
fn there_is_no_assignment_without_a_cluster_or_for_a_non_member() {
    let none = Opened::default();
    assert_eq!(project(&Default::default(), NodeId(1), &none, true), None);
    assert_eq!(project(World::new(&["a"]).state(), NodeId(9), &none, true), None);
}

#[test]
fn replicas_networks_and_documents_of_this_node_only() {
    let mut world = World::new(&["a", "b"]);
    world.deploy("shop", &[("web", service(2), "web:1")]);
    world.step();
    let found = assignment(&world, &["web:1"]);
    assert_eq!(found.replicas.len(), 1);
    let replica = found.replicas.values().next().unwrap();
    assert_eq!((replica.intent, replica.generation), (Intent::Run, 1));
    assert_eq!(replica.spec.as_ref().unwrap().image, "web:1");
    assert_eq!(found.networks.keys().collect::<Vec<_>>(), ["jaco_shop_default"]);
    assert!(found.caught_up && found.index == world.state().index());
}

#[test]
fn a_dependency_is_waited_for_across_the_cluster_until_the_first_start() {
    use DependencyCondition::{Completed, Healthy, Started};
    let mut world = World::new(&["a", "b"]);
    world.deploy(
        "shop",
        &[
            ("api", depending("db", Healthy), "api:1"),
            ("db", stateful(1, "data"), "db:1"),
            ("migrate", ServiceDefinition { mode: Mode::Job, ..depending("db", Started) }, "m:1"),
            ("web", depending("migrate", Completed), "web:1"),
        ],
    );
    world.step();
    let waits = |world: &World| {
        let all = ["api:1", "db:1", "m:1", "web:1"];
        let mut waits = Vec::new();
        for node in [1, 2] {
            let found = project(world.state(), NodeId(node), &Opened::of(&all), true).unwrap();
            waits.extend(
                found
                    .replicas
                    .into_iter()
                    .map(|(id, r)| format!("{}: {}", id.service, r.waiting_on.join(", "))),
            );
        }
        waits.sort();
        waits
    };
    assert_eq!(
        waits(&world),
        ["api: db to be healthy", "db: ", "migrate: db to start", "web: migrate to complete"]
    );
    world.enter("shop.db.1", ReplicaState::Starting, "");
    assert_eq!(
        waits(&world),
        ["api: db to be healthy", "db: ", "migrate: ", "web: migrate to complete"]
    );
    world.enter("shop.db.1", ReplicaState::Running, "");
    world.enter("shop.migrate.1", ReplicaState::Completed, "");
    assert_eq!(waits(&world), ["api: ", "db: ", "migrate: ", "web: "]);
    world.enter("shop.api.1", ReplicaState::Starting, "");
    world.enter("shop.db.1", ReplicaState::Degraded, "exited");
    assert_eq!(waits(&world)[0], "api: ", "a started replica does not wait again");
}

#[test]
fn a_dependency_whose_health_check_breaks_keeps_only_new_versions_down() {
    let mut world = World::new(&["a", "b"]);
    let deploy = |world: &mut World, api: &str| {
        let depends = depending("db", DependencyCondition::Healthy);
        world.deploy("shop", &[("api", depends, api), ("db", service(1), "db:1")]);
    };
    let waits = |world: &World, id: &str| {
        let replica = world.state().replica(&name(id)).unwrap();
        waiting_on(world.state(), replica)
    };
    deploy(&mut world, "api:1");
    world.settle(&[]);
    let unhealthy = seen(ReplicaState::Degraded, "its health check fails");
    world.observe("shop.db.1", Observation { health: Health::Unhealthy, ..unhealthy });

    let lost = world.state().replica(&name("shop.api.1")).unwrap().node;
    let lost = world.state().node(lost).unwrap().name.to_string();
    world.node_condition(&lost, NodeCondition::Down);
    world.pass_time(Span::secs(60));
    world.step();
    assert_eq!(waits(&world, "shop.api.2"), [""; 0], "{}", world.transcript());
    world.enter("shop.api.2", ReplicaState::Running, "");

    deploy(&mut world, "api:2");
    world.step();
    assert_eq!(waits(&world, "shop.api.3"), ["db to be healthy"], "{}", world.transcript());
}

#[test]
fn an_unchanged_service_does_not_wait_for_an_update_that_was_given_up() {
    let failure_action = FailureAction::Pause;
    let update = UpdateConfig { failure_action, ..UpdateConfig::default_for(true) };
    let mut world = World::new(&["a", "b"]);
    for db in ["db:1", "db:2"] {
        let api = depending("db", DependencyCondition::Healthy);
        let schedule = ServiceDefinition { update: update.clone(), ..service(1) };
        world.deploy("shop", &[("api", api, "api:1"), ("db", schedule, db)]);
        world.settle(&["db:2"]);
    }
    world.prepared("shop.db.1", Err("no such image"));
    world.step();
    let rollout = world.state().deployment(&name("shop")).unwrap().rollout.clone().unwrap();
    assert_eq!(rollout.phase, RolloutPhase::Paused, "{}", world.transcript());

    let lost = world.state().replica(&name("shop.api.1")).unwrap().node;
    let lost = world.state().node(lost).unwrap().name.to_string();
    world.node_condition(&lost, NodeCondition::Down);
    world.pass_time(Span::secs(60));
    world.step();
    let moved = world.state().replica(&name("shop.api.2")).unwrap();
    assert_eq!(waiting_on(world.state(), moved), [""; 0], "{}", world.transcript());
}

#[test]
fn a_dependency_scaled_to_nothing_is_not_waited_for() {
    let mut world = World::new(&["a"]);
    let api = depending("db", DependencyCondition::Healthy);
    world.deploy("shop", &[("api", api, "api:1"), ("db", service(0), "db:1")]);
    world.step();
    let found = assignment(&world, &["api:1"]);
    assert!(found.replicas.values().all(|r| r.waiting_on.is_empty()));
}

#[test]
fn after_an_outage_a_replica_waits_again_for_what_it_depends_on() {
    use DependencyCondition::{Healthy, Started};
    let mut world = World::new(&["a", "b"]);
    let services = [
        ("api", depending("db", Healthy), "api:1"),
        ("db", service(1), "db:1"),
        ("web", depending("api", Started), "web:1"),
    ];
    world.deploy("shop", &services);
    world.settle(&[]);
    let unmet = |world: &World, outdated: Option<&State>| {
        let nodes = [NodeId(1), NodeId(2)];
        let all = nodes.map(|node| depend::dependency_status(world.state(), node, outdated).unmet);
        let lines = all.into_iter().flatten().map(|(id, on)| format!("{id}: {}", on.join(", ")));
        let mut lines: Vec<_> = lines.collect();
        lines.sort();
        lines
    };
    let web = "shop.web.1: api to start";
    let api = "shop.api.1: db to be healthy";
    assert_eq!(unmet(&world, None), [""; 0]);
    // All nodes start again and still know the replicas as running.
    let before = world.state().clone();
    world.pass_time(Span::secs(60));
    assert_eq!(unmet(&world, Some(&before)), [api, web]);
    world.enter("shop.db.1", ReplicaState::Pending, "ended with its host");
    assert_eq!(unmet(&world, None), [api]);
    world.enter("shop.db.1", ReplicaState::Running, "");
    world.enter("shop.api.1", ReplicaState::Pending, "ended with its host");
    assert_eq!(unmet(&world, Some(&before)), [web]);
    world.enter("shop.api.1", ReplicaState::Degraded, "exited with code 1");
    assert_eq!(unmet(&world, Some(&before)), [""; 0], "it was started and has failed itself");
}

#[test]
fn a_node_knows_which_replicas_of_its_deployments_are_healthy() {
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("db", service(1), "db:1"), ("web", service(1), "web:1")]);
    world.step();
    world.enter("shop.web.1", ReplicaState::Running, "");
    let healthy = |world: &World| {
        let status = depend::dependency_status(world.state(), NodeId(1), None);
        let known = status.healthy.iter();
        known.map(|(id, run)| (id.to_string(), run.restarted)).collect::<Vec<_>>()
    };
    assert_eq!(healthy(&world), [("shop.web.1".to_owned(), false)]);
    let again = Observation { restarts: 1, ..seen(ReplicaState::Running, "") };
    world.observe("shop.web.1", again);
    assert_eq!(healthy(&world), [("shop.web.1".to_owned(), true)]);
    world.deploy("blog", &[("web", service(2), "web:1")]);
    world.step();
    world.enter("blog.web.1", ReplicaState::Running, "");
    assert_eq!(healthy(&world).len(), 1, "replicas do not depend on others of their service");
}

/// Returns the state that the only replica of a job has for its node.
fn state_of_job(world: &World) -> ReplicaState {
    let found = assignment(world, &["m:1", "m:2"]);
    found.replicas.into_values().next().unwrap().observed.state
}

#[test]
fn a_rollback_does_not_run_a_job_again_but_a_restart_does() {
    let job = ServiceDefinition { mode: Mode::Job, ..service(1) };
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("migrate", job.clone(), "m:1")]);
    world.step();
    assert_eq!(state_of_job(&world), ReplicaState::Pending);
    world.enter("shop.migrate.1", ReplicaState::Completed, "");
    world.deploy("shop", &[("migrate", job, "m:2")]);
    world.step();
    assert_eq!(state_of_job(&world), ReplicaState::Pending, "it runs once for each version");
    world.enter("shop.migrate.1", ReplicaState::Failed, "exited with code 1");
    world.step();
    world.step();
    let row = world.state().replicas().next().unwrap();
    assert_eq!((row.generation, row.revision), (3, 3), "{}", world.transcript());
    assert_eq!(state_of_job(&world), ReplicaState::Completed);

    world.enter("shop.migrate.1", ReplicaState::Completed, "");
    world.settle(&[]);
    let restart = RestartDeployment { deployment: name("shop"), services: Default::default() };
    world.command(Command::RestartDeployment(restart));
    world.step();
    assert_eq!(state_of_job(&world), ReplicaState::Pending);
}

#[test]
fn a_scaling_during_a_rollback_does_not_run_its_jobs_again() {
    let job = ServiceDefinition { mode: Mode::Job, ..service(1) };
    let mut world = World::new(&["a"]);
    for version in ["m:1", "m:2"] {
        world.deploy("shop", &[("migrate", job.clone(), version), ("web", service(1), "web:1")]);
        world.step();
        let ends = if version == "m:1" { ReplicaState::Completed } else { ReplicaState::Failed };
        world.enter("shop.migrate.1", ends, "");
        world.agents(&["m:2"]);
    }
    assert!(world.step(), "it rolls back");
    let scale = ScaleDeployment { deployment: name("shop"), replicas: [(name("web"), 2)].into() };
    world.command(Command::ScaleDeployment(scale));
    world.step();
    let row = world.state().replicas().next().unwrap();
    assert_eq!((row.generation, row.revision), (3, 4), "{}", world.transcript());
    assert_eq!(state_of_job(&world), ReplicaState::Completed);
}

#[test]
fn a_job_that_has_never_completed_runs_again_after_a_rollback() {
    let job = ServiceDefinition { mode: Mode::Job, ..service(1) };
    let mut world = World::new(&["a"]);
    for version in ["m:1", "m:2"] {
        world.deploy("shop", &[("migrate", job.clone(), version)]);
        world.step();
        world.enter("shop.migrate.1", ReplicaState::Failed, "exited with code 1");
    }
    world.step();
    world.step();
    let row = world.state().replicas().next().unwrap();
    assert_eq!((row.generation, row.revision), (3, 3), "{}", world.transcript());
    assert_eq!(state_of_job(&world), ReplicaState::Pending);
}

#[test]
fn the_next_generations_image_is_fetched_while_the_present_one_runs() {
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("db", stateful(1, "data"), "db:1")]);
    world.settle(&[]);
    world.deploy("shop", &[("db", stateful(1, "data"), "db:2")]);
    world.step();
    let found = assignment(&world, &["db:1", "db:2"]);
    let replica = found.replicas.values().next().unwrap();
    assert_eq!(replica.spec.as_ref().unwrap().image, "db:1");
    assert_eq!(replica.prepare.as_ref().unwrap().image, "db:2");
    assert_eq!(replica.prepared, None);
    world.prepared("shop.db.1", Ok(()));
    let found = assignment(&world, &["db:1", "db:2"]);
    assert_eq!(found.replicas.values().next().unwrap().prepared, Some(Ok(())));
}

#[test]
fn documents_of_earlier_revisions_stay_known_until_the_new_container_has_been_started() {
    let projected = |world: &World| {
        let hook = Hook { command: vec!["drain".to_owned()], ..Hook::default() };
        let mut documents = Opened::of(&["db:1", "db:2"]);
        for spec in documents.0.values_mut() {
            let hooked = spec.image == "db:1";
            Arc::make_mut(spec).pre_stop.extend(hooked.then(|| hook.clone()));
        }
        let found = project(world.state(), NodeId(1), &documents, true).unwrap();
        found.replicas.into_values().next().unwrap()
    };
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("db", stateful(1, "data"), "db:1")]);
    world.settle(&[]);
    assert_eq!(projected(&world).retired, BTreeMap::new());
    assert_eq!(projected(&world).start_limit, Span::secs(60));
    let before = projected(&world).generation;
    world.deploy("shop", &[("db", stateful(1, "data"), "db:2")]);
    world.step();
    world.prepared("shop.db.1", Ok(()));
    world.step();
    let replica = projected(&world);
    assert_eq!(replica.generation, before + 1);
    assert_eq!(replica.retired.keys().copied().collect::<Vec<_>>(), [1]);
    assert_eq!(replica.retired[&1].image, "db:1");
    world.settle(&[]);
    assert_eq!(projected(&world).retired, BTreeMap::new());
}

#[test]
fn a_document_that_cannot_be_opened_keeps_the_replica_and_starts_nothing() {
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("web", service(1), "web:1")]);
    world.settle(&[]);
    let found = assignment(&world, &[]);
    let replica = found.replicas.values().next().unwrap();
    assert_eq!((replica.intent, &replica.spec), (Intent::Run, &None));
    assert_eq!(replica.waiting_on.len(), 1);
}

#[test]
fn what_is_going_keeps_its_network_and_its_volume_until_it_is_gone() {
    let mut world = World::new(&["a"]);
    world.deploy("shop", &[("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    let delete = DeleteDeployment { deployment: name("shop"), volumes: true };
    world.command(Command::DeleteDeployment(delete));
    world.step();
    let found = assignment(&world, &["db:1"]);
    assert!(found.replicas.values().all(|r| r.intent == Intent::Remove));
    assert_eq!((found.networks.len(), found.remove_volumes.len()), (1, 0));
    assert!(trash_to_fill(world.state(), NodeId(1)).is_empty());
    world.agents(&[]);
    let found = assignment(&world, &["db:1"]);
    assert_eq!((found.replicas.len(), found.networks.len()), (0, 0));
    assert_eq!(trash_to_fill(world.state(), NodeId(1)).len(), 1);
}

#[test]
fn a_volume_that_no_replica_mounts_is_removed_while_its_deployment_runs() {
    let mut world = World::new(&["a"]);
    let web = ("web", service(1), "web:1");
    world.deploy("shop", &[web.clone(), ("db", stateful(1, "shop_data"), "db:1")]);
    world.settle(&[]);
    world.deploy("shop", &[web]);
    world.settle(&[]);
    let removal = Some(VolumeRemoval { volume: "shop_data".into(), force: true });
    let note = NoteVolumes { node: NodeId(1), replicas: BTreeMap::new(), removal };
    assert_eq!(world.command(Command::NoteVolumes(note)), Outcome::Done);
    let found = assignment(&world, &["web:1"]);
    assert_eq!((found.replicas.len(), trash_to_fill(world.state(), NodeId(1)).len()), (1, 1));
}

#[test]
fn a_volume_stays_as_long_as_another_deployment_names_it() {
    let mut world = World::new(&["a"]);
    world.set_version("0.1.0");
    for deployment in ["shop", "stats"] {
        world.deploy(deployment, &[("db", stateful(1, "shop_data"), "db:1")]);
        world.settle(&[]);
    }
    let delete = |deployment, volumes| {
        Command::DeleteDeployment(DeleteDeployment { deployment: name(deployment), volumes })
    };
    // The first release marks the volume.
    world.command(delete("shop", true));
    let stop = SetStopped { deployment: name("stats"), stopped: true };
    world.command(Command::HoldDeployment(stop));
    world.settle(&[]);
    assert_eq!(world.state().replicas().count(), 0);
    assert!(world.state().volume(&"shop_data".into()).is_some_and(|volume| volume.removing));
    assert!(assignment(&world, &[]).remove_volumes.is_empty());
    world.command(delete("stats", false));
    assert!(assignment(&world, &[]).remove_volumes.contains("shop_data"));
}

#[test]
fn what_others_depend_on_stops_after_them() {
    use DependencyCondition::Started;
    let mut world = World::new(&["a"]);
    let all = ["db:1", "api:1", "web:1"];
    let services = [
        ("db", service(1), all[0]),
        ("api", depending("db", Started), all[1]),
        ("web", depending("api", Started), all[2]),
    ];
    world.deploy("shop", &services);
    world.settle(&[]);
    let stop = SetStopped { deployment: name("shop"), stopped: true };
    world.command(Command::HoldDeployment(stop));
    world.step();
    let free = |world: &World| -> Vec<String> {
        let replicas = assignment(world, &all).replicas.into_values();
        replicas.filter(|r| r.waiting_on.is_empty()).map(|r| r.id.to_string()).collect()
    };
    for next in ["shop.web.1", "shop.api.1", "shop.db.1"] {
        assert_eq!(free(&world), [next]);
        let gone = jaco_model::model::ReplicaReport {
            id: name(next),
            observation: None,
            prepared: None,
            log_tail: None,
        };
        world.report(&name(next), gone);
    }
}
