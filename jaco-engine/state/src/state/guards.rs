//! Compares what protects the addresses of a deployment in two of its revisions.

use std::{collections::BTreeSet, fmt};

use jaco_model::model::{RouteDefinition, RouteOptions};

/// An address that admits more clients after a change.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct WeakenedAddress {
    /// True if its own route is gone, and a broader one gets its requests.
    pub has_lost_route: bool,
    /// The domain and the path.
    address: String,
    guards_before: String,
    guards_after: String,
}

impl fmt::Display for WeakenedAddress {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} (guards: {} → {})", self.address, self.guards_before, self.guards_after)
    }
}

/// Lists the addresses that lose a guard if one list of routes replaces another.
#[must_use]
pub fn list_weakened_addresses(
    before: &[RouteDefinition],
    after: &[RouteDefinition],
) -> Vec<WeakenedAddress> {
    let routes = before.iter().chain(after);
    let addresses: BTreeSet<_> = routes.map(|route| (&*route.domain, &*route.path)).collect();

    let mut weakened = Vec::new();
    for (domain, path) in addresses {
        let Some(old) = find_route(before, domain, path) else { continue };
        let Some(new) = find_route(after, domain, path) else { continue };

        // A redirect, or another service that takes over the requests, reveals nothing.
        let is_same_route = old.domain == new.domain && old.path == new.path;
        let is_same_content = is_same_route || old.service == new.service;
        if !is_same_content || new.options.redirect_to.is_some() {
            continue;
        }
        if has_guards_of(&new.options, &old.options) && new.has_https() >= old.has_https() {
            continue;
        }

        let is_own = |route: &RouteDefinition| route.domain == domain && route.path == path;
        let host = if domain.is_empty() { "*" } else { domain };
        weakened.push(WeakenedAddress {
            has_lost_route: !is_own(new),
            address: format!("{host}{path}"),
            guards_before: old.describe_guards(),
            guards_after: new.describe_guards(),
        });
    }
    weakened
}

/// Returns whether a route has every login and address list of another one, and no further user.
/// It does not compare passwords, because equal ones can have different ciphertexts.
fn has_guards_of<P, Q>(own: &RouteOptions<P>, other: &RouteOptions<Q>) -> bool {
    let users = &own.basic_auth;
    let has_no_other_user = users.keys().all(|user| other.basic_auth.contains_key(user));
    let has_password = other.basic_auth.is_empty() || (!users.is_empty() && has_no_other_user);

    let has_no_other_client = own.allow.iter().all(|block| other.allow.contains(block));
    let has_allow = other.allow.is_empty() || (!own.allow.is_empty() && has_no_other_client);
    let has_deny = other.deny.iter().all(|block| own.deny.contains(block));

    let has_login = other.auth.is_none() || own.auth == other.auth;
    has_password && has_allow && has_deny && has_login
}

/// Returns the route that gets a request: the longest path of the most specific domain.
fn find_route<'a>(
    routes: &'a [RouteDefinition],
    domain: &str,
    path: &str,
) -> Option<&'a RouteDefinition> {
    let wildcard = domain.split_once('.').map(|(_, parent)| format!("*.{parent}"));
    let mut domains = [Some(domain), wildcard.as_deref(), Some("")].into_iter().flatten();
    let served = domains.find(|domain| routes.iter().any(|route| route.domain == *domain))?;

    let matching = routes.iter().filter(|route| route.domain == served && covers(route, path));
    matching.max_by_key(|route| route.path.len())
}

/// Returns whether a route matches the path of a route.
fn covers(route: &RouteDefinition, path: &str) -> bool {
    let Some(rest) = path.strip_prefix(route.path.trim_end_matches('/')) else { return false };
    match rest {
        "" | "/" => true,
        _ if route.options.exact_path => false,
        _ => match &route.options.literal_path {
            Some(literal) => path.starts_with(literal),
            None => rest.starts_with('/'),
        },
    }
}

#[cfg(test)]
mod tests {
    use jaco_model::model::TlsMode;

    use super::*;
    use crate::testing::builders::{name, sealed};

    fn route(path: &str, service: &str, users: &[&str]) -> RouteDefinition {
        let mut route = RouteDefinition::new("a.test", path, name(service), 80);
        let users = users.iter().map(|user| ((*user).to_owned(), sealed(b"secret")));
        route.options.basic_auth = users.collect();
        route
    }

    fn list(before: &[RouteDefinition], after: &[RouteDefinition]) -> Vec<String> {
        list_weakened_addresses(before, after).iter().map(ToString::to_string).collect()
    }

    #[test]
    fn a_path_loses_its_guard_with_its_route_or_to_a_longer_one() {
        let open = [route("/", "web", &[])];
        let admin = [route("/", "web", &[]), route("/admin", "web", &["ann"])];
        let lost = "a.test/admin (guards: HTTPS; basic_auth ann → HTTPS only)";
        assert_eq!(list(&admin, &open), [lost]);
        assert!(list_weakened_addresses(&admin, &open)[0].has_lost_route);
        assert_eq!(list(&open, &admin), [""; 0]);

        let locked = [route("/", "web", &["ann"])];
        let opened = [route("/", "web", &["ann"]), route("/admin", "web", &[])];
        assert_eq!(list(&locked, &opened), [lost]);
        assert!(!list_weakened_addresses(&locked, &opened)[0].has_lost_route);
    }

    #[test]
    fn further_users_and_clients_and_plain_http_are_weaker() {
        let mut strict = route("/", "web", &["ann"]);
        strict.options.allow = vec!["10.0.0.0/8".parse().unwrap()];
        let changes: [fn(&mut RouteDefinition); 4] = [
            |route| route.options.allow.clear(),
            |route| route.options.allow.push("192.0.2.0/24".parse().unwrap()),
            |route| drop(route.options.basic_auth.insert("bob".to_owned(), sealed(b""))),
            |route| route.tls = TlsMode::Off,
        ];
        for change in changes {
            let mut lax = [strict.clone()];
            change(&mut lax[0]);
            assert_eq!(list(&[strict.clone()], &lax).len(), 1, "{lax:?}");
            assert_eq!(list(&lax, &[strict.clone()]), [""; 0]);
        }
    }

    #[test]
    fn nothing_is_revealed_if_the_service_is_no_longer_reached() {
        let admin = [route("/", "web", &[]), route("/admin", "panel", &["ann"])];
        assert_eq!(list(&admin, &admin[..1]), [""; 0]);
        assert_eq!(list(&admin, &[]), [""; 0]);

        let mut everywhere = route("/", "panel", &[]);
        everywhere.domain.clear();
        assert_eq!(list(&admin, &[everywhere]).len(), 1);
    }
}
