use std::sync::Arc;

use jaco_model::model::{
    Health, Hook, MainContainerRef, Mount, MountSource, PullPolicy, ReplicaState, Span, Timestamp,
};
use proptest::prelude::*;

use super::*;
use crate::{
    container::{Labels, RuntimeError},
    reconcile::{
        hooks::{self, FailedHook, HookFailure, Point},
        memory::{End, Now},
        observe::observation,
    },
    spec,
    testing::sample,
};

const WEB: &str = "shop.web.1";
const NAME: &str = "jaco.shop.web.1";

fn at(seconds: u64) -> Duration {
    Duration::from_secs(seconds)
}

fn container(id: &str, name: &str, generation: u64, status: ContainerStatus) -> Container {
    let mut labels = spec::replica_labels(sample::cluster(), WEB);
    labels.insert(label::GENERATION.to_owned(), generation.to_string());
    let ran = status != ContainerStatus::Created;
    Container {
        id: id.to_owned(),
        name: name.to_owned(),
        labels,
        status,
        health: Health::None,
        health_output: None,
        exit_code: (status == ContainerStatus::Exited).then_some(1),
        oom_killed: false,
        error: None,
        created_at: Some(Timestamp(1)),
        started_at: ran.then_some(Timestamp(1)),
        finished_at: None,
        addresses: Default::default(),
    }
}

/// Returns the step for a replica of generation 2 after one look at these containers.
fn step_of(
    replica: &AssignedReplica,
    memory: &mut WorkerMemory,
    containers: &[Container],
) -> WorkerStep {
    let (current, others) = split(replica.generation, NAME, containers);
    let now = Now { at: at(100), wall: Timestamp(100_000) };
    let main = MainContainer::NotNeeded;
    memory.look(replica, current, main, now);
    next(choose_desired(Some(replica), None, true), current, &others, main, memory, now.at)
}

/// Returns the step for a sidecar with this main container.
fn sidecar_step(
    replica: &AssignedReplica,
    memory: &mut WorkerMemory,
    containers: &[Container],
    main_container: Option<&Container>,
) -> WorkerStep {
    let (current, others) = split(replica.generation, NAME, containers);
    let now = Now { at: at(100), wall: Timestamp(100_000) };
    let main = MainContainer::new(Some(replica), main_container);
    memory.look(replica, current, main, now);
    next(choose_desired(Some(replica), None, true), current, &others, main, memory, now.at)
}

fn web() -> AssignedReplica {
    sample::replica(WEB, 2)
}

fn with_image(replica: &AssignedReplica) -> WorkerMemory {
    let mut memory = WorkerMemory::seeded(replica);
    memory.images.entry(ImageRef::of(replica.spec.as_ref().unwrap())).or_default().found();
    memory
}

#[test]
fn one_step_per_situation() {
    use ContainerStatus::{Created, Exited, Running};
    let image = || ImageRef { name: "app:1".into(), platform: None };
    let old = || container("old", NAME, 1, Running);
    let old_stopped = || container("old", NAME, 1, Exited);
    let new = |status| container("new", NAME, 2, status);
    let waiting = AssignedReplica { waiting_on: vec!["db".into()], ..web() };
    let remove = AssignedReplica { intent: Intent::Remove, spec: None, ..web() };
    let blank = || WorkerMemory::seeded(&web());
    let ready = || with_image(&web());
    let mut failed = ready();
    failed.end = Some(End::Completed);
    let id = |id: &str| id.to_owned();
    let cases: [(&str, AssignedReplica, WorkerMemory, Vec<Container>, WorkerStep); 15] = [
        ("nothing known", web(), blank(), vec![], WorkerStep::LookForImage(image())),
        ("image there", web(), ready(), vec![], WorkerStep::Create),
        ("old runs, image unknown", web(), blank(), vec![old()], WorkerStep::LookForImage(image())),
        ("old runs, image there", web(), ready(), vec![old()], WorkerStep::Stop(id("old"))),
        ("old stopped", web(), ready(), vec![old_stopped()], WorkerStep::Remove(id("old"))),
        ("half made", web(), ready(), vec![new(Created)], WorkerStep::Remove(id("new"))),
        ("runs", web(), blank(), vec![new(Running)], WorkerStep::Wait(None)),
        ("two", web(), blank(), vec![old_stopped(), new(Running)], WorkerStep::Remove(id("old"))),
        ("ended, pauses", web(), blank(), vec![new(Exited)], WorkerStep::Wait(Some(at(101)))),
        ("waits", waiting.clone(), ready(), vec![], WorkerStep::Wait(None)),
        ("waits, old runs", waiting.clone(), ready(), vec![old()], WorkerStep::Wait(None)),
        ("waits, runs", waiting, ready(), vec![new(Running)], WorkerStep::Wait(None)),
        ("over", web(), failed, vec![], WorkerStep::Wait(None)),
        ("to go, runs", remove.clone(), blank(), vec![new(Running)], WorkerStep::Stop(id("new"))),
        ("to go, gone", remove, blank(), vec![], WorkerStep::Wait(None)),
    ];
    for (what, replica, mut memory, containers, expected) in cases {
        assert_eq!(step_of(&replica, &mut memory, &containers), expected, "{what}");
    }
}

#[test]
fn the_first_pause_before_a_restart_is_the_one_of_the_policy() {
    let mut replica = web();
    replica.restart.delay = Span::secs(7);
    let ended = [container("new", NAME, 2, ContainerStatus::Exited)];
    let step = step_of(&replica, &mut WorkerMemory::seeded(&replica), &ended);
    assert_eq!(step, WorkerStep::Wait(Some(at(107))));
}

#[test]
fn images_that_are_mounted_come_before_anything_is_stopped() {
    let mut replica = web();
    let docs = ImageRef { name: "docs:1".into(), platform: None };
    let source = MountSource::Image { name: docs.name.clone(), subpath: None };
    let mount = Mount { source, target: "/docs".into(), read_only: true };
    Arc::make_mut(replica.spec.as_mut().unwrap()).mounts.push(mount);
    let old = [container("old", NAME, 1, ContainerStatus::Running)];
    let mut memory = with_image(&replica);
    assert_eq!(step_of(&replica, &mut memory, &old), WorkerStep::LookForImage(docs.clone()));
    memory.images.entry(docs.clone()).or_default().missing();
    assert_eq!(step_of(&replica, &mut memory, &old), WorkerStep::Fetch(docs.clone()));
    // The images of the next generation are fetched in the same way.
    let next = AssignedReplica { prepare: replica.spec.clone(), ..web() };
    let new = [container("new", NAME, 2, ContainerStatus::Running)];
    assert_eq!(step_of(&next, &mut memory, &new), WorkerStep::Fetch(docs.clone()));
    memory.images.entry(docs).or_default().found();
    assert_eq!(step_of(&next, &mut memory, &new), WorkerStep::Wait(None));
    assert_eq!(step_of(&replica, &mut memory, &old), WorkerStep::Stop("old".into()));
}

#[test]
fn nothing_is_done_before_the_assignment_has_caught_up() {
    let running = [container("old", NAME, 1, ContainerStatus::Running)];
    let others: Vec<_> = running.iter().collect();
    for replica in [None, Some(web())] {
        let step = next(
            choose_desired(replica.as_ref(), None, false),
            None,
            &others,
            MainContainer::NotNeeded,
            &with_image(&web()),
            Duration::ZERO,
        );
        assert_eq!(step, WorkerStep::Wait(None));
    }
}

#[test]
fn the_next_image_is_fetched_only_while_nothing_else_is_to_be_done() {
    let mut replica = web();
    replica.prepare = Some(Arc::new(sample::spec("app:2")));
    let next_image = ImageRef { name: "app:2".into(), platform: None };
    let running = container("new", NAME, 2, ContainerStatus::Running);
    let mut memory = WorkerMemory::seeded(&replica);
    let step = step_of(&replica, &mut memory, std::slice::from_ref(&running));
    assert_eq!(step, WorkerStep::LookForImage(next_image.clone()));
    let error = RuntimeError::ImageNotFound { image: "app:2".into(), message: "no".into() };
    memory.images.entry(next_image).or_default().failed(&error, at(100));
    let step = step_of(&replica, &mut memory, &[running]);
    assert_eq!(step, WorkerStep::Wait(None), "it is given up");
    let ended = container("new", NAME, 2, ContainerStatus::Removing);
    let step = step_of(&replica, &mut WorkerMemory::seeded(&replica), &[ended]);
    assert!(matches!(step, WorkerStep::LookForImage(image) if image.name == "app:1"));
}

/// A minimal engine with one replica that carries out steps.
struct FakeEngine {
    containers: Vec<Container>,
    image: bool,
    /// True when the next hooks after a start fail, and when some have failed.
    hooks_fail: bool,
    hooks_failed: bool,
    /// Number of stopped containers whose document has hooks for the stop.
    stops_with_hooks: u32,
    serial: u64,
    at: Duration,
}

impl FakeEngine {
    fn look(&mut self, replica: Option<&AssignedReplica>, memory: &mut WorkerMemory) -> WorkerStep {
        let generation = replica.map_or(0, |r| r.generation);
        let main = MainContainer::NotNeeded;
        let (current, others) = split(generation, NAME, &self.containers);
        if let Some(replica) = replica {
            let wall = Timestamp(u64::try_from(self.at.as_millis()).unwrap());
            memory.look(replica, current, main, Now { at: self.at, wall });
        }
        next(choose_desired(replica, None, true), current, &others, main, memory, self.at)
    }

    /// Carries out a step. Returns false when there is none left.
    fn take(
        &mut self,
        step: WorkerStep,
        replica: &AssignedReplica,
        memory: &mut WorkerMemory,
    ) -> bool {
        self.serial += 1;
        self.at += Duration::from_millis(1);
        let find = |all: &[Container], id: &str| all.iter().position(|c| c.id == id).unwrap();
        match step {
            WorkerStep::Wait(None) => return false,
            WorkerStep::Wait(Some(until)) => self.at = self.at.max(until),
            WorkerStep::LookForImage(image) => {
                let known = memory.images.entry(image).or_default();
                if self.image { known.found() } else { known.missing() }
            }
            WorkerStep::Fetch(image) => {
                self.image = true;
                memory.images.entry(image).or_default().found();
            }
            WorkerStep::Create => {
                assert!(self.image, "a container is made of an image");
                assert!(self.containers.iter().all(|c| c.name != NAME), "the name is in use");
                let id = format!("made{}", self.serial);
                memory.made.insert(id.clone());
                let made = container(&id, NAME, replica.generation, ContainerStatus::Created);
                self.containers.push(made);
            }
            WorkerStep::Start(id) => {
                let c = find(&self.containers, &id);
                self.containers[c].status = ContainerStatus::Running;
                self.containers[c].started_at = Some(Timestamp(self.serial + 1000));
            }
            WorkerStep::PostStart(id) => {
                let run = hooks::run_of(&self.containers[find(&self.containers, &id)]);
                memory.hooks.mark_begun(Point::PostStart, &run, self.at);
                let failure = HookFailure::Code(3);
                let failed = FailedHook { number: 1, failure, output: String::new() };
                let fails = std::mem::take(&mut self.hooks_fail);
                self.hooks_failed |= fails;
                let result = if fails { Err(failed) } else { Ok(()) };
                memory.hooks.mark_ended(Point::PostStart, result, self.at);
            }
            WorkerStep::PreStop(id) => {
                let run = hooks::run_of(&self.containers[find(&self.containers, &id)]);
                memory.hooks.mark_begun(Point::PreStop, &run, self.at);
            }
            WorkerStep::AwaitPreStop(_) => memory.hooks.mark_ended(Point::PreStop, Ok(()), self.at),
            WorkerStep::Stop(id) | WorkerStep::StopWithin(id, _) => {
                let c = find(&self.containers, &id);
                if hooks::spec_with_pre_stop(replica, &self.containers[c]).is_some() {
                    self.stops_with_hooks += 1;
                }
                assert!(self.containers[c].status.is_alive());
                assert!(
                    replica.intent == Intent::Remove
                        || self.image
                        || self.containers.len() > 1
                        || self.hooks_failed,
                    "what serves is stopped only when the next image is there"
                );
                self.containers[c].status = ContainerStatus::Exited;
            }
            WorkerStep::Remove(id) => {
                let c = find(&self.containers, &id);
                assert!(!self.containers[c].status.is_alive(), "it is stopped first");
                self.containers.remove(c);
            }
        }
        true
    }
}

fn containers() -> impl Strategy<Value = Vec<Container>> {
    use ContainerStatus::{Created, Dead, Exited, Paused, Running};
    let status = prop::sample::select(vec![Created, Running, Paused, Exited, Dead]);
    prop::collection::vec((1_u64..4, status, any::<bool>()), 0..4).prop_map(|all| {
        let named = all.iter().position(|(.., named)| *named);
        let one = |(i, (generation, status, _)): (usize, &(u64, ContainerStatus, bool))| {
            let name = if named == Some(i) { NAME.to_owned() } else { format!("other{i}") };
            container(&format!("c{i}"), &name, *generation, *status)
        };
        all.iter().enumerate().map(one).collect()
    })
}

proptest! {
    /// From any state, a bounded number of steps leads to the desired state and ends there.
    #[test]
    fn steps_converge_and_then_rest(
        containers in containers(),
        image in any::<bool>(),
        remove in any::<bool>(),
        assigned in any::<bool>(),
        always in any::<bool>(),
        unlimited in any::<bool>(),
        hooks in any::<(bool, bool, bool)>(),
    ) {
        let mut replica = web();
        let spec = Arc::make_mut(replica.spec.as_mut().unwrap());
        let hook = Hook { command: vec!["true".to_owned()], ..Hook::default() };
        spec.post_start.extend(hooks.0.then(|| hook.clone()));
        spec.pre_stop.extend(hooks.1.then_some(hook));
        if always {
            Arc::make_mut(replica.spec.as_mut().unwrap()).pull_policy = PullPolicy::Always;
        }
        // With a limit, an earlier end may be final.
        replica.restart.max_attempts = if unlimited { 0 } else { 9 };
        if remove || !assigned {
            replica.intent = Intent::Remove;
        }
        let mut memory = WorkerMemory::seeded(&replica);
        let hooks_fail = hooks.2;
        let stops_with_hooks = 0;
        let serial = 0;
        let at = Duration::ZERO;
        let mut engine = FakeEngine {
            containers,
            image,
            hooks_fail,
            hooks_failed: false,
            stops_with_hooks,
            serial,
            at,
        };
        let mut steps = Vec::new();
        loop {
            let step = engine.look(assigned.then_some(&replica), &mut memory);
            steps.push(step.clone());
            prop_assert!(steps.len() < 40, "no end: {steps:?}");
            if !engine.take(step, &replica, &mut memory) {
                break;
            }
        }
        let waited = steps.iter().filter(|s| matches!(s, WorkerStep::AwaitPreStop(_))).count();
        // The hooks of a replica that was never assigned are unknown.
        let known = if assigned { engine.stops_with_hooks } else { 0 };
        prop_assert_eq!(known as usize, waited, "{:?}", steps);
        let alive: Vec<_> = engine.containers.iter().collect();
        if replica.intent == Intent::Remove {
            prop_assert!(alive.is_empty(), "{alive:?}");
        } else {
            prop_assert_eq!(alive.len(), 1);
            prop_assert!(alive[0].status.is_alive());
            prop_assert_eq!(&alive[0].labels[label::GENERATION], "2");
        }
        let step = engine.look(assigned.then_some(&replica), &mut memory);
        prop_assert_eq!(step, WorkerStep::Wait(None));
    }
}

/// Returns a service with one hook of each kind. Its container has been running since second 100.
fn replica_with_hooks() -> (AssignedReplica, Container, WorkerMemory) {
    let mut replica = web();
    let hook = Hook { command: vec!["true".to_owned()], ..Hook::default() };
    let spec = Arc::make_mut(replica.spec.as_mut().unwrap());
    spec.post_start.push(hook.clone());
    spec.pre_stop.push(hook);
    let running = container("new", NAME, 2, ContainerStatus::Running);
    let memory = WorkerMemory::seeded(&replica);
    (replica, running, memory)
}

#[test]
fn hooks_of_a_start_are_due_once_for_each_run_of_a_container() {
    let (replica, mut c, mut memory) = replica_with_hooks();
    let step = |memory: &mut WorkerMemory, c: &Container| {
        step_of(&replica, memory, std::slice::from_ref(c))
    };
    assert_eq!(step(&mut memory, &c), WorkerStep::PostStart("new".into()));
    memory.hooks.mark_begun(Point::PostStart, &hooks::run_of(&c), at(100));
    assert_eq!(step(&mut memory, &c), WorkerStep::Wait(None));
    memory.hooks.mark_ended(Point::PostStart, Ok(()), at(100));
    assert_eq!(step(&mut memory, &c), WorkerStep::Wait(None));
    c.started_at = Some(Timestamp(2));
    assert_eq!(step(&mut memory, &c), WorkerStep::PostStart("new".into()), "another start");
    memory.hooks.mark_already_ended(&hooks::run_of(&c));
    assert_eq!(step(&mut memory, &c), WorkerStep::Wait(None), "an earlier daemon saw them end");
    // A replica that the replicated state shows as running has run its hooks.
    let (mut replica, c, _) = replica_with_hooks();
    replica.observed.state = ReplicaState::Running;
    replica.observed.container = Some(c.id.clone());
    replica.observed.started_at = c.started_at;
    let mut memory = WorkerMemory::seeded(&replica);
    assert_eq!(step_of(&replica, &mut memory, &[c]), WorkerStep::Wait(None));
}

#[test]
fn a_frozen_container_has_no_hooks_run_in_it() {
    let (mut replica, mut c, mut memory) = replica_with_hooks();
    c.status = ContainerStatus::Paused;
    assert_eq!(step_of(&replica, &mut memory, std::slice::from_ref(&c)), WorkerStep::Wait(None));
    replica.intent = Intent::Remove;
    assert_eq!(step_of(&replica, &mut memory, &[c]), WorkerStep::Stop("new".into()));
}

#[test]
fn a_frozen_container_is_of_no_use_and_has_not_failed() {
    let replica = web();
    let mut c = container("new", NAME, 2, ContainerStatus::Running);
    let mut memory = WorkerMemory::seeded(&replica);
    let mut state_of = |c: &Container| {
        assert_eq!(step_of(&replica, &mut memory, std::slice::from_ref(c)), WorkerStep::Wait(None));
        observation(&replica, Some(c), &[], MainContainer::NotNeeded, &memory, at(100)).unwrap()
    };
    assert_eq!(state_of(&c).state, ReplicaState::Running);
    c.status = ContainerStatus::Paused;
    let frozen = state_of(&c);
    assert_eq!((frozen.state, frozen.restarts), (ReplicaState::Degraded, 0));
    assert_eq!(frozen.reason.unwrap().message, "its container is paused in the engine");
    c.status = ContainerStatus::Running;
    assert_eq!(state_of(&c).state, ReplicaState::Running);
}

#[test]
fn a_failure_of_a_hook_counts_a_moment_later_and_once() {
    let (replica, c, mut memory) = replica_with_hooks();
    let failed = FailedHook { number: 1, failure: HookFailure::Code(3), output: "no".to_owned() };
    memory.hooks.mark_begun(Point::PostStart, &hooks::run_of(&c), at(100));
    memory.hooks.mark_ended(Point::PostStart, Err(failed), at(100));
    let doubt = WorkerStep::Wait(Some(Duration::from_millis(100_500)));
    assert_eq!(step_of(&replica, &mut memory, std::slice::from_ref(&c)), doubt);
    let later = Now { at: at(101), wall: Timestamp(101_000) };
    for _ in 0..3 {
        memory.look(&replica, Some(&c), MainContainer::NotNeeded, later);
    }
    let desired = choose_desired(Some(&replica), None, true);
    let main = MainContainer::NotNeeded;
    let step = next(desired, Some(&c), &[], main, &memory, later.at);
    assert_eq!(step, WorkerStep::PreStop("new".into()));
    assert_eq!(memory.retry_at, Some(at(102)), "counted once");
    let message = memory.failure.unwrap().message;
    assert_eq!(message, "post_start hook 1 ended with code 3: no");
}

#[test]
fn documents_of_earlier_revisions_say_what_their_containers_want_before_a_stop() {
    let (mut replica, _, _) = replica_with_hooks();
    let mut old = container("old", NAME, 1, ContainerStatus::Running);
    old.labels.insert(label::REVISION.to_owned(), "7".to_owned());
    replica.revision = 8;
    assert!(hooks::spec_with_pre_stop(&replica, &old).is_none(), "nobody knows it");
    replica.retired.insert(7, replica.spec.clone().unwrap());
    assert!(hooks::spec_with_pre_stop(&replica, &old).is_some());
    // The container was restarted in the same revision.
    replica.revision = 7;
    replica.retired = Default::default();
    assert!(hooks::spec_with_pre_stop(&replica, &old).is_some());
}

#[test]
fn labels_decide_which_generation_a_container_is_of() {
    let mut unlabelled = container("x", NAME, 2, ContainerStatus::Running);
    unlabelled.labels = Labels::new();
    let all = [unlabelled, container("y", "b", 2, ContainerStatus::Exited)];
    let (current, others) = split(2, NAME, &all);
    assert_eq!(current.map(|c| c.id.as_str()), Some("y"));
    assert_eq!(others.len(), 1);
}

#[test]
fn a_kill_that_the_engine_does_not_explain_points_at_the_memory_limit() {
    let mut replica = web();
    replica.restart.condition = jaco_model::model::RestartCondition::None;
    let mut killed = container("a", NAME, 2, ContainerStatus::Exited);
    killed.exit_code = Some(137);
    let message = |replica: &AssignedReplica| {
        let mut memory = WorkerMemory::seeded(replica);
        memory.look(
            replica,
            Some(&killed),
            MainContainer::NotNeeded,
            Now { at: at(100), wall: Timestamp(100_000) },
        );
        match memory.end {
            Some(End::Failed(reason)) => reason.message,
            end => panic!("{end:?}"),
        }
    };
    assert_eq!(message(&replica), "exited with code 137");
    Arc::make_mut(replica.spec.as_mut().unwrap()).resources.memory_bytes = 8 << 20;
    let likely = "killed (code 137), likely at its memory limit of 8388608 bytes";
    assert_eq!(message(&replica), likely);
}

/// A container that must not run twice is not recreated when a person has removed it.
#[test]
fn a_container_that_was_removed_is_made_again_unless_it_is_to_run_once() {
    use jaco_model::model::RestartCondition;
    let running = container("new", NAME, 2, ContainerStatus::Running);
    for (condition, made) in [(RestartCondition::OnFailure, true), (RestartCondition::None, false)]
    {
        let mut replica = web();
        replica.restart.condition = condition;
        let mut memory = with_image(&replica);
        assert_eq!(step_of(&replica, &mut memory, &[]), WorkerStep::Create, "{condition:?}");
        step_of(&replica, &mut memory, std::slice::from_ref(&running));
        let step = step_of(&replica, &mut memory, &[]);
        assert_eq!(step == WorkerStep::Create, made, "{condition:?}: {step:?}");
        assert_eq!(matches!(memory.end, Some(End::Failed(_))), !made, "{condition:?}");
        // The same with the replicated state after a restart of the agent.
        replica.observed.container = Some("new".to_owned());
        let step = step_of(&replica, &mut with_image(&replica), &[]);
        assert_eq!(step == WorkerStep::Create, made, "{condition:?} from state: {step:?}");
    }
}

/// Returns the container of the main service with this start time and status.
fn vpn(id: &str, started: u64, status: ContainerStatus) -> Container {
    let started_at = Some(Timestamp(started));
    Container { started_at, ..container(id, "jaco.shop.vpn.1", 3, status) }
}

fn sidecar() -> AssignedReplica {
    let replica = "shop.vpn.1".parse().unwrap();
    AssignedReplica { beside: Some(MainContainerRef { replica, generation: 3 }), ..web() }
}

/// Returns a sidecar's container that was created for a main container and started at this time.
fn attached(main_container: &str, started: u64, status: ContainerStatus) -> Container {
    let mut c = container("own", NAME, 2, status);
    c.labels.insert(label::MAIN_CONTAINER.to_owned(), main_container.to_owned());
    c.started_at = Some(Timestamp(started));
    c
}

#[test]
fn a_sidecar_is_created_when_its_main_container_runs() {
    use ContainerStatus::{Exited, Running};
    let mut memory = with_image(&web());
    for absent in [None, Some(vpn("a", 5, Exited))] {
        let step = sidecar_step(&sidecar(), &mut memory, &[], absent.as_ref());
        assert_eq!(step, WorkerStep::Wait(None));
    }
    let present = vpn("a", 5, Running);
    assert_eq!(sidecar_step(&sidecar(), &mut memory, &[], Some(&present)), WorkerStep::Create);
}

#[test]
fn a_sidecar_restarts_with_its_main_container_and_is_recreated_for_another_one() {
    use ContainerStatus::{Exited, Running};
    let stop = || WorkerStep::Stop("own".to_owned());
    let cases = [
        // The main container is unchanged.
        (attached("a", 6, Running), Some(vpn("a", 5, Running)), None),
        // The main container was restarted after the sidecar.
        (attached("a", 6, Running), Some(vpn("a", 7, Running)), Some(stop())),
        // The main service has another container.
        (attached("a", 6, Running), Some(vpn("b", 7, Running)), Some(stop())),
        (
            attached("a", 6, Exited),
            Some(vpn("b", 7, Running)),
            Some(WorkerStep::Remove("own".into())),
        ),
        (
            attached("a", 6, Exited),
            Some(vpn("a", 7, Running)),
            Some(WorkerStep::Start("own".into())),
        ),
        // Without a running main container the sidecar waits.
        (attached("a", 6, Running), Some(vpn("a", 5, Exited)), Some(WorkerStep::Wait(None))),
        (attached("a", 6, Exited), None, Some(WorkerStep::Wait(None))),
    ];
    for (own, main, desired) in cases {
        let mut memory = with_image(&web());
        let step = sidecar_step(&sidecar(), &mut memory, std::slice::from_ref(&own), main.as_ref());
        match desired {
            Some(desired) => assert_eq!(step, desired, "{own:?} {main:?}"),
            None => assert!(matches!(step, WorkerStep::Wait(_)), "{step:?}"),
        }
        assert_eq!(memory.retry_at.unwrap_or(at(100)), at(100), "no failure of its own: no pause");
    }
}

#[test]
fn what_is_left_of_an_earlier_pair_goes_before_the_new_main_container_is_there() {
    let old = Container { id: "old".into(), ..container("old", NAME, 1, ContainerStatus::Running) };
    let waits = AssignedReplica { waiting_on: vec!["shop.vpn.1 to start".into()], ..sidecar() };
    let mut memory = with_image(&web());
    assert_eq!(
        sidecar_step(&waits, &mut memory, std::slice::from_ref(&old), None),
        WorkerStep::Stop("old".into())
    );
    // Its image still comes first.
    let mut memory = WorkerMemory::seeded(&waits);
    let step = sidecar_step(&waits, &mut memory, &[old], None);
    assert!(matches!(step, WorkerStep::LookForImage(_)), "{step:?}");
}

#[test]
fn a_healthy_run_stays_healthy_when_the_engine_does_not_show_it_for_a_moment() {
    let replica = web();
    let mut memory = WorkerMemory::seeded(&replica);
    memory.made.insert("c".to_owned());
    let running = container("c", NAME, 2, ContainerStatus::Running);
    let mut look = |seen: Option<&Container>, seconds: u64| {
        let now = Now { at: at(seconds), wall: Timestamp(seconds * 1000) };
        memory.look(&replica, seen, MainContainer::NotNeeded, now);
        seen.map(|c| memory.verdict(&replica, c, now.at))
    };
    assert_eq!(look(Some(&running), 1), Some(Verdict::Starting(Some(at(2)))));
    assert_eq!(look(Some(&running), 3), Some(Verdict::Healthy));
    look(None, 4);
    assert_eq!(look(Some(&running), 5), Some(Verdict::Healthy));
}
