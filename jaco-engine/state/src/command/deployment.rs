//! Applies new content to a deployment.

use std::collections::BTreeMap;

use jaco_model::{
    convert::{InvalidMessage, parse},
    model::{
        AuditKind, Deployment, DeploymentName, DeploymentPhase, Digest, NetworkName, NetworkSpec,
        RevisionOrigin, RolloutPhase, RouteDefinition, Sealed, ServiceDefinition, ServiceName,
        VolumeName, VolumeSpec,
    },
    pb,
};

use super::{
    Command, Outcome, STORAGE_CHANGED, content, file, generation, rejection::Rejection, rollout,
    updates::data_rollback, volumes::findings::accept_newer_data,
};
use crate::state::{
    RevisionContent, Rules, StoredRevision, StoredService, Transaction, payload,
    row::{Row, named_keys, required, text_keys},
};

/// Applies new content to a deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyDeployment {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The schedule of each service and the digest of its container document.
    pub services: BTreeMap<ServiceName, (ServiceDefinition, Digest)>,
    /// Networks in use.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// Volumes in use.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Routes.
    pub routes: Vec<RouteDefinition>,
    /// E-mail address for its certificates; absent for that of the cluster.
    pub acme_email: Option<String>,
    /// Encrypted container documents. Those that the state already has may be left out.
    pub documents: BTreeMap<Digest, Sealed>,
    /// The rights over the hosts that each service gets, for the audit log.
    pub privileged: BTreeMap<ServiceName, Vec<String>>,
}

impl ApplyDeployment {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        let present = tx.view().deployment(&self.deployment).cloned();
        if let Some(deployment) = &present {
            content::refuse_deleting(deployment)?;
            data_rollback::refuse_while_open(tx.view(), &self.deployment)?;
        }
        let in_force = tx.view().active_revision(&self.deployment).cloned();
        let desired = self.content(in_force.as_deref());
        if let (Some(deployment), Some(revision)) = (&present, &in_force)
            && RevisionContent::of(revision) == desired
        {
            // A rollback may have brought this content back without its rules.
            tx.set_protection(&self.deployment);
            accept_newer_data(tx, &self.deployment);
            return Ok(self.renew(tx, deployment));
        }
        tx.offer_documents(&self.documents);
        for (service, planned) in &desired.services {
            if !tx.has_document(&planned.container) {
                // It belonged to a revision that has gone since admission. The next attempt sends it.
                let message = format!(
                    "the cluster no longer holds the container document of service {service}"
                );
                return Err(Rejection::conflict(message).with(STORAGE_CHANGED, true));
            }
        }
        content::refuse_taken(tx.view(), &self.deployment, &desired)?;
        file::refuse_missing(tx.view(), &desired)?;
        let row = match &present {
            Some(deployment) => Deployment::clone(deployment),
            None => content::new_deployment(&self.deployment, tx.at()),
        };
        let number = content::put_in_force(tx, row, desired, RevisionOrigin::Apply);
        tx.set_protection(&self.deployment);
        let renewed = generation::renew_failed(tx, &self.deployment, |_| true);
        self.audit(tx, number, renewed);
        self.start(tx);
        Ok(Outcome::Revision { number, changed: true })
    }

    pub(super) fn content(&self, in_force: Option<&StoredRevision>) -> RevisionContent {
        let epoch = |name: &ServiceName| {
            in_force.and_then(|r| r.services.get(name)).map_or(0, |service| service.epoch)
        };
        let services = self.services.iter().map(|(name, (schedule, container))| {
            let planned = StoredService::new(schedule.clone(), *container).with_epoch(epoch(name));
            (name.clone(), planned)
        });
        RevisionContent {
            services: services.collect(),
            networks: self.networks.clone(),
            volumes: self.volumes.clone(),
            routes: self.routes.clone(),
            acme_email: self.acme_email.clone(),
        }
    }

    /// Applies unchanged content: recreates failed replicas, resumes a rollout that was given up
    /// and starts a stopped deployment.
    fn renew(&self, tx: &mut Transaction<'_>, deployment: &Deployment) -> Outcome {
        let mut row = deployment.clone();
        let stale = content::has_stale_replicas(tx.view(), deployment);
        if let Some(rollout) = row.rollout.as_mut()
            && stale
            && matches!(rollout.phase, RolloutPhase::Paused | RolloutPhase::Failed)
        {
            rollout.phase = RolloutPhase::Rolling;
            rollout.started_at = tx.at();
            rollout.ended_at = None;
            rollout.failures.clear();
            rollout.reason = None;
        }
        let resumed = row != *deployment;

        // The files now are what an automatic rollback has restored, so nothing is left to report.
        if let Some(rollout) = row.rollout.as_mut()
            && (rollout.phase == RolloutPhase::RollingBack
                || (rollout.phase == RolloutPhase::Failed && rollout.failures.is_empty()))
            && tx.view().follows(Rules::V0_1_3)
        {
            rollout.reason = None;
        }

        tx.put_deployment(row);
        rollout::set_undone_update(tx, &self.deployment, None);
        let renewed = generation::renew_failed(tx, &self.deployment, |_| true);
        if resumed || renewed > 0 {
            self.audit(tx, deployment.revision, renewed);
        }
        self.start(tx);
        Outcome::Revision { number: deployment.revision, changed: false }
    }

    fn start(&self, tx: &mut Transaction<'_>) {
        if let Some(row) = tx.view().deployment(&self.deployment).cloned()
            && row.phase == DeploymentPhase::Stopped
        {
            tx.put_deployment(Deployment {
                phase: DeploymentPhase::Running,
                ..Deployment::clone(&row)
            });
            tx.audit(AuditKind::Start, payload([("deployment", row.name.to_string())]));
        }
    }

    fn audit(&self, tx: &mut Transaction<'_>, number: u64, renewed: usize) {
        for (service, reasons) in &self.privileged {
            audit_privileges(tx, &self.deployment, service, reasons);
        }
        let mut facts = payload([
            ("deployment", self.deployment.to_string()),
            ("revision", number.to_string()),
        ]);
        if renewed > 0 {
            facts.insert("renewed".into(), renewed.to_string());
        }
        tx.audit(AuditKind::Apply, facts);
    }
}

/// Records that a service has been admitted with rights over its hosts.
pub(super) fn audit_privileges(
    tx: &mut Transaction<'_>,
    deployment: &DeploymentName,
    service: &ServiceName,
    reasons: &[String],
) {
    let facts = [
        ("deployment", deployment.to_string()),
        ("service", service.to_string()),
        ("reasons", reasons.join("; ")),
    ];
    tx.audit(AuditKind::PrivilegedWorkloadAdmitted, payload(facts));
}

impl From<ApplyDeployment> for Command {
    fn from(apply: ApplyDeployment) -> Self {
        Self::ApplyDeployment(Box::new(apply))
    }
}

impl Row for ApplyDeployment {
    type Message = pb::ApplyDeployment;
    fn write(&self) -> pb::ApplyDeployment {
        let documents = self.documents.iter().map(|(digest, sealed)| (*digest, sealed.clone()));
        let reasons =
            |reasons: &Vec<String>| pb::apply_deployment::Reasons { reasons: reasons.clone() };
        pb::ApplyDeployment {
            deployment: self.deployment.to_string(),
            content: Some(self.content(None).write()),
            documents: documents.map(|d| d.write()).collect(),
            privileged: text_keys(&self.privileged, reasons),
        }
    }
    fn read(m: pb::ApplyDeployment) -> Result<Self, InvalidMessage> {
        let content = RevisionContent::read(required("content", m.content)?)?;
        let services = content.services.into_iter();
        Ok(Self {
            deployment: parse("deployment", &m.deployment)?,
            services: services.map(|(k, s)| (k, (s.schedule, s.container))).collect(),
            networks: content.networks,
            volumes: content.volumes,
            routes: content.routes,
            acme_email: content.acme_email,
            documents: m
                .documents
                .into_iter()
                .map(Row::read)
                .collect::<Result<BTreeMap<_, _>, _>>()?,
            privileged: named_keys("privileged", m.privileged, |r| Ok(r.reasons))?,
        })
    }
}
