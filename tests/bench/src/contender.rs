//! The orchestrators that the benchmark compares.

use jaco_harness::{Machine, Result};

/// A container orchestrator for many hosts.
pub trait Contender {
    /// Returns the name for the table.
    fn name(&self) -> &'static str;

    /// Forms a cluster of all hosts.
    ///
    /// # Errors
    /// Fails if the cluster does not form.
    fn form(&mut self, machines: &[Machine]) -> Result<()>;

    /// Requests this many replicas of an image that every host has, in a network of the orchestrator.
    /// Returns as soon as the request is accepted.
    ///
    /// # Errors
    /// Fails if the request is refused.
    fn deploy(&mut self, machines: &[Machine], replicas: usize) -> Result<()>;

    /// Requests a rolling update that adds the argument `updated` to the command: three replicas at a time, the new ones first,
    /// monitored for 100 ms. Returns as soon as the request is accepted.
    ///
    /// # Errors
    /// Fails if the request is refused.
    fn update(&mut self, machines: &[Machine]) -> Result<()>;

    /// Returns a pattern for its process names on a host, including its engine's.
    fn programs(&self) -> &'static str;

    /// Returns the index of a host that can fail without a leader election.
    ///
    /// # Errors
    /// Fails if the leader is unknown.
    fn choose_follower(&self, machines: &[Machine]) -> Result<usize>;

    /// Ends the cluster, even if it has not formed. The caller removes what is left in Docker.
    ///
    /// # Errors
    /// Fails if something cannot be removed.
    fn remove(&mut self, machines: &[Machine]) -> Result<()>;
}

/// The shell script of a replica. It does nothing and stops at once on SIGTERM.
pub(crate) const SCRIPT: &str = "trap 'exit 0' TERM; sleep 86400 & wait $!";
/// The name of the script, by which the observer finds a replica among the processes.
pub(crate) const MARK: &str = "bench-replica";
/// The image of a replica.
pub(crate) const IMAGE: &str = "busybox:rig";
