//! `Nodes.Diagnose`: checks the data plane of one node or of every node.
//!
//! Each node checks itself. For a node that does not answer in time, the report has one finding that says so.

use std::{sync::Arc, time::Duration};

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        Check, DiskFaultKind, DoctorReport, Finding, Listener, Node, NodeName, Span, Timestamp,
    },
    pb::{self, relay_client::RelayClient},
};
use jaco_state::state::State;
use tonic::Response;

use crate::admission::{VisibleDeployments, list_exceptions};
use crate::rpc::{
    Api, Membership,
    edge::doctor::{diagnose_cluster, diagnose_node},
    nodes::ask::with_time_limit,
    relay::relayed,
    transport::stream::{Answers, answers},
};

/// Time limits for a node to check itself, and to repair and check again.
const CHECK_TIMEOUT: Duration = Duration::from_secs(6);
const REPAIR_TIMEOUT: Duration = Duration::from_secs(20);

/// Difference between the clocks of two nodes from which on it is reported. A report is a little old when it arrives.
const MIN_CLOCK_DIFFERENCE: Duration = Duration::from_secs(10);

fn time_limit(repair: bool) -> Duration {
    if repair { REPAIR_TIMEOUT } else { CHECK_TIMEOUT }
}

/// Checks this node.
pub(in crate::rpc) async fn of_this_node(api: &Api, repair: bool) -> DoctorReport {
    let findings = tokio::time::timeout(time_limit(repair), api.doctor.diagnose(repair));
    let (findings, of_edge) = tokio::join!(findings, diagnose_node(api));
    let mut findings = match findings {
        Ok(findings) => findings,
        Err(_) => {
            let cause = format!("its checks took longer than {} s", time_limit(repair).as_secs());
            let fix = "read the log of jacod on the node to find out what is stuck";
            vec![Finding::failed(Check::Node, "", cause, fix)]
        }
    };
    if findings.iter().all(|finding| finding.check != Check::Node) {
        findings.push(Finding::ok(Check::Node, ""));
    }
    // No repair can free a port, so these failures must not cause one.
    findings.extend(api.serving.listeners().into_iter().filter_map(closed_port));
    findings.extend(of_edge);
    DoctorReport::new(api.node.clone(), api.clock.now(), findings)
}

/// Returns a failed finding for a listener that the node cannot open.
fn closed_port(listener: Listener) -> Option<Finding> {
    let Listener { name, closed } = listener;
    let subject = if name.contains('/') { format!("port {name}") } else { name };
    let cause = format!("the node cannot listen for clients: {}", closed?);
    let fix = "find the process that uses the port with `ss -tulpn` on the node, \
               then stop it or use another port; the node tries again every second";
    Some(Finding::failed(Check::Node, subject, cause, fix))
}

/// Returns a failed finding for a node that has reported a full or failed disk.
fn full_disk(state: &State, node: &Node) -> Option<Finding> {
    let node = state.node(node.id).filter(|node| node.is_ready_without_space())?;
    let fix = match node.disk_fault() {
        Some(fault) if fault.kind == DiskFaultKind::Failed => "repair the disk, and mount it again",
        Some(fault) if !fault.may_yield_to_pruning() => "delete some files on that disk",
        _ => "free some space on that disk; `jaco image prune` removes unused images",
    };
    Some(Finding::failed(Check::Node, "disk", node.reason.clone()?, fix))
}

/// Returns a failed finding if the clock of another node differs much from that of this node. `here` is this node.
fn wrong_clock(here: &NodeName, now: Timestamp, there: Timestamp) -> Option<Finding> {
    let ahead = there.since(now);
    let behind = now.since(there);
    let difference = ahead.max(behind);
    if difference < MIN_CLOCK_DIFFERENCE {
        return None;
    }
    let direction = if ahead > behind { "ahead of" } else { "behind" };
    let difference = Span::secs(difference.as_secs());
    let cause = format!("its clock is {difference} {direction} that of {here}");
    let fix = "let both hosts set their clocks from the network, \
               for example with `timedatectl set-ntp true`";
    Some(Finding::failed(Check::Node, "clock", cause, fix))
}

/// Checks each of these nodes, and sends every report as soon as it is there. The report of the first node also lists the
/// exceptions to the access rules and the state of the edge, which belong to no node.
pub(in crate::rpc) fn of_nodes(
    api: &Arc<Api>,
    membership: Arc<Membership>,
    visible: VisibleDeployments,
    nodes: Vec<Arc<Node>>,
    repair: bool,
) -> Response<Answers<pb::DoctorReport>> {
    let here = Arc::clone(api);
    answers(api, move |reader| {
        Box::pin(async move {
            let api = &here;
            let membership = &membership;
            let visible = &visible;
            let reports = nodes.iter().enumerate().map(|(at, node)| async move {
                let mut report = report(api, membership, node, repair).await;
                let state = membership.state.newest();
                report.findings.retain(|finding| visible.includes_finding(&state, finding));
                report.findings.extend(full_disk(&state, node).map(Into::into));
                if at == 0 {
                    let exceptions =
                        list_exceptions(&state, &membership.keyring, visible, api.clock.now());
                    report.findings.extend(exceptions.into_iter().map(Into::into));
                    let of_edge = diagnose_cluster(api, &state, visible).await;
                    report.findings.extend(of_edge.into_iter().map(Into::into));
                }
                report
            });
            reader.send_when_ready(reports.collect()).await
        })
    })
}

/// Returns the report of one node: this one or another member.
async fn report(api: &Api, membership: &Membership, node: &Node, repair: bool) -> pb::DoctorReport {
    if node.id == membership.id {
        return of_this_node(api, repair).await.into();
    }
    // The node's own limit ends first, so that its report can say what is stuck.
    let limit = time_limit(repair) + Duration::from_secs(2);
    let error = match with_time_limit(limit, node, ask(api, node, repair)).await {
        Ok(mut report) => {
            let made_at = Timestamp(report.made_at);
            if let Some(finding) = wrong_clock(&api.node, api.clock.now(), made_at) {
                // The first finding is about the node itself.
                let position = report.findings.len().min(1);
                report.findings.insert(position, finding.into());
            }
            return report;
        }
        Err(error) => error,
    };
    let unasked = Finding::failed(Check::Node, "", error.to_string(), suggest_fix(node, &error));
    DoctorReport::new(node.name.clone(), api.clock.now(), vec![unasked]).into()
}

/// Suggests a fix for a node that did not report.
fn suggest_fix(node: &Node, error: &ApiError) -> String {
    if let Some(hint) = error.details.get("hint") {
        return hint.clone();
    }
    match error.code {
        ErrorCode::VersionMismatch => format!("upgrade jacod on {}", node.name),
        _ => format!(
            "check that jacod runs there (`systemctl status jaco`) and that other nodes reach {}",
            node.facts.api_addr
        ),
    }
}

async fn ask(api: &Api, node: &Node, repair: bool) -> Result<pb::DoctorReport, ApiError> {
    let mut client = RelayClient::new(api.peers.channel(node)?);
    let answer = client.diagnose(pb::RelayDiagnose { repair }).await;
    answer.map(Response::into_inner).map_err(|status| relayed(&node.name, status))
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;

    #[test]
    fn a_clock_that_differs_much_is_a_failure() {
        let here = "node-a".parse().unwrap();
        let seconds = |n: u64| Timestamp(1_800_000_000_000 + n * 1_000);
        let cause = |now, there| match wrong_clock(&here, now, there)?.outcome {
            FindingOutcome::Failed { cause, .. } => Some(cause),
            other => panic!("{other:?}"),
        };
        assert_eq!(cause(seconds(9), seconds(0)), None);
        let ahead = cause(seconds(0), seconds(7_200)).unwrap();
        assert_eq!(ahead, "its clock is 2h ahead of that of node-a");
        let behind = cause(seconds(7_200), seconds(0)).unwrap();
        assert_eq!(behind, "its clock is 2h behind that of node-a");
    }

    #[test]
    fn a_port_that_another_program_uses_is_a_failure_with_its_number() {
        let listener = |name: &str, closed: Option<&str>| Listener {
            name: name.to_owned(),
            closed: closed.map(str::to_owned),
        };
        assert_eq!(closed_port(listener("80/tcp", None)), None);
        let finding = closed_port(listener("2200/tcp", Some("Address already in use"))).unwrap();
        assert_eq!((finding.check, finding.subject.as_str()), (Check::Node, "port 2200/tcp"));
        let FindingOutcome::Failed { cause, fix } = &finding.outcome else { panic!("{finding:?}") };
        assert!(cause.ends_with(": Address already in use") && fix.contains("ss -tulpn"));
        assert_eq!(closed_port(listener("http", Some("in use"))).unwrap().subject, "http");
    }
}
