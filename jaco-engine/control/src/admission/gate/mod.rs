//! Decides whether a caller may put content into effect.
//!
//! In: the state, the caller and a manifest. Out: a refusal that names what the caller may not use and the way to allow it, or
//! else warnings and the host privileges for the audit log. [`resources`] lists what a manifest uses, [`owners`] says whose each
//! resource is, and [`commands`] leads every command here. `docs/design/access.md` has the reasons for the rules.

mod commands;
#[cfg(test)]
mod domain_tests;
mod domains;
mod exceptions;
mod owners;
mod previews;
mod refusal;
mod resources;
#[cfg(test)]
mod tests;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use commands::review_stored;
pub(crate) use commands::{permit_command, permit_reapply};
pub(crate) use exceptions::list_exceptions;
use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ApiError,
    model::{
        DeploymentDefinition, DeploymentName, DeploymentPhase, NetworkName, Principal,
        ResourceKind, ServiceName, StorageName,
    },
};
use jaco_state::state::State;
pub(super) use owners::is_protected;
use owners::{Owner, Owners};
pub(super) use previews::review_preview;
use resources::{Resource, list_resources};

use super::{StorageFacts, covers, shared::refuse_taken_routes};

/// The way in which a command puts content into effect.
#[derive(Debug, Clone, Copy)]
pub(super) enum Effect<'a> {
    /// All of it runs from now on: an apply, a rollback or a start.
    Activate,
    /// These services of the active revision get more replicas.
    Grow(&'a BTreeSet<ServiceName>),
    /// The containers of the active revision are created again as they are.
    Renew,
}

/// Content that a caller wants to put into effect.
#[derive(Clone, Copy)]
pub(super) struct Proposal<'a> {
    pub(super) document: &'a DeploymentDefinition,
    /// The manifest of the active revision.
    pub(super) active: Option<&'a DeploymentDefinition>,
    pub(super) effect: Effect<'a>,
    /// The networks that the manifest joins on purpose.
    pub(super) external_networks: &'a BTreeSet<NetworkName>,
    /// The deployment whose preview it is.
    pub(super) preview_of: Option<&'a DeploymentName>,
}

/// The result of a proposal that is permitted.
#[derive(Debug, Default)]
pub(super) struct Grant {
    /// The host privileges of each service that has any, for the audit log.
    pub(super) privileged: BTreeMap<ServiceName, Vec<String>>,
    pub(super) warnings: Vec<Diagnostic>,
}

/// A resource with its owner and the services that use it.
#[derive(Debug, Clone)]
struct Use {
    resource: Resource,
    owner: Owner,
    services: BTreeSet<ServiceName>,
}

impl Use {
    /// Returns whether a caller may begin this use.
    fn is_permitted(&self, who: &Principal, deployment: &DeploymentName) -> bool {
        let is_unlimited = who.deployments.is_empty();
        match &self.owner {
            Owner::Nobody => true,
            Owner::Deployment(owner) => covers(&who.deployments, owner.as_str()),
            Owner::Reserved(reservation) => reservation.yields_to(who),
            Owner::Administrators | Owner::Sender => is_unlimited,
            Owner::Host | Owner::Unverified => is_unlimited || who.allow_privileged,
            Owner::Privileged => who.allow_privileged,
            Owner::Deployments(globs) => covers(globs, deployment.as_str()),
        }
    }
}

/// Lists the resources of a manifest that have an owner.
fn list_uses(owners: &Owners<'_>, document: &DeploymentDefinition) -> Vec<Use> {
    let resources = list_resources(owners.state, document).into_iter();
    let uses = resources.map(|(resource, services)| Use {
        owner: owners.find(&resource, document),
        resource,
        services,
    });
    uses.filter(|found| found.owner != Owner::Nobody).collect()
}

/// Checks everything that a proposal uses against the caller, who may change its deployment.
///
/// # Errors
/// `permission_denied`, `privilege_denied`, `route_conflict`, `content_missing`, or `node_unreachable` if a volume may be the host's.
pub(super) fn review(
    state: &State,
    who: &Principal,
    facts: &StorageFacts,
    proposal: Proposal<'_>,
) -> Result<Grant, ApiError> {
    let Proposal { document, active, effect, preview_of, .. } = proposal;
    if matches!(effect, Effect::Activate) {
        refuse_taken_routes(state, document)?;
    }
    let mut uses = list_uses(&Owners::new(state, facts).with_preview_of(preview_of), document);
    if let Effect::Grow(services) = effect {
        uses.retain(|found| !found.services.is_disjoint(services));
    }
    let had = active.map(|active| list_resources(state, active)).unwrap_or_default();
    let runs =
        state.deployment(&document.deployment).is_some_and(|d| d.phase == DeploymentPhase::Running);
    let is_kept = |resource: &Resource| match (resource, effect) {
        (Resource::File(_), _) => false,
        (_, Effect::Renew) => true,
        (Resource::Privilege { is_kept: false, .. }, _) => false,
        _ => runs && had.contains_key(resource),
    };
    let refused: Vec<&Use> = uses
        .iter()
        .filter(|u| !is_kept(&u.resource) && !u.is_permitted(who, &document.deployment))
        .collect();
    if !refused.is_empty() {
        return Err(refusal::explain(state, who, &document.deployment, &refused));
    }
    let mut grant = Grant::default();
    let begun = uses.iter().filter(|found| !had.contains_key(&found.resource));
    grant.warnings.extend(begun.filter_map(|found| warn_about_accident(state, proposal, found)));
    let privileges: Vec<&Use> = uses.iter().filter(|u| u.owner == Owner::Privileged).collect();
    for Use { resource, services, .. } in &privileges {
        for service in services {
            grant.privileged.entry(service.clone()).or_default().push(resource.to_string());
        }
    }
    if !privileges.is_empty() {
        let message = format!(
            "containers get access to their host: {}",
            refusal::name_privileges(&privileges)
        );
        grant.warnings.push(Diagnostic::of_cluster(message, None));
    }
    Ok(grant)
}

/// Warns if a manifest begins to use what another deployment has, and nothing in it shows that this is on purpose.
fn warn_about_accident(state: &State, proposal: Proposal<'_>, found: &Use) -> Option<Diagnostic> {
    let Proposal { document, external_networks, .. } = proposal;
    let Owner::Deployment(owner) = &found.owner else { return None };
    let name = found.resource.to_name().filter(|_| *owner != document.deployment)?;
    let hint = match (&found.resource, name.kind) {
        (Resource::Volume { name, writes: false }, _) => {
            let mut specs = document.volumes.values();
            let name = &StorageName::from(name.as_str());
            let is_external = specs.any(|spec| spec.external && spec.engine_name == *name);
            // The checks of storage warn about a volume that the owner still mounts.
            let is_mounted = state
                .services_in_force()
                .any(|(user, _, planned)| user == owner && planned.schedule.volumes.contains(name));
            (!is_external && !is_mounted)
                .then_some("remove `name` from the volume to get a new one")?
        }
        (_, ResourceKind::Network) if !name.name.contains('/') => {
            let is_external = external_networks.iter().any(|key| key.as_str() == name.name);
            (!is_external).then_some(
                "remove `name` from the network to get a new one, or declare it `external: true`",
            )?
        }
        (_, ResourceKind::Domain) => "the new routes take requests from that deployment",
        _ => return None,
    };
    let message = format!("{} now uses {}", document.deployment, refusal::describe(found));
    let warning = if name.kind == ResourceKind::Volume {
        Diagnostic::of_data
    } else {
        Diagnostic::of_cluster
    };
    Some(warning(message, Some(hint.to_owned())))
}
