//! Runs the hosts: their power, their network, their disks, their clocks and their membership.
//!
//! It neither chooses nor checks anything. The [world](crate::world) and scripted tests do that.

mod backup;
mod breakable;
mod inventory;
mod plan;
mod streams;
mod surroundings;
mod unmounted;

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    ops::Range,
    os::unix::fs::symlink,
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
        network::NetworkConditions,
    },
};
use jaco_model::model::{
    COPIES_VOLUME_PREFIX, Node, NodeName, NodeStatus, Timestamp, VolumeCopy,
    transferred_volume_name,
};
use jaco_raft::raft::voters::voters_of;
use jaco_runtime::{
    ContainerRuntime as _,
    container::{Container, EngineVolume, label},
};
use jaco_state::state::State;
use tokio::time::Instant;

pub(crate) use self::surroundings::Traffic;
pub use self::{
    backup::ClusterBackup,
    plan::{SitePlan, VolumeSupport},
    streams::Streams,
    surroundings::{DNS_NAME, FLOATING_ADDRESS, Surroundings, public_address},
};
use crate::{run::scratch, upgrade::Upgrade};

/// The label of containers that belong to another cluster.
pub(crate) const FOREIGN_CLUSTER: &str = "00000000-0000-0000-0000-0000000000ff";

/// The name of a link to the directory with the volumes of all hosts.
const HOSTS_LINK: &str = "hosts";

/// The direction from one host to another.
pub(crate) type Link = (usize, usize);

/// The hosts.
pub struct Site {
    /// Their nodes.
    pub cluster: Cluster,
    /// The systems outside the cluster.
    pub outside: Surroundings,
    pub(crate) plan: SitePlan,
    pub(crate) upgrade: Upgrade,
    streams: Streams,
    volumes: PathBuf,
    /// A directory on a file server, which all hosts mount.
    share: PathBuf,
    began: Instant,
    /// The times that the clocks have skipped.
    leaps: Vec<Range<Timestamp>>,
    /// The hosts that have lost their disks, and can only return as new nodes.
    blank: BTreeSet<usize>,
    /// The hosts that have booted without the disk of their data, with the volumes on it.
    unmounted: BTreeMap<usize, Vec<EngineVolume>>,
    /// The hosts without power.
    off: BTreeSet<usize>,
    /// The links that lose all messages, once for each cause.
    cut: Vec<Link>,
    /// The largest error that a clock has had.
    largest_skew: Duration,
    _directories: [tempfile::TempDir; 2],
}

/// Returns whether a container belongs to another cluster, or to none.
pub(crate) fn is_foreign(container: &Container) -> bool {
    container.labels.get(label::CLUSTER).is_none_or(|cluster| cluster == FOREIGN_CLUSTER)
}

/// Returns whether a node is at work. The status of a witness never says so.
pub(crate) fn is_ready(state: &State, node: &Node) -> bool {
    node.status == NodeStatus::Ready
        || (state.is_witness(node.id) && node.condition.holds_replicas())
}

impl Site {
    /// Starts the first members of a plan.
    pub async fn start(plan: SitePlan) -> Self {
        Box::pin(Self::start_with(plan, |cluster| cluster)).await
    }

    /// Works like [`Self::start`], and lets `prepare` change the hosts before any node starts.
    pub(crate) async fn start_with(
        plan: SitePlan,
        prepare: impl FnOnce(Cluster) -> Cluster,
    ) -> Self {
        let began = Instant::now();
        let directory = scratch();
        let root = directory.path().canonicalize().expect("the directory exists");
        let volumes = root.join("volumes");
        // Nodes refuse a target that is in memory.
        let file_server = tempfile::tempdir().expect("a temporary directory can be made");
        let share = file_server.path().canonicalize().expect("the directory exists").join("share");
        // Nodes take no path below `/dev` for data, so operators reach their projects through a link.
        fs::create_dir(&volumes).expect("the scratch directory has room");
        symlink(&volumes, share.with_file_name(HOSTS_LINK)).expect("the directory is writable");
        let mount = format!("1 0 0:1 / {} rw - nfs4 nas:/backups rw", share.display());
        let streams = Streams::default();
        let outside = Surroundings::new();

        let mut cluster = Cluster::new(&root, plan.seed).timing(plan.timing.clone());
        cluster.network().set_conditions(NetworkConditions { delay: plan.delay, lost_permille: 0 });
        for at in 0..plan.hosts {
            cluster.add_host();
            outside.connect(&mut cluster, at, &plan);
            if plan.volumes != VolumeSupport::Names {
                cluster.set_peers(at, streams.peers_of(&host_name(at)));
            }
            if plan.volumes == VolumeSupport::Files {
                cluster.set_mounts(at, MountTable::from_mountinfo(&mount));
                cluster.host(at).engine().keep_volumes_in(&volumes.join(at.to_string()));
            }
        }
        let mut cluster = prepare(cluster);
        let upgrade = Upgrade::begin(plan.upgrade, &mut cluster, plan.members);
        let cluster = cluster.with_members(plan.members).await;

        let site = Self {
            cluster,
            outside,
            plan,
            upgrade,
            streams,
            volumes,
            share,
            began,
            leaps: Vec::new(),
            blank: BTreeSet::new(),
            unmounted: BTreeMap::new(),
            off: BTreeSet::new(),
            cut: Vec::new(),
            largest_skew: Duration::ZERO,
            _directories: [directory, file_server],
        };
        site.connect();
        site
    }

    /// Connects the streams of the current members.
    pub fn connect(&self) {
        if self.plan.volumes != VolumeSupport::Names {
            let cut = self.cut.iter().map(|(from, to)| (host_name(*from), host_name(*to)));
            self.streams.update(self.cluster.hosts(), cut.collect());
        }
    }

    /// Lists all links between the hosts.
    pub(crate) fn list_links(&self) -> Vec<Link> {
        let pairs = self.hosts().flat_map(|from| self.hosts().map(move |to| (from, to)));
        pairs.filter(|(from, to)| from != to).collect()
    }

    /// Lists the links from and to a host.
    pub(crate) fn list_links_of(&self, at: usize) -> Vec<Link> {
        let mut links = self.list_links();
        links.retain(|(from, to)| *from == at || *to == at);
        links
    }

    /// Lets links lose all messages.
    pub(crate) fn cut_links(&mut self, links: &[Link]) {
        for (from, to) in links {
            self.cluster.network().cut_one_way(host_name(*from).as_str(), host_name(*to).as_str());
        }
        self.cut.extend(links);
        self.connect();
    }

    /// Undoes a call of [`Self::cut_links`].
    pub(crate) fn mend_links(&mut self, links: &[Link]) {
        for link @ (from, to) in links {
            self.cluster.network().mend_one_way(host_name(*from).as_str(), host_name(*to).as_str());
            if let Some(at) = self.cut.iter().position(|cut| cut == link) {
                self.cut.swap_remove(at);
            }
        }
        self.connect();
    }

    /// Cuts a host off from the others, or connects it again.
    pub fn set_isolated(&mut self, at: usize, is_isolated: bool) {
        let links = self.list_links_of(at);
        if is_isolated { self.cut_links(&links) } else { self.mend_links(&links) }
    }

    /// Returns whether a host has power, and a link to any other.
    pub(crate) fn is_reachable(&self, at: usize) -> bool {
        !self.off.contains(&at)
            && self.list_links_of(at).iter().any(|link| !self.cut.contains(link))
    }

    /// Returns the simulated time since the start.
    pub(crate) fn elapsed(&self) -> Duration {
        self.began.elapsed()
    }

    /// Returns the time on a correct clock.
    pub fn now(&self) -> Timestamp {
        EPOCH.after(self.elapsed() + self.skipped())
    }

    pub(crate) fn skipped(&self) -> Duration {
        self.leaps.iter().map(|leap| leap.end.since(leap.start)).sum()
    }

    /// Sets all clocks forward, which is much faster than to simulate the time.
    pub fn skip(&mut self, time: Duration) {
        let now = self.now();
        self.leaps.push(now..now.after(time));
        for at in self.hosts() {
            self.set_skew(at, 0);
        }
    }

    /// Returns what a correct clock showed at an instant. A node dates an event by its age, which
    /// leads to a skipped time if the clocks have leapt since.
    pub(crate) fn undo_leaps(&self, mut time: Timestamp) -> Timestamp {
        for leap in self.leaps.iter().rev() {
            if leap.contains(&time) {
                time = Timestamp(time.0 - (leap.end.0 - leap.start.0));
            }
        }
        time
    }

    /// Returns the most by which a time in the cluster's records may be wrong.
    pub(crate) fn largest_skew(&self) -> Duration {
        self.largest_skew
    }

    /// Returns the latest time that any host's clock may have shown so far.
    pub(crate) fn latest_time(&self) -> Timestamp {
        self.now().after(self.largest_skew)
    }

    /// Sets the error of a host's clock.
    pub(crate) fn set_skew(&mut self, at: usize, milliseconds: i64) {
        self.largest_skew =
            self.largest_skew.max(Duration::from_millis(milliseconds.unsigned_abs()));
        let skipped = i64::try_from(self.skipped().as_millis()).expect("it is some weeks");
        self.cluster.host(at).set_clock_ahead(skipped + milliseconds);
    }

    /// Returns the numbers of the hosts.
    pub fn hosts(&self) -> Range<usize> {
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

    pub(crate) fn is_witness(&self, at: usize) -> bool {
        let state = self.state();
        state.node_named(&host_name(at)).is_some_and(|node| state.is_witness(node.id))
    }

    pub(crate) fn is_blank(&self, at: usize) -> bool {
        self.blank.contains(&at)
    }

    /// Notes which blank hosts have joined again.
    pub(crate) fn note_joins(&mut self) {
        self.blank.retain(|at| self.cluster.host(*at).member().is_none());
    }

    /// Returns whether all nodes are ready, and the right number of them votes.
    pub fn is_whole(&self) -> bool {
        let state = self.state();
        let leader = self.cluster.leader().and_then(|at| self.cluster.host(at).status());
        let voters = leader.map(|status| status.voters().count());

        self.hosts().all(|at| self.is_up(at) == self.is_listed(at))
            && state.nodes().all(|node| is_ready(&state, node))
            && voters == Some(voters_of(state.nodes().count()))
    }

    /// Returns a client of the leader, or else of any member.
    pub fn client(&self) -> Client {
        let leader = self.cluster.leader().filter(|at| self.is_up(*at));
        let member = leader.or_else(|| self.hosts().find(|at| self.is_up(*at)));
        self.cluster.client(member.expect("the operator keeps a quorum"))
    }

    /// Returns the directory with the volumes of all hosts.
    pub(crate) fn locate_all(&self) -> &Path {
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

    /// Returns the directory of a host in which an operator keeps a project.
    pub fn locate_project(&self, at: usize, project: &str) -> PathBuf {
        let host = self.share.with_file_name(HOSTS_LINK).join(at.to_string());
        host.join(unmounted::PROJECTS).join(project)
    }

    /// Returns the directory with the files of a volume, which may be a directory of the host.
    pub(crate) fn locate_volume(&self, node: &NodeName, name: &str) -> PathBuf {
        let state = self.state();
        let record =
            state.node_named(node).and_then(|row| state.volume_record(&name.into(), row.id));
        let location = record.map_or(name.to_owned(), |record| record.location());
        self.locate_host(self.find_host(node)).join(location)
    }

    /// Returns the directory with the volumes in a copy.
    pub fn locate_copy(&self, node: &NodeName, id: &str) -> PathBuf {
        let state = self.state();
        let cluster = state.cluster().expect("the operator keeps a quorum").id;
        self.locate_volume(node, &format!("{COPIES_VOLUME_PREFIX}{cluster}")).join(id).join("data")
    }

    pub(crate) fn locate_in_copy(&self, copy: &VolumeCopy, name: &str) -> PathBuf {
        self.locate_copy(&copy.node, &copy.id).join(transferred_volume_name(name))
    }

    /// Cuts the power of a host, which ends its node and its containers.
    pub async fn switch_off(&mut self, at: usize) {
        self.cluster.crash(at).await;
        self.cluster.host(at).engine().stop_engine().reconnect();
        self.note_power_loss(at);
    }

    /// Shuts a host down in good order.
    pub(crate) async fn shut_down(&mut self, at: usize) {
        self.cluster.shut_down_host(at).await;
        self.note_power_loss(at);
    }

    fn note_power_loss(&mut self, at: usize) {
        self.off.insert(at);
        self.outside.lan.switch_off(at);
        self.connect();
    }

    /// Starts the node of a host again.
    pub async fn switch_on(&mut self, at: usize) {
        self.cluster.start(at).await.expect("a node starts on its own disk");
        self.off.remove(&at);
        self.connect();
    }

    /// Deletes everything of the cluster on a host that is switched off.
    pub async fn destroy_disk(&mut self, at: usize) {
        self.mount_disk(at).await;
        let host = self.cluster.host(at);
        let engine = host.engine();
        for container in engine.containers().iter().filter(|container| !is_foreign(container)) {
            engine.remove_behind(&container.id);
        }
        for volume in engine.volume_names() {
            engine.remove_volume(&volume).await.expect("no container is left");
        }

        // The host may never have stored a project or a backup.
        let _ = fs::remove_dir_all(self.locate_host(at).join(unmounted::PROJECTS));
        let _ = fs::remove_dir_all(format!("{}-backups", host.data_dir().display()));
        self.cluster.wipe(at);
        self.blank.insert(at);
    }

    /// Joins a host as a new node. It keeps its volumes and its backups.
    pub async fn join(&mut self, at: usize) -> Result<(), jaco_client::Error> {
        self.join_as(at, false).await
    }

    /// Works like [`Self::join`], for a server or a witness.
    pub async fn join_as(&mut self, at: usize, is_witness: bool) -> Result<(), jaco_client::Error> {
        self.switch_off(at).await;
        self.cluster.wipe(at);
        let token = if is_witness {
            self.client().issue_witness_token(None).await?
        } else {
            self.client().issue_join_token(None).await?
        };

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

        self.stage_restore(at, backup);
        self.switch_on(at).await;
    }

    /// Lets the next node on a wiped host start the cluster of a backup.
    pub(crate) fn stage_restore(&mut self, at: usize, backup: ClusterBackup) {
        backup.stage(self.cluster.host(at), self.now()).expect("a backup can be restored");
        self.blank.remove(&at);
    }
}
