//! Plays the shop's containers and its clients, and so knows the truth.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex, MutexGuard},
    time::Duration,
};

use jaco_model::{
    model::{Health, ProblemSubject, ReplicaId, RequestOutcomes},
    sync::LockExt as _,
};
use jaco_runtime::{
    container::{Container, ContainerStatus, label},
    testing::FakeRuntime,
};
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use tokio::time::{Instant, sleep};
use tokio_util::task::AbortOnDropHandle;

use super::project::DEPLOYMENT;
use crate::{site::Traffic, world::World};

pub(super) const DOMAIN: &str = "shop.example";
/// The variable that tells the releases of `web` apart.
pub(super) const RELEASE: &str = "RELEASE";

const REQUEST_INTERVAL: Duration = Duration::from_millis(200);
/// The share of requests that even a good release fails.
const NORMAL_FAILURES: f64 = 0.02;
/// The number of requests in a row that must succeed to end an outage. A container in a crash loop
/// serves fewer.
const RECOVERY_REQUESTS: u32 = 10;

/// What goes wrong in the containers of a service.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Defect {
    /// They exit immediately.
    Crash,
    /// They exceed their memory limit.
    OutOfMemory,
    /// They fail their health checks and their requests.
    Unhealthy,
    /// They pass their health checks, and answer with 500.
    Errors,
}

/// The state of the world, which the cluster cannot read.
#[derive(Debug, Default)]
pub(super) struct Truth {
    /// The defects that all containers of a service have.
    pub(super) defects: BTreeMap<&'static str, Defect>,
    /// The defects of the releases of `web`.
    pub(super) bad_releases: BTreeMap<String, Defect>,
    /// The hosts and the ids of the containers that hang until they are replaced.
    pub(super) hung: BTreeSet<(usize, String)>,
    /// The hosts that clients and other hosts do not reach.
    unreachable: BTreeSet<usize>,
    /// True while the operator wants the shop to be stopped, which is no outage.
    pub(super) is_stopped: bool,
    /// The time since which most requests fail.
    pub(super) down_since: Option<Instant>,
    /// The number of the last requests that have all succeeded.
    successes: u32,
    /// The number of the last requests that have all failed.
    failures: u32,
    traffic: Traffic,
}

/// A running container of the shop.
pub(super) struct ShopContainer {
    pub(super) host: usize,
    pub(super) service: String,
    pub(super) release: Option<String>,
    pub(super) seen: Container,
}

/// The shop. It keeps running while the run waits for something else.
pub(super) struct Application {
    truth: Arc<Mutex<Truth>>,
    engines: Vec<FakeRuntime>,
    _player: AbortOnDropHandle<()>,
}

impl Application {
    pub(super) fn start(world: &mut World, mut rng: StdRng) -> Self {
        let traffic = Arc::clone(&world.site.outside.traffic);
        let truth = Arc::new(Mutex::new(Truth { traffic, ..Truth::default() }));
        let followed = Arc::clone(&truth);
        world.add_player(move |World { site, .. }| {
            followed.lock_anyway().unreachable =
                site.hosts().filter(|at| !site.is_reachable(*at)).collect();
        });

        let engines =
            Vec::from_iter(world.site.cluster.hosts().iter().map(|host| host.engine().clone()));
        let (shared, own_engines) = (Arc::clone(&truth), engines.clone());
        let player = tokio::spawn(async move {
            loop {
                shared.lock_anyway().play(&own_engines, &mut rng);
                sleep(REQUEST_INTERVAL).await;
            }
        });
        Self { truth, engines, _player: AbortOnDropHandle::new(player) }
    }

    pub(super) fn truth(&self) -> MutexGuard<'_, Truth> {
        self.truth.lock_anyway()
    }

    pub(super) fn list_containers(&self, service: &str) -> Vec<ShopContainer> {
        let mut containers = list_containers(&self.engines);
        containers.retain(|container| container.service == service);
        containers
    }
}

fn list_containers(engines: &[FakeRuntime]) -> Vec<ShopContainer> {
    let mut found = Vec::new();
    for (host, engine) in engines.iter().enumerate() {
        for seen in engine.containers() {
            let is_own = seen.labels.get(label::DEPLOYMENT).is_some_and(|name| name == DEPLOYMENT);
            if is_own && seen.status == ContainerStatus::Running {
                let service = seen.labels[label::SERVICE].clone();
                let release = engine.variable(&seen.id, RELEASE);
                found.push(ShopContainer { host, service, release, seen });
            }
        }
    }
    found
}

impl Truth {
    fn find_defect(&self, container: &ShopContainer) -> Option<Defect> {
        let of_release =
            container.release.as_ref().and_then(|release| self.bad_releases.get(release));
        let defect = self.defects.get(container.service.as_str()).or(of_release).copied();
        let is_hung = self.hung.contains(&(container.host, container.seen.id.clone()));
        defect.or(is_hung.then_some(Defect::Unhealthy))
    }

    fn play(&mut self, engines: &[FakeRuntime], rng: &mut StdRng) {
        let mut containers = list_containers(engines);
        for container in &containers {
            self.play_container(container, &engines[container.host]);
        }

        containers.retain(|container| !self.unreachable.contains(&container.host));
        let hosts = Vec::from_iter((0..engines.len()).filter(|at| !self.unreachable.contains(at)));
        let ingress = hosts.choose(rng);
        let is_served =
            ingress.is_some_and(|ingress| self.send_request(*ingress, &containers, rng));

        (self.successes, self.failures) =
            if is_served { (self.successes + 1, 0) } else { (0, self.failures + 1) };
        if self.successes >= RECOVERY_REQUESTS || self.is_stopped {
            self.down_since = None;
        } else if self.failures >= RECOVERY_REQUESTS {
            self.down_since.get_or_insert_with(Instant::now);
        }
    }

    fn play_container(&self, container: &ShopContainer, engine: &FakeRuntime) {
        let Container { id, health, .. } = &container.seen;
        match (self.find_defect(container), health) {
            (Some(Defect::Crash), _) => engine.write_line(id, "PANIC: no config").exit(id, 1),
            (Some(Defect::OutOfMemory), _) => engine.out_of_memory(id),
            (Some(Defect::Unhealthy), Health::Starting | Health::Healthy) => {
                engine.set_health(id, Health::Unhealthy)
            }
            (None | Some(Defect::Errors), Health::Unhealthy) => {
                engine.set_health(id, Health::Healthy)
            }
            // The engine no longer runs a check whose result has been set, even after a restart.
            (_, Health::None) if container.service == "web" => {
                engine.set_health(id, Health::Healthy)
            }
            _ => engine,
        };
    }

    /// Sends a request through the ingress of a host, and returns whether it was served.
    fn send_request(
        &mut self,
        ingress: usize,
        reachable: &[ShopContainer],
        rng: &mut StdRng,
    ) -> bool {
        let works = |container: &ShopContainer| self.find_defect(container).is_none();
        let has_database =
            reachable.iter().any(|container| container.service == "db" && works(container));

        // Like the real ingress, it takes an unhealthy replica as its last resort.
        let list_web = |health| {
            let is_wanted = |container: &&ShopContainer| {
                container.service == "web" && container.seen.health == health
            };
            Vec::from_iter(reachable.iter().filter(is_wanted))
        };
        let mut candidates = list_web(Health::Healthy);
        if candidates.is_empty() {
            candidates = list_web(Health::Unhealthy);
        }
        let chosen = candidates.choose(rng).copied();
        let is_served =
            chosen.is_some_and(works) && has_database && !rng.random_bool(NORMAL_FAILURES);

        let outcomes =
            RequestOutcomes { served: is_served.into(), errors: (!is_served).into(), timeouts: 0 };
        let mut traffic = self.traffic.lock_anyway();
        let counted = traffic.entry(ingress).or_default();
        counted.entrances.push((ProblemSubject::from_route(DOMAIN, "/"), outcomes));
        if let Some(chosen) = chosen {
            let replica: ReplicaId =
                chosen.seen.labels[label::REPLICA].parse().expect("JACO has set it");
            counted.replicas.push((replica, outcomes));
        }
        is_served
    }
}
