//! Finds the owners of networks, domains and certificates: each belongs to the first of the deployments that use it.
//!
//! Old revisions are deleted, so they do not show for long which deployment came first. The state therefore records the owner
//! when a second deployment joins.

use std::collections::{BTreeMap, BTreeSet};

use globset::Glob;
use jaco_model::model::{
    DeploymentName, NetworkName, NetworkSpec, ResourceKind, ResourceName, RouteDefinition, TlsMode,
};

use super::{State, StoredRevision, needed_revisions};

/// The deployments that use a resource.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ResourceUsers<'a> {
    /// The deployment that it belongs to.
    pub owner: &'a DeploymentName,
    /// All of them, with the owner.
    pub all: BTreeSet<&'a DeploymentName>,
}

/// Lists the resources that content claims by using them.
pub(crate) fn list_claims(
    networks: &BTreeMap<NetworkName, NetworkSpec>,
    routes: &[RouteDefinition],
) -> BTreeSet<ResourceName> {
    let shared = networks.values().filter_map(NetworkSpec::shared_name);
    let mut claims: BTreeSet<_> =
        shared.map(|name| ResourceName::new(ResourceKind::Network, name.as_str())).collect();
    for route in routes {
        claims.insert(ResourceName::new(ResourceKind::Domain, &route.domain));
        if let TlsMode::Imported(name) = &route.tls {
            claims.insert(ResourceName::new(ResourceKind::Certificate, name));
        }
    }
    claims
}

fn claims_of(revision: &StoredRevision) -> BTreeSet<ResourceName> {
    let mut claims = list_claims(&revision.networks, &revision.routes);
    let ports = revision.services.values().flat_map(|planned| &planned.schedule.bound_ports);
    claims.extend(ports.map(|port| port.to_resource()));
    claims
}

/// Returns whether a list of globs covers a deployment name. An empty list covers every name, an invalid glob none.
#[must_use]
pub fn covers(globs: &[String], name: &str) -> bool {
    globs.is_empty()
        || globs.iter().any(|g| Glob::new(g).is_ok_and(|g| g.compile_matcher().is_match(name)))
}

impl State {
    /// Lists the revisions that deployments run or may return to by themselves.
    pub fn live_revisions(&self) -> impl Iterator<Item = (&DeploymentName, &StoredRevision)> {
        self.deployments().flat_map(move |deployment| {
            let name = &deployment.name;
            let numbers = needed_revisions(deployment).into_iter();
            numbers.filter_map(move |number| Some((name, &**self.stored_revision(name, number)?)))
        })
    }

    /// Returns the users of every network, domain and certificate that a live revision names.
    #[must_use]
    pub fn resource_users(&self) -> BTreeMap<ResourceName, ResourceUsers<'_>> {
        let mut found: BTreeMap<ResourceName, ResourceUsers<'_>> = BTreeMap::new();
        for (name, revision) in self.live_revisions() {
            for resource in claims_of(revision) {
                let first = || ResourceUsers { owner: name, all: BTreeSet::new() };
                found.entry(resource).or_insert_with(first).all.insert(name);
            }
        }
        for (resource, users) in found.iter_mut().filter(|(_, users)| users.all.len() > 1) {
            let recorded =
                self.owners.find(&resource.to_string()).and_then(|owner| users.all.get(&**owner));
            let first_use = |name: &&&DeploymentName| {
                let using = self.stored_revisions(name).filter(|r| claims_of(r).contains(resource));
                using.map(|revision| revision.at).min()
            };
            let owner = recorded.or_else(|| users.all.iter().min_by_key(first_use));
            users.owner = owner.copied().unwrap_or(users.owner);
        }
        found
    }

    /// Returns the owners that the state must record before a deployment gets a new revision.
    pub(crate) fn contested_owners(
        &self,
        name: &DeploymentName,
        next: &StoredRevision,
    ) -> BTreeMap<ResourceName, DeploymentName> {
        let claims = claims_of(next);
        let contested = self.resource_users().into_iter().filter(|(resource, users)| {
            users.all.len() > 1 || (users.owner != name && claims.contains(resource))
        });
        contested.map(|(resource, users)| (resource, users.owner.clone())).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::testing::world::{World, name, service};

    fn route(world: &mut World, deployment: &str, domain: &str) {
        let route = RouteDefinition::new(domain, &format!("/{deployment}"), name("web"), 80);
        world.deploy_with(deployment, &[("web", service(1), "v1")], vec![route]);
    }

    #[test]
    fn a_domain_stays_with_its_first_user_and_only_a_contested_one_is_recorded() {
        let mut world = World::new(&["a"]);
        route(&mut world, "wiki", "wiki.example");
        route(&mut world, "shop", "shop.example");

        // All apply in the same instant, so only the record tells who was first.
        let domain = ResourceName::new(ResourceKind::Domain, "shop.example");
        for (deployment, routed) in [("blog", "shop.example"), ("mail", "mail.example")] {
            route(&mut world, deployment, routed);
            assert_eq!(*world.state().resource_users()[&domain].owner, "shop");
            assert_eq!(world.state().owners.len(), 1);
        }
    }
}
