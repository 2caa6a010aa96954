//! Checks the floating address, the DNS records and the domains of routes for `jaco doctor`.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use jaco_model::model::{Check, Finding, units};
use jaco_state::{
    edge::list_alternatives,
    state::State,
    summary::edge::{
        EdgeFault, describe_edge, find_address_fault, find_only_node, find_records_fault,
    },
};
use tokio::time::timeout;

use super::OwnEdge;
use crate::{admission::VisibleDeployments, rpc::Api};

const PROVIDER_TIMEOUT: Duration = Duration::from_secs(5);
const LOOKUP_TIMEOUT: Duration = Duration::from_secs(1);
/// Each lookup takes a thread.
const MAX_DOMAINS: usize = 100;

/// Checks that this node could hold the address and update the records.
pub(in crate::rpc) async fn diagnose_node(api: &Api) -> Vec<Finding> {
    let mut findings = Vec::new();
    let (Ok((membership, state)), Some(own)) = (api.state(), api.serving.edge()) else {
        return findings;
    };
    let edge = state.edge();

    if let Some(obstacle) = edge.floating_report(membership.id).and_then(|r| r.obstacle.as_ref()) {
        let why = format!("this node cannot hold it: {obstacle}");
        findings.push(Finding::skipped(Check::Node, "floating address", why));
    }

    let has_provider =
        edge.reports.get(&membership.id).is_some_and(|report| report.has_dns_provider);
    if has_provider
        && !edge.records.is_empty()
        && let Some(Ok(name)) = edge.settings.dns_name.as_deref().map(str::parse)
    {
        let subject = "DNS provider";
        let fix = "correct `acme_dns` in this node's jacod.yaml, and restart its daemon";
        findings.push(match timeout(PROVIDER_TIMEOUT, own.read_records(&name)).await {
            Ok(Ok(found)) if found != membership.state.newest().edge().records => {
                let cause = format!("it has other records for {name}: [{}]", units::join(&found));
                let fix = "JACO corrects them within a minute; find out what else changes them";
                Finding::failed(Check::Node, subject, cause, fix)
            }
            Ok(Ok(_)) => Finding::ok(Check::Node, subject),
            Ok(Err(error)) => Finding::failed(Check::Node, subject, error.message, fix),
            Err(_) => Finding::skipped(Check::Node, subject, "it did not respond in time"),
        });
    }
    findings
}

/// Returns the findings that belong to no node.
pub(in crate::rpc) async fn diagnose_cluster(
    api: &Api,
    state: &State,
    visible: &VisibleDeployments,
) -> Vec<Finding> {
    let judge = |subject: String, fault: Option<EdgeFault>| match fault {
        Some(fault) => Finding::failed(Check::Node, subject, fault.cause, fault.fix),
        None => Finding::ok(Check::Node, subject),
    };

    let status = describe_edge(state);
    let mut findings = Vec::new();
    if let Some(own) = status.floating_address {
        let holder = own.holder.as_ref().map_or("no node", |name| name.as_str());
        let subject = format!("floating address {} on {holder}", own.address);
        findings.push(judge(subject, find_address_fault(state)));
    }
    if let Some(own) = status.dns_records {
        let subject = format!("DNS records {} for {}", own.name, units::join(&own.nodes));
        findings.push(judge(subject, find_records_fault(state)));
    }

    if let Some(own) = api.serving.edge()
        && state.servers().count() > 1
    {
        let domains = list_domains(state, visible).into_iter().take(MAX_DOMAINS);
        let checks = Vec::from_iter(domains.map(|domain| check_domain(&*own, state, domain)));
        findings.extend(join_all(checks).await.into_iter().flatten());
    }
    findings
}

fn list_domains<'a>(state: &'a State, visible: &VisibleDeployments) -> BTreeSet<&'a str> {
    let names = state.deployments().map(|deployment| &deployment.name);
    let names = names.filter(|name| visible.includes(name) && state.preview(name).is_none());
    let routes =
        names.filter_map(|name| state.active_revision(name)).flat_map(|revision| &revision.routes);
    routes.map(|route| route.domain.as_str()).filter(|domain| !domain.is_empty()).collect()
}

/// Notes a domain that depends on one node. That is no failure, because the site works.
async fn check_domain(edge: &dyn OwnEdge, state: &State, domain: &str) -> Option<Finding> {
    let name = domain.replace('*', "jaco-doctor");
    // A name that this node cannot resolve may be known only to its clients.
    let Ok(Some(Ok(addresses))) = timeout(LOOKUP_TIMEOUT, edge.resolve(&name)).await else {
        return None;
    };
    let node = find_only_node(state, &addresses)?;
    list_alternatives(state, node.id).next()?;

    let settings = &state.edge().settings;
    let advice = match (&settings.dns_name, settings.floating_address) {
        (Some(name), _) => format!("make it a CNAME for {name}"),
        (None, Some(address)) => format!("point it at the floating address {address}"),
        (None, None) => "set `floating_address` or `dns_name`, or use a load balancer".to_owned(),
    };
    let why = format!("it points only at {}, and fails with that node; {advice}", node.name);
    Some(Finding::skipped(Check::Node, format!("failover of {domain}"), why))
}
