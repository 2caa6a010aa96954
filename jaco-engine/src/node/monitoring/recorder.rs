//! Records the node's usage at regular times, while the node is a member.

use std::{sync::Arc, time::Duration};

use jaco_control::rpc::Membership;
use jaco_ingress::proxy::Ingress;
use jaco_model::{
    model::{Timestamp, USAGE_RESOLUTIONS},
    sync::LockExt as _,
};
use jaco_raft::clock::Clock;
use jaco_runtime::ContainerRuntime;
use jaco_state::state::State;
use tokio::{
    task::spawn_blocking,
    time::{sleep, timeout},
};

use super::{
    NodeMonitoring,
    disks::{measure_disks, report_disks},
    sampler::{UsageSample, UsageSampler},
};

/// The step of the finest resolution.
const SAMPLE_INTERVAL_MS: u64 = USAGE_RESOLUTIONS[0].0.0;
/// A timer that fires slightly early must not cause a second sample of the same step.
const MIN_DELAY_MS: u64 = 1000;
const SAMPLES_PER_SAVE: u32 = 20;
const SAMPLES_PER_DISK_CHECK: u32 = 2;
const DISK_CHECK_TIMEOUT: Duration = Duration::from_secs(5);

/// Ends a recording when its task is aborted: it clears the metrics and saves the history.
struct RecordingGuard(Arc<NodeMonitoring>);

impl NodeMonitoring {
    pub(in crate::node) async fn record_usage(
        self: Arc<Self>,
        membership: Arc<Membership>,
        runtime: Arc<dyn ContainerRuntime>,
        ingress: Ingress,
        clock: Arc<dyn Clock>,
    ) {
        self.history.load();
        self.sites.load();
        let _guard = RecordingGuard(Arc::clone(&self));
        let mut sampler = UsageSampler::new(membership.id, Arc::clone(&runtime), ingress);

        for round in 1..=u32::MAX {
            sleep(delay_until_sample(clock.now())).await;
            let state = membership.state.newest();
            let now = clock.now();
            self.record_sample(now, sampler.sample(&state, now).await);

            if round % SAMPLES_PER_DISK_CHECK == 1 {
                let check = self.check_disks(&*runtime, &membership, &state);
                if timeout(DISK_CHECK_TIMEOUT, check).await.is_err() {
                    tracing::debug!("the check of the disks has timed out");
                }
            }
            if round.is_multiple_of(SAMPLES_PER_SAVE) {
                let own = Arc::clone(&self);
                let _ = spawn_blocking(move || own.prune_and_save(&state)).await;
            }
        }
    }

    fn record_sample(&self, now: Timestamp, UsageSample { node, services, sites }: UsageSample) {
        // A sample describes the step that has just ended.
        let middle_of_step = Timestamp(now.0.saturating_sub(SAMPLE_INTERVAL_MS / 2));
        self.history.record(middle_of_step, node, &services);
        self.sites.record(middle_of_step, node, &sites);

        let mut points = services;
        points.insert(String::new(), node);
        self.latest.lock_anyway().points = points;
    }

    async fn check_disks(
        &self,
        runtime: &dyn ContainerRuntime,
        membership: &Membership,
        state: &State,
    ) {
        let data_dir = jaco_durable::directory_of(&self.directory);
        let Some(disks) = measure_disks(runtime, data_dir).await else { return };
        self.latest.lock_anyway().disks =
            disks.iter().map(|usage| (usage.disk.label(), usage.used_share)).collect();
        report_disks(membership, state, &disks).await;
    }

    /// Forgets deleted deployments and saves the history, which blocks.
    fn prune_and_save(&self, state: &State) {
        let exists = |name: &str| name.parse().is_ok_and(|name| state.deployment(&name).is_some());
        self.history.retain(exists);
        self.sites.retain(exists);
        self.archive.retain(exists);
        self.history.save();
        self.sites.save();
    }
}

/// Returns the time until the next multiple of the interval, so that all nodes sample together.
fn delay_until_sample(now: Timestamp) -> Duration {
    let into_step = (now.0 + MIN_DELAY_MS) % SAMPLE_INTERVAL_MS;
    Duration::from_millis(MIN_DELAY_MS + SAMPLE_INTERVAL_MS - into_step)
}

impl Drop for RecordingGuard {
    fn drop(&mut self) {
        let latest = std::mem::take(&mut *self.0.latest.lock_anyway());
        let has_sampled = !latest.points.is_empty();
        if has_sampled {
            self.0.history.save();
            self.0.sites.save();
        }
    }
}
