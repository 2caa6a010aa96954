//! The orchestrators that the benchmark compares.

use jaco_harness::{Result, Rig};

/// A container orchestrator for many hosts.
pub trait Contender {
    /// Returns the name for the table.
    fn name(&self) -> &'static str;

    /// Forms a cluster of all hosts.
    ///
    /// # Errors
    /// Fails if the cluster does not form.
    fn form(&mut self, rig: &Rig) -> Result<()>;

    /// Requests this many replicas of an image that every host has, in a network of the orchestrator.
    /// Returns as soon as the request is accepted.
    ///
    /// # Errors
    /// Fails if the request is refused.
    fn deploy(&mut self, rig: &Rig, replicas: usize) -> Result<()>;

    /// Requests a rolling update that gives the containers the label `updated`: three replicas at a time, the new ones first,
    /// monitored for 100 ms. Returns as soon as the request is accepted.
    ///
    /// # Errors
    /// Fails if the request is refused.
    fn update(&mut self, rig: &Rig) -> Result<()>;

    /// Returns the label that the containers of the service have.
    fn label(&self) -> &'static str;

    /// Returns the index of a host that can fail without a leader election.
    ///
    /// # Errors
    /// Fails if the leader is unknown.
    fn choose_follower(&self, rig: &Rig) -> Result<usize>;

    /// Waits until every host is a working member of the cluster again.
    ///
    /// # Errors
    /// Fails if a host does not get ready in time.
    fn wait_ready(&self, rig: &Rig) -> Result<()>;

    /// Removes the service and the cluster.
    ///
    /// # Errors
    /// Fails if something cannot be removed.
    fn remove(&mut self, rig: &Rig) -> Result<()>;
}

/// The shell script of a replica. It does nothing and stops at once on SIGTERM.
pub(crate) const SCRIPT: &str = "trap 'exit 0' TERM; sleep 86400 & wait $!";
/// The image of a replica.
pub(crate) const IMAGE: &str = "busybox:rig";
