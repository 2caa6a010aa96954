//! Applies the policy of a route to a request: maintenance, hashed passwords, CORS, forward
//! authentication and error pages.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body::Body as _;
use hyper::body::Incoming;

use super::{
    RequestContext, auth, cors,
    response::{ProxyRefusal, RequestRecord, ResponseBody},
};
use crate::{
    proxy::live::{LivePolicy, LiveRoute},
    route::RoutePolicy,
};

const MAINTENANCE_PAGE: &str = include_str!("maintenance.html");

/// Returns the response for a refusal, with the route's page for it if there is one.
fn render_refusal(refusal: ProxyRefusal, rules: &RoutePolicy) -> Response<ResponseBody> {
    let page = if matches!(refusal, ProxyRefusal::Maintenance) {
        Some(rules.maintenance_page.clone().unwrap_or(Bytes::from(MAINTENANCE_PAGE)))
    } else {
        let for_status = rules.error_pages.get(&Some(refusal.status()));
        for_status.or_else(|| rules.error_pages.get(&None)).cloned()
    };

    let mut response = refusal.response();
    if let Some(page) = page {
        let html = HeaderValue::from_static("text/html; charset=utf-8");
        response.headers_mut().insert(header::CONTENT_TYPE, html);
        *response.body_mut() = ResponseBody::from_bytes(page);
    }
    response
}

impl RequestContext<'_> {
    /// Returns the response to a request for a route with a policy.
    pub(super) async fn serve_with_policy(
        &self,
        route: &LiveRoute,
        policy: &LivePolicy,
        body: Incoming,
        record: &mut RequestRecord,
    ) -> Response<ResponseBody> {
        // The request's headers are gone when the response arrives.
        let rules = policy.rules.cors.as_ref();
        let origin =
            rules.and_then(|rules| cors::find_allowed_origin(rules, &record.request.headers));

        let mut response = match self.enforce(route, policy, body, record).await {
            Ok(response) => response,
            Err(refusal) => render_refusal(refusal, &policy.rules),
        };

        // Refusals get the headers too, so that a script can tell a 401 from a network error.
        if let Some(rules) = rules {
            cors::add_headers(rules, origin, response.headers_mut());
        }
        response
    }

    async fn enforce(
        &self,
        route: &LiveRoute,
        policy: &LivePolicy,
        body: Incoming,
        record: &mut RequestRecord,
    ) -> Result<Response<ResponseBody>, ProxyRefusal> {
        let rules = &policy.rules;
        let request = &record.request;

        let access = route.access.check(self.client.address, &request.headers);

        // Browsers send no credentials with a preflight request.
        if let Some(cors) = &rules.cors
            && cors::is_preflight(request)
            && matches!(access, Ok(()) | Err(ProxyRefusal::Unauthorized))
        {
            return Ok(cors::respond_to_preflight(cors, &request.headers));
        }
        let is_preflight =
            rules.allow_preflight && cors::is_preflight(request) && body.is_end_stream();

        match access {
            // The service must not take an unchecked password for a checked one.
            Err(ProxyRefusal::Unauthorized) if is_preflight => {
                record.request.headers.remove(header::AUTHORIZATION);
            }
            // The route's own check knows only the users with plain passwords.
            Err(ProxyRefusal::Unauthorized) => {
                self.server.shared.hashes.check(&rules.hashed_users, &request.headers).await?
            }
            checked => checked?,
        }
        if rules.is_closed_to(self.client.address) {
            return Err(ProxyRefusal::Maintenance);
        }

        let mut granted = HeaderMap::new();
        let mut identity = HeaderMap::new();
        if let Some(endpoint) = &rules.auth
            && let Some(auth_route) = &policy.auth
            && !is_preflight
            && !auth::is_exempt(endpoint, record.request.uri.path())
        {
            let response = self.ask_auth(endpoint, auth_route, record).await?;
            if response.status() == StatusCode::UNAUTHORIZED
                && let Some(login_url) = &rules.login_url
            {
                return Ok(self.redirect_to_login(login_url, record, response));
            }
            if !response.status().is_success() {
                // The client gets the service's refusal, which may lead it to a login page.
                return Ok(response);
            }

            granted = auth::into_headers(response);
            let copied = granted.iter().filter(|(name, _)| endpoint.copy_headers.contains(name));
            identity.extend(copied.map(|(name, value)| (name.clone(), value.clone())));
        }

        if let Some(copied) = &policy.identity_headers {
            auth::remove_identity(&mut record.request.headers, copied);
        }
        let plan = self.plan(route, body, record)?;
        // Only now, because the client's `Connection` header could have removed them.
        record.request.headers.extend(identity);

        let mut response = self.respond(route, plan, record).await?;
        // The authentication service may have renewed the session.
        for cookie in granted.get_all(header::SET_COOKIE) {
            response.headers_mut().append(header::SET_COOKIE, cookie.clone());
        }
        Ok(response)
    }
}
