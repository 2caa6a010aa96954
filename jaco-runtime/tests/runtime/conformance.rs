//! Runs the conformance suite on the engine in memory, on engines that differ from it, and on a real one when
//! `JACO_TEST_DOCKER` names its socket. The image of that is built from the static `busybox` of the machine, so no registry
//! is needed.

use std::{collections::BTreeSet, time::Duration};

use async_trait::async_trait;
#[cfg(feature = "docker")]
use jaco_runtime::container::ImageRef;
use jaco_runtime::{
    Capability, ContainerRuntime, Delegate, RuntimeError,
    container::{ContainerRequest, Exec, ExecCommand, Labels, NetworkRequest, VolumeRequest},
    testing::{
        FakeRuntime, Op,
        conformance::{self, CaseOutcome},
    },
};

/// The image of the engine in memory.
const IMAGE: &str = "busybox:1";

fn engine_in_memory() -> FakeRuntime {
    let engine = FakeRuntime::new();
    engine.build_image(IMAGE, &[b"files"]);
    engine
}

/// The engine in memory, unchanged.
struct Forwarding(FakeRuntime);

impl Delegate for Forwarding {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.0
    }
}

/// The engine in memory, but it runs no commands in containers.
struct WithoutExec {
    engine: FakeRuntime,
    /// False if it forgets to say so.
    declares_it: bool,
}

#[async_trait]
impl Delegate for WithoutExec {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.engine
    }
    fn capabilities(&self) -> BTreeSet<Capability> {
        let mut capabilities = self.engine.capabilities();
        if self.declares_it {
            capabilities.remove(&Capability::Exec);
        }
        capabilities
    }
    async fn exec(&self, _: &str, _: &ExecCommand) -> Result<Exec, RuntimeError> {
        Err(RuntimeError::Unsupported { operation: "run commands in containers" })
    }
}

/// The engine in memory, but what it creates also has a label of the engine.
struct Labelling(FakeRuntime);

fn add_label(labels: &Labels) -> Labels {
    let own = ("engine.example/host".to_owned(), "a".to_owned());
    labels.clone().into_iter().chain([own]).collect()
}

#[async_trait]
impl Delegate for Labelling {
    fn inner(&self) -> &dyn ContainerRuntime {
        &self.0
    }
    async fn create(&self, request: &ContainerRequest) -> Result<String, RuntimeError> {
        let labels = add_label(&request.labels);
        self.0.create(&ContainerRequest { labels, ..request.clone() }).await
    }
    async fn create_network(&self, request: &NetworkRequest) -> Result<(), RuntimeError> {
        let labels = add_label(&request.labels);
        self.0.create_network(&NetworkRequest { labels, ..request.clone() }).await
    }
    async fn create_volume(&self, request: &VolumeRequest) -> Result<(), RuntimeError> {
        let labels = add_label(&request.labels);
        self.0.create_volume(&VolumeRequest { labels, ..request.clone() }).await
    }
}

#[tokio::test(start_paused = true)]
async fn an_engine_may_add_labels() {
    conformance::all(&Labelling(engine_in_memory()), IMAGE).await;
}

#[tokio::test(start_paused = true)]
async fn the_engine_in_memory_conforms() {
    let report = conformance::run(&engine_in_memory(), IMAGE).await;
    report.assert_passed();
    assert_eq!(report.skipped(), BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_passes_everything_on_loses_nothing() {
    let report = conformance::run(&Forwarding(engine_in_memory()), IMAGE).await;
    report.assert_passed();
    assert_eq!(report.skipped(), BTreeSet::new());
}

#[tokio::test(start_paused = true)]
async fn an_engine_without_exec_conforms_if_it_says_so() {
    let engine = WithoutExec { engine: engine_in_memory(), declares_it: true };
    let report = conformance::run(&engine, IMAGE).await;
    report.assert_passed();
    assert_eq!(report.skipped(), [Capability::Exec].into());
    let texts: BTreeSet<_> = report.outcomes().map(|(_, outcome)| outcome.to_string()).collect();
    let skipped = format!("not tested, because the engine cannot {}", Capability::Exec);
    assert_eq!(texts, ["passed".to_owned(), skipped].into());
}

#[tokio::test(start_paused = true)]
async fn a_capability_that_an_engine_lacks_or_conceals_is_named() {
    let engine = WithoutExec { engine: engine_in_memory(), declares_it: false };
    let report = conformance::run(&engine, IMAGE).await;
    let failures: Vec<_> = report.failures().collect();
    assert!(failures.iter().all(|(name, _)| name.starts_with("exec-")), "{report}");
    let expected = "the engine should run a command in a container, but it failed: this container engine cannot run \
                    commands in containers (if it never can, leave `Exec` out of its capabilities)";
    assert_eq!(failures[0].1.to_string(), expected);

    /// Has everything and declares nothing.
    struct Modest(FakeRuntime);
    impl Delegate for Modest {
        fn inner(&self) -> &dyn ContainerRuntime {
            &self.0
        }
        fn capabilities(&self) -> BTreeSet<Capability> {
            BTreeSet::new()
        }
    }
    let report = conformance::run(&Modest(engine_in_memory()), IMAGE).await;
    let failures: Vec<_> = report.failures().collect();
    let [("unsupported", broken)] = &failures[..] else { panic!("{report}") };
    let expected = "return `Unsupported`, or declare `Exec` if it can run commands in containers";
    assert!(broken.to_string().contains(expected), "{broken}");
    assert_eq!(report.skipped(), Capability::all());
}

#[tokio::test(start_paused = true)]
async fn a_case_runs_alone_and_ends_in_time_on_an_engine_that_hangs() {
    let engine = engine_in_memory();
    engine.delay(Op::Stop, Duration::from_secs(3600));
    let case = |name: &str| {
        conformance::cases().iter().find(|case| case.name() == name).expect("a case of the suite")
    };
    assert_eq!(case("images").run(&engine, IMAGE).await, CaseOutcome::Passed);
    conformance::only("exec-output", &engine, IMAGE).await;
    let began = tokio::time::Instant::now();
    let CaseOutcome::Failed(broken) = case("life").run(&engine, IMAGE).await else {
        panic!("the engine does not stop containers");
    };
    let expected = "the engine should stop a container, but it had not done so after 31 s";
    assert_eq!(broken.to_string(), expected);
    assert!(began.elapsed() < Duration::from_secs(60), "{:?}", began.elapsed());
    assert!(engine.containers().is_empty(), "a failed case leaves nothing behind");
}

#[tokio::test(start_paused = true)]
async fn an_engine_that_becomes_slow_has_time_for_each_step() {
    let engine = engine_in_memory();
    // The container that sets the time limit is never stopped. The case stops one twice.
    engine.delay(Op::Stop, Duration::from_secs(20));
    conformance::only("life", &engine, IMAGE).await;
}

#[cfg(feature = "docker")]
use crate::docker;

#[cfg(feature = "docker")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn docker_conforms() {
    let Some(engine) = docker::engine().await else { return };
    conformance::all(&engine, docker::IMAGE).await;
}

#[cfg(feature = "docker")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_is_present_for_its_own_platform_only() {
    let Some(engine) = docker::engine().await else { return };
    let own = engine.version().await.expect("version").platform;
    for (platform, expected) in [(own.as_str(), true), ("linux/mips64le", false)] {
        let name = docker::IMAGE.to_owned();
        let platform = Some(platform.to_owned());
        let image = ImageRef { name, platform };
        let found = engine.image_present(&image).await.expect("image_present");
        assert_eq!(found, expected, "{image:?}");
    }
}

#[cfg(feature = "docker")]
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_health_check_does_not_keep_a_container_frozen() {
    use futures::TryStreamExt as _;
    use jaco_runtime::container::ContainerLogQuery;

    let Some(engine) = docker::engine().await else { return };
    let mut run = std::process::Command::new("docker");
    run.args(["-H", &std::env::var("JACO_TEST_DOCKER").unwrap(), "run", "-d", "--network=none"]);
    run.args([
        "--health-cmd=true",
        "--health-interval=1ms",
        docker::IMAGE,
        "sh",
        "-c",
        "while echo tick; do sleep 0.05; done",
    ]);
    let output = String::from_utf8(run.output().unwrap().stdout).unwrap();
    let id = output.trim();
    let mut pauses = 0;
    for _ in 0..20 {
        // At this pace, Docker refuses some requests because its own events arrive late.
        pauses += u32::from(
            engine.set_paused(id, true).await.and(engine.set_paused(id, false).await).is_ok(),
        );
    }
    let lines = engine.logs(id, &ContainerLogQuery::default()).await.unwrap();
    let ticks: Vec<_> = lines.map_ok(|line| line.at).try_collect().await.unwrap();
    let longest = ticks.windows(2).map(|pair| pair[1].since(pair[0])).max().unwrap();
    assert!(
        pauses >= 10 && longest < Duration::from_secs(25),
        "{pauses} pauses, one of {longest:?}"
    );
    engine.remove(id).await.unwrap();
}
