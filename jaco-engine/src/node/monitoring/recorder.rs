//! Samples the node, its containers and its routes, and reports a disk that fills up.

use std::{collections::BTreeMap, fs, io, sync::Arc, time::Duration};

use jaco_api::{
    model::{Actor, Feature, Timestamp, USAGE_RESOLUTIONS, UsagePoint},
    sync::LockExt as _,
};
use jaco_ingress::proxy::{Ingress, RouteKey};
use jaco_monitoring::usage::NODE;
use jaco_runtime::{ContainerRuntime, container::Stats, pressure::NodeSampler};
use tokio::time::{Instant, sleep, timeout};

use super::NodeMonitoring;
use crate::{clock::Clock, command::UpdateMonitoring, durable, rpc::Membership, state::State};

const SAMPLE_INTERVAL_MS: u64 = USAGE_RESOLUTIONS[0].0.0;
const SAMPLES_PER_SAVE: u32 = 20;
const SAMPLES_PER_DISK_CHECK: u32 = 4;
const ENGINE_TIMEOUT: Duration = Duration::from_secs(5);
/// The used share at which a disk is reported, and below which the report is withdrawn.
const DISK_THRESHOLDS: [f32; 2] = [0.9, 0.87];
/// The name has the version of the format.
const FILE: &str = "usage.1";

/// Saves the rings when it is dropped.
struct UsageRecorder {
    own: Arc<NodeMonitoring>,
    membership: Arc<Membership>,
    runtime: Arc<dyn ContainerRuntime>,
    containers: BTreeMap<String, Stats>,
    routes: BTreeMap<RouteKey, [u64; 3]>,
}

/// Returns the growth of a counter, which may have started again.
fn measure_growth(before: u64, now: u64) -> f32 {
    now.checked_sub(before).unwrap_or(now) as f32
}

impl NodeMonitoring {
    pub(in crate::node) async fn record_usage(
        self: Arc<Self>,
        membership: Arc<Membership>,
        runtime: Arc<dyn ContainerRuntime>,
        ingress: Ingress,
        clock: Arc<dyn Clock>,
    ) {
        *self.rings.lock_anyway() = fs::read(self.directory.join(FILE))
            .ok()
            .and_then(|bytes| postcard::from_bytes(&bytes).ok())
            .unwrap_or_default();
        let mut recorder = UsageRecorder {
            own: Arc::clone(&self),
            membership,
            runtime,
            containers: BTreeMap::new(),
            routes: BTreeMap::new(),
        };
        let mut host = NodeSampler::new().ok();
        let mut last = Instant::now();
        for round in 1_u32.. {
            // All nodes sample at the same times.
            sleep(Duration::from_millis(
                SAMPLE_INTERVAL_MS + 1000 - (clock.now().0 + 1000) % SAMPLE_INTERVAL_MS,
            ))
            .await;
            let state = recorder.membership.state.newest();
            let now = clock.now();
            let mut points = BTreeMap::new();
            let seconds = std::mem::replace(&mut last, Instant::now()).elapsed().as_secs_f32();
            recorder.sample_routes(&ingress, seconds, &mut points);
            let _ = timeout(
                ENGINE_TIMEOUT,
                recorder.sample_containers(&state, now, seconds, &mut points),
            )
            .await;
            let mut total = UsagePoint::default();
            points.values().for_each(|point| total += *point);
            if let Some((usage, node)) = host
                .as_mut()
                .and_then(|host| host.sample().ok())
                .zip(state.node(recorder.membership.id))
            {
                total.cpu = usage.cpu_permille as f32 * node.facts.cpu_millis as f32 / 1e6;
                total.memory = usage.memory_used_bytes as f32;
            }
            points.insert(NODE.to_owned(), total);
            self.rings
                .lock_anyway()
                .record(Timestamp(now.0.saturating_sub(SAMPLE_INTERVAL_MS / 2)), &points);
            self.latest.lock_anyway().points = points;
            if round % SAMPLES_PER_DISK_CHECK == 1 {
                let _ = timeout(ENGINE_TIMEOUT, recorder.check_disks(&state)).await;
            }
            if round.is_multiple_of(SAMPLES_PER_SAVE) {
                let own = Arc::clone(&self);
                let _ =
                    tokio::task::spawn_blocking(move || own.forget_deleted(&state).save()).await;
            }
        }
    }

    fn forget_deleted(&self, state: &State) -> &Self {
        let exists = |name: &str| name.parse().is_ok_and(|name| state.deployment(&name).is_some());
        self.rings.lock_anyway().retain(exists);
        self.archive.retain(exists);
        self
    }

    fn save(&self) {
        let write = || -> io::Result<()> {
            durable::create_private_directory(&self.directory)?;
            let draft = durable::Draft::create(&self.directory.join(FILE), 0o644)?;
            let buffer = io::BufWriter::with_capacity(64 << 10, draft);
            let buffer =
                postcard::to_io(&*self.rings.lock_anyway(), buffer).map_err(io::Error::other)?;
            buffer.into_inner()?.publish()?;
            Ok(())
        };
        if let Err(error) = write() {
            tracing::debug!(%error, "cannot save the history of usage");
        }
    }
}

impl UsageRecorder {
    fn sample_routes(
        &mut self,
        ingress: &Ingress,
        seconds: f32,
        points: &mut BTreeMap<String, UsagePoint>,
    ) {
        let earlier = std::mem::take(&mut self.routes);
        for (route, stats) in ingress.stats() {
            let before = earlier.get(&route).copied().unwrap_or_default();
            let now = [
                stats.answers.iter().sum(),
                stats.answers[4],
                stats.duration_sum.as_micros() as u64,
            ];
            if let [requests, errors, micros] =
                [0, 1, 2].map(|at| measure_growth(before[at], now[at]) / seconds)
                && requests > 0.0
            {
                *points.entry(format!("{}/{}", route.deployment, route.service)).or_default() +=
                    [0.0, 0.0, 0.0, 0.0, requests, errors, micros / 1e6].into();
            }
            self.routes.insert(route, now);
        }
    }

    async fn sample_containers(
        &mut self,
        state: &State,
        time: Timestamp,
        seconds: f32,
        points: &mut BTreeMap<String, UsagePoint>,
    ) {
        let earlier = std::mem::take(&mut self.containers);
        for replica in state.replicas_on(self.membership.id).filter(|replica| !replica.has_ended())
        {
            let Some(id) = &replica.observed.container else { continue };
            let Ok(now) = self.runtime.stats(id).await else { continue };
            let is_new = replica
                .observed
                .started_at
                .is_some_and(|at| time.since(at).as_secs_f32() <= seconds);
            let before = earlier.get(id).or((!is_new).then_some(&now)).cloned().unwrap_or_default();
            let point = points
                .entry(format!("{}/{}", replica.id.deployment, replica.id.service))
                .or_default();
            point.cpu += measure_growth(before.cpu_ns, now.cpu_ns) / 1e9 / seconds;
            point.memory += now.memory_bytes as f32;
            point.received += measure_growth(before.received_bytes, now.received_bytes) / seconds;
            point.sent += measure_growth(before.sent_bytes, now.sent_bytes) / seconds;
            self.containers.insert(id.clone(), now);
        }
    }

    async fn check_disks(&self, state: &State) -> Option<()> {
        let engine = self.runtime.image_disk().await.ok()??;
        let data = rustix::fs::statvfs(self.own.directory.parent()?).ok()?;
        let disks = [
            ("engine", engine.used_bytes, engine.available_bytes),
            ("data", data.f_blocks.saturating_sub(data.f_bfree), data.f_bavail),
        ];
        let disks =
            disks.map(|(name, used, free)| (name, used as f32 / (used + free).max(1) as f32));
        self.own.latest.lock_anyway().disks = disks.into();
        let Membership { id, name, submitter, .. } = &*self.membership;
        let is_reported = state.monitoring().filling_disks.contains_key(id);
        let filling =
            disks.iter().find(|(_, share)| *share >= DISK_THRESHOLDS[usize::from(is_reported)]);
        if filling.is_some() != is_reported && state.supports(Feature::Monitoring) {
            let report = filling.map(|(disk, share)| {
                format!("the disk of its {disk} directory has reached {:.0}%", share * 100.0)
            });
            submitter
                .submit(
                    Actor::system(Some(name.clone())),
                    None,
                    UpdateMonitoring::ReportDisk(*id, report).into(),
                )
                .await
                .ok()?;
        }
        Some(())
    }
}

impl Drop for UsageRecorder {
    fn drop(&mut self) {
        if !std::mem::take(&mut *self.own.latest.lock_anyway()).points.is_empty() {
            self.own.save();
        }
    }
}
