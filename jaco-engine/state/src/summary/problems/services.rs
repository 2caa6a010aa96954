//! Finds the problems of rollouts, services and routes.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    Deployment, DeploymentPhase, DeploymentStatus, Intent, ProblemKind, ProblemSubject, Replica,
    RevisionOrigin, Rollout, RolloutPhase, ServiceName, ServiceStatus, Timestamp,
};

use super::{
    Symptom,
    cluster::identify_outage,
    replicas::{ReplicaCheck, ServiceDiagnosis, ServiceFault},
};
use crate::{
    state::State,
    summary::{self, cron::last_failure, listeners::why_closed},
};

/// The time for which a rollout that was rolled back stays a problem.
const ROLLBACK_NOTICE: Duration = Duration::from_hours(24);
/// The time by which a service may fail before the outage that has caused it is noticed.
const DETECTION_DELAY: Duration = Duration::from_secs(10);

type ServiceSymptoms<'a> = BTreeMap<&'a ServiceName, Symptom>;

struct DeploymentCheck<'a> {
    state: &'a State,
    row: &'a Deployment,
    replicas: &'a ReplicaCheck<'a>,
    applied_at: Timestamp,
    now: Timestamp,
}

pub(super) fn check_deployments(state: &State, now: Timestamp) -> Vec<Symptom> {
    let replicas = ReplicaCheck::new(state, now);

    let mut found = Vec::new();
    for row in state.deployments().filter(|row| row.phase == DeploymentPhase::Running) {
        let revision = state.active_revision(&row.name);
        let applied_at = revision.map_or(row.created_at, |revision| revision.at);
        found.extend(DeploymentCheck { state, row, replicas: &replicas, applied_at, now }.run());
    }
    found
}

fn has_failed(rollout: &Rollout) -> bool {
    matches!(rollout.phase, RolloutPhase::Paused | RolloutPhase::Failed)
}

impl DeploymentCheck<'_> {
    fn run(&self) -> Vec<Symptom> {
        let status = summary::deployment::status(self.state, self.row);
        let services = self.check_services(&status);

        let mut found = Vec::new();
        found.extend(self.check_rollout());
        found.extend(self.check_routes(&status, &services));
        found.extend(self.check_ports());
        found.extend(self.check_stored_settings());
        found.extend(services.into_values());
        found
    }

    /// Returns a symptom for each service that fails, with the origin of its failure.
    fn check_services<'a>(&self, status: &'a DeploymentStatus) -> ServiceSymptoms<'a> {
        let mut symptoms = ServiceSymptoms::new();
        for service in &status.services {
            if let Some(symptom) = self.check_service(service) {
                symptoms.insert(&service.name, symptom);
            }
        }

        // All roots are found before any origin changes, so the order of services does not matter.
        let roots: Vec<_> = symptoms.keys().map(|name| self.find_root(name, &symptoms)).collect();
        for (symptom, root) in symptoms.values_mut().zip(roots) {
            symptom.origin = if root == symptom.subject { None } else { Some(root) };
        }

        symptoms
    }

    /// Returns the subject of the problem that explains the failure of a service.
    fn find_root(&self, service: &ServiceName, all: &ServiceSymptoms<'_>) -> ProblemSubject {
        let deepest = &all[self.find_deepest_dependency(service, all)];
        if deepest.origin.is_some() {
            return deepest.root();
        }

        // Many files have no `depends_on`, so a service that went down with its node or its rollout
        // explains the later failures of the others.
        let latest = deepest.problem.since.after(DETECTION_DELAY);
        let earlier_outage = all.values().find(|other| {
            other.origin.is_some() && other.problem.is_critical && other.problem.since <= latest
        });
        earlier_outage.unwrap_or(deepest).root()
    }

    /// Follows `depends_on` and sidecars for as long as they lead to services that are down.
    fn find_deepest_dependency<'a>(
        &'a self,
        mut name: &'a ServiceName,
        all: &ServiceSymptoms<'_>,
    ) -> &'a ServiceName {
        let is_down = |name: &ServiceName| all.get(name).is_some_and(|s| s.problem.is_critical);

        // The limit ends a cycle.
        for _ in 0..all.len() {
            let Some(service) = self.state.active_service(&self.row.name, name) else { break };
            let mut needed = service.schedule.depends_on.keys().chain(&service.schedule.beside);
            let Some(next) = needed.find(|other| is_down(other)) else { break };
            name = next;
        }
        name
    }

    /// Reports the routes whose services are down, as effects of those services' problems.
    fn check_routes(
        &self,
        status: &DeploymentStatus,
        services: &ServiceSymptoms<'_>,
    ) -> Vec<Symptom> {
        // Neither a maintenance page nor a redirect needs a replica.
        if self.state.maintenance(&self.row.name).is_some() {
            return Vec::new();
        }
        let routes = status.routes.iter().filter(|route| route.options.redirect_to.is_none());

        let mut found = Vec::new();
        for route in routes {
            let cause = services.get(&route.service).filter(|cause| cause.problem.is_critical);
            let Some(cause) = cause else { continue };

            let address = format!("{}{}", route.domain, route.path.trim_end_matches('/'));
            let title = format!("{address} has no healthy replica");
            let subject = ProblemSubject::Route { address };
            let symptom = Symptom::new(ProblemKind::RouteDown, subject, title, cause.problem.since)
                .with_advice(&cause.problem.title, &cause.problem.command)
                .with_origin(Some(cause.root()))
                .affecting([&self.row.name])
                .critical_if(true);
            found.push(symptom);
        }
        found
    }

    fn check_ports(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let cause = why_closed(self.state, self.row)?;

        let subject = ProblemSubject::Ports(name.clone());
        let title = format!("A port of {name} is closed");
        let symptom = Symptom::new(ProblemKind::RouteDown, subject, title, self.applied_at)
            .with_advice(cause, "jaco doctor")
            .affecting([name])
            .critical_if(true);
        Some(symptom)
    }

    /// Reports the settings that have no effect because they cannot be read. One may have asked for backups.
    fn check_stored_settings(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let mut causes = Vec::new();
        for (service, stored) in &self.state.active_revision(name)?.services {
            for (setting, cause) in stored.schedule.unreadable.iter() {
                causes.push(format!("`{setting}` of {name}/{service}: {cause}"));
            }
        }
        if causes.is_empty() {
            return None;
        }

        let subject = ProblemSubject::StoredSettings(name.clone());
        let title = format!("A stored setting of {name} cannot be read");
        let symptom = Symptom::new(ProblemKind::Other, subject, title, self.applied_at)
            .with_advice(causes.join("; "), "jaco apply")
            .affecting([name]);
        Some(symptom)
    }

    fn check_rollout(&self) -> Option<Symptom> {
        let name = &self.row.name;
        let rollout =
            self.row.rollout.as_ref().filter(|rollout| rollout.to == self.row.revision)?;
        let cause = rollout.reason.as_ref()?;
        let origin = self.state.active_revision(name)?.origin;

        let describe = |revision: u64, verdict: &str, command: String| {
            let subject = ProblemSubject::Rollout(name.clone());
            let title = format!("Revision {revision} of {name} {verdict}");
            Symptom::new(ProblemKind::RolloutFailed, subject, title, self.applied_at)
                .with_advice(cause, command)
                .with_output(self.find_replica_with_output(revision))
                .affecting([name])
        };

        if has_failed(rollout) {
            return Some(describe(rollout.to, "has failed", format!("jaco rollback {name}")));
        }

        // An automatic rollback is a rollout away from the revision that has failed.
        let is_recent = self.now.since(self.applied_at) < ROLLBACK_NOTICE;
        if matches!(origin, RevisionOrigin::AutoRollback(_)) && is_recent {
            let command = format!("jaco logs {name} --since 1d");
            return Some(describe(rollout.from, "was rolled back", command));
        }

        None
    }

    /// Finds a replica of a revision whose last output is known, even if it has been removed.
    fn find_replica_with_output(&self, revision: u64) -> Option<&Replica> {
        let name = &self.row.name;
        let replicas = self.state.failed_replicas_of(name).chain(self.state.replicas_of(name));
        replicas
            .map(|replica| &**replica)
            .find(|replica| replica.revision == revision && replica.log_tail.is_some())
    }

    fn check_service(&self, service: &ServiceStatus) -> Option<Symptom> {
        self.check_last_run(service)
            .or_else(|| self.check_replicas(service))
            .or_else(|| self.check_placement(service))
    }

    fn check_last_run(&self, service: &ServiceStatus) -> Option<Symptom> {
        let run = last_failure(service.cron.as_ref()?)?;
        let replica = run.replica.as_ref().and_then(|id| self.state.replica(id));

        let diagnosis = ServiceDiagnosis {
            fault: ServiceFault::LastRunFailed,
            since: run.ended_at.unwrap_or(run.tick),
            cause: run.reason.clone().unwrap_or_default(),
        };
        Some(self.describe(service, diagnosis).with_output(replica.map(|replica| &**replica)))
    }

    fn check_replicas(&self, service: &ServiceStatus) -> Option<Symptom> {
        let mut symptoms = Vec::new();
        for replica in self.state.replicas_of_service(&self.row.name, &service.name) {
            let is_ended_run = replica.tick.is_some() && replica.has_ended();
            if replica.intent != Intent::Run || replica.is_completed() || is_ended_run {
                continue;
            }

            if let Some(diagnosis) = self.replicas.diagnose(replica, self.row, self.applied_at) {
                let symptom = self
                    .describe(service, diagnosis)
                    .with_origin(self.find_origin(replica))
                    .with_output(Some(replica));
                symptoms.push(symptom);
            }
        }

        // One replica stands for the service: preferably one that no other problem explains, and
        // then one that has output.
        symptoms
            .into_iter()
            .min_by_key(|symptom| (symptom.origin.is_some(), symptom.output.is_none()))
    }

    /// Returns the outage of its node or the failed rollout that explains a replica's failure.
    fn find_origin(&self, replica: &Replica) -> Option<ProblemSubject> {
        if let Some(outage) = self.state.node(replica.node).and_then(|node| identify_outage(node)) {
            return Some(outage);
        }

        let rollout = self.row.rollout.as_ref()?;
        if rollout.to == replica.revision && has_failed(rollout) {
            return Some(ProblemSubject::Rollout(self.row.name.clone()));
        }

        None
    }

    fn check_placement(&self, service: &ServiceStatus) -> Option<Symptom> {
        let cause = self.row.unplaced.get(&service.name)?;
        if service.running >= service.desired {
            return None;
        }

        // A drain may leave too few nodes, which is planned as long as the service still runs.
        if service.running > 0 && self.state.nodes().any(|node| node.is_being_emptied()) {
            return None;
        }

        // A node that was already down when the deployment was applied did not cause this.
        let origin = self
            .state
            .nodes()
            .filter(|node| node.condition_since >= self.applied_at)
            .find_map(|node| identify_outage(node));

        let diagnosis = ServiceDiagnosis {
            fault: ServiceFault::Unplaced,
            since: self.applied_at,
            cause: cause.clone(),
        };
        Some(self.describe(service, diagnosis).with_origin(origin))
    }

    fn describe(&self, service: &ServiceStatus, diagnosis: ServiceDiagnosis) -> Symptom {
        let deployment = &self.row.name;
        let id = format!("{deployment}/{}", service.name);
        let kind = diagnosis.fault.kind();

        // A blocked service has written no logs.
        let command = if kind == ProblemKind::ServiceBlocked {
            format!("jaco explain {id}")
        } else {
            format!("jaco logs {id} --tail 100")
        };

        let subject = ProblemSubject::Service {
            deployment: deployment.clone(),
            service: service.name.clone(),
        };
        let title = format!("{id} {}", diagnosis.fault.verdict());
        Symptom::new(kind, subject, title, diagnosis.since)
            .with_advice(diagnosis.cause, command)
            .affecting([deployment])
            .critical_if(service.running == 0 && service.cron.is_none())
    }
}
