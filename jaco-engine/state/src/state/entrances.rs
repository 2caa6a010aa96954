//! Lists the routes and published ports through which clients are meant to reach services.

use std::collections::BTreeMap;

use jaco_model::model::{
    DeploymentName, DeploymentPhase, ForwardAuth, Mode, ProblemSubject, RolloutPhase, RouteCheck,
    RouteDefinition, ServiceName,
};

use super::{State, StoredRevision, port_name};

/// A route or a published port whose service is meant to run.
#[derive(Debug, Clone, Copy)]
pub struct ServedEntrance<'a> {
    /// The deployment.
    pub deployment: &'a DeploymentName,
    /// The service behind it.
    pub service: &'a ServiceName,
    /// The check of a route.
    pub check: Option<&'a RouteCheck>,
    /// The service that authenticates the clients of a route.
    pub auth: Option<&'a ForwardAuth>,
}

impl State {
    /// Lists the entrances of the running deployments, except redirects and those to services that
    /// are scaled to zero or do not run all the time.
    #[must_use]
    pub fn list_served_entrances(&self) -> BTreeMap<ProblemSubject, ServedEntrance<'_>> {
        let mut entrances = BTreeMap::new();
        for row in self.deployments().filter(|row| row.phase == DeploymentPhase::Running) {
            let deployment = &row.name;
            let Some(revision) = self.active_revision(deployment) else { continue };
            let mut add = |subject, service, check, auth| {
                if is_meant_to_run(revision, service) {
                    entrances.insert(subject, ServedEntrance { deployment, service, check, auth });
                }
            };

            for route in revision.routes.iter().filter(|route| route.options.redirect_to.is_none())
            {
                let subject = ProblemSubject::from_route(&route.domain, &route.path);
                let options = &route.options;
                add(subject, &route.service, options.check.as_ref(), options.auth.as_ref());
            }
            for (service, planned) in &revision.services {
                let published = planned.schedule.ports.iter();
                let published = published.filter_map(|port| Some((port.published?, port.protocol)));
                let bound = planned.schedule.bound_ports.iter().map(ToString::to_string);
                for name in published.map(port_name).chain(bound) {
                    add(ProblemSubject::Port { name }, service, None, None);
                }
            }
        }
        entrances
    }

    /// Returns whether the clients of a deployment get the maintenance page.
    #[must_use]
    pub fn is_closed_to_clients(&self, deployment: &DeploymentName) -> bool {
        self.maintenance(deployment).is_some() || self.awaits_recovery(deployment)
    }

    /// Returns whether a service has a replica that runs and is healthy, on a node that is available.
    #[must_use]
    pub fn has_healthy_replica(&self, deployment: &DeploymentName, service: &ServiceName) -> bool {
        self.replicas_of_service(deployment, service).any(|replica| {
            replica.is_running()
                && self.node(replica.node).is_some_and(|node| node.condition.holds_replicas())
        })
    }

    /// Lists the routes that nodes serve for a deployment.
    ///
    /// Besides the active revision's routes, it lists the routes that an unfinished rollout removes
    /// from a domain that stays. Their requests would otherwise reach another route before its
    /// service has been updated.
    pub fn list_served_routes<'a>(
        &'a self,
        deployment: &'a DeploymentName,
    ) -> impl Iterator<Item = &'a RouteDefinition> {
        let active = self.active_revision(deployment).map_or(&[][..], |revision| &revision.routes);

        // A rollback restores routes that lead to services which have already served them.
        let rollout = self.deployment(deployment).and_then(|row| row.rollout.as_ref());
        let is_update = rollout.is_some_and(|rollout| rollout.phase != RolloutPhase::RollingBack);
        let outgoing = self.outgoing_revision(deployment).filter(|_| is_update);

        let removed = outgoing.into_iter().flat_map(move |revision| {
            revision.routes.iter().filter(move |route| {
                let mut successors = active.iter().filter(|other| other.domain == route.domain);
                successors.any(|other| other.tls == route.tls)
                    && self.route_owner(&route.domain, &route.path).is_none()
                    && self.has_replica_of_revision(deployment, &route.service, revision)
            })
        });
        active.iter().chain(removed)
    }

    /// Returns whether a healthy replica still has the container that a revision gives its service.
    fn has_replica_of_revision(
        &self,
        deployment: &DeploymentName,
        service: &ServiceName,
        revision: &StoredRevision,
    ) -> bool {
        let container = revision.services.get(service).map(|planned| planned.container);
        self.replicas_of_service(deployment, service)
            .any(|replica| replica.is_running() && Some(replica.container) == container)
    }
}

fn is_meant_to_run(revision: &StoredRevision, service: &ServiceName) -> bool {
    revision.services.get(service).is_some_and(|planned| {
        let schedule = &planned.schedule;
        schedule.mode == Mode::Service && (schedule.replicas > 0 || schedule.is_global())
    })
}
