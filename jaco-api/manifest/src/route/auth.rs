//! Decodes the forward authentication of a route.

use jaco_model::model::{DeploymentName, ForwardAuth, Password, RouteOptions, ServiceName};

use super::{headers, place, redirect};
use crate::{
    fields::{Schema, accepted},
    report::ProblemList,
    values,
    yaml::YamlNode,
};

const MAX_EXCEPTIONS: usize = 100;
const MAX_PATH_BYTES: usize = 2048;

#[derive(Default)]
pub(super) struct AuthDraft {
    service: Option<(Option<DeploymentName>, ServiceName)>,
    port: Option<u16>,
    path: Option<String>,
    copy_headers: Vec<String>,
    except: Vec<String>,
    login_url: Option<String>,
}

pub(super) static AUTH: Schema<AuthDraft> = Schema {
    what: "the authentication of a route",
    at: &["routes.auth"],
    extensions: false,
    attributes: &[
        accepted(
            "service",
            "A service of the compose file, or `<deployment>/<service>`. Required.",
            |a, n, r| {
                a.service = n
                    .as_text()
                    .and_then(parse_service)
                    .or_else(|| values::wrong(n, "a service such as authelia or sso/authelia", r));
            },
        ),
        accepted("port", "Port in its container. Required.", |a, n, r| a.port = super::port(n, r)),
        accepted("path", "Path of its endpoint, optionally with a query. Required.", |a, n, r| {
            let is_legal = |byte: u8| byte.is_ascii_graphic() && !b"#\"<>`".contains(&byte);
            let path = n.as_text().filter(|path| {
                path.starts_with('/') && path.len() <= MAX_PATH_BYTES && path.bytes().all(is_legal)
            });
            a.path = path
                .map(str::to_owned)
                .or_else(|| values::wrong(n, "a path such as /api/authz/forward-auth", r));
        }),
        accepted(
            "copy_headers",
            "Headers of its response that the application receives, such as `Remote-User`.",
            |a, n, r| a.copy_headers = headers::names(n, r),
        ),
        accepted("except", "Path prefixes that need no authentication.", |a, n, r| {
            values::items(n, r, |item, r| a.except.extend(place::path(item, r)));
            values::at_most(&mut a.except, MAX_EXCEPTIONS, n, r);
        }),
        accepted(
            "login_url",
            "URL or path to which clients are redirected if the service responds with 401. \
             `{url}` stands for the URL of the request.",
            |a, n, r| a.login_url = redirect::login_url(n, r),
        ),
    ],
};

/// Decodes `auth` into the options of its route.
pub(super) fn decode(
    node: &YamlNode,
    options: &mut RouteOptions<Password>,
    report: &mut ProblemList<'_>,
) {
    let mut draft = AuthDraft::default();
    AUTH.decode(node, &mut draft, report);
    // There is no default path, because the home page of a login portal approves everybody.
    for key in ["service", "port", "path"].into_iter().filter(|key| AUTH.lacks(node, key)) {
        report.error(node.mark, format!("`auth` has no `{key}`"));
    }

    let AuthDraft { service, port, path, copy_headers, except, login_url } = draft;
    if let Some((deployment, service)) = service
        && let Some(port) = port
        && let Some(path) = path
    {
        options.auth = Some(ForwardAuth { deployment, service, port, path, copy_headers, except });
        options.login_url = login_url;
    }
}

fn parse_service(text: &str) -> Option<(Option<DeploymentName>, ServiceName)> {
    match text.split_once('/') {
        Some((deployment, service)) => {
            Some((Some(deployment.parse().ok()?), service.parse().ok()?))
        }
        None => Some((None, text.parse().ok()?)),
    }
}
