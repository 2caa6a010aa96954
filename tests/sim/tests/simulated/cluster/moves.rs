//! Injects each fault into each phase of a move, while a container keeps writing real files.

use std::{collections::BTreeSet, fs, path::Path, time::Duration};

use jaco_client::{Apply, MoveOptions};
use jaco_engine::testing::cluster::host_name;
use jaco_model::model::TransferPhase;
use jaco_runtime::{container::RuntimeError, testing::Op};
use jaco_sim::{run::scratch, site::Streams};
use tokio::time::{Instant, sleep};

use super::support::Sim;

pub(super) const HOSTS: usize = 3;

#[derive(Debug, Clone, Copy, PartialEq)]
enum MoveFault {
    CrashSource,
    CrashTarget,
    CrashLeader,
    CutSource,
    CutTarget,
    FillTarget,
}

/// The number that the service has last acknowledged, and that it must find on any host.
struct Counter<'a>(&'a Path, u64);

impl Counter<'_> {
    /// Lets the running container write, and returns its host.
    fn write(&mut self, sim: &Sim) -> Option<usize> {
        assert!((0..HOSTS).map(|at| sim.running_on(at)).sum::<usize>() <= 1, "it runs twice");
        let host = (0..HOSTS).find(|at| sim.running_on(*at) > 0)?;
        let file = self.0.join(format!("{host}/jaco_shop_data/counter"));
        assert_eq!(fs::read_to_string(&file).unwrap_or("0".to_owned()), self.1.to_string());
        self.1 += 1;
        fs::write(file, self.1.to_string()).unwrap();
        Some(host)
    }

    async fn write_until(
        &mut self,
        sim: &Sim,
        interval_ms: u64,
        is_done: impl Fn(Option<usize>) -> bool,
    ) {
        let began = Instant::now();
        while !is_done(self.write(sim)) {
            assert!(
                began.elapsed() < Duration::from_secs(200),
                "{:#?}",
                Vec::from_iter(sim.state(0).transfers())
            );
            sleep(Duration::from_millis(interval_ms)).await;
        }
    }
}

/// Starts a cluster with a service whose volume has these options.
pub(super) async fn start(streams: &Streams, volumes: &Path, options: &str) -> Sim {
    let sim = Sim::with(HOSTS, |mut cluster| {
        for at in 0..HOSTS {
            cluster.add_host();
            cluster.set_peers(at, streams.peers_of(&host_name(at)));
            // Each phase then takes some time.
            cluster
                .host(at)
                .engine()
                .keep_volumes_in(&volumes.join(at.to_string()))
                .delay(Op::CreateVolume, Duration::from_millis(20));
        }
        cluster
    })
    .await;
    streams.update(sim.hosts(), BTreeSet::new());
    let compose =
        "services: {db: {image: 'app:1', volumes: ['data:/db']}}\nvolumes: {data: {}}".to_owned();
    sim.client(0)
        .apply(Apply {
            jaco: format!("deployment: shop\nvolumes: {{data: {{{options}}}}}"),
            compose,
            ..Apply::default()
        })
        .await
        .unwrap();
    sim.until("the service", |sim| {
        sim.state(0).replicas().any(|replica| replica.is_running()).then_some(())
    })
    .await;
    sim
}

async fn disturb_move(fault: MoveFault, step: u32, outage: Duration) {
    let streams = Streams::default();
    let volumes = scratch();
    let mut sim = start(&streams, volumes.path(), "").await;
    let mut counter = Counter(volumes.path(), 0);
    let source = counter.write(&sim).unwrap();
    let target = (source + 1) % HOSTS;
    let leader = sim.leader().unwrap();
    let id = sim
        .client(leader)
        .volume("shop/data")
        .start_move(&MoveOptions::new().with_target_node(host_name(target)))
        .await
        .unwrap()
        .id()
        .to_string();
    counter
        .write_until(&sim, 1, |_| sim.state(leader).transfer(&id).is_some_and(|t| t.step >= step))
        .await;
    println!("{fault:?} for {outage:?} while {}", sim.state(leader).transfer(&id).unwrap().phase);

    let victim = match fault {
        MoveFault::CrashSource | MoveFault::CutSource => source,
        MoveFault::CrashLeader => leader,
        _ => target,
    };
    let mut cut = BTreeSet::new();
    let began = Instant::now();
    match fault {
        MoveFault::CutSource | MoveFault::CutTarget => {
            sim.network().isolate(host_name(victim).as_str());
            cut.extend((0..HOSTS).map(|other| (host_name(victim), host_name(other))));
        }
        MoveFault::FillTarget => {
            sim.host(victim).disk().set_full(true);
            sim.host(victim).engine().fail_next(
                Op::CreateVolume,
                RuntimeError::Refused {
                    status: 500,
                    message: "no space left on device".to_owned(),
                },
            );
        }
        _ => sim.crash(victim).await,
    }
    streams.update(sim.hosts(), cut);
    counter.write_until(&sim, 20, |_| began.elapsed() > outage).await;
    sim.network().heal();
    sim.host(victim).disk().set_full(false);
    if !sim.host(victim).is_alive() {
        sim.start(victim).await.unwrap();
    }
    streams.update(sim.hosts(), BTreeSet::new());
    counter
        .write_until(&sim, 20, |host| {
            match sim.state(leader).transfer(&id).map(|transfer| transfer.phase) {
                Some(TransferPhase::Done) => host == Some(target),
                // Stopped services do not wait long for the target.
                Some(TransferPhase::Failed) => {
                    host == Some(source) && outage > Duration::from_secs(30)
                }
                _ => false,
            }
        })
        .await;
}

#[tokio::test(start_paused = true)]
async fn a_service_ends_up_on_one_node_with_all_its_data() {
    use MoveFault::*;
    for fault in [CrashSource, CrashTarget, CrashLeader, CutSource, CutTarget, FillTarget] {
        for (step, seconds) in (0..5).flat_map(|step| [(step, 2), (step, 45)]) {
            Box::pin(disturb_move(fault, step, Duration::from_secs(seconds))).await;
        }
    }
}
