//! Takes a request through the gate and its session to a page or an action.

use std::{net::SocketAddr, time::SystemTime};

use http::{HeaderValue, Method, Request, Response, StatusCode, header};
use jaco_client::{Error, ErrorCode, model::Timestamp};
use maud::Markup;

use crate::{
    Dashboard, Entrance, actions, gate,
    html::{layout, remove_controls},
    pages,
    sessions::{BrowserSession, is_same_secret},
    visit::{Fields, Visit, if_supported, refuse},
};

const ASSETS: [(&str, &str, &str); 3] = [
    ("/style.css", "text/css; charset=utf-8", include_str!("../assets/style.css")),
    ("/live.js", "text/javascript; charset=utf-8", include_str!("../assets/live.js")),
    ("/icon.svg", "image/svg+xml", include_str!("../assets/icon.svg")),
];
const COOKIE: &str = "jaco_session=";

fn build_response(
    status: StatusCode,
    headers: &[(&'static str, &str)],
    body: String,
) -> Response<String> {
    let mut response = Response::new(body);
    *response.status_mut() = status;
    for (name, value) in gate::HEADERS.iter().chain(headers) {
        response.headers_mut().extend(
            HeaderValue::from_str(value)
                .map(|value| (header::HeaderName::from_static(name), value)),
        );
    }
    response
}

fn show(status: StatusCode, page: &Markup) -> Response<String> {
    build_response(
        status,
        &[("content-type", "text/html; charset=utf-8")],
        remove_controls(&page.0),
    )
}

fn classify(error: &Error) -> StatusCode {
    use ErrorCode::*;
    match error.code() {
        Some(TokenInvalid | TokenRevoked | TokenExpired) => StatusCode::UNAUTHORIZED,
        Some(PermissionDenied | PrivilegeDenied) => StatusCode::FORBIDDEN,
        Some(
            DeploymentNotFound | ServiceNotFound | ReplicaNotFound | VolumeNotFound | UnknownNode
            | PathNotFound,
        ) => StatusCode::NOT_FOUND,
        Some(ValidationFailed) => StatusCode::BAD_REQUEST,
        None | Some(NoLeader | QuorumLost | NodeUnreachable | Internal) => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        Some(_) => StatusCode::CONFLICT,
    }
}

impl Dashboard {
    /// Responds to one request, for programs with their own HTTP server. The dashboard needs the root of its origin.
    pub async fn respond(
        &self,
        request: Request<Vec<u8>>,
        visitor: SocketAddr,
    ) -> Response<String> {
        if let Some(reason) = gate::find_refusal(
            &request,
            if self.has_login() { "https" } else { "http" },
            &self.hosts,
        ) {
            return build_response(
                StatusCode::FORBIDDEN,
                &[("content-type", "text/plain; charset=utf-8")],
                reason.to_owned(),
            );
        }
        if let Some((_, kind, content)) =
            ASSETS.iter().find(|(path, ..)| *path == request.uri().path())
        {
            return build_response(
                StatusCode::OK,
                &[("content-type", kind)],
                (*content).to_owned(),
            );
        }
        let (path, page) =
            request.uri().path().trim_start_matches('/').split_once('/').unwrap_or_default();
        let cookies = request
            .headers()
            .get_all(header::COOKIE)
            .iter()
            .flat_map(HeaderValue::to_str)
            .flat_map(|all| all.split(';'));
        let cookies: Vec<_> =
            cookies.filter_map(|cookie| cookie.trim().strip_prefix(COOKIE)).collect();
        let query = request.uri().query().unwrap_or_default();
        let form = (request.method() == Method::POST).then(|| Fields::decode(request.body()));
        match self.sessions.find(path, &cookies).await {
            Some(session) => Box::pin(self.visit(&session, page, query, form)).await,
            None => self
                .enter(page, query, form.unwrap_or_default().text("token"), visitor)
                .await
                .unwrap_or_else(|error| self.show_entrance(Some(&error))),
        }
    }

    fn has_login(&self) -> bool {
        matches!(self.entrance, Entrance::Login(_))
    }

    fn show_entrance(&self, error: Option<&Error>) -> Response<String> {
        show(StatusCode::UNAUTHORIZED, &layout::render_entrance(self.has_login(), error))
    }

    /// Opens a session, and continues to the requested page.
    async fn enter(
        &self,
        page: &str,
        query: &str,
        token: &str,
        visitor: SocketAddr,
    ) -> Result<Response<String>, Error> {
        let (session, next, flags) = match &self.entrance {
            Entrance::Link(secret, client)
                if is_same_secret(secret, Fields::decode(query.as_bytes()).text("key")) =>
            {
                let Some(client) = client.lock().await.take() else {
                    return Ok(self.show_entrance(None));
                };
                (self.sessions.open(client, "").await, String::new(), "")
            }
            Entrance::Login(connect) if !token.is_empty() => {
                let client = connect(token, visitor)?;
                let identity = client.identify().await?.identity;
                (
                    self.sessions.open(client, identity.as_str()).await,
                    format!("{page}?{query}"),
                    "; Secure",
                )
            }
            _ => return Ok(self.show_entrance(None)),
        };
        let BrowserSession { path, cookie, .. } = session;
        let headers = [
            ("location", &*format!("/{path}/{next}")),
            (
                "set-cookie",
                &*format!("{COOKIE}{cookie}; Path=/{path}/; HttpOnly; SameSite=Lax{flags}"),
            ),
        ];
        Ok(build_response(StatusCode::SEE_OTHER, &headers, String::new()))
    }

    async fn visit(
        &self,
        session: &BrowserSession,
        page: &str,
        query: &str,
        form: Option<Fields>,
    ) -> Response<String> {
        let is_form = form.is_some();
        let mut fields = Fields::decode(query.as_bytes());
        fields.0.extend(form.unwrap_or_default().0);
        let mut visit = Visit {
            client: session.client.clone(),
            who: None,
            page: page.to_owned(),
            fields,
            form_key: session.form_key.clone(),
            now: Timestamp::from_system_time(SystemTime::now()),
        };
        let response = async {
            visit.who = if_supported(visit.client.identify().await)?;
            let next = match page {
                _ if !is_form => {
                    return Ok(show(
                        StatusCode::OK,
                        &layout::render_page(&visit, pages::render(&visit).await?),
                    ));
                }
                _ if !is_same_secret(visit.fields.text("form_key"), &session.form_key) => {
                    return Err(refuse(
                        ErrorCode::PermissionDenied,
                        "the form does not belong to this session",
                    ));
                }
                "sign-out" => {
                    self.sessions.close(session).await;
                    "/".to_owned()
                }
                _ => actions::perform(&visit).await?,
            };
            Ok(build_response(StatusCode::SEE_OTHER, &[("location", &next)], String::new()))
        };
        match response.await {
            Ok(response) => response,
            Err(error) if classify(&error) == StatusCode::UNAUTHORIZED => {
                self.sessions.close(session).await;
                self.show_entrance(Some(&error))
            }
            Err(error) => show(
                classify(&error),
                &layout::render_page(&visit, layout::describe_failure(classify(&error), &error)),
            ),
        }
    }
}
