//! Submits the runtime agent's reports about replicas and volumes to the replicated state.

use std::{
    collections::{BTreeMap, BTreeSet},
    mem::take,
    sync::Arc,
};

use jaco_control::rpc::Membership;
use jaco_model::model::{Actor, NodeId, ReplicaId, ReplicaReport, Report, Sealed};
use jaco_runtime::reconcile::{AgentReplicaReport, AgentReport};
use jaco_state::{
    command::Command,
    seal::{self, Keyring},
    state::State,
};
use tokio::sync::mpsc;

/// Submits everything that differs from the state, with all waiting reports in one batch. Failed reports are
/// dropped: the agent repeats them until the state contains them.
pub(crate) async fn submit_reports(
    membership: Arc<Membership>,
    mut reports: mpsc::Receiver<AgentReport>,
) {
    let mut state = membership.state.subscribe();
    let mut waiting = WaitingReports::default();
    loop {
        tokio::select! {
            report = reports.recv() => match report {
                Some(report) => waiting.add(report),
                None => return,
            },
            changed = state.changed(), if !waiting.replicas.is_empty() => {
                if changed.is_err() {
                    return;
                }
            }
        }
        while let Ok(next) = reports.try_recv() {
            waiting.add(next);
        }
        let newest = membership.state.newest();
        let (replicas, removed_volumes) = waiting.take_due(&newest, membership.id);
        if replicas.is_empty() && removed_volumes.is_empty() {
            continue;
        }
        let replicas = replicas.into_iter().map(|r| ReplicaReport {
            log_tail: seal_new_output(&membership.keyring, &newest, &r),
            id: r.id,
            observation: r.observation,
            prepared: r.prepared,
        });
        let report = Report { node: membership.id, replicas: replicas.collect(), removed_volumes };
        let actor = Actor::system(Some(membership.name.clone()));
        let command = Command::Report(report);
        if let Err(error) = membership.submitter.submit(actor, None, command).await {
            tracing::warn!(%error, "cannot report the status of replicas; trying again");
        }
    }
}

/// The reports that were not submitted yet. The last one about a replica counts.
#[derive(Default)]
struct WaitingReports {
    replicas: BTreeMap<ReplicaId, AgentReplicaReport>,
    removed_volumes: BTreeSet<String>,
}

impl WaitingReports {
    fn add(&mut self, report: AgentReport) {
        self.replicas.extend(report.replicas.into_iter().map(|r| (r.id.clone(), r)));
        self.removed_volumes.extend(report.removed_volumes);
    }

    /// Takes the replicas and removed volumes that the state does not contain yet. The state machine ignores the
    /// containers of a node that counts as lost, so their reports wait until the node is back.
    fn take_due(&mut self, state: &State, node: NodeId) -> (Vec<AgentReplicaReport>, Vec<String>) {
        let is_available = state.node(node).is_some_and(|row| row.condition.holds_replicas());
        let mut due = Vec::new();
        for (id, report) in take(&mut self.replicas) {
            if !differs_from_state(state, &report) {
                continue;
            }
            if is_available || report.observation.is_none() {
                due.push(report);
            } else {
                self.replicas.insert(id, report);
            }
        }
        let removed = take(&mut self.removed_volumes).into_iter();
        (
            due,
            removed.filter(|name| state.volume_on(&name.as_str().into(), node).is_some()).collect(),
        )
    }
}

/// Encrypts the last lines of a failed container. Returns `None` if the state has them already: a container that fails
/// again and again must not fill the raft log.
fn seal_new_output(
    keyring: &Keyring,
    state: &State,
    report: &AgentReplicaReport,
) -> Option<Sealed> {
    if report.log_tail.is_empty() {
        return None;
    }
    let output = report.log_tail.join("\n");
    let stored = state.replica(&report.id).and_then(|replica| replica.log_tail.as_ref());
    let stored = stored.and_then(|sealed| keyring.open(seal::LOG_TAIL, sealed).ok());
    let is_stored = stored.is_some_and(|stored| is_same_output(&stored, output.as_bytes()));
    (!is_stored).then(|| keyring.seal(seal::LOG_TAIL, output.as_bytes()))
}

/// Compares two outputs without their digits, which are mostly times and process IDs.
fn is_same_output(a: &[u8], b: &[u8]) -> bool {
    let is_compared = |byte: &&u8| !byte.is_ascii_digit();
    a.iter().filter(is_compared).eq(b.iter().filter(is_compared))
}

fn differs_from_state(state: &State, report: &AgentReplicaReport) -> bool {
    let Some(replica) = state.replica(&report.id) else { return false };
    let preparation = replica.preparation.as_ref();
    let prepared = report.prepared.as_ref().is_some_and(|(of, result)| {
        preparation.is_some_and(|p| p.container == *of && p.result.as_ref() != Some(result))
    });
    prepared || report.observation.as_ref() != Some(&replica.observed)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{NodeCondition, Observation, ReplicaState};
    use jaco_state::command::UpdateNode;

    use super::*;
    use crate::testing::builders::{Scenario, Stack};

    #[test]
    fn what_a_lost_node_runs_is_submitted_when_the_node_is_back() {
        let mut s = Scenario::new();
        let id = s.deploy(Stack::new("shop").service("web", "web:1", 1)).remove(0);
        let node = s.replica(&id).node;
        let enter = |s: &mut Scenario, condition| {
            let condition = Some((condition, None));
            s.run(Command::UpdateNode(UpdateNode {
                node,
                facts: None,
                condition,
                closed_listeners: None,
            }));
        };
        enter(&mut s, NodeCondition::Degraded);
        let state = ReplicaState::Running;
        let observation = Some(Observation { generation: 1, state, ..Observation::default() });
        let prepared = None;
        let log_tail = Vec::new();
        let report = AgentReplicaReport { id, observation, prepared, log_tail };
        let mut waiting = WaitingReports::default();
        let replicas = vec![report.clone()];
        waiting.add(AgentReport { replicas, ..AgentReport::default() });
        assert!(waiting.take_due(&s.state, node).0.is_empty());
        enter(&mut s, NodeCondition::Ready);
        assert_eq!(waiting.take_due(&s.state, node).0, [report]);
        assert!(waiting.replicas.is_empty());
    }

    #[test]
    fn the_output_of_a_crash_loop_is_stored_once() {
        let mut s = Scenario::new();
        let keyring = Keyring::ephemeral();
        let id = s.deploy(Stack::new("shop").service("web", "web:1", 1)).remove(0);
        let report = |lines: &[&str]| AgentReplicaReport {
            id: id.clone(),
            observation: Some(Observation::default()),
            prepared: None,
            log_tail: lines.iter().map(|line| (*line).to_owned()).collect(),
        };
        let seal = |state: &State, lines: &[&str]| seal_new_output(&keyring, state, &report(lines));
        assert_eq!(seal(&s.state, &[]), None);
        let first = seal(&s.state, &["09:59:58 starting", "09:59:59 no database"]);
        let first = first.expect("the state has no output yet");
        let node = s.replica(&id).node;
        let part = ReplicaReport {
            id: id.clone(),
            observation: Some(Observation { generation: 1, ..Observation::default() }),
            prepared: None,
            log_tail: Some(first),
        };
        let report = Report { node, replicas: vec![part], removed_volumes: Vec::new() };
        s.run(Command::Report(report));
        assert_eq!(seal(&s.state, &["10:00:08 starting", "10:00:09 no database"]), None);
        assert!(seal(&s.state, &["10:00:08 starting", "10:00:09 no table"]).is_some());
    }
}
