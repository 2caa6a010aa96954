//! Tests who may route a new domain. Team A has the deployments `a-*`, and team B `b-*`.

use jaco_manifest::{Diagnostic, Source};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{PreviewSpec, Principal, Role},
};
use jaco_raft::testing::world::{World, name};
use jaco_state::{command::Outcome, seal::Keyring};

use super::{domains::DomainClaimant, owners::Owner};
use crate::admission::{
    AdmittedManifest, admit_manifest, setting,
    tests::{deployer, world},
};

const COMPOSE: &str = "services: {web: {image: nginx}}\n";

fn limited(glob: &str) -> Principal {
    Principal { deployments: vec![glob.to_owned()], allow_privileged: false, ..deployer() }
}

fn write_routes(domains: &[&str]) -> String {
    let write = |domain| format!("{{domain: '{domain}', service: web, port: 80, tls: off}}");
    format!("routes: [{}]\n", Vec::from_iter(domains.iter().map(write)).join(", "))
}

struct Cluster(World);

impl Cluster {
    /// Creates a cluster in which `a-app` routes these domains.
    fn with_routes(domains: &[&str]) -> Self {
        let mut cluster = Self(world(&["a"]));
        cluster.apply("a-app", domains);
        cluster
    }

    fn admit(
        &self,
        who: &Principal,
        jaco: &str,
        compose: &str,
    ) -> Result<AdmittedManifest, ApiError> {
        let source = |text: &str| Source { name: String::new(), text: text.to_owned() };
        admit_manifest(self.0.state(), who, &Keyring::ephemeral(), &source(jaco), &source(compose))
    }

    fn commit(&mut self, admitted: AdmittedManifest) {
        let outcome = self.0.command(admitted.into_command());
        assert!(!matches!(outcome, Outcome::Rejected(_)), "{outcome:?}");
    }

    /// Applies routes with an unrestricted token, and returns the warnings.
    fn apply(&mut self, deployment: &str, domains: &[&str]) -> Vec<Diagnostic> {
        let jaco = format!("deployment: {deployment}\n{}", write_routes(domains));
        let admitted = self.admit(&deployer(), &jaco, COMPOSE).unwrap();
        let warnings = admitted.warnings.clone();
        self.commit(admitted);
        warnings
    }

    /// Tries a route with the token of the deployment's team.
    fn try_route(&self, deployment: &str, domain: &str) -> Result<(), ApiError> {
        let who = limited(&format!("{}-*", &deployment[..1]));
        let jaco = format!("deployment: {deployment}\n{}", write_routes(&[domain]));
        self.admit(&who, &jaco, COMPOSE)?;
        Ok(())
    }

    /// Tries a preview with a token that covers only previews.
    fn try_preview(&self, of: &str, label: &str, keys: &str) -> Result<AdmittedManifest, ApiError> {
        let spec = PreviewSpec::new(name(of), label, PreviewSpec::DEFAULT_TTL).unwrap();
        let jaco = format!("deployment: {}\n{keys}", spec.deployment);
        let compose = format!("{COMPOSE}jaco-preview: '{}'", serde_json::json!(spec));
        self.admit(&limited(&format!("{of}-pr-*")), &jaco, &compose)
    }

    fn try_set(&mut self, key: &str, value: &str) -> Result<(), ApiError> {
        let admin = Principal { role: Role::Admin, ..deployer() };
        let command = setting::set(self.0.state(), &admin, key.to_owned(), value.to_owned())?;
        assert_eq!(self.0.command(command), Outcome::Done);
        Ok(())
    }

    /// Runs the command in the hint of a refusal.
    fn follow_hint(&mut self, error: &ApiError) {
        let (_, command) = error.hint().unwrap().split_once("`jaco cluster set ").unwrap();
        let (key, value) = command.split_once(' ').unwrap();
        self.try_set(key, value.trim_matches(['`', '\''])).unwrap();
    }
}

#[test]
fn a_team_takes_nothing_below_or_above_the_domain_of_another() {
    for (routed, wanted, reason) in [
        ("shop.example", "login.shop.example", "belongs with shop.example of deployment a-app"),
        ("shop.example", "WWW.shop.example.", "belongs with shop.example"),
        ("shop.example", "x.y.shop.example", "belongs with shop.example"),
        ("shop.example", "*.shop.example", "belongs with shop.example"),
        ("shop.example", "*.x.shop.example", "belongs with shop.example"),
        ("shop.co.uk", "login.shop.co.uk", "belongs with shop.co.uk"),
        ("www.shop.example", "shop.example", "belongs with www.shop.example"),
        ("www.shop.example", "login.shop.example", "belongs with www.shop.example"),
        ("*.shop.example", "shop.example", "belongs with *.shop.example"),
        ("*.shop.example", "x.y.shop.example", "belongs with *.shop.example"),
        ("*.shop.example", "x.shop.example", "x.shop.example of deployment a-app"),
        ("*.lan", "nas.lan", "nas.lan of deployment a-app"),
        ("api.shop.example", "shop.example", "includes a domain of deployment a-app"),
        ("api.shop.example", "www.shop.example", "includes a domain of deployment a-app"),
        ("v1.api.shop.example", "*.shop.example", "includes a domain of deployment a-app"),
        ("nas.lan", "*.lan", "includes a domain of deployment a-app"),
        ("shop.example", "*", "includes a domain of deployment a-app"),
    ] {
        let mut cluster = Cluster::with_routes(&[routed]);
        cluster.try_route("a-other", wanted).unwrap();

        let error = cluster.try_route("b-app", wanted).expect_err(wanted);
        assert_eq!(error.code, ErrorCode::PermissionDenied, "{wanted}");
        assert!(error.message.contains(reason), "{routed}, {wanted}: {error}");

        cluster.follow_hint(&error);
        cluster.try_route("b-app", wanted).unwrap();
    }
}

#[test]
fn unrelated_domains_go_to_the_first_team() {
    for (routed, wanted) in [
        ("shop.example", "myshop.example"),
        ("myshop.example", "shop.example"),
        ("a.corp.example", "b.corp.example"),
        ("a.corp.example", "*.b.corp.example"),
        ("*", "shop.example"),
        ("localhost", "blog.localhost"),
        ("blog.localhost", "localhost"),
        ("0.1", "10.0.0.1"),
        ("shop.example", "*.internal"),
    ] {
        let result = Cluster::with_routes(&[routed]).try_route("b-app", wanted);
        assert_eq!(result, Ok(()), "{routed}, {wanted}");
    }
}

#[test]
fn a_public_suffix_can_neither_be_claimed_nor_lock_anybody_out() {
    for suffix in ["example", "com", "co.uk", "com.br", "0.0.1"] {
        let wildcard = format!("*.{suffix}");
        let error = Cluster::with_routes(&[]).try_route("b-app", &wildcard).unwrap_err();
        assert!(error.message.contains("unrelated owners"), "{error}");

        let cluster = Cluster::with_routes(&[&wildcard, suffix, &format!("www.{suffix}")]);
        cluster.try_route("b-app", &format!("10.{suffix}")).unwrap();
        cluster.try_route("a-app", &wildcard).unwrap();
    }
}

#[test]
fn a_proxy_and_a_passthrough_are_routes_like_any_other() {
    let cluster = Cluster::with_routes(&["shop.example"]);
    let proxy = "services: {web: {image: caddy, ports: ['80:80', '443:443']}}";
    let error = cluster.admit(&limited("b-*"), "deployment: b-app", proxy).unwrap_err();
    assert!(error.hint().unwrap().starts_with("name a domain under `routes`"), "{error:?}");

    for options in ["tls: passthrough", "tls: off, redirect_to: 'https://else.example'"] {
        let route = format!("{{domain: www.shop.example, service: web, port: 443, {options}}}");
        let jaco = format!("deployment: b-app\nroutes: [{route}]");
        let error = cluster.admit(&limited("b-*"), &jaco, COMPOSE).unwrap_err();
        assert_eq!(error.code, ErrorCode::PermissionDenied, "{options}");
    }
}

#[test]
fn the_closest_route_decides() {
    let mut cluster = Cluster::with_routes(&["shop.example"]);
    assert_eq!(cluster.apply("b-app", &["blog.shop.example"]), []);

    cluster.try_route("b-api", "api.blog.shop.example").unwrap();
    cluster.try_route("a-app", "*.shop.example").unwrap();
    cluster.try_route("a-app", "api.blog.shop.example").unwrap_err();
    cluster.try_route("b-app", "login.shop.example").unwrap_err();
}

#[test]
fn an_assigned_domain_is_for_its_deployments_alone() {
    let mut cluster = Cluster::with_routes(&["*.shop.example", "old.shop.example"]);
    cluster.try_set("domain_owners", "shop.example=b-*,mail.example=b-proxy").unwrap();

    // The routes of the other team stay, but reserve nothing.
    cluster.try_route("a-app", "old.shop.example").unwrap();
    for domain in ["shop.example", "pay.shop.example", "x.old.shop.example"] {
        cluster.try_route("b-app", domain).unwrap();
    }
    for domain in ["shop.example", "new.shop.example", "mail.example", "*.mail.example"] {
        let error = cluster.try_route("a-app", domain).unwrap_err();
        assert!(error.message.contains("`domain_owners` assigns"), "{error}");
    }

    let error = cluster.try_route("c-app", "c.shop.example").unwrap_err();
    cluster.follow_hint(&error);
    let entries = &cluster.0.state().setting_entries()["domain_owners"];
    assert_eq!(entries, "c.shop.example=c-*,mail.example=b-proxy,shop.example=b-*");
}

#[test]
fn teams_keep_their_names_in_a_domain_that_is_open_to_all() {
    let mut cluster = Cluster::with_routes(&["corp.example"]);
    cluster.try_set("domain_owners", "*.corp.example=*").unwrap();
    cluster.try_route("b-app", "b.corp.example").unwrap();
    cluster.apply("b-app", &["b.corp.example"]);

    cluster.try_route("c-app", "c.corp.example").unwrap();
    cluster.try_route("c-app", "x.b.corp.example").unwrap_err();
    let error = cluster.try_route("c-app", "*.corp.example").unwrap_err();
    cluster.follow_hint(&error);
    cluster.try_route("c-app", "*.corp.example").unwrap();
}

#[test]
fn sharing_a_domain_shares_its_subdomains_only_as_a_wildcard() {
    let mut cluster = Cluster::with_routes(&["shop.example"]);
    cluster.try_set("shared_resources", "domain:shop.example").unwrap();
    cluster.try_route("b-app", "login.shop.example").unwrap_err();
    cluster.try_set("shared_resources", "domain:*.shop.example").unwrap();
    cluster.try_route("b-app", "x.y.shop.example").unwrap();
}

#[test]
fn a_token_for_previews_gets_only_the_generated_names_below_its_production() {
    let mut cluster = Cluster::with_routes(&["shop.example", "api.shop.example"]);
    let routes = write_routes(&["shop.example", "api.shop.example", "*.shop.example"]);
    let preview = cluster.try_preview("a-app", "pr-1", &routes).unwrap();
    cluster.commit(preview);
    cluster.try_preview("a-app", "pr-1", &routes).unwrap();
    let below = format!("{routes}previews: {{domain: preview.shop.example}}");
    cluster.try_preview("a-app", "pr-2", &below).unwrap();

    let error = cluster.try_preview("b-app", "pr-2", &routes).unwrap_err();
    assert_eq!(error.code, ErrorCode::PermissionDenied);
    for domain in ["login.shop.example", "*.shop.example", "x.pr-1.api.shop.example"] {
        let jaco = format!("deployment: a-app-pr-2\n{}", write_routes(&[domain]));
        let error = cluster.admit(&limited("a-app-pr-*"), &jaco, COMPOSE).unwrap_err();
        assert_eq!(error.code, ErrorCode::PermissionDenied, "{domain}");
    }
}

#[test]
fn a_preview_follows_the_assignment_of_its_production_but_takes_no_requests() {
    let mut cluster = Cluster::with_routes(&["*.shop.example"]);
    cluster.try_set("domain_owners", "*.shop.example=a-app,preview.example=a-app").unwrap();
    let routes = write_routes(&["shop.example"]);

    let apart = format!("{routes}previews: {{domain: preview.example}}");
    cluster.try_preview("a-app", "pr-1", &apart).unwrap();
    let error = cluster.try_preview("a-app", "pr-1", &routes).unwrap_err();
    assert_eq!(error.code, ErrorCode::Conflict);
}

#[test]
fn a_preview_keeps_other_teams_from_the_domain_of_its_production() {
    let mut cluster = Cluster(world(&["a"]));
    let routes = write_routes(&["shop.example"]);
    let preview = cluster.try_preview("a-app", "pr-1", &routes).unwrap();
    cluster.commit(preview);

    cluster.try_route("b-app", "shop.example").unwrap_err();
    cluster.admit(&limited("a-app"), &format!("deployment: a-app\n{routes}"), COMPOSE).unwrap();
}

#[test]
fn a_domain_with_a_short_name_is_a_site_unless_a_registry_has_it() {
    for (routed, is_site) in [("shop.io", true), ("co.example", true), ("co.uk", false)] {
        let result = Cluster::with_routes(&[routed]).try_route("b-app", &format!("login.{routed}"));
        assert_eq!(result.is_err(), is_site, "{routed}");
    }
}

#[test]
fn the_routes_of_a_preview_do_not_keep_its_production_from_their_domain() {
    let mut cluster = Cluster(world(&["a"]));
    let preview = cluster.try_preview("a-app", "pr-1", &write_routes(&["shop.example"])).unwrap();
    cluster.commit(preview);

    for domain in ["*.shop.example", "x.pr-1.shop.example"] {
        let jaco = format!("deployment: a-app\n{}", write_routes(&[domain]));
        let admitted = cluster.admit(&limited("a-app"), &jaco, COMPOSE).unwrap();
        assert_eq!(admitted.warnings, [], "{domain}");
    }
}

#[test]
fn a_preview_holds_its_domain_within_the_assignment_of_its_production() {
    let mut cluster = Cluster(world(&["a"]));
    cluster.try_set("domain_owners", "shop.example=a-app,shop.example=b-app").unwrap();
    let preview = cluster.try_preview("a-app", "pr-1", &write_routes(&["shop.example"])).unwrap();
    cluster.commit(preview);

    cluster.try_route("b-app", "login.shop.example").unwrap();
    cluster.try_route("b-app", "x.pr-1.shop.example").unwrap_err();
}

#[test]
fn only_the_previews_that_exist_count_towards_the_limit_of_their_own_production() {
    let mut cluster = Cluster(world(&["a"]));
    let limit = "previews: {limit: 1}";
    let preview = cluster.try_preview("a-app", "pr-1", limit).unwrap();
    cluster.commit(preview);

    cluster.try_preview("b-app", "pr-1", limit).unwrap();
    assert_eq!(cluster.try_preview("a-app", "pr-2", limit).unwrap_err().code, ErrorCode::Conflict);
}

#[test]
fn a_refusal_names_a_deployment_that_is_not_the_callers() {
    let mut cluster = Cluster(world(&["a"]));
    cluster.apply("b-old", &["b.shop.example"]);
    cluster.apply("c-app", &["c.shop.example"]);

    let message = cluster.try_route("b-app", "*.shop.example").unwrap_err().message;
    assert!(message.contains("which includes a domain of deployment c-app"), "{message}");
}

#[test]
fn a_wildcard_for_a_public_suffix_holds_no_names_further_down() {
    Cluster::with_routes(&["*.com"]).try_route("b-app", "login.shop.com").unwrap();
}

#[test]
fn the_domain_of_a_preview_reserves_nothing_against_its_own_family() {
    let mut cluster = Cluster(world(&["a"]));
    let preview = cluster.try_preview("a-app", "pr-1", &write_routes(&["shop.example"])).unwrap();
    cluster.commit(preview);

    let state = cluster.0.state();
    let users = &state.resource_users();
    let production = name("a-app");
    for (deployment, preview_of, domain) in [
        ("a-app", None, "shop.example"),
        ("a-app", None, "x.pr-1.shop.example"),
        ("a-app-pr-2", Some(&production), "x.pr-1.shop.example"),
    ] {
        let claimant = DomainClaimant { state, users, deployment: &name(deployment), preview_of };
        assert_eq!(claimant.find_owner(domain), Owner::Nobody, "{deployment} {domain}");
    }
}
