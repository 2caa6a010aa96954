//! Takes a request through the gate and its session to a page or an action.

use std::{net::SocketAddr, sync::Arc, time::SystemTime};

use futures::future::BoxFuture;
use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use jaco_client::{Error, ErrorCode, ProblemReport, model::Timestamp};
use jiff::tz::TimeZone;

use crate::{
    Dashboard, actions,
    delta::VERSION_HEADER,
    gate,
    html::{
        layout::{self, Refresh},
        remove_controls,
    },
    pages, responses,
    sessions::{BrowserSession, COOKIE_PREFIX, is_same_secret},
    terminal,
    visit::{Fields, Visit, refuse},
};

/// A request for `/<session path>/<page>?<query>`.
pub(crate) struct PageRequest<'a> {
    pub(crate) peer: SocketAddr,
    session_path: &'a str,
    pub(crate) page: &'a str,
    pub(crate) query: &'a str,
    /// The fields of a POST request.
    pub(crate) form: Option<Fields>,
    /// The values of all session cookies. An application on the same host may have added some.
    cookies: Vec<&'a str>,
    /// The time zone of the browser, which the script keeps in a cookie.
    zone: TimeZone,
    raw: &'a Request<Vec<u8>>,
}

impl<'a> PageRequest<'a> {
    fn parse(request: &'a Request<Vec<u8>>, peer: SocketAddr) -> Self {
        let path = request.uri().path().trim_start_matches('/');
        let (session_path, page) = path.split_once('/').unwrap_or_default();
        let query = request.uri().query().unwrap_or_default();

        let is_post = request.method() == Method::POST;
        let form = if is_post { Some(Fields::decode(request.body())) } else { None };

        let read_cookies = |prefix| {
            request
                .headers()
                .get_all(header::COOKIE)
                .iter()
                .flat_map(HeaderValue::to_str)
                .flat_map(|header| header.split(';'))
                .filter_map(move |cookie| cookie.trim().strip_prefix(prefix))
        };
        let cookies = read_cookies(COOKIE_PREFIX).collect();
        let zone = read_cookies("jaco_zone=").find_map(|name| TimeZone::get(name).ok());

        Self {
            peer,
            session_path,
            page,
            query,
            form,
            cookies,
            zone: zone.unwrap_or(TimeZone::UTC),
            raw: request,
        }
    }
}

impl Dashboard {
    /// Responds to one request, for applications with their own HTTP server.
    ///
    /// The dashboard needs the root of its origin. `visitor` is the address of the browser.
    pub async fn respond(
        &self,
        request: Request<Vec<u8>>,
        visitor: SocketAddr,
    ) -> Response<String> {
        self.start_response(request, visitor).await
    }

    /// Hides the type of the future. Otherwise, each program would compile all pages again.
    #[inline(never)]
    fn start_response(
        &self,
        request: Request<Vec<u8>>,
        visitor: SocketAddr,
    ) -> BoxFuture<'_, Response<String>> {
        Box::pin(self.admit_and_respond(request, visitor))
    }

    async fn admit_and_respond(
        &self,
        request: Request<Vec<u8>>,
        visitor: SocketAddr,
    ) -> Response<String> {
        if let Err(refusal) = gate::check(&request, self.entrance.scheme(), &self.hosts) {
            tracing::warn!(peer = %visitor, ?refusal, "refused a request to the dashboard");
            return responses::forbidden(refusal.message());
        }

        // The page for signing in needs the assets too.
        if let Some(asset) = responses::find_asset(request.uri().path()) {
            return asset;
        }

        let request = PageRequest::parse(&request, visitor);
        match self.sessions.find(request.session_path, &request.cookies).await {
            Some(session) => Box::pin(self.respond_in_session(&session, request)).await,
            None => self.sign_in(&request).await,
        }
    }

    async fn respond_in_session(
        &self,
        session: &BrowserSession,
        request: PageRequest<'_>,
    ) -> Response<String> {
        let peer = request.peer;
        let is_form = request.form.is_some();
        let mut fields = Fields::decode(request.query.as_bytes());
        fields.extend(request.form.unwrap_or_default());

        let mut visit = Visit {
            client: session.client.clone(),
            who: None,
            problems: ProblemReport::default(),
            page: request.page.to_owned(),
            fields,
            form_key: session.form_key.clone(),
            zone: request.zone,
            session: Arc::clone(&session.shared),
            has_terminal: self.terminals.is_some(),
            now: Timestamp::from_system_time(SystemTime::now()),
        };

        let error = match self.handle_visit(session, &mut visit, peer, request.raw).await {
            Ok(response) => return response,
            Err(error) => error,
        };

        let status = responses::choose_status(&error);
        let identity = &session.identity;
        let page = request.page;
        let name = visit.fields.text("name");

        if status == StatusCode::UNAUTHORIZED {
            tracing::info!(%peer, identity, "ending a dashboard session whose token is invalid");
            self.sessions.close(session).await;
            return self.entrance.show(Some(&error));
        }

        // Open pages poll, so an outage of the cluster would flood the log with their failures.
        let reason = error.to_string();
        if is_form || status == StatusCode::FORBIDDEN {
            tracing::warn!(%peer, identity, page, name, reason, "a dashboard request has failed");
        } else {
            tracing::debug!(%peer, identity, page, name, reason, "cannot show a dashboard page");
        }

        let mut failure = layout::describe_failure(status, &error);
        if is_form {
            // An update would replace the failure with the form.
            failure = failure.with_refresh(Refresh::Never);
        }
        responses::page(status, layout::render_page(&visit, failure))
    }

    /// Shows a page, or carries out a form.
    async fn handle_visit(
        &self,
        session: &BrowserSession,
        visit: &mut Visit,
        peer: SocketAddr,
        request: &Request<Vec<u8>>,
    ) -> Result<Response<String>, Error> {
        // Asking every time ends the session as soon as its token is revoked.
        visit.who = Some(visit.client.identify().await?);

        let identity = &session.identity;
        if visit.page == "terminal-socket" {
            let response = terminal::accept(visit, request, self.terminals.as_ref())?;
            let replica = visit.fields.text("name");
            tracing::info!(%peer, identity, replica, "opened a terminal in the dashboard");
            return Ok(response);
        }
        if request.method() != Method::POST {
            return show_page(visit, request).await;
        }

        if !is_same_secret(visit.fields.text("form_key"), &session.form_key) {
            let message = "the form does not belong to this session";
            return Err(refuse(ErrorCode::PermissionDenied, message));
        }

        if visit.page == "sign-out" {
            self.sessions.close(session).await;
            tracing::info!(%peer, identity, "signed out of the dashboard");
            return Ok(responses::redirect("/"));
        }

        let next = actions::perform(visit).await?;
        let action = &visit.page;
        let name = visit.fields.text("name");
        tracing::info!(%peer, identity, action, name, "performed an action in the dashboard");

        Ok(responses::redirect(&next))
    }
}

async fn show_page(
    visit: &mut Visit,
    request: &Request<Vec<u8>>,
) -> Result<Response<String>, Error> {
    if visit.page == "download" {
        return pages::logs::download(visit).await;
    }
    visit.read_problems().await?;
    let page = layout::render_page(visit, pages::render(visit).await?);

    let version = request.headers().get(VERSION_HEADER);
    Ok(match version.and_then(|value| value.to_str().ok()?.parse().ok()) {
        Some(base) => responses::json(
            &visit.session.sent.lock().await.encode(base, &remove_controls(&page.into_string())),
        ),
        None if visit.page == "terminal" => responses::terminal_page(page),
        None => responses::page(StatusCode::OK, page),
    })
}
