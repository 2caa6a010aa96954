//! Converts routes without their passwords.

use ipnet::IpNet;

use super::{InvalidMessage, parse};
use crate::{
    model,
    model::{Hidden, Span},
    pb,
};

impl From<model::RouteDefinition<Hidden>> for pb::Route {
    fn from(r: model::RouteDefinition<Hidden>) -> Self {
        Self {
            domain: r.domain,
            path: r.path,
            service: r.service.into(),
            port: r.port.into(),
            tls: match r.tls {
                model::TlsMode::Auto => "auto".to_owned(),
                model::TlsMode::Off => "off".to_owned(),
                model::TlsMode::Imported(name) => format!("imported:{name}"),
            },
            options: (r.options != model::RouteOptions::default()).then(|| r.options.into()),
        }
    }
}
impl TryFrom<pb::Route> for model::RouteDefinition<Hidden> {
    type Error = InvalidMessage;
    fn try_from(r: pb::Route) -> Result<Self, InvalidMessage> {
        Ok(Self {
            domain: r.domain,
            path: r.path,
            service: parse("service", &r.service)?,
            port: u16::try_from(r.port).map_err(|e| InvalidMessage::new("port", e))?,
            tls: match r.tls.as_str() {
                "auto" => model::TlsMode::Auto,
                "off" => model::TlsMode::Off,
                other => match other.strip_prefix("imported:") {
                    Some(name) => model::TlsMode::Imported(name.to_owned()),
                    None => return Err(InvalidMessage::new("tls", "is not a TLS mode")),
                },
            },
            options: r.options.map(TryInto::try_into).transpose()?.unwrap_or_default(),
        })
    }
}

impl From<model::RouteOptions<Hidden>> for pb::RouteOptions {
    fn from(o: model::RouteOptions<Hidden>) -> Self {
        let extras = encode_extras(&o);
        // Names all fields, so that a new one cannot be left out of responses unnoticed.
        let model::RouteOptions {
            strip_path,
            redirect_to,
            headers,
            timeout,
            max_body,
            sticky,
            basic_auth,
            rate_limit,
            allow,
            deny,
            compress,
            protocol,
            auth: _,
            allow_preflight: _,
            exact_path: _,
            passthrough: _,
            check: _,
            literal_path: _,
            upstream_tls: _,
            cors: _,
            login_url: _,
            forward_password: _,
            port_from_image: _,
        } = o;

        let texts = |nets: Vec<IpNet>| nets.iter().map(ToString::to_string).collect();
        Self {
            strip_path,
            redirect_to: redirect_to.map(|to| pb::RouteRedirect {
                url: to.url,
                permanent: to.permanent,
                keep_path: to.keep_path,
            }),
            request_headers: encode_headers(headers.request),
            response_headers: encode_headers(headers.response),
            timeout_ms: timeout.map(|t| t.0),
            max_body,
            sticky: match sticky {
                None => pb::Stickiness::Unspecified,
                Some(model::Stickiness::Cookie) => pb::Stickiness::Cookie,
                Some(model::Stickiness::Ip) => pb::Stickiness::Ip,
            }
            .into(),
            users: basic_auth.into_keys().collect(),
            rate_limit: rate_limit.map(|rate| pb::RequestRate {
                requests: rate.requests,
                per_ms: rate.per.0,
                burst: rate.burst,
            }),
            allow: texts(allow),
            deny: texts(deny),
            extras,
            compress,
            protocol: match protocol {
                model::RouteProtocol::Http => pb::RouteProtocol::Unspecified,
                model::RouteProtocol::H2c => pb::RouteProtocol::H2c,
            }
            .into(),
        }
    }
}
impl TryFrom<pb::RouteOptions> for model::RouteOptions<Hidden> {
    type Error = InvalidMessage;
    fn try_from(o: pb::RouteOptions) -> Result<Self, InvalidMessage> {
        let unknown = |field: &'static str| move |e| InvalidMessage::new(field, e);
        let extras = match &o.extras {
            Some(json) => {
                serde_json::from_str(json).map_err(|e| InvalidMessage::new("extras", e))?
            }
            None => Self::default(),
        };
        Ok(Self {
            strip_path: o.strip_path,
            redirect_to: o.redirect_to.map(|to| model::RedirectSpec {
                url: to.url,
                permanent: to.permanent,
                keep_path: to.keep_path,
            }),
            headers: model::HeaderRules {
                request: decode_headers(o.request_headers),
                response: decode_headers(o.response_headers),
            },
            timeout: o.timeout_ms.map(Span),
            max_body: o.max_body,
            sticky: match pb::Stickiness::try_from(o.sticky).map_err(unknown("sticky"))? {
                pb::Stickiness::Unspecified => None,
                pb::Stickiness::Cookie => Some(model::Stickiness::Cookie),
                pb::Stickiness::Ip => Some(model::Stickiness::Ip),
            },
            basic_auth: o.users.into_iter().map(|user| (user, Hidden)).collect(),
            rate_limit: o.rate_limit.map(|rate| model::RequestRate {
                requests: rate.requests,
                per: Span(rate.per_ms),
                burst: rate.burst,
            }),
            allow: parse_networks("allow", &o.allow)?,
            deny: parse_networks("deny", &o.deny)?,
            compress: o.compress,
            protocol: match pb::RouteProtocol::try_from(o.protocol).map_err(unknown("protocol"))? {
                pb::RouteProtocol::Unspecified => model::RouteProtocol::Http,
                pb::RouteProtocol::H2c => model::RouteProtocol::H2c,
            },
            ..extras
        })
    }
}

/// Encodes the options that the message has no fields for.
fn encode_extras(options: &model::RouteOptions<Hidden>) -> Option<String> {
    let extras = model::RouteOptions::<Hidden> {
        auth: options.auth.clone(),
        allow_preflight: options.allow_preflight,
        exact_path: options.exact_path,
        passthrough: options.passthrough.clone(),
        check: options.check.clone(),
        literal_path: options.literal_path.clone(),
        upstream_tls: options.upstream_tls,
        cors: options.cors.clone(),
        login_url: options.login_url.clone(),
        forward_password: options.forward_password,
        port_from_image: options.port_from_image,
        ..model::RouteOptions::default()
    };
    if extras == model::RouteOptions::default() {
        return None;
    }
    Some(serde_json::to_string(&extras).expect("the options have only string keys"))
}

fn parse_networks(field: &'static str, texts: &[String]) -> Result<Vec<IpNet>, InvalidMessage> {
    texts.iter().map(|text| parse(field, text)).collect()
}

fn encode_headers(changes: model::HeaderChanges) -> Option<pb::HeaderChanges> {
    let some = changes != model::HeaderChanges::default();
    some.then_some(pb::HeaderChanges { set: changes.set, remove: changes.remove })
}

fn decode_headers(changes: Option<pb::HeaderChanges>) -> model::HeaderChanges {
    let changes = changes.unwrap_or_default();
    model::HeaderChanges { set: changes.set, remove: changes.remove }
}
