//! Compares two states and returns the differences as rows for `Watch.Status`. Pure.

use std::{collections::BTreeSet, sync::Arc};

use jaco_model::{
    convert::parse,
    error::{ApiError, ErrorCode},
    model::{
        CertificateSummary, DeploymentName, DeploymentStatus, Node, Principal, ReplicaId,
        ServiceName,
    },
    pb,
};
use jaco_state::{state::State, summary};

use crate::{
    admission::{VisibleDeployments, permit_read},
    rpc::routes::headers::HeaderView,
};

/// Maximum number of rows in one message, so that messages do not grow with the cluster.
const MAX_ROWS: usize = 256;

/// Selects deployments and replicas.
#[derive(Debug, Clone, Default)]
pub(crate) struct RowSelection {
    deployment: Option<DeploymentName>,
    service: Option<ServiceName>,
    visible: VisibleDeployments,
}

impl RowSelection {
    /// Parses a selection. Empty texts select everything.
    pub(crate) fn parse(deployment: &str, service: &str) -> Result<Self, ApiError> {
        let deployment = non_empty(deployment).map(|d| parse("deployment", d)).transpose()?;
        let service = non_empty(service).map(|s| parse("service", s)).transpose()?;
        if deployment.is_none() && service.is_some() {
            let message = "a service can only be selected together with its deployment";
            return Err(ApiError::new(ErrorCode::ValidationFailed, message));
        }
        Ok(Self { deployment, service, visible: VisibleDeployments::default() })
    }

    /// Leaves out what the caller may not see.
    ///
    /// # Errors
    /// `permission_denied` if that is the selected deployment.
    pub(crate) fn visible_to(self, who: &Principal) -> Result<Self, ApiError> {
        if let Some(deployment) = &self.deployment {
            permit_read(who, deployment)?;
        }
        Ok(Self { visible: VisibleDeployments::of(who), ..self })
    }

    /// Returns an error if the selected deployment or service does not exist.
    pub(crate) fn check(&self, state: &State) -> Result<(), ApiError> {
        let Some(deployment) = &self.deployment else { return Ok(()) };
        if state.deployment(deployment).is_none() {
            let message = format!("there is no deployment {deployment}");
            return Err(ApiError::new(ErrorCode::DeploymentNotFound, message));
        }
        let Some(service) = &self.service else { return Ok(()) };
        let has_replicas = state.replicas_of_service(deployment, service).next().is_some();
        if state.active_service(deployment, service).is_none() && !has_replicas {
            let message = format!("deployment {deployment} has no service {service}");
            return Err(ApiError::new(ErrorCode::ServiceNotFound, message));
        }
        Ok(())
    }

    pub(crate) fn includes(&self, replica: &ReplicaId) -> bool {
        self.includes_deployment(&replica.deployment)
            && self.service.as_ref().is_none_or(|s| *s == replica.service)
    }

    fn includes_deployment(&self, deployment: &DeploymentName) -> bool {
        self.deployment.as_ref().is_none_or(|d| d == deployment)
            && self.visible.includes(deployment)
    }

    /// Returns whether a certificate belongs to a selected deployment. Without a selection, unused ones are included.
    fn includes_certificate(&self, row: &CertificateSummary) -> bool {
        row.deployments.iter().any(|d| self.includes_deployment(d))
            || (row.deployments.is_empty() && self.deployment.is_none())
    }
}

fn non_empty(text: &str) -> Option<&str> {
    (!text.is_empty()).then_some(text)
}

/// New and changed rows, and the names of removed ones.
#[derive(Debug, Default)]
pub(crate) struct Changes {
    deployments: Vec<DeploymentStatus>,
    replicas: Vec<pb::ReplicaStatus>,
    removed_deployments: Vec<String>,
    removed_replicas: Vec<String>,
    certificates: Vec<pb::CertificateSummary>,
    removed_certificates: Vec<String>,
}

impl Changes {
    /// Returns the changes that lead from `old` to `new`.
    pub(crate) fn between(old: &State, new: &State, scope: &RowSelection) -> Self {
        let mut changes = Self::default();
        for deployment in find_touched_deployments(old, new, scope) {
            let before = summary::deployment(old, &deployment);
            let after = summary::deployment(new, &deployment);
            match after {
                None if before.is_some() => {
                    changes.removed_deployments.push(deployment.to_string());
                }
                Some(row) if before.as_ref() != Some(&row) => changes.deployments.push(row),
                _ => {}
            }
            changes.compare_replicas(old, new, &deployment, scope);
        }
        changes.compare_certificates(old, new, scope);
        changes
    }

    /// Compares certificates. The cost is that of all routes, unless nothing changed that certificates depend on.
    fn compare_certificates(&mut self, old: &State, new: &State, scope: &RowSelection) {
        let same = old.certificates().same_as(new.certificates())
            && old.issuances().same_as(new.issuances())
            && old.deployments.same_as(&new.deployments);
        if same {
            return;
        }
        let rows = |state: &State| {
            let mut rows = summary::certificates(state);
            rows.retain(|_, row| scope.includes_certificate(row));
            rows
        };
        let mut before = rows(old);
        for (domain, row) in rows(new) {
            if before.remove(&domain).as_ref() != Some(&row) {
                self.certificates.push(row.into());
            }
        }
        self.removed_certificates.extend(before.into_keys());
    }

    fn compare_replicas(
        &mut self,
        old: &State,
        new: &State,
        deployment: &DeploymentName,
        scope: &RowSelection,
    ) {
        for replica in new.replicas_of(deployment).filter(|r| scope.includes(&r.id)) {
            let row = summary::replica(new, replica);
            let before = old.replica(&replica.id).map(|r| summary::replica(old, r));
            if before.as_ref() != Some(&row) {
                self.replicas.push(row.into());
            }
        }
        let gone = old.replicas_of(deployment).filter(|r| new.replica(&r.id).is_none());
        let gone = gone.filter(|r| scope.includes(&r.id)).map(|r| r.id.to_string());
        self.removed_replicas.extend(gone);
    }

    /// Replaces the stored header values of routes with what a caller may see.
    pub(super) fn with_headers(mut self, view: &HeaderView) -> Self {
        for status in &mut self.deployments {
            view.show_status(status);
        }
        self
    }

    /// Splits the changes into messages of bounded size; none when nothing differs.
    pub(crate) fn batches(self) -> impl Iterator<Item = pb::StatusBatch> {
        let mut all = Vec::new();
        chunks(self.deployments, &mut all, |b, rows| {
            b.deployments = rows.into_iter().map(Into::into).collect()
        });
        chunks(self.replicas, &mut all, |b, rows| b.replicas = rows);
        chunks(self.removed_deployments, &mut all, |b, rows| b.removed_deployments = rows);
        chunks(self.removed_replicas, &mut all, |b, rows| b.removed_replicas = rows);
        chunks(self.certificates, &mut all, |b, rows| b.certificates = rows);
        chunks(self.removed_certificates, &mut all, |b, rows| b.removed_certificates = rows);
        all.into_iter()
    }
}

fn chunks<T>(
    rows: Vec<T>,
    into: &mut Vec<pb::StatusBatch>,
    put: impl Fn(&mut pb::StatusBatch, Vec<T>),
) {
    let mut rows = rows.into_iter().peekable();
    while rows.peek().is_some() {
        let mut batch = pb::StatusBatch::default();
        put(&mut batch, rows.by_ref().take(MAX_ROWS).collect());
        into.push(batch);
    }
}

/// Returns the deployments whose rows, or whose replicas' rows, may differ. O(changes), unless nodes changed.
fn find_touched_deployments(
    old: &State,
    new: &State,
    scope: &RowSelection,
) -> BTreeSet<DeploymentName> {
    let mut all: BTreeSet<DeploymentName> =
        old.deployments.diff(&new.deployments).map(|change| change.key.clone()).collect();
    all.extend(old.replicas.diff(&new.replicas).map(|change| change.key.deployment.clone()));
    // A replica's row names its node and depends on the node's status.
    let shown = |node: Option<&Arc<Node>>| node.map(|n| (n.name.clone(), n.status));
    // A deployment's row names the nodes that cannot open its ports.
    let is_shown = old.nodes.diff(&new.nodes).any(|change| shown(change.old) != shown(change.new))
        || old.closed_listeners.diff(&new.closed_listeners).next().is_some();
    if is_shown {
        all.extend(new.deployments().map(|d| d.name.clone()));
    }
    all.retain(|deployment| scope.includes_deployment(deployment));
    all
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{CertificateSource, NodeId};
    use jaco_raft::testing::builders::{Scenario, Stack, certificate, name};
    use jaco_state::command::{Command, DeleteCertificate, ImportCertificate, UpdateNode};

    use super::*;
    use crate::admission::tests::deployer;

    /// Returns the domains of new or changed certificates, and of removed ones.
    fn changed_domains(
        old: &State,
        new: &State,
        scope: &RowSelection,
    ) -> (Vec<String>, Vec<String>) {
        let changes = Changes::between(old, new, scope);
        let domains = changes.certificates.into_iter().map(|row| row.domain);
        (domains.collect(), changes.removed_certificates)
    }

    #[test]
    fn a_port_that_a_node_cannot_open_is_a_change_of_its_deployment() {
        let mut s = Scenario::new();
        for (deployment, domain) in [("shop", Some("shop.example")), ("blog", None)] {
            let stack = Stack::new(deployment).service("web", "web:1", 1);
            s.deploy(match domain {
                Some(domain) => stack.route(domain, "/", "web"),
                None => stack,
            });
        }
        let before = s.state.clone();
        let closed_listeners = Some([("http".to_owned(), "in use".to_owned())].into());
        let node = NodeId(1);
        let facts = None;
        let condition = None;
        s.run(Command::UpdateNode(UpdateNode { node, facts, condition, closed_listeners }));
        let changes = Changes::between(&before, &s.state, &RowSelection::default());
        let names: Vec<_> = changes.deployments.iter().map(|row| row.name.as_str()).collect();
        assert_eq!(names, ["shop"]);
    }

    #[test]
    fn a_limited_caller_gets_the_rows_of_its_own_deployments() {
        let mut s = Scenario::new();
        for deployment in ["data", "shop"] {
            let domain = format!("{deployment}.example.com");
            s.run(Stack::new(deployment).service("web", "web:1", 1).route(&domain, "/", "web"));
        }
        let who = Principal { deployments: vec!["data*".to_owned()], ..deployer() };
        let scope = RowSelection::default().visible_to(&who).unwrap();
        let changes = Changes::between(&State::default(), &s.state, &scope);
        let names: Vec<_> = changes.deployments.iter().map(|row| row.name.as_str()).collect();
        assert_eq!(names, ["data"]);
        assert_eq!(changed_domains(&State::default(), &s.state, &scope).0, ["data.example.com"]);
        let refused = RowSelection::parse("shop", "").unwrap().visible_to(&who).unwrap_err();
        assert_eq!(refused.code, ErrorCode::PermissionDenied);
    }

    #[test]
    fn certificates_that_change_are_told_and_no_others() {
        let mut s = Scenario::new();
        let all = RowSelection::default();
        let shop = "shop.example.com".to_owned();
        let blog = "blog.example.com".to_owned();
        s.run(Stack::new("shop").service("web", "web:1", 1).route(&shop, "/", "web"));
        let pending = s.state.clone();
        let first = (vec![shop.clone()], vec![]);
        assert_eq!(changed_domains(&State::default(), &pending, &all), first);
        let import = |domain: &str| {
            let certificate = certificate(domain, CertificateSource::Imported);
            Command::ImportCertificate(Box::new(ImportCertificate { certificate }))
        };
        s.run(import(&blog));
        let imported = s.state.clone();
        assert_eq!(changed_domains(&pending, &imported, &all), (vec![blog.clone()], vec![]));
        let of_shop = RowSelection::parse("shop", "").unwrap();
        assert_eq!(changed_domains(&pending, &imported, &of_shop), (vec![], vec![]));
        assert_eq!(changed_domains(&State::default(), &imported, &of_shop), first);
        s.run(import(&shop));
        assert_eq!(changed_domains(&imported, &s.state, &of_shop), (vec![shop], vec![]));
        s.run(Command::DeleteCertificate(DeleteCertificate { domain: name(&blog) }));
        let gone = changed_domains(&imported, &s.state, &all).1;
        assert_eq!(gone, [blog]);
    }
}
