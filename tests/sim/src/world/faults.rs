//! Begins faults, and plans the steps that continue and end them.

use std::time::Duration;

use jaco_engine::testing::{cluster::host_name, network::NetworkConditions};
use jaco_ingress::DnsProvider as _;
use jaco_model::model::{Availability, Health, ReplicaId};
use jaco_runtime::{
    RuntimeError,
    container::{DiskSpace, label},
};

use super::{Upheaval, World, fault_steps::FaultStep as Step};
use crate::{
    fault::{Fault, FaultKind as Kind, UNTIL_REPAIRED},
    feature::Feature,
    invariants::Checked,
    scenario::Deployment,
    site::{DNS_NAME, FLOATING_ADDRESS, Link, is_foreign},
};

/// The time between the failure of a daemon and the next start, as in the unit.
const RESTART_DELAY: Duration = Duration::from_secs(2);
/// The limits of the watchdog's timeout, as in `jacod`.
const WATCHDOG_TIMEOUTS: (Duration, Duration) = (Duration::from_secs(5), Duration::from_secs(60));
/// The time for which an operator waits for one step of planned work.
pub(super) const STEP_TIMEOUT: Duration = Duration::from_secs(150);
/// The number of times that a rival changes the DNS records, and the time between them.
const RIVAL_CHANGES: (u32, Duration) = (5, Duration::from_secs(30));

impl World {
    /// Begins a fault. It ends by itself while time passes.
    ///
    /// # Errors
    /// An invariant that is broken while planned work takes its time.
    pub async fn inject(&mut self, fault: Fault) -> Checked {
        self.note(format_args!("{fault:?}"));
        self.round.faults.push(fault);
        self.fault_count += 1;
        let state = self.newest_state();
        self.pairs.extend(Feature::list_used(&state).map(|feature| (feature, fault.kind.name())));

        // The fault may take all nodes that know of a change, or let replaced data expire.
        self.ledger.follow_cluster(&self.site);
        Box::pin(self.begin(fault)).await?;
        self.follow_hosts();
        self.tell_invariants();
        Ok(())
    }

    async fn begin(&mut self, Fault { kind, host, time }: Fault) -> Checked {
        let engine = self.site.cluster.host(host).engine().clone();
        let disk = self.site.cluster.host(host).disk().clone();
        match kind {
            Kind::KilledDaemon => self.kill_daemon(host, time).await,
            Kind::SilentHost => {
                self.site.cluster.crash(host).await;
                self.isolate(host, time);
                self.plan(time, Step::Start(host));
            }
            Kind::AllDaemonsKilled => {
                for host in self.site.hosts() {
                    self.kill_daemon(host, time).await;
                }
            }
            Kind::CrashLoop => {
                self.fail_daemon(host).await;
                let restarts = (1..).map(|count| RESTART_DELAY * count);
                for delay in restarts.take_while(|delay| *delay < time) {
                    self.plan(delay, Step::FailDaemon(host));
                }
                self.plan(time, Step::Start(host));
            }
            Kind::FrozenDaemon => self.freeze_daemon(host, time).await,
            Kind::StoppedDaemon => {
                self.site.cluster.stop(host).await;
                self.plan(time, Step::Start(host));
            }
            Kind::RestartedDaemon => {
                self.site.cluster.stop_for_restart(host).await;
                self.plan(time, Step::Start(host));
            }
            Kind::RollingRestart => self.restart_daemons().await?,

            Kind::PowerLoss => self.cut_power(|at| at == host, time).await,
            Kind::PowerLossOfOthers => self.cut_power(|at| at != host, time).await,
            Kind::PowerFailure => self.cut_power(|_| true, time).await,
            Kind::Shutdown => {
                self.site.shut_down(host).await;
                self.plan(time, Step::Start(host));
            }
            Kind::ClusterShutdown(first) => self.shut_down_cluster(first, host, time).await,

            Kind::Isolation => self.isolate(host, time),
            Kind::Unplugged => {
                self.isolate(host, time);
                self.site.outside.lan.set_cut_off([host]);
                self.plan(time, Step::PlugIn);
            }
            Kind::CrashInIsolation(share) => {
                self.isolate(host, time);
                self.plan(time.mul_f64(share), Step::FailDaemon(host));
                self.plan(time.mul_f64(share) + RESTART_DELAY, Step::Start(host));
            }
            Kind::HangInIsolation => {
                self.isolate(host, time);
                self.hang_engine(host, time);
            }
            Kind::Partition(side) => {
                let is_on_side = |host: usize| side >> host & 1 == 1;
                let mut links = self.site.list_links();
                links.retain(|(from, to)| is_on_side(*from) != is_on_side(*to));
                self.cut(links, time);
            }
            Kind::Split => self.cut(self.site.list_links(), time),
            Kind::OneWay(to) => self.cut(vec![(host, to)], time),
            Kind::UnreliableNetwork(delay, lost_permille) => {
                let delay = (Duration::ZERO, delay);
                self.site
                    .cluster
                    .network()
                    .set_conditions(NetworkConditions { delay, lost_permille });
                self.plan(time, Step::RestoreNetwork);
            }
            Kind::SlowLinks(delay) => self.slow_links(host, delay, time),
            Kind::Skew(milliseconds) => {
                self.site.set_skew(host, milliseconds);
                self.plan(UNTIL_REPAIRED, Step::CorrectClock(host));
            }

            Kind::SlowDisk(takes) => {
                disk.set_flush(takes / 8, takes);
                self.plan(time, Step::FastDisk(host));
            }
            Kind::FullDisk => {
                disk.set_full(true);
                self.plan(time, Step::EmptyDisk(host));
            }
            Kind::BrokenDisk => {
                disk.set_broken();
                self.plan(time, Step::RepairDisk(host));
            }
            Kind::Reinstall => self.reinstall(host).await,
            Kind::BadEngineDisk(fault) => {
                engine.set_disk_fault(Some(fault));
                self.plan(time, Step::RepairEngineDisk(host));
            }
            Kind::DestroyedDisk => self.destroy_disk(host).await,
            Kind::UnmountedDisk => self.unmount_disk(host, time).await,
            Kind::FullVolumeDisk => {
                engine
                    .set_volume_disk(DiskSpace { used_bytes: 99 << 30, available_bytes: 1 << 20 });
                self.plan(time, Step::EmptyVolumeDisk(host));
            }
            Kind::DeletedVolume(drawn, is_created_again) => {
                self.delete_volume(drawn, is_created_again).await?;
            }

            Kind::HungEngine => self.hang_engine(host, time),
            Kind::KilledEngine => {
                engine.disconnect();
                self.plan(time, Step::ReconnectEngine(host));
            }
            Kind::StoppedEngine => {
                engine.stop_engine();
                self.plan(time, Step::ReconnectEngine(host));
            }
            Kind::SlowEngine(op, takes) => {
                engine.delay(op, takes);
                self.plan(time, Step::RestoreEngineSpeed(host, op));
            }
            Kind::RefusedRequest(op) => {
                let message = "the engine has a bad day".to_owned();
                engine.fail_next(op, RuntimeError::Refused { status: 500, message });
            }
            Kind::FailedPull(takes) => {
                let image = "app:1".to_owned();
                let message = "the registry says 500".to_owned();
                let error = RuntimeError::PullFailed { image: image.clone(), message };
                engine.drop_image(&image).next_pull(&image, takes, Err(error));
            }

            Kind::Exit(drawn, _)
            | Kind::RemovedContainer(drawn)
            | Kind::FailedHealthCheck(drawn) => {
                self.strike_container(kind, drawn);
            }
            Kind::LostVolume(deployment, drawn) => self.lose_volume(deployment, drawn).await,

            Kind::Drain => {
                self.set_availability(host, Availability::Draining, false).await;
                self.plan(time, Step::Activate(host));
            }
            Kind::DrainAndPowerOff(share) => {
                self.set_availability(host, Availability::Draining, true).await;
                self.pass(time.mul_f64(share)).await?;
                // The operator activates the node before its host has booted.
                self.plan(time, Step::Activate(host));
                self.cut_power(|at| at == host, time).await;
            }
            Kind::LeaderTransfer => {
                let result = self.site.client().transfer_leader(None).await;
                self.accept(result);
            }
            Kind::RemovedNodeReturns => self.remove_and_return(host).await?,
            Kind::Restore => self.restore_cluster(host, self.site.back_up_cluster()).await?,
            Kind::OldRestore => self.restore_cluster(host, self.old_backup.clone()).await?,
            Kind::Leap(leap) => self.leap(leap).await,

            Kind::FailingForge(operation) => {
                self.site.outside.forge.set_failing(Some(operation));
                self.plan(time, Step::RepairForge);
            }
            Kind::RivalDns => self.overwrite_records().await?,
        }
        Ok(())
    }

    async fn kill_daemon(&mut self, host: usize, time: Duration) {
        self.site.cluster.crash(host).await;
        self.plan(time, Step::Start(host));
    }

    async fn freeze_daemon(&mut self, host: usize, mut time: Duration) {
        let Some(node) = self.site.cluster.node(host) else { return };
        let (shortest, longest) = WATCHDOG_TIMEOUTS;
        let fence_delay = node.watchdog().probe().await;
        let timeout = fence_delay.map_or(longest, |delay| delay.clamp(shortest, longest));
        if self.has_watchdog && time > timeout {
            self.plan(timeout, Step::FailDaemon(host));
            time = timeout + RESTART_DELAY;
        }

        self.site.cluster.set_frozen(host, true);
        self.site.outside.lan.set_frozen([host]);
        self.isolate(host, time);
        self.plan(time, Step::Thaw(host));
        self.plan(time, Step::Start(host));
    }

    async fn restart_daemons(&mut self) -> Checked {
        for host in self.site.hosts() {
            self.site.cluster.stop_for_restart(host).await;
            self.follow_hosts();
            self.pass(Duration::from_secs(1)).await?;
            self.start(host).await;
            self.follow_hosts();
            // A node that restarts stays ready, so only its report shows that it is back.
            let is_back = |world: &Self| {
                let state = world.site.state();
                let mut reports = state.edge().reports.values();
                world.site.is_whole() && reports.all(|report| report.departure.is_none())
            };
            self.wait_until(STEP_TIMEOUT, is_back).await?;
        }
        Ok(())
    }

    async fn cut_power(&mut self, selects: impl Fn(usize) -> bool, time: Duration) {
        for host in self.site.hosts().filter(|host| selects(*host)) {
            self.site.switch_off(host).await;
            self.plan(time, Step::Start(host));
        }
    }

    async fn shut_down_cluster(&mut self, first: usize, late: usize, time: Duration) {
        let count = self.site.hosts().len();
        for host in (0..count).map(|step| (first + step) % count) {
            self.site.shut_down(host).await;
        }

        for host in self.site.hosts().filter(|host| *host != late) {
            self.start(host).await;
        }
        self.plan(time, Step::Start(late));
    }

    fn isolate(&mut self, host: usize, time: Duration) {
        self.cut(self.site.list_links_of(host), time);
    }

    fn cut(&mut self, links: Vec<Link>, time: Duration) {
        self.site.cut_links(&links);
        self.plan(time, Step::Mend(links));
    }

    fn slow_links(&mut self, host: usize, delay: Duration, time: Duration) {
        let conditions = NetworkConditions { delay: (delay / 2, delay), lost_permille: 0 };
        for (from, to) in self.site.list_links_of(host) {
            let [from, to] = [from, to].map(host_name);
            self.site.cluster.network().set_conditions_between(
                from.as_str(),
                to.as_str(),
                conditions,
            );
        }
        self.plan(time, Step::RestoreLinks(host));
    }

    /// To keep all committed entries, only one node may lose its directory at a time, and a voter
    /// only if there are at least three.
    async fn reinstall(&mut self, host: usize) {
        let is_pending = self.reinstalled.is_some_and(|other| other != host);
        let is_safe = match (self.site.cluster.host(host).member(), &*self.voters) {
            (Some(id), [voters]) => !voters.contains(&id) || voters.len() >= 3,
            _ => false,
        };
        if !is_safe || is_pending {
            return self.note(format_args!("... which would lose too much"));
        }

        self.site.cluster.crash(host).await;
        self.site.cluster.wipe(host);
        self.commits[host] = 0;
        self.reinstalled = Some(host);
        self.start(host).await;
    }

    fn hang_engine(&mut self, host: usize, time: Duration) {
        self.site.cluster.host(host).set_engine_hangs(true);
        self.plan(time, Step::ResumeEngine(host));
    }

    /// Lets a fault strike one of the cluster's living containers.
    fn strike_container(&mut self, kind: Kind, drawn: u32) {
        let mut all = Vec::new();
        for (at, host) in self.site.cluster.hosts().iter().enumerate() {
            let mut containers = host.engine().containers();
            containers.retain(|container| container.status.is_alive() && !is_foreign(container));
            all.extend(containers.into_iter().map(|container| (at, container)));
        }
        let Some((at, container)) = all.get(drawn as usize % all.len().max(1)) else { return };

        let engine = self.site.cluster.host(*at).engine().clone();
        match kind {
            Kind::Exit(_, code) => engine.exit(&container.id, code),
            Kind::RemovedContainer(_) => engine.remove_behind(&container.id),
            _ => {
                self.plan(UNTIL_REPAIRED, Step::Cure(*at, container.id.clone()));
                engine.set_health(&container.id, Health::Unhealthy)
            }
        };
        let replica = container.labels.get(label::REPLICA);
        if let Some(id) = replica.and_then(|id| id.parse::<ReplicaId>().ok()) {
            let state = self.site.state();
            let rollout = state.deployment(&id.deployment).and_then(|row| row.rollout.as_ref());
            // A scenario judges its own rollouts.
            let is_judged = Deployment::exists(id.deployment.as_str());
            if !is_judged && rollout.is_some_and(|rollout| rollout.ended_at.is_none()) {
                self.round.upheavals.insert(Upheaval::DisturbedRollout);
            }
            self.round.struck.push(id);
        }
        if matches!(kind, Kind::Exit(_, 0)) {
            self.exited.push(container.name.clone());
        }
        self.note(format_args!("... of {}", container.name));
    }

    /// The cluster may refuse this, for example while a database cannot move.
    pub(super) async fn set_availability(
        &mut self,
        host: usize,
        to: Availability,
        is_forced: bool,
    ) {
        let result = self.site.client().set_availability(&host_name(host), to, is_forced).await;
        self.accept(result);
    }

    async fn remove_and_return(&mut self, host: usize) -> Checked {
        self.site.switch_off(host).await;
        self.follow_hosts();
        let name = host_name(host);
        let remove =
            async |world: &Self| world.site.client().remove_node(&name, true).await.is_ok();
        self.poll_until(STEP_TIMEOUT, remove).await?;
        self.wait_until(STEP_TIMEOUT, |world| !world.site.is_listed(host)).await?;

        self.start(host).await;
        Ok(())
    }

    async fn overwrite_records(&mut self) -> Checked {
        let name = DNS_NAME.parse().expect("the name is valid");
        let (count, interval) = RIVAL_CHANGES;
        for _ in 0..count {
            let addresses = [FLOATING_ADDRESS].into();
            self.site.outside.dns.set_addresses(&name, &addresses).await.expect("the zone exists");
            self.pass(interval).await?;
        }
        Ok(())
    }
}
