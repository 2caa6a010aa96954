//! Applies the policy of a route to a request: maintenance, hashed passwords, forward authentication and error pages.

use bytes::Bytes;
use http::{HeaderMap, HeaderValue, Method, Response, header};
use http_body::Body as _;
use hyper::body::Incoming;

use super::{
    RequestContext, auth,
    response::{ProxyRefusal, RequestRecord, ResponseBody},
};
use crate::proxy::live::{LivePolicy, LiveRoute};

const MAINTENANCE_PAGE: &str = include_str!("maintenance.html");

impl RequestContext<'_> {
    /// Returns the response to a request for a route with a policy.
    pub(super) async fn serve_with_policy(
        &self,
        route: &LiveRoute,
        policy: &LivePolicy,
        body: Incoming,
        record: &mut RequestRecord,
    ) -> Response<ResponseBody> {
        self.enforce(route, policy, body, record).await.unwrap_or_else(|refusal| {
            let rules = &policy.rules;
            let mut response = refusal.response();
            let page = match refusal {
                ProxyRefusal::Maintenance => {
                    rules.maintenance_page.clone().or(Some(Bytes::from(MAINTENANCE_PAGE)))
                }
                _ => [Some(refusal.status()), None]
                    .iter()
                    .find_map(|status| rules.error_pages.get(status))
                    .cloned(),
            };
            if let Some(page) = page {
                *response.body_mut() = ResponseBody::from_bytes(page);
                response.headers_mut().insert(
                    header::CONTENT_TYPE,
                    HeaderValue::from_static("text/html; charset=utf-8"),
                );
            }
            response
        })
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
        let is_preflight = rules.allow_preflight
            && request.method == Method::OPTIONS
            && body.is_end_stream()
            && [header::ORIGIN, header::ACCESS_CONTROL_REQUEST_METHOD]
                .iter()
                .all(|name| request.headers.contains_key(name));
        match route.access.check(self.client.address, &request.headers) {
            Err(ProxyRefusal::Unauthorized) if is_preflight => {}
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
        if let Some((endpoint, to)) = rules.auth.as_ref().zip(policy.auth.as_ref())
            && !is_preflight
            && !auth::is_exempt(endpoint, request.uri.path())
        {
            let response = self.ask_auth(endpoint, to, record).await?;
            if !response.status().is_success() {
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
