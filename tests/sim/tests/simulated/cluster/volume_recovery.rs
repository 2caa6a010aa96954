//! Injects faults into failovers, backups and restores, while a container keeps writing real files.

use std::{collections::BTreeSet, fs, time::Duration};

use jaco_client::{PromoteOptions, RestoreOptions, VolumeBackupOptions};
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::{CopyRole, Span};
use jaco_runtime::container::ContainerStatus;
use jaco_sim::{run::scratch, site::Streams};
use tokio::time::{Instant, sleep};

use super::{
    moves::{HOSTS, start},
    support::Sim,
};

#[derive(Debug, Clone, Copy, PartialEq)]
enum Outage {
    PowerLoss,
    Partition,
    /// The host boots again, but reaches nobody.
    RebootInPartition,
    /// Only the daemon restarts, and then reaches nobody.
    RestartInPartition,
}

/// A service that stores the time of its last write.
struct Ledger {
    sim: Sim,
    streams: Streams,
    volumes: tempfile::TempDir,
    began: Instant,
    cut: Option<usize>,
    /// The host and the value of the last write.
    last: (usize, u64),
    /// The milliseconds of writes that were lost, for each loss.
    losses: Vec<u64>,
}

impl Ledger {
    async fn open(options: &str) -> Self {
        let streams = Streams::default();
        let volumes = scratch();
        let sim = start(&streams, volumes.path(), options).await;
        let mut ledger = Self {
            sim,
            streams,
            volumes,
            began: Instant::now(),
            cut: None,
            last: (0, 0),
            losses: Vec::new(),
        };
        ledger.write_for(7_000).await;
        ledger
    }

    fn find_writer(&self) -> Option<usize> {
        assert!((0..HOSTS).map(|at| self.sim.running_on(at)).sum::<usize>() <= 1, "it runs twice");
        (0..HOSTS).find(|at| {
            self.sim
                .host(*at)
                .engine()
                .containers()
                .iter()
                .any(|c| c.status == ContainerStatus::Running)
        })
    }

    async fn write_until(&mut self, interval_ms: u64, is_done: impl Fn(&Self) -> bool) {
        let began = Instant::now();
        let cut = self
            .cut
            .into_iter()
            .flat_map(|at| (0..HOSTS).map(move |other| (host_name(at), host_name(other))));
        self.streams.update(self.sim.hosts(), BTreeSet::from_iter(cut));
        loop {
            if let Some(host) = self.find_writer() {
                let file = self.volumes.path().join(format!("{host}/jaco_shop_data/time"));
                let found = fs::read_to_string(&file).map_or(0, |text| text.parse().unwrap());
                self.losses.extend(Some(self.last.1 - found).filter(|loss| *loss > 0));
                self.last = (host, self.began.elapsed().as_millis() as u64);
                fs::write(file, self.last.1.to_string()).unwrap();
            }
            if is_done(self) {
                return;
            }
            assert!(
                began.elapsed() < Duration::from_secs(200),
                "{:#?}",
                self.sim.leader().map(|at| Vec::from_iter(self.sim.state(at).transfers().cloned()))
            );
            sleep(Duration::from_millis(interval_ms)).await;
        }
    }

    async fn write_for(&mut self, milliseconds: u64) {
        let end = Instant::now() + Duration::from_millis(milliseconds);
        self.write_until(50, |_| Instant::now() >= end).await;
    }

    async fn begin(&mut self, outage: Outage, host: usize) {
        self.sim.network().isolate(host_name(host).as_str());
        self.cut = Some(host);
        if outage != Outage::Partition {
            self.sim.crash(host).await;
        }
        if matches!(outage, Outage::PowerLoss | Outage::RebootInPartition) {
            self.sim.host(host).engine().stop_engine().reconnect();
        }
        self.write_for(500).await;
        if matches!(outage, Outage::RebootInPartition | Outage::RestartInPartition) {
            self.sim.start(host).await.unwrap();
        }
    }

    async fn heal(&mut self, host: usize) {
        self.sim.network().heal();
        self.cut = None;
        if !self.sim.host(host).is_alive() {
            self.sim.start(host).await.unwrap();
        }
    }

    /// Waits until the service runs and all transfers have ended.
    async fn settle(&mut self) {
        let is_idle = |ledger: &Self, at| {
            ledger.sim.host(at).state().is_some_and(|state| {
                state.transfers().all(|t| t.has_ended()) && !state.is_down(&host_name(at))
            })
        };
        self.write_for(8_000).await;
        self.write_until(50, |ledger| {
            ledger.find_writer().is_some() && (0..HOSTS).all(|at| is_idle(ledger, at))
        })
        .await;
    }

    /// Checks that the service has lost nothing, or has left `source` and reported its loss.
    fn check_loss(&mut self, source: usize) {
        let state = self.sim.state(self.last.0);
        let losses = std::mem::take(&mut self.losses);
        if self.last.0 == source {
            return assert!(losses.is_empty(), "{losses:?}");
        }
        let failover = state
            .transfers()
            .filter(|transfer| transfer.operation.is_failover())
            .max_by_key(|t| t.started_at)
            .unwrap();
        let reported: Span =
            failover.reason.as_ref().unwrap().split(' ').nth(7).unwrap().parse().unwrap();
        assert!(
            losses.len() <= 1 && losses.iter().all(|loss| *loss <= reported.0),
            "{losses:?} {failover:?}"
        );
        let kept = state.copy(&failover.previous_data()).unwrap();
        assert_eq!(
            (kept.role, &kept.node, kept.expires_at),
            (CopyRole::Diverged, &host_name(source), None)
        );
    }
}

const FAILOVER: &str = "copy: 5s, failover: {after: 5s, max_loss: 1m}";

#[tokio::test(start_paused = true)]
async fn a_failover_has_one_writer_and_loses_no_more_than_it_reports() {
    use Outage::*;
    for outage in [PowerLoss, Partition, RebootInPartition, RestartInPartition] {
        let mut ledger = Box::pin(Ledger::open(FAILOVER)).await;
        // The source returns before, around and after the decision.
        for milliseconds in (6_000..15_000).step_by(900).chain([1_000, 19_500, 19_500, 19_500]) {
            let source = ledger.last.0;
            println!("{outage:?} of {source} for {milliseconds} ms");
            ledger.begin(outage, source).await;
            ledger.write_for(milliseconds).await;
            assert!(milliseconds < 19_500 || ledger.last.0 != source, "it is still down");
            ledger.heal(source).await;
            ledger.settle().await;
            assert!(milliseconds > 1_000 || ledger.last.0 == source, "it has not waited");
            ledger.check_loss(source);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn an_old_copy_waits_for_its_promotion_which_survives_a_crash_at_any_step() {
    for step in 0..3 {
        let mut ledger =
            Box::pin(Ledger::open("copy: 9s, failover: {after: 5s, max_loss: 10s}")).await;
        let source = ledger.last.0;
        ledger.begin(Outage::Partition, source).await;
        ledger.write_for(60_000).await;
        assert_eq!(ledger.find_writer(), None);
        let started = ledger
            .sim
            .client((source + 1) % HOSTS)
            .volume("shop/data")
            .start_promotion(&PromoteOptions::new())
            .await
            .unwrap()
            .accepted()
            .clone();
        let target = (0..HOSTS).find(|at| host_name(*at) == started.to).unwrap();
        ledger
            .write_until(1, |ledger| {
                ledger.sim.state(target).transfer(&started.id).is_some_and(|t| t.step >= step)
            })
            .await;
        ledger.sim.crash(target).await;
        ledger.sim.start(target).await.unwrap();
        ledger.write_until(50, |ledger| ledger.last.0 == target).await;
        ledger.heal(source).await;
        ledger.settle().await;
        ledger.check_loss(source);
    }
}

#[tokio::test(start_paused = true)]
async fn a_backup_or_a_restore_that_crashes_at_any_step_leaves_the_service_running() {
    for consistency in ["pause", "stop"] {
        let mut ledger = Box::pin(Ledger::open(&format!("consistency: {consistency}"))).await;
        let key = jaco_backup::RecoveryKey::generate().recipient().to_string();
        ledger.sim.client(0).set_setting("recovery_key", &key).await.unwrap();
        ledger.settle().await;
        ledger
            .sim
            .client(0)
            .volume("shop/data")
            .start_backup(&VolumeBackupOptions::new())
            .await
            .unwrap();
        ledger.settle().await;
        for (step, victim) in (0..5).flat_map(|step| (0..HOSTS).map(move |victim| (step, victim))) {
            for is_restore in [false, true] {
                println!("{consistency}: {victim} crashes at step {step}; restore: {is_restore}");
                let client = ledger.sim.client(0);
                let started = match is_restore {
                    true => client.volume("shop/data").start_restore(&RestoreOptions::new()).await,
                    false => {
                        client.volume("shop/data").start_backup(&VolumeBackupOptions::new()).await
                    }
                };
                let id = started.unwrap().id().to_string();
                ledger
                    .write_until(1, |ledger| {
                        ledger
                            .sim
                            .state(victim)
                            .transfer(&id)
                            .is_some_and(|t| t.step >= step || t.has_ended())
                    })
                    .await;
                ledger.sim.crash(victim).await;
                ledger.write_for(2_000).await;
                ledger.heal(victim).await;
                ledger.settle().await;
                let state = ledger.sim.state(0);
                let losses = std::mem::take(&mut ledger.losses);
                let ended = state.transfer(&id).unwrap();
                assert!(
                    ended.has_succeeded()
                        || ended.reason.as_ref().is_some_and(|reason| !reason.contains("damaged")),
                    "{ended:?}"
                );
                assert_eq!(
                    losses.len(),
                    usize::from(is_restore && ended.has_succeeded()),
                    "{ended:?}"
                );
                assert!(
                    losses.iter().all(|loss| *loss < ledger.last.1 - 7_000),
                    "it has started empty"
                );
            }
        }
    }
}
