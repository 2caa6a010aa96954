//! Tests the labels that Authelia and oauth2-proxy need.

use jaco_model::model::{Password, RouteDefinition};

use super::{HOST, ON, file, service};
use crate::support::{assert_error, resolved};

const OAUTH: &str = "services.oauth.loadbalancer.server.port=4180; \
                     middlewares.ask.forwardauth.address=https://login.test/oauth2/auth; \
                     middlewares.page.errors.status=401-403; \
                     middlewares.page.errors.service=oauth; \
                     middlewares.page.errors.query=/oauth2/sign_in?rd={url}; \
                     middlewares.page.errors.statusRewrites.401=302";

fn with_portal(portal: &str, middlewares: &str) -> String {
    let web = service("web", &format!("{HOST}; routers.r.middlewares={middlewares}"));
    file(&[service("portal", portal), web])
}

fn find_route(text: &str) -> RouteDefinition<Password> {
    let routes = resolved(ON, text, &()).document.routes;
    routes.into_iter().find(|route| route.service == "web").unwrap()
}

#[test]
fn authelia_is_asked_at_its_container() {
    let portal = "routers.p.rule=Host(`login.test`); \
                  middlewares.sso.forwardAuth.address=http://portal:9091/api/authz/forward-auth; \
                  middlewares.sso.forwardAuth.trustForwardHeader=true; \
                  middlewares.sso.forwardAuth.maxResponseBodySize=8192; \
                  middlewares.sso.forwardAuth.authResponseHeaders=Remote-User,Remote-Groups";
    let auth = find_route(&with_portal(portal, "sso@docker")).options.auth.unwrap();
    assert_eq!((auth.service.as_str(), auth.port, auth.copy_headers.len()), ("portal", 9091, 2));
}

#[test]
fn oauth2_proxy_is_found_behind_its_public_address_and_keeps_its_login() {
    for (hosts, login) in [
        ("Host(`login.test`) || Host(`a.test`)", "/oauth2/sign_in?rd={url}"),
        ("Host(`login.test`)", "https://login.test/oauth2/sign_in?rd={url}"),
    ] {
        let portal = format!("routers.p.rule=({hosts}) && PathPrefix(`/oauth2/`); {OAUTH}");
        let options = find_route(&with_portal(&portal, "page,ask")).options;
        let auth = options.auth.unwrap();
        assert_eq!(
            (auth.service.as_str(), auth.port, &*auth.path),
            ("portal", 4180, "/oauth2/auth")
        );
        assert_eq!(options.login_url.as_deref(), Some(login));
    }
}

#[test]
fn an_authentication_that_would_see_another_request_is_refused() {
    let portal = format!(
        "routers.p.rule=Host(`login.test`) && PathPrefix(`/oauth2`); {OAUTH}; \
         middlewares.strip.stripprefix.prefixes=/oauth2; \
         middlewares.tag.headers.customrequestheaders.x-role=guest"
    );
    assert_error(ON, &with_portal(&portal, "tag,ask"), "put it first");
    assert_error(ON, &with_portal(&portal, "ask,page"), "only supported before `forwardAuth`");

    let rewritten = format!("{portal}; routers.p.middlewares=strip");
    assert_error(ON, &with_portal(&rewritten, "ask"), "does not ask a service of this file");
}
