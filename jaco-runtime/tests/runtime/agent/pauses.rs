//! No writer stays frozen beyond the limit of its pause, however slow the engine is.

use jaco_runtime::container::ContainerStatus;
use tokio::time::sleep;

use super::{volume_waits::with_mounts, *};

const VOLUME: &str = "jaco_shop_data";
const LIMIT: Duration = Duration::from_secs(5);
const HANG_TIME: Duration = Duration::from_mins(2);

async fn start_two_writers() -> Node<FakeRuntime> {
    let ids = [WEB, "shop.web.2"];
    let replicas = ids.map(|id| with_mounts(id, [Mount::volume(VOLUME, "/data")]));
    let mut node = Node::start(&FakeRuntime::new(), sample::assignment(replicas));
    for id in ids {
        node.until_state(id, ReplicaState::Running).await;
    }
    node
}

/// Runs a pause that must fail, and returns the longest time for which any writer was frozen.
async fn measure_failed_pause(
    node: &Node<FakeRuntime>,
    work: impl Future<Output = ()>,
) -> Duration {
    const STEP: Duration = Duration::from_millis(100);
    let is_frozen = || node.engine.containers().iter().any(|c| c.status == ContainerStatus::Paused);
    let watch = async {
        let mut current = Duration::ZERO;
        let mut longest = Duration::ZERO;
        for _ in 0..3 * HANG_TIME.as_millis() / STEP.as_millis() {
            sleep(STEP).await;
            current = if is_frozen() { current + STEP } else { Duration::ZERO };
            longest = longest.max(current);
        }
        longest
    };

    let files = node.agent.as_ref().unwrap().volume_files();
    let pause = files.pause_writers(vec![VOLUME.to_owned()], Some(LIMIT), work);
    let (outcome, longest) = tokio::join!(pause, watch);
    let error = outcome.unwrap_err().to_string();
    assert!(error.contains("did not answer in time"), "{error}");
    longest
}

#[tokio::test(start_paused = true)]
async fn an_inspection_that_hangs_does_not_keep_the_writers_frozen() {
    let node = start_two_writers().await;
    let work = async {
        node.engine.delay(Op::Inspect, HANG_TIME);
    };

    let longest = measure_failed_pause(&node, work).await;
    assert!((LIMIT / 2..=LIMIT).contains(&longest), "{longest:?}");
}

#[tokio::test(start_paused = true)]
async fn a_writer_that_is_slow_to_freeze_does_not_keep_another_frozen() {
    for delays in [[Duration::ZERO, HANG_TIME], [HANG_TIME / 2, HANG_TIME]] {
        let node = start_two_writers().await;
        for (container, delay) in node.engine.containers().iter().zip(delays) {
            node.engine.delay_pause(&container.id, delay);
        }

        let longest = measure_failed_pause(&node, async { panic!("not all are frozen") }).await;
        assert!(longest <= LIMIT, "{longest:?}");
    }
}
