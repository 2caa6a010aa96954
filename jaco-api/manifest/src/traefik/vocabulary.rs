//! The labels that Traefik knows.
//!
//! Traefik skips a container with an unknown label or a value of the wrong type, even in a
//! middleware that nothing uses. Its routers were never public, so they must not become routes.

use super::{
    objects::ObjectKind,
    options::{Refusal, is_listed, parse_switch},
};
use crate::report::cut;

/// The keys of one kind of object, by the type of their values.
struct KnownKeys {
    switches: &'static [&'static str],
    numbers: &'static [&'static str],
    texts: &'static [&'static str],
}

const ROUTER: KnownKeys = KnownKeys {
    switches: &[
        "observability.accesslogs",
        "observability.metrics",
        "observability.tracing",
        "tls.passthrough",
    ],
    numbers: &["priority"],
    texts: &[
        "entrypoints",
        "middlewares",
        "observability.traceverbosity",
        "rule",
        "rulesyntax",
        "service",
        "tls",
        "tls.certresolver",
        "tls.domains[0].main",
        "tls.domains[0].sans",
        "tls.options",
    ],
};

const SERVICE: KnownKeys = KnownKeys {
    switches: &[
        "loadbalancer.passhostheader",
        "loadbalancer.server.preservepath",
        "loadbalancer.server.tls",
        "loadbalancer.sticky.cookie.httponly",
        "loadbalancer.sticky.cookie.secure",
    ],
    numbers: &[
        "loadbalancer.proxyprotocol.version",
        "loadbalancer.server.weight",
        "loadbalancer.sticky.cookie.maxage",
        "loadbalancer.terminationdelay",
    ],
    texts: &[
        "loadbalancer.healthcheck.*",
        "loadbalancer.passivehealthcheck.*",
        "loadbalancer.proxyprotocol",
        "loadbalancer.responseforwarding.flushinterval",
        "loadbalancer.server.port",
        "loadbalancer.server.scheme",
        "loadbalancer.server.url",
        "loadbalancer.serverstransport",
        "loadbalancer.sticky",
        "loadbalancer.sticky.cookie",
        "loadbalancer.sticky.cookie.domain",
        "loadbalancer.sticky.cookie.name",
        "loadbalancer.sticky.cookie.path",
        "loadbalancer.sticky.cookie.samesite",
        "loadbalancer.strategy",
        "middlewares",
    ],
};

const MIDDLEWARE: KnownKeys = KnownKeys {
    switches: &[
        "basicauth.removeheader",
        "contenttype.autodetect",
        "digestauth.removeheader",
        "forwardauth.forwardbody",
        "forwardauth.preservelocationheader",
        "forwardauth.preserverequestmethod",
        "forwardauth.trustforwardheader",
        "headers.accesscontrolallowcredentials",
        "headers.addvaryheader",
        "headers.browserxssfilter",
        "headers.contenttypenosniff",
        "headers.forcestsheader",
        "headers.framedeny",
        "headers.isdevelopment",
        "headers.sslforcehost",
        "headers.sslredirect",
        "headers.ssltemporaryredirect",
        "headers.stsincludesubdomains",
        "headers.stspreload",
        "redirectregex.permanent",
        "redirectscheme.permanent",
        "stripprefix.forceslash",
    ],
    numbers: &[
        "buffering.maxrequestbodybytes",
        "buffering.maxresponsebodybytes",
        "buffering.memrequestbodybytes",
        "buffering.memresponsebodybytes",
        "circuitbreaker.responsecode",
        "compress.minresponsebodybytes",
        "errors.statusrewrites.*",
        "forwardauth.maxbodysize",
        "forwardauth.maxresponsebodysize",
        "headers.accesscontrolmaxage",
        "headers.stsseconds",
        "inflightconn.amount",
        "inflightreq.amount",
        "ipallowlist.rejectstatuscode",
        "ratelimit.average",
        "ratelimit.burst",
        "retry.attempts",
    ],
    texts: &[
        "addprefix.prefix",
        "basicauth.headerfield",
        "basicauth.realm",
        "basicauth.users",
        "basicauth.usersfile",
        "buffering.retryexpression",
        "chain.middlewares",
        "circuitbreaker.checkperiod",
        "circuitbreaker.expression",
        "circuitbreaker.fallbackduration",
        "circuitbreaker.recoveryduration",
        "compress",
        "compress.defaultencoding",
        "compress.encodings",
        "compress.excludedcontenttypes",
        "compress.includedcontenttypes",
        "contenttype",
        "digestauth.headerfield",
        "digestauth.realm",
        "digestauth.users",
        "digestauth.usersfile",
        "encodedcharacters.*",
        "errors.query",
        "errors.service",
        "errors.status",
        "forwardauth.addauthcookiestoresponse",
        "forwardauth.address",
        "forwardauth.authrequestheaders",
        "forwardauth.authresponseheaders",
        "forwardauth.authresponseheadersregex",
        "forwardauth.authsigninurl",
        "forwardauth.headerfield",
        "forwardauth.tls.*",
        "grpcweb.alloworigins",
        "headers.accesscontrolallowheaders",
        "headers.accesscontrolallowmethods",
        "headers.accesscontrolalloworiginlist",
        "headers.accesscontrolalloworiginlistregex",
        "headers.accesscontrolexposeheaders",
        "headers.allowedhosts",
        "headers.contentsecuritypolicy",
        "headers.contentsecuritypolicyreportonly",
        "headers.custombrowserxssvalue",
        "headers.customframeoptionsvalue",
        "headers.customrequestheaders.*",
        "headers.customresponseheaders.*",
        "headers.featurepolicy",
        "headers.hostsproxyheaders",
        "headers.permissionspolicy",
        "headers.publickey",
        "headers.referrerpolicy",
        "headers.sslhost",
        "headers.sslproxyheaders.*",
        "inflightreq.sourcecriterion.*",
        "ipallowlist.ipstrategy*",
        "ipallowlist.sourcerange",
        "ipwhitelist.ipstrategy*",
        "ipwhitelist.sourcerange",
        "passtlsclientcert.*",
        "plugin.*",
        "ratelimit.period",
        "ratelimit.redis.*",
        "ratelimit.sourcecriterion.*",
        "redirectregex.regex",
        "redirectregex.replacement",
        "redirectscheme.port",
        "redirectscheme.scheme",
        "replacepath.path",
        "replacepathregex.regex",
        "replacepathregex.replacement",
        "retry.initialinterval",
        "stripprefix.prefixes",
        "stripprefixregex.regex",
    ],
};

/// Checks an option of an object. A refusal completes a sentence whose subject is the label.
pub(super) fn check_option(kind: ObjectKind, key: &str, value: &str) -> Result<(), Refusal> {
    let known = match kind {
        ObjectKind::Router(_) => &ROUTER,
        ObjectKind::Service(_) => &SERVICE,
        ObjectKind::Middleware(_) => &MIDDLEWARE,
        ObjectKind::ServersTransport | ObjectKind::TlsOptions => {
            return Err("only works in Traefik's files".to_owned());
        }
    };

    let general = &reset_index(key);
    let expected = if is_listed(known.switches, general) {
        parse_switch(value).is_none().then_some("`true` or `false`")
    } else if is_listed(known.numbers, general) {
        value.parse::<i64>().is_err().then_some("a number")
    } else if is_listed(known.texts, general) {
        None
    } else {
        return Err(format!("has the unknown option `{}`", cut(key)));
    };

    match expected {
        None => Ok(()),
        Some(_) if value.is_empty() => {
            Err("is empty, perhaps because a variable is not set".into())
        }
        Some(expected) => Err(format!("must be {expected}")),
    }
}

/// Returns a key such as `tls.domains[2].main` for the first item of its list.
fn reset_index(key: &str) -> String {
    let parts = key.split_once('[').and_then(|(list, rest)| Some((list, rest.split_once(']')?)));
    match parts {
        Some((list, (index, rest))) if index.parse::<u32>().is_ok() => format!("{list}[0]{rest}"),
        _ => key.to_owned(),
    }
}
