//! Runs the hosts of a ledger's run: their power, their disks, their clocks and their membership.

use std::{
    collections::BTreeSet,
    fs,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use jaco_client::Client;
use jaco_engine::{
    node::MountTable,
    testing::{
        Cluster, Host,
        cluster::{EPOCH, host_name},
    },
};
use jaco_model::model::{COPIES_VOLUME_PREFIX, NodeName, NodeStatus, Timestamp, VolumeCopy};
use jaco_raft::raft::voters::voters_of;
use jaco_runtime::ContainerRuntime as _;
use jaco_state::state::State;
use tokio::time::{Instant, sleep_until};

use crate::{
    Report,
    invariants::Violation,
    trace::Trace,
    upgrade::{Upgrade, UpgradePlan, list_outdated},
    world::{restore::ClusterBackup, streams::Streams},
};

/// The time within which a cluster without faults must have finished its upgrade.
const UPGRADE_TIMEOUT: Duration = Duration::from_mins(1);
const POLL_INTERVAL: Duration = Duration::from_millis(250);

/// The hosts, with real directories for their volumes.
pub struct Site {
    /// Their nodes.
    pub cluster: Cluster,
    streams: Streams,
    upgrade: Upgrade,
    volumes: PathBuf,
    /// A directory on a file server, which all hosts mount.
    share: PathBuf,
    began: Instant,
    /// The time by which all clocks were set forward.
    skipped: Duration,
    /// The hosts that have lost their disks, and can only return as new nodes.
    blank: BTreeSet<usize>,
    /// The hosts that reach no other.
    isolated: BTreeSet<usize>,
}

impl Site {
    /// Starts a cluster of three hosts, or of four for every fourth seed.
    pub async fn start(root: &Path, seed: u64, upgrade: UpgradePlan) -> Self {
        Self::start_with(root, seed, upgrade, |_, _| ()).await
    }

    /// Works like [`Self::start`], and lets `prepare` change each host before its node starts.
    pub async fn start_with(
        root: &Path,
        seed: u64,
        upgrade: UpgradePlan,
        prepare: impl Fn(&mut Cluster, usize),
    ) -> Self {
        let began = Instant::now();
        let hosts = if seed.is_multiple_of(4) { 4 } else { 3 };
        let streams = Streams::default();
        let volumes = root.join("volumes");
        let share = root.canonicalize().expect("the root exists").join("share");
        let mount = format!("1 0 0:1 / {} rw - nfs4 nas:/backups rw", share.display());

        let mut cluster = Cluster::new(root, seed);
        for at in 0..hosts {
            cluster.add_host();
            cluster.set_peers(at, streams.peers_of(&host_name(at)));
            cluster.set_mounts(at, MountTable::from_mountinfo(&mount));
            cluster.host(at).engine().keep_volumes_in(&volumes.join(at.to_string()));
            prepare(&mut cluster, at);
        }
        let upgrade = Upgrade::begin(upgrade, &mut cluster, hosts);
        let cluster = cluster.with_members(hosts).await;

        let skipped = Duration::ZERO;
        let blank = BTreeSet::new();
        let isolated = BTreeSet::new();
        let site =
            Self { cluster, streams, upgrade, volumes, share, began, skipped, blank, isolated };
        site.connect();
        site
    }

    /// Ends a run with this result. Unless it has failed, the cluster must finish its upgrade.
    pub(crate) async fn conclude(
        &self,
        mut result: Result<(), Violation>,
        mut trace: Trace,
    ) -> Report {
        if result.is_ok() {
            result = self.finish_upgrade().await;
        }

        let ended = self.elapsed();
        trace.note(ended, format_args!("{}", self.upgrade));
        if let Err(Violation { invariant, what }) = &result {
            trace.note(ended, format_args!("BROKEN {invariant}: {what}"));
        }
        let entries = self.state().index();
        Report { violation: result.err(), ended, converged: Duration::ZERO, entries, trace }
    }

    async fn finish_upgrade(&self) -> Result<(), Violation> {
        self.upgrade.hurry();
        let deadline = Instant::now() + UPGRADE_TIMEOUT;
        loop {
            let outdated = list_outdated(&self.state());
            if outdated.is_empty() {
                // This records the end of the last hold.
                self.upgrade.advance(&self.cluster);
                return Ok(());
            }
            if Instant::now() >= deadline {
                let invariant = "the cluster reaches the current version";
                return Err(Violation { invariant, what: outdated.join("; ") });
            }
            self.pass(POLL_INTERVAL).await;
        }
    }

    /// Lets time pass, with the streams of the current members, and ends the holds that become due.
    pub async fn pass(&self, time: Duration) {
        self.connect();
        let until = Instant::now() + time;
        loop {
            self.upgrade.advance(&self.cluster);
            match self.upgrade.find_next_request().filter(|at| *at < until) {
                Some(at) => sleep_until(at).await,
                None => return sleep_until(until).await,
            }
        }
    }

    /// Connects the streams of the current members.
    pub fn connect(&self) {
        let pairs = self.isolated.iter().flat_map(|at| self.hosts().map(move |other| (*at, other)));
        let cut = pairs.filter(|(a, b)| a != b).flat_map(|(a, b)| [(a, b), (b, a)]);
        self.streams
            .update(self.cluster.hosts(), cut.map(|(a, b)| (host_name(a), host_name(b))).collect());
    }

    /// Cuts a host off from the others, or connects it again.
    pub fn set_isolated(&mut self, at: usize, is_isolated: bool) {
        if is_isolated {
            self.isolated.insert(at);
            self.cluster.network().isolate(host_name(at).as_str());
        } else {
            self.isolated.remove(&at);
            self.cluster.network().reconnect(host_name(at).as_str());
        }
        self.connect();
    }

    pub(super) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the time on the clocks of the hosts.
    pub fn now(&self) -> Timestamp {
        EPOCH.after(self.elapsed() + self.skipped)
    }

    pub(super) fn skipped(&self) -> Duration {
        self.skipped
    }

    /// Sets all clocks forward, which is much faster than to simulate the time.
    pub fn skip(&mut self, time: Duration) {
        self.skipped += time;
        let milliseconds = i64::try_from(self.skipped.as_millis()).expect("it is some weeks");
        for host in self.cluster.hosts() {
            host.set_clock_ahead(milliseconds);
        }
    }

    /// Returns the numbers of the hosts.
    pub fn hosts(&self) -> std::ops::Range<usize> {
        0..self.cluster.hosts().len()
    }

    /// Returns the number of the host of a node.
    pub fn find_host(&self, node: &NodeName) -> usize {
        self.hosts().find(|at| host_name(*at) == *node).expect("nodes are named after their hosts")
    }

    /// Returns the newest state that any node has.
    pub fn state(&self) -> Arc<State> {
        let states = self.cluster.hosts().iter().filter_map(Host::state);
        states.max_by_key(|state| state.index()).unwrap_or_default()
    }

    /// Returns whether a host runs a node that the cluster has as a member.
    pub fn is_up(&self, at: usize) -> bool {
        self.cluster.host(at).member().is_some_and(|id| self.state().node(id).is_some())
    }

    /// Returns whether the cluster has a node of a host, even if it is down.
    pub fn is_listed(&self, at: usize) -> bool {
        self.state().node_named(&host_name(at)).is_some()
    }

    pub(super) fn is_blank(&self, at: usize) -> bool {
        self.blank.contains(&at)
    }

    /// Returns whether all nodes are ready, and the right number of them votes.
    pub fn is_whole(&self) -> bool {
        let state = self.state();
        let leader = self.cluster.leader().and_then(|at| self.cluster.host(at).status());
        let voters = leader.map(|status| status.voters().count());

        self.hosts().all(|at| self.is_up(at) == self.is_listed(at))
            && state.nodes().all(|node| node.status == NodeStatus::Ready)
            && voters == Some(voters_of(state.nodes().count()))
    }

    /// Returns a client of the leader, or else of any member.
    pub fn client(&self) -> Client {
        let leader = self.cluster.leader().filter(|at| self.is_up(*at));
        let member = leader.or_else(|| self.hosts().find(|at| self.is_up(*at)));
        self.cluster.client(member.expect("the operator keeps a quorum"))
    }

    /// Returns the directory with the volumes of all hosts.
    pub(super) fn locate_all(&self) -> &Path {
        &self.volumes
    }

    /// Returns the directory on the file server, which outlives all hosts.
    pub fn locate_share(&self) -> &str {
        self.share.to_str().expect("the scratch directory is UTF-8")
    }

    /// Returns the directory with the volumes of a host.
    pub fn locate_host(&self, at: usize) -> PathBuf {
        self.volumes.join(at.to_string())
    }

    pub(super) fn locate_volume(&self, node: &NodeName, name: &str) -> PathBuf {
        self.locate_host(self.find_host(node)).join(name)
    }

    /// Returns the directory with the volumes in a copy.
    pub fn locate_copy(&self, node: &NodeName, id: &str) -> PathBuf {
        let state = self.state();
        let cluster = state.cluster().expect("the operator keeps a quorum").id;
        self.locate_volume(node, &format!("{COPIES_VOLUME_PREFIX}{cluster}")).join(id).join("data")
    }

    pub(super) fn locate_in_copy(&self, copy: &VolumeCopy, name: &str) -> PathBuf {
        self.locate_copy(&copy.node, &copy.id).join(name)
    }

    /// Cuts the power of a host, which ends its node and its containers.
    pub async fn switch_off(&mut self, at: usize) {
        self.cluster.crash(at).await;
        self.cluster.host(at).engine().stop_engine().reconnect();
        self.connect();
    }

    /// Starts the node of a host again.
    pub async fn switch_on(&mut self, at: usize) {
        self.cluster.start(at).await.expect("a node starts on its own disk");
        self.connect();
    }

    /// Deletes everything on a host that is switched off.
    pub async fn destroy_disk(&mut self, at: usize) {
        let host = self.cluster.host(at);
        let engine = host.engine();
        for container in engine.containers() {
            engine.remove_behind(&container.id);
        }
        for volume in engine.volume_names() {
            engine.remove_volume(&volume).await.expect("no container is left");
        }

        // The host may never have stored a backup.
        let _ = fs::remove_dir_all(format!("{}-backups", host.data_dir().display()));
        self.cluster.wipe(at);
        self.blank.insert(at);
    }

    /// Joins a host as a new node. It keeps its volumes and its backups.
    pub async fn join(&mut self, at: usize) -> Result<(), jaco_client::Error> {
        self.switch_off(at).await;
        self.cluster.wipe(at);
        let token = self.client().issue_join_token(None).await?;

        self.switch_on(at).await;
        self.cluster.client(at).join(&token.peer, &token.token).await?;
        self.blank.remove(&at);
        self.connect();
        Ok(())
    }

    /// Backs up the leader's state, if it can do that now.
    pub fn back_up_cluster(&self) -> Option<ClusterBackup> {
        let leader = self.cluster.host(self.cluster.leader()?);
        ClusterBackup::write(leader, self.now()).expect("a backup can be written")
    }

    /// Switches all hosts off, and restores the cluster on one of them.
    pub async fn restore_cluster(&mut self, at: usize, backup: ClusterBackup) {
        for host in self.hosts() {
            self.switch_off(host).await;
            self.cluster.wipe(host);
            self.blank.insert(host);
        }

        backup.stage(self.cluster.host(at), self.now()).expect("a backup can be restored");
        self.blank.remove(&at);
        self.switch_on(at).await;
    }
}
