//! Lists the problems that a caller may see, with the remedies that the caller may use.

use std::{cell::LazyCell, sync::Arc, time::Duration};

use futures::future::join_all;
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ClusterProblem, DeploymentName, OperatorAction, Principal, ProblemKind, ProblemSubject,
        RaftRole, Timestamp,
    },
    pb,
};
use jaco_raft::raft::{Peer, PeerQuery};
use jaco_state::{
    seal,
    state::State,
    summary::problems::{Symptom, consult_records, find_symptoms, fold_symptoms, list_ended},
};

use super::remedies::{check_remedies, skip_remedies};
use crate::{
    admission::VisibleDeployments,
    backup::schedule::ScheduleProgress,
    rpc::{Api, Membership, status::outdated},
};

/// The time after its schedule at which a backup of the cluster is overdue.
const BACKUP_GRACE: Duration = Duration::from_mins(10);
/// The time without a leader after which that is a problem. An election takes less.
const LEADER_GRACE: Duration = Duration::from_secs(5);
/// The time for a voter to show that it is alive.
const VOTER_TIMEOUT: Duration = Duration::from_millis(500);

/// Lists everything that looks wrong according to a state.
pub fn list_symptoms(membership: &Membership, state: &State, now: Timestamp) -> Vec<Symptom> {
    let mut symptoms = find_symptoms(state, now);
    symptoms.extend(find_overdue_backup(membership, state, now));
    symptoms
}

fn find_overdue_backup(membership: &Membership, state: &State, now: Timestamp) -> Option<Symptom> {
    let settings = state.backup_settings();
    settings.schedule.as_ref()?;
    let due = ScheduleProgress::of(state).first_missing(settings)?;
    if now.since(due) <= BACKUP_GRACE {
        return None;
    }

    let cause = match membership.board.backups().and_then(|task| task.error) {
        Some(error) => error.message,
        None => format!("none has succeeded since {due}"),
    };
    let title = "The backup of the cluster is overdue".to_owned();
    let symptom = Symptom::new(ProblemKind::Backup, ProblemSubject::ClusterBackup, title, due);
    Some(symptom.with_advice(cause, OperatorAction::TestBackupTarget))
}

/// The problem of a node that reaches no leader.
#[derive(Debug)]
pub struct MissingLeader {
    /// Its symptom.
    pub symptom: Symptom,
    /// True if no older voter responds, so that this node speaks for those that it reaches.
    pub is_speaker: bool,
}

/// Returns a problem if this node's lease has ended. The state cannot show that, because the node no
/// longer receives it.
pub async fn find_missing_leader(membership: &Membership, now: Timestamp) -> Option<MissingLeader> {
    let silence = outdated::silent_for(membership).filter(|silence| *silence >= LEADER_GRACE)?;

    let members = membership.raft.status().borrow().members.clone();
    let voters = members.into_iter().filter(|(_, seen)| seen.role != RaftRole::Learner);
    let probes = voters.map(|(id, seen)| async move {
        let peer = Peer { id, member: seen.member };
        // Any response counts, also the refusal of a node that does not lead.
        let responds = id == membership.id || {
            let answer = membership.raft.ask_at(&peer, PeerQuery::Overview, VOTER_TIMEOUT).await;
            !answer.is_err_and(|error| error.code == ErrorCode::PeerUnreachable)
        };
        (peer.member.name.to_string(), responds)
    });
    let voters = join_all(probes).await;
    let speaker = voters.iter().find(|(_, responds)| *responds).map(|(name, _)| name);
    let is_speaker = speaker.is_some_and(|name| name == membership.name.as_str());

    let title = format!("{} reaches no leader", membership.name);
    let since = Timestamp(now.0.saturating_sub(silence.as_millis() as u64));
    let symptom = Symptom::new(ProblemKind::NoLeader, ProblemSubject::Leader, title, since);
    let symptom = symptom.with_advice(describe_quorum(&voters), OperatorAction::ShowCluster);
    Some(MissingLeader { symptom: symptom.critical_if(true), is_speaker })
}

/// Describes the voters, each with whether it responds.
fn describe_quorum(voters: &[(String, bool)]) -> String {
    let missing: Vec<_> =
        voters.iter().filter(|(_, responds)| !responds).map(|(name, _)| &**name).collect();
    let all = voters.len();
    let reached = all - missing.len();

    let mut cause =
        format!("it reaches {reached} of {all} voters, and a quorum is {}", all / 2 + 1);
    if !missing.is_empty() {
        cause.push_str(&format!("; no response from {}", missing.join(", ")));
    }
    cause
        + "; containers keep running, except singletons and services that fail over, but nothing \
           can be changed, and what this node shows may be outdated"
}

/// Lists the current problems of a caller, without their output and with unchecked remedies.
pub(super) async fn list_current(api: &Api, who: &Principal) -> Result<Vec<Symptom>, ApiError> {
    let visible = VisibleDeployments::of(who);
    let (membership, state) = api.state()?;
    let now = api.clock.now();

    let mut symptoms = consult_records(&state, list_symptoms(&membership, &state, now), now);
    if let Some(no_leader) = find_missing_leader(&membership, now).await {
        symptoms.insert(0, no_leader.symptom);
    }
    Ok(fold_symptoms(symptoms, |name| visible.includes(name)))
}

pub(super) async fn respond(
    api: &Arc<Api>,
    who: &Principal,
    request: &pb::ProblemsRequest,
) -> Result<pb::ProblemsResponse, ApiError> {
    let visible = VisibleDeployments::of(who);
    let (membership, state) = api.state()?;
    let current = list_current(api, who).await?;

    let since = request.ended_since.map(Timestamp);
    let mut ended = since.map(|since| list_ended(&state, &current, since)).unwrap_or_default();
    if !who.deployments.is_empty() {
        ended.retain_mut(|problem| hide_others(&state, &visible, problem));
    }

    let membership = &membership;
    let problems = current.into_iter().map(|Symptom { mut problem, output, .. }| async move {
        // A problem is reported even if this node cannot decrypt its output.
        let output =
            output.and_then(|sealed| membership.keyring.open(seal::LOG_TAIL, &sealed).ok());
        let output = output.unwrap_or_default();
        problem.last_output = String::from_utf8_lossy(&output).lines().map(str::to_owned).collect();

        if request.skip_remedies {
            skip_remedies(&mut problem);
        } else {
            check_remedies(api, who, &mut problem).await;
        }
        problem.into()
    });

    let names = state.deployments().map(|row| &row.name).filter(|name| visible.includes(name));
    let in_maintenance = names.filter(|name| state.is_closed_to_clients(name));
    Ok(pb::ProblemsResponse {
        in_maintenance: in_maintenance.map(ToString::to_string).collect(),
        problems: join_all(problems).await,
        ended: ended.into_iter().map(Into::into).collect(),
        keeps_records: true,
    })
}

/// Removes the deployments of others from an ended problem, and returns whether anything is left. An
/// earlier deployment with the same name may have belonged to another team.
fn hide_others(state: &State, visible: &VisibleDeployments, problem: &mut ClusterProblem) -> bool {
    let concerns_cluster = problem.deployments.is_empty();
    let since = problem.since;
    let is_own = |name: &DeploymentName| {
        visible.includes(name) && state.deployment(name).is_some_and(|row| row.created_at <= since)
    };
    problem.deployments.retain(is_own);
    let entrances = LazyCell::new(|| state.list_served_entrances());
    problem.effect_ids.retain(|id| match ProblemSubject::from_id(id) {
        Some(ProblemSubject::Service { deployment, .. }) => is_own(&deployment),
        Some(other) => entrances.get(&other).is_some_and(|to| is_own(to.deployment)),
        None => false,
    });
    concerns_cluster || !problem.deployments.is_empty()
}
