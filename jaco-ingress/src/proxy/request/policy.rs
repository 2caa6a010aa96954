//! Takes a request through the guards of its route: addresses, rate limit, passwords, CORS,
//! maintenance and forward authentication. A refusal gets the route's error page.
//!
//! Every request takes this path. The guards that wait are boxed, because every request would
//! otherwise reserve memory that few requests need.

use std::sync::Arc;

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Response, StatusCode, header};
use http_body::Body as _;
use hyper::body::Incoming;

use super::{
    RequestContext, auth, cors,
    response::{ProxyRefusal, RequestRecord, ResponseBody},
};
use crate::{
    proxy::live::LiveRoute,
    route::{AuthEndpoint, RoutePolicy},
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

/// The decision of the service that authenticates requests.
enum AuthDecision {
    Granted(Box<AuthGrant>),
    /// The client gets this response, which may lead it to a login page.
    Refused(Box<Response<ResponseBody>>),
}

/// The headers with which the authentication service has let a request pass.
struct AuthGrant {
    /// The headers that the application receives.
    identity: HeaderMap,
    /// The cookies that the client receives, for example a renewed session.
    cookies: Vec<HeaderValue>,
}

impl RequestContext<'_> {
    /// Returns the response to a request for a route.
    pub(super) async fn serve(
        &self,
        route: &LiveRoute,
        body: Incoming,
        record: &mut RequestRecord,
    ) -> Response<ResponseBody> {
        let policy = &*route.policy;

        // The request's headers are gone when the response arrives.
        let rules = policy.rules.cors.as_ref();
        let origin =
            rules.and_then(|rules| cors::find_allowed_origin(rules, &record.request.headers));

        let mut response = match self.enforce(route, body, record).await {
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
        body: Incoming,
        record: &mut RequestRecord,
    ) -> Result<Response<ResponseBody>, ProxyRefusal> {
        let policy = &*route.policy;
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
            Err(ProxyRefusal::Unauthorized) if !rules.hashed_users.is_empty() => {
                let hashes = &self.server.shared.hashes;
                Box::pin(hashes.check(&rules.hashed_users, &request.headers)).await?;
            }
            checked => checked?,
        }
        if rules.is_closed_to(self.client.address) {
            return Err(ProxyRefusal::Maintenance);
        }

        let mut grant = None;
        if let Some(endpoint) = &rules.auth
            && let Some(auth_route) = &policy.auth
            && !is_preflight
            && !auth::is_exempt(endpoint, record.request.uri.path())
        {
            match Box::pin(self.authenticate(rules, endpoint, auth_route, record)).await? {
                AuthDecision::Granted(granted) => grant = Some(granted),
                AuthDecision::Refused(response) => return Ok(*response),
            }
        }

        if let Some(copied) = &policy.identity_headers {
            auth::remove_identity(&mut record.request.headers, copied);
        }
        let plan = self.plan(route, body, record)?;
        // Only now, because the client's `Connection` header could have removed them.
        if let Some(grant) = &mut grant {
            record.request.headers.extend(grant.identity.drain());
        }

        let mut response = self.respond(route, plan, record).await?;
        if let Some(grant) = grant {
            for cookie in grant.cookies {
                response.headers_mut().append(header::SET_COOKIE, cookie);
            }
        }
        Ok(response)
    }

    /// Asks the route's authentication service whether a request may pass.
    async fn authenticate(
        &self,
        rules: &RoutePolicy,
        endpoint: &AuthEndpoint,
        auth_route: &Arc<LiveRoute>,
        record: &RequestRecord,
    ) -> Result<AuthDecision, ProxyRefusal> {
        let response = self.ask_auth(endpoint, auth_route, record).await?;
        if response.status() == StatusCode::UNAUTHORIZED
            && let Some(login_url) = &rules.login_url
        {
            let redirect = self.redirect_to_login(login_url, record, response);
            return Ok(AuthDecision::Refused(Box::new(redirect)));
        }
        if !response.status().is_success() {
            return Ok(AuthDecision::Refused(Box::new(response)));
        }

        let headers = auth::into_headers(response);
        let copied = headers.iter().filter(|(name, _)| endpoint.copy_headers.contains(name));
        let identity = copied.map(|(name, value)| (name.clone(), value.clone())).collect();
        let cookies = headers.get_all(header::SET_COOKIE).iter().cloned().collect();
        Ok(AuthDecision::Granted(Box::new(AuthGrant { identity, cookies })))
    }
}
