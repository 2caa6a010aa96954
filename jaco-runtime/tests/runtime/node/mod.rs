//! A test node.

use std::{path::PathBuf, sync::Arc, time::Duration};

use jaco_model::model::*;
use jaco_runtime::{
    AgentOptions, AgentReport, ContainerRuntime, RuntimeAgent, container::NoImageSource,
};
use tokio::sync::{mpsc, watch};

/// A node with an agent, its engine and a copy of the replicated state that applies the reports.
pub(crate) struct Node<E> {
    pub(crate) engine: E,
    state: watch::Sender<Option<Arc<Assignment>>>,
    pub(crate) reports: mpsc::Receiver<AgentReport>,
    pub(crate) agent: Option<RuntimeAgent>,
    directory: Option<PathBuf>,
    /// The services that the replicas depend on. At first nothing is awaited, and nothing is healthy.
    pub(crate) dependencies: watch::Sender<Option<Arc<DependencyStatus>>>,
    pub(crate) log: Vec<AgentReport>,
    /// Time limit for every wait. On the paused clock an hour takes no real time.
    pub(crate) timeout: Duration,
}

impl<E: ContainerRuntime + Clone> Node<E> {
    pub(crate) fn start(engine: &E, assignment: Assignment) -> Self {
        Self::start_in(engine, assignment, None)
    }

    /// Starts a node whose agent has a directory.
    pub(crate) fn start_in(engine: &E, assignment: Assignment, directory: Option<PathBuf>) -> Self {
        let state = watch::Sender::new(Some(Arc::new(assignment)));
        let (sender, reports) = mpsc::channel(16);
        let mut options = AgentOptions::new(Arc::new(engine.clone()), state.subscribe(), sender);
        options.directory = directory.clone();
        let dependencies = watch::Sender::new(Some(Arc::default()));
        let status = Some(dependencies.subscribe());
        let agent =
            Some(RuntimeAgent::start_on_node(options, None, status, Arc::new(NoImageSource)));
        Self {
            directory,
            dependencies,
            engine: engine.clone(),
            state,
            reports,
            agent,
            log: Vec::new(),
            timeout: Duration::from_secs(3600),
        }
    }

    /// Stops the agent and starts another one, as when the daemon is replaced.
    pub(crate) async fn restart(&mut self) {
        self.restart_with(|_| {}).await;
    }

    /// Restarts the agent and calls `meanwhile` while none runs.
    pub(crate) async fn restart_with(&mut self, meanwhile: impl FnOnce(&Self)) {
        self.agent.take().unwrap().shutdown().await;
        meanwhile(self);
        let log = std::mem::take(&mut self.log);
        let timeout = self.timeout;
        let directory = self.directory.clone();
        let dependencies = self.dependencies.borrow().clone();
        *self = Self { log, timeout, ..Self::start_in(&self.engine, self.assignment(), directory) };
        self.dependencies.send_replace(dependencies);
    }

    pub(crate) fn assignment(&self) -> Assignment {
        self.state.borrow().as_deref().cloned().unwrap()
    }

    pub(crate) fn change(&self, change: impl FnOnce(&mut Assignment)) {
        let mut assignment = self.assignment();
        assignment.index += 1;
        change(&mut assignment);
        self.state.send_replace(Some(Arc::new(assignment)));
    }

    pub(crate) fn change_replica(&self, id: &str, change: impl FnOnce(&mut AssignedReplica)) {
        self.change(|a| change(a.replicas.get_mut(&id.parse().unwrap()).unwrap()));
    }

    /// Assigns the next generation of a replica with this container.
    pub(crate) fn advance(&self, id: &str, spec: ContainerSpec) {
        self.change_replica(id, |r| {
            r.retired = r.spec.iter().map(|old| (r.revision, old.clone())).collect();
            r.generation += 1;
            r.revision += 1;
            r.spec = Some(Arc::new(spec));
            r.prepare = None;
            r.prepared = None;
            r.observed = Observation { generation: r.generation, ..Observation::default() };
        });
    }

    /// Applies a report to the state.
    pub(crate) fn apply_report(&mut self, report: AgentReport) {
        self.change(|a| {
            for news in &report.replicas {
                let Some(replica) = a.replicas.get_mut(&news.id) else { continue };
                match &news.observation {
                    None => drop(a.replicas.remove(&news.id)),
                    Some(seen) => {
                        if seen.generation == replica.generation {
                            replica.observed = seen.clone();
                        }
                        if news.prepared.is_some() {
                            replica.prepared = news.prepared.clone().map(|(_, result)| result);
                        }
                    }
                }
            }
            for volume in &report.removed_volumes {
                a.remove_volumes.remove(volume);
            }
        });
        self.log.push(report);
    }

    /// Waits until a condition is true, and applies reports in the meantime.
    pub(crate) async fn until(&mut self, what: &str, condition: impl Fn(&Self) -> bool) {
        let deadline = tokio::time::Instant::now() + self.timeout;
        while !condition(self) {
            match tokio::time::timeout_at(deadline, self.reports.recv()).await {
                Ok(Some(report)) => self.apply_report(report),
                _ => panic!("not in time: {what}\nstate: {:#?}", self.assignment().replicas),
            }
        }
    }

    pub(crate) async fn until_state(&mut self, id: &str, state: ReplicaState) -> Observation {
        self.until(&format!("{id} is {state}"), |n| n.seen(id).is_some_and(|o| o.state == state))
            .await;
        self.seen(id).unwrap()
    }

    /// Lets time pass, and applies reports in the meantime.
    pub(crate) async fn pass(&mut self, time: Duration) {
        let end = tokio::time::Instant::now() + time;
        while let Ok(Some(report)) = tokio::time::timeout_at(end, self.reports.recv()).await {
            self.apply_report(report);
        }
    }

    pub(crate) fn seen(&self, id: &str) -> Option<Observation> {
        let id = id.parse::<ReplicaId>().unwrap();
        self.assignment().replicas.get(&id).map(|r| r.observed.clone())
    }

    /// Returns the reported states of a replica, without repetition.
    pub(crate) fn states(&self, id: &str) -> Vec<ReplicaState> {
        let id = id.parse::<ReplicaId>().unwrap();
        let mut states: Vec<_> = self
            .log
            .iter()
            .flat_map(|r| &r.replicas)
            .filter(|r| r.id == id)
            .filter_map(|r| r.observation.as_ref().map(|o| o.state))
            .collect();
        states.dedup();
        states
    }
}
