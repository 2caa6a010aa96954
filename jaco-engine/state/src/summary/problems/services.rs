//! Finds the problems of deployments and their services.

use std::{collections::BTreeMap, time::Duration};

use jaco_model::model::{
    Deployment, DeploymentPhase, DeploymentStatus, Intent, Mode, Node, OperatorAction, ProblemKind,
    ProblemSubject, Remedy, Replica, ServiceName, ServiceStatus, Timestamp,
};

use super::{
    Symptom,
    authentication::check_authentication,
    nodes::{identify_full_disk, identify_outage},
    replicas::{ReplicaCheck, START_GRACE, ServiceDiagnosis, ServiceFault},
};
use crate::{
    state::State,
    summary::{self, protection::list_recoveries},
};

/// The time by which a service may fail before the outage that has caused it is noticed.
const DETECTION_DELAY: Duration = Duration::from_secs(10);
/// The longest time between two failures for which one is presumed to cause the other. Health checks
/// may take minutes to notice what clients notice immediately.
const MAX_EFFECT_DELAY: Duration = Duration::from_mins(5);
/// The time for which planned work may leave a service without a healthy replica.
const OUTAGE_GRACE: Duration = Duration::from_secs(45);

pub(super) type ServiceSymptoms<'a> = BTreeMap<&'a ServiceName, Symptom>;

/// Examines one running deployment.
pub(super) struct DeploymentCheck<'a> {
    pub(super) state: &'a State,
    pub(super) row: &'a Deployment,
    replicas: &'a ReplicaCheck<'a>,
    applied_at: Timestamp,
    pub(super) now: Timestamp,
}

pub(super) fn check_deployments(state: &State, now: Timestamp) -> Vec<Symptom> {
    let replicas = ReplicaCheck::new(state, now);
    let entrances = state.list_served_entrances();

    let mut found = Vec::new();
    for row in state.deployments().filter(|row| row.phase == DeploymentPhase::Running) {
        let revision = state.active_revision(&row.name);
        let applied_at = revision.map_or(row.created_at, |revision| revision.at);
        let check = DeploymentCheck { state, row, replicas: &replicas, applied_at, now };

        let status = summary::deployment::status(state, row);
        let services = check.check_services(&status);

        let first = found.len();
        found.extend(check.check_data_rollback().or_else(|| check.check_rollout()));
        for (subject, entrance) in
            entrances.iter().filter(|(_, entrance)| *entrance.deployment == row.name)
        {
            found.extend(check.check_entrance(subject, entrance, &services));
        }
        found.extend(check.check_ports());
        found.extend(check.check_maintenance());
        found.extend(check.check_label_routes());
        found.extend(check.check_stored_settings());
        found.extend(status.services.iter().filter_map(|service| check.check_schedule(service)));
        found.extend(services.into_values());
        found.extend(check.check_images());
        check.attribute_to_update(&mut found[first..]);
    }

    for (subject, entrance) in entrances.iter().filter(|(_, entrance)| entrance.auth.is_some()) {
        let Some(symptom) = check_authentication(state, subject, entrance, &found, now) else {
            continue;
        };

        // It explains the failed requests of the route, but not an outage of its own service.
        found.retain(|symptom| {
            symptom.subject != *subject || symptom.problem.kind == ProblemKind::RouteDown
        });
        if found.iter().all(|symptom| symptom.subject != *subject) {
            found.push(symptom);
        }
    }
    found
}

impl DeploymentCheck<'_> {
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
        let latest = self.find_first_failure(deepest).after(DETECTION_DELAY);
        let earlier_outage = all.values().find(|other| {
            other.origin.is_some()
                && self.find_first_failure(other) <= latest
                && self.may_have_caused(other, deepest)
        });
        earlier_outage.unwrap_or(deepest).root()
    }

    /// Returns the outage of another service that explains why the clients of a service get errors.
    pub(super) fn find_outage_behind<'a>(
        &self,
        service: &ServiceName,
        errors: &Symptom,
        all: &'a ServiceSymptoms<'_>,
    ) -> Option<&'a Symptom> {
        let dependency = self.find_deepest_dependency(service, all);
        let declared =
            all.iter().find(|(name, condition)| **name == dependency && condition.is_outage());
        let presumed = || all.values().find(|other| self.may_have_caused(other, errors));
        declared.map(|(_, symptom)| symptom).or_else(presumed)
    }

    /// Guesses a cause where the manifest declares no dependency. An effect sends no message, so a
    /// service that broke last week must not be blamed for today's failures.
    fn may_have_caused(&self, cause: &Symptom, effect: &Symptom) -> bool {
        let [one, other] = [cause, effect].map(|symptom| self.find_first_failure(symptom));
        cause.is_outage() && one.max(other).since(one.min(other)) <= MAX_EFFECT_DELAY
    }

    /// A symptom is dated by its latest failure, and its record by the first.
    fn find_first_failure(&self, Symptom { problem, .. }: &Symptom) -> Timestamp {
        self.state.monitoring().find_open(&problem.id).unwrap_or(problem).since
    }

    /// Follows `depends_on` and sidecars for as long as they lead to services that are down.
    fn find_deepest_dependency<'a>(
        &'a self,
        mut name: &'a ServiceName,
        all: &ServiceSymptoms<'_>,
    ) -> &'a ServiceName {
        let is_down = |name: &ServiceName| all.get(name).is_some_and(Symptom::is_outage);

        // The limit ends a cycle.
        for _ in 0..all.len() {
            let Some(service) = self.state.active_service(&self.row.name, name) else { break };
            let mut needed = service.schedule.depends_on.keys().chain(&service.schedule.beside);
            let Some(next) = needed.find(|other| is_down(other)) else { break };
            name = next;
        }
        name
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
            .with_advice(causes.join("; "), OperatorAction::Explain { name: name.to_string() })
            .with_remedies(self.suggest_apply("stores it again"))
            .affecting([name]);
        Some(symptom)
    }

    fn check_service(&self, service: &ServiceStatus) -> Option<Symptom> {
        // Planned work does not hide a problem that has begun before it.
        let id = self.identify(service).to_string();
        let recorded = self.state.monitoring().find_open(&id);
        let is_known =
            recorded.is_some_and(|problem| problem.recovered_at.or(problem.ended_at).is_none());

        let of_replicas = self.check_replicas(service, is_known);
        let is_failing = of_replicas.as_ref().is_some_and(Symptom::is_failing);
        self.check_last_run(service)
            .or_else(|| if is_failing { None } else { self.check_placement(service, is_known) })
            .or(of_replicas)
            .or_else(|| self.check_availability(service))
    }

    fn list_wanted<'a>(&'a self, service: &'a ServiceStatus) -> impl Iterator<Item = &'a Replica> {
        let replicas = self.state.replicas_of_service(&self.row.name, &service.name);
        replicas.map(|replica| &**replica).filter(|replica| {
            let is_ended_run = replica.tick.is_some() && replica.has_ended();
            replica.intent == Intent::Run && !replica.is_completed() && !is_ended_run
        })
    }

    fn check_replicas(&self, service: &ServiceStatus, is_known: bool) -> Option<Symptom> {
        let mut symptoms = Vec::new();
        for replica in self.list_wanted(service) {
            if !is_known && self.replicas.is_planned(replica, self.row) {
                continue;
            }
            if let Some(diagnosis) = self.replicas.diagnose(replica) {
                let symptom = self.describe(service, diagnosis, Some(replica));
                symptoms.push(symptom.with_origin(self.find_origin(replica)));
            }
        }

        // One replica stands for the service: preferably one that still fails, then one that no
        // other problem explains, and then one that has output.
        symptoms.into_iter().min_by_key(|symptom| {
            (!symptom.is_failing(), symptom.origin.is_some(), symptom.output.is_none())
        })
    }

    /// Returns the problem of its node, or the failed rollout, that explains a replica's failure.
    fn find_origin(&self, replica: &Replica) -> Option<ProblemSubject> {
        let node = self.state.node(replica.node)?;
        identify_outage(node)
            .or_else(|| self.find_blocked_target(replica))
            .or_else(|| self.find_failed_rollout(replica))
            .or_else(|| identify_full_disk(node))
    }

    /// Returns the problem of the node that must install the data for which a replica waits.
    fn find_blocked_target(&self, replica: &Replica) -> Option<ProblemSubject> {
        let transfer = self.state.holding_transfer(replica)?;
        let target = self.state.node_named(&transfer.to)?;
        identify_outage(target).or_else(|| identify_full_disk(target))
    }

    fn check_placement(&self, service: &ServiceStatus, is_known: bool) -> Option<Symptom> {
        let cause = self.row.unplaced.get(&service.name)?;
        if service.running >= service.desired {
            return None;
        }

        // A drain may leave too few nodes, which is planned as long as the service still runs.
        let drained = self.find_drained_node(service);
        if service.running > 0 && drained.is_some() && !is_known {
            return None;
        }

        // A node that was already down when the deployment was applied did not cause this.
        let mut changed = self.state.nodes().filter(|node| node.condition_since >= self.applied_at);
        let origin = match drained {
            Some(node) => Some(ProblemSubject::Drain(node.name.clone())),
            None => changed.find_map(|node| identify_outage(node)),
        };

        let diagnosis = ServiceDiagnosis::new(ServiceFault::Unplaced, self.now, cause.clone());
        Some(self.describe(service, diagnosis, None).with_origin(origin))
    }

    /// Returns a drained node that could take a service: the one with its data, if it has any.
    fn find_drained_node(&self, service: &ServiceStatus) -> Option<&Node> {
        let schedule = &self.state.active_service(&self.row.name, &service.name)?.schedule;
        let home = schedule.local_volumes().find_map(|name| self.state.volume(name));
        let mut drained = self.state.nodes().filter(|node| node.is_being_emptied());
        drained.find(|node| home.is_none_or(|volume| volume.node == node.id)).map(|node| &**node)
    }

    /// Reports a service that has no healthy replica for a while, whatever the reason is.
    fn check_availability(&self, service: &ServiceStatus) -> Option<Symptom> {
        let name = &self.row.name;
        let is_job = self.state.active_service(name, &service.name)?.schedule.mode == Mode::Job;
        if is_job || service.desired == 0 || service.running > 0 {
            return None;
        }

        let replica = self.list_wanted(service).next();
        let reason = replica.and_then(|row| summary::replica(self.state, row).reason);
        let cause = reason.map(|reason| reason.message).or_else(|| service.reason.clone());
        let diagnosis =
            ServiceDiagnosis::new(ServiceFault::Down, self.now, cause.unwrap_or_default());
        let origin = replica.and_then(|replica| self.find_blocked_target(replica));
        let mut symptom =
            self.describe(service, diagnosis, replica).with_grace(OUTAGE_GRACE).with_origin(origin);

        // Nobody misses a service that has never run, and its first start may be slow.
        let is_first_start = self.state.is_being_added(name, &service.name)
            || (self.row.rollout.is_none() && self.now.since(self.row.created_at) < START_GRACE);
        let id = &symptom.problem.id;
        let has_failed = self
            .state
            .monitoring()
            .find_open(id)
            .is_some_and(|problem| problem.kind == ProblemKind::CrashLoop);
        symptom.is_quiet = is_first_start && !has_failed;
        Some(symptom)
    }

    fn identify(&self, service: &ServiceStatus) -> ProblemSubject {
        ProblemSubject::Service { deployment: self.row.name.clone(), service: service.name.clone() }
    }

    /// Describes the problem of a service, for which a `replica` may stand.
    pub(super) fn describe(
        &self,
        service: &ServiceStatus,
        diagnosis: ServiceDiagnosis,
        replica: Option<&Replica>,
    ) -> Symptom {
        let deployment = &self.row.name;
        let id = format!("{deployment}/{}", service.name);
        let kind = diagnosis.fault.kind();

        // A blocked service has written no logs.
        let inspection = if kind == ProblemKind::ServiceBlocked {
            OperatorAction::Explain { name: id.clone() }
        } else {
            OperatorAction::ShowLogs {
                deployment: deployment.clone(),
                service: Some(service.name.clone()),
            }
        };

        let title = format!("{id} {}", diagnosis.fault.verdict());
        let mut symptom = Symptom::new(kind, self.identify(service), title, diagnosis.since)
            .with_advice(&diagnosis.cause, inspection)
            .with_remedies(self.list_remedies(&service.name, &diagnosis, replica))
            .with_output(replica)
            .affecting([deployment]);
        symptom.problem.recovered_at = diagnosis.recovered_at;

        // A replica in a crash loop counts as running for a moment after each start.
        let is_looping =
            diagnosis.fault == ServiceFault::CrashLoop && replica.is_some_and(Replica::is_running);
        symptom.critical_if(service.running == u32::from(is_looping) && service.cron.is_none())
    }

    /// Lists the ways on for a service whose data exists, but cannot be used as it is.
    fn list_data_remedies(&self, service: &ServiceName) -> Option<Vec<Remedy>> {
        let state = self.state;
        if let Some(record) = state.find_volume_ahead(&self.row.name) {
            let node = state.node_name(record.volume.node);
            let adopt = OperatorAction::Adopt { volume: state.volume_id(record), node };
            let apply =
                self.suggest_apply("installs your current files, which should fit the data");
            let start = Remedy::new(adopt, "starts this version anyway, which may damage the data");
            return Some(apply.into_iter().chain([start]).collect());
        }

        let schedule = &state.active_service(&self.row.name, service)?.schedule;
        let mut records = schedule.local_volumes().filter_map(|name| state.used_volume(name));
        let stranded = records.find(|record| state.is_witness(record.volume.node))?;
        let action = OperatorAction::Move { volume: state.volume_id(stranded) };
        Some(vec![Remedy::new(action, "takes its data from the witness, which runs no services")])
    }

    /// Lists the changes that may end the problem of a service.
    fn list_remedies(
        &self,
        service: &ServiceName,
        diagnosis: &ServiceDiagnosis,
        replica: Option<&Replica>,
    ) -> Vec<Remedy> {
        use ServiceFault as Fault;

        let recoveries =
            replica.map(|replica| list_recoveries(self.state, replica)).unwrap_or_default();
        if !recoveries.is_empty() || diagnosis.recovered_at.is_some() {
            return recoveries;
        }

        if let Some(remedies) = self.list_data_remedies(service) {
            return remedies;
        }

        let deployment = self.row.name.clone();
        let restart = OperatorAction::Restart {
            deployment: deployment.clone(),
            service: Some(service.clone()),
        };
        let retry = match diagnosis.fault {
            Fault::NodeLost | Fault::Down => return Vec::new(),
            Fault::LastRunFailed => {
                let run = OperatorAction::Run { deployment, service: service.clone() };
                return vec![Remedy::new(run, "runs it now, which ends this if it succeeds")];
            }
            Fault::JobFailed => Some(Remedy::new(restart, "runs it again")),
            Fault::Failed => Some(Remedy::new(restart, "tries again now")),
            Fault::Unhealthy => Some(Remedy::new(restart, "helps if the application hangs")),
            // Its node keeps trying anyway.
            Fault::CrashLoop | Fault::Crashed | Fault::CannotStart | Fault::Unplaced => None,
        };

        let mut remedies = self.blame_update(Some(service), diagnosis.since);
        remedies.extend(retry);
        remedies.extend(self.suggest_apply("applies your corrected files"));
        remedies
    }
}
