//! Carries out the decisions of the scheduler for one deployment: all steps or none.

use std::sync::Arc;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AuditKind, Deployment, DeploymentName, DeploymentPhase, Intent, MainContainerRef, Node,
        NodeId, NodeName, Observation, Preparation, Reason, Replica, ReplicaId, ReplicaState,
        RolloutPhase, ServiceName, Timestamp,
    },
    pb,
};

use super::{
    Outcome, SafetyStep, address, content, cron, generation,
    placing::{create, relocate, remove},
    rejection::Rejection,
    rollout, sidecar, subnet,
};
use crate::state::{
    RolloutFloor, StoredService, Transaction, payload, rollout_floor,
    row::{Row, enumeration, from_json, json, required},
};

/// Carries out the decisions of the scheduler for one deployment. They are valid only for the version that it read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Reconcile {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The [`jaco_model::model::Deployment::version`] that it read. The result is `conflict` if there
    /// is another one.
    pub version: u64,
    /// Steps in order. Either all are taken or none.
    pub actions: Vec<Action>,
}

/// One step of the scheduler. `apply` assigns indexes, generations and revision numbers.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Action {
    /// Creates a replica with the current content of the service.
    Create {
        /// The service.
        service: ServiceName,
        /// The node for the replica.
        node: NodeId,
        /// Set for a `global` service: the slot is the node's name, not an index.
        slot: Option<NodeName>,
    },
    /// Assigns all virtual addresses that a service with replicas lacks, or none if there are too
    /// few.
    Address {
        /// The service.
        service: ServiceName,
    },
    /// Creates the sidecar of an existing replica, on the node of that replica.
    Accompany {
        /// The service of the sidecar.
        service: ServiceName,
        /// The main replica.
        lead: ReplicaId,
    },
    /// Fetches the image of the service's current content while the replica keeps running.
    Prepare {
        /// The replica.
        replica: ReplicaId,
    },
    /// Gives a replica its next generation, with the current content of its service.
    Advance {
        /// The replica.
        replica: ReplicaId,
    },
    /// Removes the container of a replica. Refused (`rollout_invariant_hold`) if the replica runs
    /// and fewer than the minimum of the rollout would be left.
    Remove {
        /// The replica.
        replica: ReplicaId,
    },
    /// Removes the container of a replica that cannot stay on its node, like [`Action::Remove`], and stores
    /// the reason in an event.
    Evict {
        /// The replica.
        replica: ReplicaId,
        /// The reason.
        reason: String,
    },
    /// Creates a replica on another node to replace this one, which is removed when the new one is
    /// stable.
    Move {
        /// The replica.
        replica: ReplicaId,
        /// The node for the successor.
        to: NodeId,
        /// The reason, for the audit log.
        reason: String,
    },
    /// Stores why replicas of a service cannot be placed.
    Unplaced {
        /// The service.
        service: ServiceName,
        /// Filters and their counts; absent if all replicas can be placed again.
        reason: Option<String>,
    },
    /// Counts a failed replacement.
    CountFailure {
        /// The service.
        service: ServiceName,
        /// The reason.
        reason: String,
    },
    /// Takes the next step of a safety point.
    SafetyPoint(SafetyStep),
    /// Ends the rollout or gives it up.
    EndRollout(RolloutEnd),
    /// Starts a run. Starts it again if its former node is lost.
    StartRun {
        /// The service.
        service: ServiceName,
        /// The scheduled time of the run.
        tick: Timestamp,
        /// The node for the run.
        node: NodeId,
    },
    /// Gives up a run that has not ended.
    CancelRun {
        /// The service.
        service: ServiceName,
        /// The scheduled time of the run.
        tick: Timestamp,
        /// The reason.
        reason: String,
    },
    /// Deletes a run that has ended.
    DropRun {
        /// The service.
        service: ServiceName,
        /// The scheduled time of the run.
        tick: Timestamp,
    },
}

/// The outcomes of a rollout.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum RolloutEnd {
    /// Every replica is current.
    Completed,
    /// The rollout is paused (`failure_action: pause`).
    Paused {
        /// The reason.
        reason: String,
    },
    /// The rollout is rolled back (`failure_action: rollback`): the previous revision is restored
    /// as a new revision, and the rollout continues towards it in phase `rolling_back`.
    RolledBack {
        /// The reason.
        reason: String,
    },
    /// There is no revision to go back to.
    Failed {
        /// The reason.
        reason: String,
    },
}

impl Reconcile {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let Some(deployment) = tx.view().deployment(&self.deployment) else {
            return Err(Rejection::conflict(format!("{} is gone", self.deployment)));
        };
        if deployment.version != self.version {
            return Err(Rejection::conflict(format!(
                "{} is at version {}, the plan was made from {}",
                self.deployment, deployment.version, self.version
            )));
        }
        for action in &self.actions {
            action.apply(tx, &self.deployment)?;
        }
        Ok(Outcome::Done)
    }
}

impl Action {
    fn apply(&self, tx: &mut Transaction<'_>, name: &DeploymentName) -> Result<(), Rejection> {
        match self {
            Self::Create { service, node, slot } => {
                create(tx, name, service, *node, slot.as_ref(), None)?;
                rollout::note_step(tx, name, service);
            }
            Self::Address { service } => {
                let plan = planned(tx, name, service)?;
                address::provide(tx, name, service, &plan.schedule)?;
            }
            Self::Accompany { service, lead } => {
                sidecar::create_sidecar(tx, name, service, lead)?;
                rollout::note_step(tx, name, service);
            }
            Self::Prepare { replica } => prepare(tx, name, replica)?,
            Self::Advance { replica } => {
                let row = replica_to_run(tx, name, replica)?;
                generation::advance(tx, &row)?;
                refuse_below_floor(tx, &row)?;
                rollout::note_step(tx, name, &replica.service);
            }
            Self::Remove { replica } => remove_replica(tx, name, replica, None)?,
            Self::Evict { replica, reason } => remove_replica(tx, name, replica, Some(reason))?,
            Self::Move { replica, to, reason } => relocate(tx, name, replica, *to, reason)?,
            Self::Unplaced { service, reason } => {
                let mut row = deployment(tx, name)?;
                match reason {
                    Some(reason) => row.unplaced.insert(service.clone(), reason.clone()),
                    None => row.unplaced.remove(service),
                };
                tx.put_deployment(row);
            }
            Self::CountFailure { service, reason } => {
                rollout::count_failure(tx, name, service, reason)?;
            }
            Self::SafetyPoint(step) => step.apply(tx, name)?,
            Self::EndRollout(end) => rollout::end(tx, name, end)?,
            Self::StartRun { service, tick, node } => cron::start(tx, name, service, *tick, *node)?,
            Self::CancelRun { service, tick, reason } => {
                cron::give_up(tx, name, service, *tick, reason)?;
            }
            Self::DropRun { service, tick } => cron::forget(tx, name, service, *tick)?,
        }
        Ok(())
    }
}

pub(super) fn deployment(
    tx: &Transaction<'_>,
    name: &DeploymentName,
) -> Result<Deployment, Rejection> {
    content::find_deployment(tx.view(), name).map(|d| Deployment::clone(&d))
}

/// Returns a replica of this deployment.
fn find_replica(
    tx: &Transaction<'_>,
    name: &DeploymentName,
    id: &ReplicaId,
) -> Result<Replica, Rejection> {
    tx.view()
        .replica(id)
        .filter(|r| r.id.deployment == *name)
        .map(|r| Replica::clone(r))
        .ok_or_else(|| Rejection::conflict(format!("replica {id} is gone")))
}

/// Returns a replica of this deployment that must run.
pub(super) fn replica_to_run(
    tx: &Transaction<'_>,
    name: &DeploymentName,
    id: &ReplicaId,
) -> Result<Replica, Rejection> {
    find_replica(tx, name, id).and_then(|row| match row.intent {
        Intent::Run => Ok(row),
        Intent::Remove => Err(Rejection::conflict(format!("replica {id} is being removed"))),
    })
}

pub(super) fn planned(
    tx: &Transaction<'_>,
    name: &DeploymentName,
    service: &ServiceName,
) -> Result<StoredService, Rejection> {
    tx.view().active_service(name, service).cloned().ok_or_else(|| {
        Rejection::conflict(format!("the revision in force of {name} has no service {service}"))
    })
}

/// Removes the container of a replica. Stores `reason` in an event.
fn remove_replica(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    id: &ReplicaId,
    reason: Option<&String>,
) -> Result<(), Rejection> {
    let row = find_replica(tx, name, id)?;
    if row.intent != Intent::Run {
        return Ok(());
    }
    if let Some(reason) = reason {
        let reason = Reason { code: None, message: format!("leaves its node: {reason}") };
        let observed = Observation {
            state: ReplicaState::Stopping,
            reason: Some(reason),
            ..row.observed.clone()
        };
        tx.replica_event(&Replica { observed, ..row.clone() });
    }
    remove(tx, &row);
    refuse_below_floor(tx, &row)?;
    rollout::note_step(tx, name, &id.service);
    Ok(())
}

fn prepare(
    tx: &mut Transaction<'_>,
    name: &DeploymentName,
    id: &ReplicaId,
) -> Result<(), Rejection> {
    let row = replica_to_run(tx, name, id)?;
    let plan = planned(tx, name, &id.service)?;
    subnet::provide(tx, name, &plan.schedule, row.node)?;
    let container = plan.container;
    tx.put_replica(Replica { preparation: Some(Preparation { container, result: None }), ..row });
    Ok(())
}

/// Refuses the removal of a running replica if its rollout would have too few left. Must be called after the
/// change: if it fails, the working copy is dropped.
fn refuse_below_floor(tx: &Transaction<'_>, taken: &Replica) -> Result<(), Rejection> {
    let ReplicaId { deployment: name, service, .. } = &taken.id;
    let rolling = tx.view().deployment(name).is_some_and(|d| {
        let phase = d.rollout.as_ref().map(|r| &r.phase);
        d.phase == DeploymentPhase::Running
            && matches!(phase, Some(RolloutPhase::Rolling | RolloutPhase::RollingBack))
    });
    // Replicas that operators give up with their node are not protected.
    let held = |node: &Arc<Node>| !node.gives_up_replicas();
    // A scheduled run serves no clients, and neither does a sidecar whose main container is gone.
    let lost_main = |b: &MainContainerRef| {
        let main = tx.view().replica(&b.replica).filter(|l| l.intent == Intent::Run);
        main.is_none_or(|l| l.generation != b.generation)
    };
    let serves = taken.is_running()
        && taken.tick.is_none()
        && !taken.beside.as_ref().is_some_and(lost_main)
        && tx.view().node(taken.node).is_some_and(held);
    if !(serves && rolling) {
        return Ok(());
    }
    match rollout_floor(tx.view(), name, service) {
        Some(RolloutFloor { running, floor }) if running < floor => {
            let id = taken.id.to_string();
            let facts = payload([
                ("replica", id.clone()),
                ("running", running.to_string()),
                ("floor", floor.to_string()),
            ]);
            Err(Rejection::conflict(format!(
                "without {id} only {running} replicas of {service} run, its rollout needs {floor}"
            ))
            .audited(AuditKind::RolloutInvariantHold, facts))
        }
        _ => Ok(()),
    }
}

impl Row for Action {
    type Message = pb::Action;
    fn write(&self) -> pb::Action {
        use pb::action::{
            Accompany, Action as Wire, CancelRun, CountFailure, Create, DropRun, Move, StartRun,
            Unplaced,
        };
        let reason = match self {
            Self::Evict { reason, .. } => Some(reason.clone()),
            _ => None,
        };
        let action = match self {
            Self::Create { service, node, slot } => Wire::Create(Create {
                service: service.to_string(),
                node: node.0,
                slot: slot.as_ref().map(ToString::to_string),
            }),
            Self::Address { service } => Wire::Address(service.to_string()),
            Self::Accompany { service, lead } => {
                Wire::Accompany(Accompany { service: service.to_string(), lead: lead.to_string() })
            }
            Self::Prepare { replica } => Wire::Prepare(replica.to_string()),
            Self::Advance { replica } => Wire::Advance(replica.to_string()),
            Self::Remove { replica } | Self::Evict { replica, .. } => {
                Wire::Remove(replica.to_string())
            }
            Self::Move { replica, to, reason } => {
                Wire::Move(Move { replica: replica.to_string(), to: to.0, reason: reason.clone() })
            }
            Self::Unplaced { service, reason } => {
                Wire::Unplaced(Unplaced { service: service.to_string(), reason: reason.clone() })
            }
            Self::CountFailure { service, reason } => Wire::CountFailure(CountFailure {
                service: service.to_string(),
                reason: reason.clone(),
            }),
            Self::SafetyPoint(step) => Wire::SafetyPoint(json(step)),
            Self::EndRollout(end) => Wire::EndRollout(end.write()),
            Self::StartRun { service, tick, node } => Wire::StartRun(StartRun {
                service: service.to_string(),
                tick: tick.0,
                node: node.0,
            }),
            Self::CancelRun { service, tick, reason } => Wire::CancelRun(CancelRun {
                service: service.to_string(),
                tick: tick.0,
                reason: reason.clone(),
            }),
            Self::DropRun { service, tick } => {
                Wire::DropRun(DropRun { service: service.to_string(), tick: tick.0 })
            }
        };
        pb::Action { action: Some(action), reason }
    }
    fn read(m: pb::Action) -> Result<Self, InvalidMessage> {
        use pb::action::Action as Wire;
        Ok(match required("action", m.action)? {
            Wire::Create(m) => Self::Create {
                service: parse("service", &m.service)?,
                node: NodeId(m.node),
                slot: m.slot.map(|n| parse("slot", &n)).transpose()?,
            },
            Wire::Address(service) => Self::Address { service: parse("address", &service)? },
            Wire::Accompany(m) => Self::Accompany {
                service: parse("service", &m.service)?,
                lead: parse("lead", &m.lead)?,
            },
            Wire::Prepare(id) => Self::Prepare { replica: parse("prepare", &id)? },
            Wire::Advance(id) => Self::Advance { replica: parse("advance", &id)? },
            Wire::Remove(id) => {
                let replica = parse("remove", &id)?;
                match m.reason {
                    Some(reason) => Self::Evict { replica, reason },
                    None => Self::Remove { replica },
                }
            }
            Wire::Move(m) => Self::Move {
                replica: parse("replica", &m.replica)?,
                to: NodeId(m.to),
                reason: m.reason,
            },
            Wire::Unplaced(m) => {
                Self::Unplaced { service: parse("service", &m.service)?, reason: m.reason }
            }
            Wire::CountFailure(m) => {
                Self::CountFailure { service: parse("service", &m.service)?, reason: m.reason }
            }
            Wire::SafetyPoint(step) => Self::SafetyPoint(from_json("safety_point", &step)?),
            Wire::EndRollout(m) => Self::EndRollout(RolloutEnd::read(m)?),
            Wire::StartRun(m) => Self::StartRun {
                service: parse("service", &m.service)?,
                tick: Timestamp(m.tick),
                node: NodeId(m.node),
            },
            Wire::CancelRun(m) => Self::CancelRun {
                service: parse("service", &m.service)?,
                tick: Timestamp(m.tick),
                reason: m.reason,
            },
            Wire::DropRun(m) => {
                Self::DropRun { service: parse("service", &m.service)?, tick: Timestamp(m.tick) }
            }
        })
    }
}

impl Row for RolloutEnd {
    type Message = pb::action::EndRollout;
    fn write(&self) -> pb::action::EndRollout {
        let (result, reason) = match self {
            Self::Completed => (pb::RolloutResult::Completed, ""),
            Self::Paused { reason } => (pb::RolloutResult::Paused, reason.as_str()),
            Self::RolledBack { reason } => (pb::RolloutResult::RolledBack, reason.as_str()),
            Self::Failed { reason } => (pb::RolloutResult::Failed, reason.as_str()),
        };
        pb::action::EndRollout { result: result.into(), reason: reason.to_owned() }
    }
    fn read(m: pb::action::EndRollout) -> Result<Self, InvalidMessage> {
        let reason = m.reason;
        match enumeration("result", m.result)? {
            pb::RolloutResult::Completed => Ok(Self::Completed),
            pb::RolloutResult::Paused => Ok(Self::Paused { reason }),
            pb::RolloutResult::RolledBack => Ok(Self::RolledBack { reason }),
            pb::RolloutResult::Failed => Ok(Self::Failed { reason }),
            pb::RolloutResult::Unspecified => Err(InvalidMessage::new("result", "is missing")),
        }
    }
}

impl Row for Reconcile {
    type Message = pb::Reconcile;
    fn write(&self) -> pb::Reconcile {
        pb::Reconcile {
            deployment: self.deployment.to_string(),
            version: self.version,
            actions: self.actions.iter().map(Row::write).collect(),
        }
    }
    fn read(m: pb::Reconcile) -> Result<Self, InvalidMessage> {
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            version: m.version,
            actions: m.actions.into_iter().map(Row::read).collect::<Result<_, _>>()?,
        })
    }
}
