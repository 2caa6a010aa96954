//! Creates and stops one-off tasks.

use std::collections::BTreeMap;

use jaco_model::{
    convert::{InvalidMessage, parse},
    error::ErrorCode,
    model::{
        AuditType, Concurrency, Deployment, DeploymentName, MainContainerRef, NodeId, Replica,
        ReplicaId, Run, RunFate, Sealed, Slot, StorageName, Timestamp,
    },
    pb,
};

use super::{
    Outcome, content, deployment::audit_privileges, generation, placing, rejection::Rejection,
    subnet,
};
use crate::state::{
    State, TaskDefinition, Transaction, VolumeRecord,
    row::{Row, required},
};

/// Maximum number of a deployment's tasks that have not ended.
const MAX_OPEN_TASKS: usize = 100;

/// Creates a one-off task on a node.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct CreateTask {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The task.
    pub task: TaskDefinition,
    /// The node.
    pub node: NodeId,
    /// The task's container document.
    pub document: Sealed,
    /// The replica whose container the task joins, if its service is a sidecar.
    pub main: Option<ReplicaId>,
    /// The task's volumes that the state lacks.
    pub volumes: Vec<VolumeRecord>,
    /// The facts for the audit log.
    pub facts: BTreeMap<String, String>,
    /// The rights over the host that no apply has recorded for the service.
    pub privileges: Vec<String>,
}

/// Stops and removes a one-off task.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct StopTask {
    /// The task's replica.
    pub replica: ReplicaId,
}

impl CreateTask {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Self { deployment, task, .. } = self;
        let node = self.node;
        let mut row = Deployment::clone(&*content::find_deployment(tx.view(), deployment)?);
        content::refuse_deleting(&row)?;
        self.refuse_overlap(tx.view(), &row)?;
        let beside = self.check_placement(tx.view())?;
        for record in &self.volumes {
            if tx.view().volume_record(&record.volume.name, record.volume.node).is_none() {
                tx.put_volume_record(record.clone());
            }
        }
        placing::bind_volumes(tx, deployment, &task.planned, node)?;
        subnet::provide(tx, deployment, &task.planned.schedule, node)?;
        let service = task.service.for_tasks();
        let last = row.last_index.entry(service.clone()).or_insert(0);
        *last += 1;
        let id = ReplicaId { deployment: deployment.clone(), service, slot: Slot::Index(*last) };
        // Scheduled times are whole seconds, so an odd millisecond never identifies one of them.
        let mut tick = Timestamp(tx.at().0 | 1);
        if task.is_manual_run
            && let Some(history) = row.ticks.get_mut(&task.service)
        {
            while history.run(tick).is_some() {
                tick.0 += 2;
            }
            let fate = RunFate::Wanted;
            let replica = Some(id.clone());
            history.runs.push(Run { tick, decided_at: tx.at(), fate, replica, node: Some(node) });
        }
        let replica = generation::new_replica(tx, id.clone(), node, &task.planned, row.revision);
        tx.offer_documents(&[(task.planned.container, self.document.clone())].into());
        tx.put_deployment(row);
        tx.put_task(Replica { tick: Some(tick), beside, ..replica }, task.clone());
        if !self.privileges.is_empty() {
            audit_privileges(tx, deployment, &task.service, &self.privileges);
        }
        audit(tx, AuditType::TaskStart, (&id, node), self.facts.clone());
        Ok(Outcome::TaskCreated { replica: id, node })
    }

    /// Refuses a manual run while another run is open, and more tasks than the limit.
    fn refuse_overlap(&self, state: &State, row: &Deployment) -> Result<(), Rejection> {
        let name = &row.name;
        let service = &self.task.service;
        if state.tasks_of(name).filter(|(task, _)| !task.has_ended()).count() >= MAX_OPEN_TASKS {
            return Err(Rejection::conflict(format!("{name} already has {MAX_OPEN_TASKS} tasks"))
                .hint(format!("`jaco status {name}` lists them, and `jaco stop TASK` stops one")));
        }
        let schedule = state.active_service(name, service).map(|planned| &planned.schedule);
        let cron = schedule.and_then(|schedule| schedule.cron.as_ref());
        if !self.task.is_manual_run || cron.is_some_and(|c| c.concurrency == Concurrency::Allow) {
            return Ok(());
        }
        let mut runs = row.ticks.get(service).into_iter().flat_map(|history| &history.runs);
        let mut replicas = state.replicas_of_service(name, service);
        if runs.any(|run| state.is_open(run))
            || replicas.any(|replica| !schedule.is_some_and(|s| s.has_ended(replica)))
            || state.open_manual_runs(name, service).next().is_some()
        {
            return Err(Rejection::conflict(format!(
                "a run of {name}/{service} has not ended yet"
            ))
            .hint(format!("wait for it; `jaco logs -f {name}/{service}` shows its output")));
        }
        Ok(())
    }

    /// Checks that the choice of the node still holds. Returns the container that a sidecar joins.
    fn check_placement(&self, state: &State) -> Result<Option<MainContainerRef>, Rejection> {
        let is_elsewhere = |name: &StorageName| {
            state.volume(name).is_some() && !state.has_volume_on(name, self.node)
        };
        let main = self.main.as_ref().and_then(|main| state.replica(main));
        if state.node(self.node).is_none()
            || self.task.planned.schedule.local_volumes().any(is_elsewhere)
            || main.is_some() != self.main.is_some()
        {
            return Err(Rejection::conflict(
                "another change has affected the task's node or volumes",
            )
            .hint("run the task again"));
        }
        Ok(main
            .map(|main| MainContainerRef { replica: main.id.clone(), generation: main.generation }))
    }
}

impl StopTask {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let id = &self.replica;
        let Some(row) = tx.view().task(id).and(tx.view().replica(id)).cloned() else {
            return Err(Rejection::new(
                ErrorCode::ReplicaNotFound,
                format!("there is no task {id}"),
            )
            .hint(
                "tasks are removed when they end; `jaco stop DEPLOYMENT/SERVICE` stops a service",
            ));
        };
        if row.takes_room() {
            audit(tx, AuditType::TaskStop, (id, row.node), BTreeMap::new());
            placing::remove(tx, &row);
        }
        Ok(Outcome::Done)
    }
}

/// Stops the tasks of a deployment that have not ended.
pub(crate) fn stop_tasks(tx: &mut Transaction<'_>, deployment: &DeploymentName) {
    let open =
        tx.view().tasks_of(deployment).map(|(task, _)| task).filter(|task| task.takes_room());
    for task in open.cloned().collect::<Vec<_>>() {
        placing::remove(tx, &task);
    }
}

fn audit(
    tx: &mut Transaction<'_>,
    audit_type: AuditType,
    (id, node): (&ReplicaId, NodeId),
    mut facts: BTreeMap<String, String>,
) {
    facts.insert("replica".to_owned(), id.to_string());
    facts.insert("on".to_owned(), tx.view().node_name(node).to_string());
    tx.audit(audit_type, facts);
}

impl Row for CreateTask {
    type Message = pb::CreateTask;
    fn write(&self) -> pb::CreateTask {
        pb::CreateTask {
            deployment: self.deployment.to_string(),
            task: Some(self.task.write()),
            node: self.node.0,
            document: Some(self.document.write()),
            main: self.main.as_ref().map(ToString::to_string),
            volumes: self.volumes.iter().map(Row::write).collect(),
            facts: self.facts.clone(),
            privileges: self.privileges.clone(),
        }
    }
    fn read(m: pb::CreateTask) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            task: Row::read(required("task", m.task)?)?,
            node: NodeId(m.node),
            document: Row::read(required("document", m.document)?)?,
            main: m.main.map(|main| parse("main", &main)).transpose()?,
            volumes: m.volumes.into_iter().map(Row::read).collect::<Result<_, _>>()?,
            facts: m.facts,
            privileges: m.privileges,
        })
    }
}

impl Row for StopTask {
    type Message = pb::StopTask;
    fn write(&self) -> pb::StopTask {
        pb::StopTask { replica: self.replica.to_string() }
    }
    fn read(m: pb::StopTask) -> Result<Self, InvalidMessage> {
        Ok(Self { replica: parse("replica", &m.replica)? })
    }
}
