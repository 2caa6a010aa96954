//! Says whose a domain is that no deployment routes yet.
//!
//! A subdomain gets the cookies and the trust of its parent, so it belongs to whatever is closest
//! above it: an entry of `domain_owners`, a route, or a wildcard. If there is nothing above, a new
//! domain must not come to lie above the domains of others, because it would own their siblings.

use std::{
    collections::{BTreeMap, BTreeSet},
    iter::successors,
};

use jaco_model::model::{DeploymentName, Principal, ResourceKind, ResourceName};
use jaco_state::state::{ResourceUsers, State};

use super::owners::Owner;
use crate::admission::covers;

/// The name of the routes for every domain.
pub(super) const CATCH_ALL: &str = "*";
/// The top-level domains that organizations use as their own.
const PRIVATE_TOP_LEVEL_DOMAINS: [&str; 7] =
    ["corp", "home", "internal", "intranet", "lan", "local", "localhost"];
/// The labels below which the registries of countries sell names, as in `co.uk`.
const REGISTRY_LABELS: [&str; 10] =
    ["ac", "co", "com", "edu", "go", "gov", "ne", "net", "or", "org"];

/// The reason why a domain is not free, although no route gets its requests.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum DomainReservation {
    /// It goes with a domain that this deployment routes.
    Related { domain: String, owner: DeploymentName },
    /// These deployments route names below it.
    Subdomains(BTreeSet<DeploymentName>),
    /// This entry of `domain_owners` assigns it to other deployments.
    Assigned(String),
    /// It is a wildcard for the domains of unrelated owners, such as `*.com`.
    PublicWildcard,
}

impl DomainReservation {
    /// Returns whether a caller may route the domain anyway.
    pub(super) fn yields_to(&self, who: &Principal) -> bool {
        match self {
            Self::Related { owner, .. } => may_change(who, owner),
            Self::Subdomains(owners) => owners.iter().all(|owner| may_change(who, owner)),
            Self::Assigned(_) | Self::PublicWildcard => who.deployments.is_empty(),
        }
    }

    /// Words the reason for a caller that was refused, as a clause that follows the domain.
    pub(super) fn describe(&self, who: &Principal) -> String {
        match self {
            Self::Related { domain, owner } => {
                format!("which belongs with {domain} of deployment {owner}")
            }
            Self::Subdomains(owners) => match owners.iter().find(|owner| !may_change(who, owner)) {
                Some(owner) => format!("which includes a domain of deployment {owner}"),
                None => "which includes domains of other deployments".to_owned(),
            },
            Self::Assigned(domain) => {
                format!("because `domain_owners` assigns {domain} to other deployments")
            }
            Self::PublicWildcard => "which includes the domains of unrelated owners".to_owned(),
        }
    }
}

fn may_change(who: &Principal, deployment: &DeploymentName) -> bool {
    covers(&who.deployments, deployment.as_str())
}

/// The deployment that wants to route a domain, and the routes of all deployments.
pub(super) struct DomainClaimant<'a> {
    pub(super) state: &'a State,
    pub(super) users: &'a BTreeMap<ResourceName, ResourceUsers<'a>>,
    pub(super) deployment: &'a DeploymentName,
    /// The deployment whose preview it is. Admission has then generated the names of its domains.
    pub(super) preview_of: Option<&'a DeploymentName>,
}

impl<'a> DomainClaimant<'a> {
    /// Returns the owner of a domain or a wildcard that no route has.
    pub(super) fn find_owner(&self, domain: &str) -> Owner {
        let scopes = list_scopes(domain);
        let wildcard = scopes.get(1).filter(|scope| scope.starts_with("*."));

        // A preview never takes requests, not even within a domain that is assigned to it.
        if self.preview_of.is_some()
            && let Some(users) = wildcard.and_then(|wildcard| self.find_users(wildcard))
        {
            return Owner::Deployment(users.owner.clone());
        }

        // An administrator's decision replaces everything above it.
        let assignments = &self.state.access_settings().domain_owners;
        let is_decided = |scope: &String| assignments.contains_key(scope) || self.is_shared(scope);
        let undecided = scopes.iter().take_while(|scope| !is_decided(scope)).count();
        let assignment = scopes.get(undecided).and_then(|scope| assignments.get_key_value(scope));
        let globs = Vec::from_iter(assignment.into_iter().flat_map(|(_, globs)| globs).cloned());

        let holders = scopes[..undecided].iter().flat_map(|scope| list_holders(scope));
        for holder in holders {
            let Some(users) = self.find_users(&holder) else { continue };
            if self.is_assigned(&globs, users.owner) {
                let takes_requests = wildcard == Some(&holder);
                return self.judge_holder(holder, users, takes_requests);
            }
        }

        if let Some((scope, _)) = assignment {
            let mut names = [self.deployment].into_iter().chain(self.preview_of);
            if !names.any(|name| covers(&globs, name.as_str())) {
                return Owner::Reserved(DomainReservation::Assigned(scope.clone()));
            }
        } else if domain.strip_prefix("*.").is_some_and(is_public_suffix) {
            return Owner::Reserved(DomainReservation::PublicWildcard);
        }
        self.find_owners_below(domain, &globs)
    }

    /// Returns the owner of a domain that goes with the routed domain `holder`.
    fn judge_holder(
        &self,
        holder: String,
        users: &ResourceUsers<'a>,
        takes_requests: bool,
    ) -> Owner {
        if takes_requests {
            return Owner::Deployment(users.owner.clone());
        }

        let owner = self.find_original(users.owner);
        let is_own = users.owner == self.deployment || owner == self.deployment;
        let is_previewed = self.preview_of.is_some_and(|of| of == owner || users.all.contains(of));
        if is_own || is_previewed {
            return Owner::Nobody;
        }
        Owner::Reserved(DomainReservation::Related { domain: holder, owner: owner.clone() })
    }

    /// Returns the other deployments among `globs` whose domains a new domain would lie above.
    fn find_owners_below(&self, domain: &str, globs: &[String]) -> Owner {
        let Some(suffix) = find_held_suffix(domain) else { return Owner::Nobody };

        let mut owners = BTreeSet::new();
        for (name, users) in self.users {
            let is_below = name.kind == ResourceKind::Domain && name.name.ends_with(&suffix);
            let owner = self.find_original(users.owner);
            let is_own = users.owner == self.deployment || owner == self.deployment;
            if is_below && !is_own && self.is_assigned(globs, users.owner) {
                owners.insert(owner.clone());
            }
        }
        if owners.is_empty() {
            return Owner::Nobody;
        }
        Owner::Reserved(DomainReservation::Subdomains(owners))
    }

    fn find_users(&self, domain: &str) -> Option<&'a ResourceUsers<'a>> {
        self.users.get(&ResourceName::new(ResourceKind::Domain, domain))
    }

    /// Returns the deployment for which the domains of another stand: a preview must not keep its
    /// own production from a domain.
    fn find_original(&self, deployment: &'a DeploymentName) -> &'a DeploymentName {
        self.state.preview(deployment).map_or(deployment, |lease| &lease.of)
    }

    /// Returns whether a deployment is named in an assignment. Without one, all are.
    fn is_assigned(&self, globs: &[String], deployment: &'a DeploymentName) -> bool {
        covers(globs, deployment.as_str()) || covers(globs, self.find_original(deployment).as_str())
    }

    /// Returns whether a scope is a shared wildcard. Sharing a domain shares only its paths.
    fn is_shared(&self, scope: &str) -> bool {
        let shared = &self.state.access_settings().shared_resources;
        scope.starts_with("*.") && shared.contains(&ResourceName::new(ResourceKind::Domain, scope))
    }
}

/// Lists a domain and everything above it, the closest first: `a.b.c`, `*.b.c`, `b.c`, `*.c`, `c`.
fn list_scopes(domain: &str) -> Vec<String> {
    let widen = |scope: &String| match scope.split_once('.')? {
        ("*", parent) => Some(parent.to_owned()),
        (_, parent) => Some(format!("*.{parent}")),
    };
    successors(Some(domain.to_owned()), widen).collect()
}

/// Lists the domains whose routes hold a scope, the strongest first. A site is often routed only
/// as `www` or as a wildcard.
fn list_holders(scope: &str) -> Vec<String> {
    match scope.strip_prefix("*.") {
        Some(parent) if is_public_suffix(parent) => Vec::new(),
        Some(_) => vec![scope.to_owned()],
        None if is_site(scope) => {
            vec![scope.to_owned(), format!("www.{scope}"), format!("*.{scope}")]
        }
        None => Vec::new(),
    }
}

/// Returns how the names end whose siblings a route for a domain would get or own.
fn find_held_suffix(domain: &str) -> Option<String> {
    // This is empty for the catch-all route.
    if let Some(suffix) = domain.strip_prefix('*') {
        return Some(suffix.to_owned());
    }
    let site = domain.strip_prefix("www.").filter(|site| is_site(site)).unwrap_or(domain);
    is_site(site).then(|| format!(".{site}"))
}

/// Returns whether a route for a name owns the names below it. A route for `localhost` does not.
fn is_site(name: &str) -> bool {
    name.contains('.') && !is_public_suffix(name)
}

/// Returns whether the names below a name have unrelated owners. Suffixes that this does not know,
/// such as a dynamic DNS service's, can be opened with `domain_owners`.
fn is_public_suffix(name: &str) -> bool {
    let labels: Vec<&str> = name.split('.').collect();
    match labels[..] {
        // An IP address, or its end.
        [.., last] if last.bytes().all(|byte| byte.is_ascii_digit()) => true,
        [top] => !PRIVATE_TOP_LEVEL_DOMAINS.contains(&top),
        [second, country] => country.len() == 2 && REGISTRY_LABELS.contains(&second),
        _ => false,
    }
}
