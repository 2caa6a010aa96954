use std::collections::BTreeMap;

use crate::{
    model::{HeaderRules, Hidden, Password, RouteDefinition, RouteOptions, TlsMode},
    pb,
};

/// A route with forward authentication and a header rule, as 0.1.2 stores it.
const GUARDED: &str = concat!(
    r#"{"domain":"a.test","path":"/","service":"web","port":80,"tls":"off","#,
    r#""headers":{"request":{"remove":["x"]}},"#,
    r#""auth":{"service":"sso","port":1,"path":"/"},"compress":true}"#,
);

/// A route with every option of 0.1.2, as that release stores it.
const COMPLETE: &str = concat!(
    r#"{"domain":"a.test","path":"/a","service":"web","port":80,"tls":{"imported":"own"},"#,
    r#""strip_path":true,"redirect_to":{"url":"/b","permanent":true},"#,
    r#""headers":{"request":{"remove":["x"]},"response":{"set":{"y":"z"}}},"#,
    r#""auth":{"deployment":"infra","service":"sso","port":1,"path":"/","except":["/up"]},"#,
    r#""allow_preflight":true,"exact_path":true,"passthrough":{"service":"web","port":443},"#,
    r#""timeout":SPAN,"max_body":9,"sticky":"ip","basic_auth":{"ann":"secret"},"#,
    r#""rate_limit":{"requests":1,"per":SPAN,"burst":2},"#,
    r#""allow":["192.0.2.0/24"],"deny":["192.0.2.1/32"],"compress":true,"protocol":"h2c"}"#,
);

/// The options that 0.1.3 has added.
const NEWER_OPTIONS: &str = concat!(
    r#""check":{"path":"/up","interval":SPAN},"literal_path":"/a/","upstream_tls":true,"#,
    r#""cors":{"origins":["*"]},"login_url":"/in","forward_password":true,"port_from_image":true"#,
);

fn route(options: RouteOptions<Password>) -> RouteDefinition<Password> {
    RouteDefinition {
        domain: "shop.example".to_owned(),
        path: "/".to_owned(),
        service: "web".parse().unwrap(),
        port: 80,
        tls: TlsMode::Off,
        options,
    }
}

#[test]
fn a_route_without_options_is_written_without_them() {
    let plain = route(RouteOptions::default());
    let text = serde_json::to_string(&plain).unwrap();
    assert_eq!(
        text,
        r#"{"domain":"shop.example","path":"/","service":"web","port":80,"tls":"off"}"#
    );
    assert_eq!(serde_json::from_str::<RouteDefinition<Password>>(&text).unwrap(), plain);
}

#[test]
fn passwords_are_not_shown() {
    let basic_auth = BTreeMap::from([("ann".to_owned(), Password("hunter2".to_owned()))]);
    let plain = route(RouteOptions { basic_auth, strip_path: true, ..Default::default() });
    assert!(!format!("{plain:?}").contains("hunter2"));
    let hidden = plain.hidden();
    assert!(hidden.options.strip_path);
    let text = serde_json::to_string(&hidden).unwrap();
    assert!(text.contains(r#""basic_auth":{"ann":"•••"}"#), "{text}");
    assert_eq!(serde_json::from_str::<RouteDefinition<Hidden>>(&text).unwrap(), hidden);
}

#[test]
fn extras_are_ordinary_fields_in_json_and_protobuf() {
    let json = GUARDED;
    let route: RouteDefinition<Hidden> = serde_json::from_str(json).unwrap();
    assert_eq!(route.options.auth.as_ref().unwrap().service.as_str(), "sso");
    assert_eq!(serde_json::to_string(&route).unwrap(), json);
    let message = pb::Route::from(route.clone());
    assert_eq!(message.options.clone().unwrap().request_headers.unwrap().remove, ["x"]);
    assert_eq!(RouteDefinition::try_from(message).unwrap(), route);
}

#[test]
fn every_form_of_a_route_has_the_bytes_of_0_1_3() {
    let span = serde_json::to_string(&crate::model::Span::secs(1)).unwrap();
    let complete = COMPLETE.replace("SPAN", &span).replace(r#""basic_auth":{"ann":"secret"},"#, "");
    let newer = NEWER_OPTIONS.replace("SPAN", &span);
    let stored = complete.replace(r#""h2c""#, &format!(r#""h2c",{newer}"#));
    let shown = complete.replace(r#""timeout""#, &format!(r#"{newer},"timeout""#));

    let route: RouteDefinition = serde_json::from_str(&stored).unwrap();
    assert_eq!(serde_json::to_string(&route.to_stored()).unwrap(), stored);
    assert_eq!(serde_json::to_string(&route).unwrap(), shown);

    let extras = &shown[shown.find(r#""auth""#).unwrap()..shown.find(r#","timeout""#).unwrap()];
    let message = pb::Route::from(route.clone().hidden());
    assert_eq!(message.options.clone().unwrap().extras, Some(format!("{{{extras}}}")));
    assert_eq!(RouteDefinition::try_from(message).unwrap(), route.hidden());
}

#[test]
fn changing_the_header_rules_keeps_the_guard() {
    let mut route: RouteDefinition<Hidden> = serde_json::from_str(GUARDED).unwrap();
    assert_eq!(route.options.headers.request.remove, ["x"]);

    route.options.headers = HeaderRules::default();
    let received = RouteDefinition::try_from(pb::Route::from(route)).unwrap();
    assert_eq!(received.options.auth.unwrap().service.as_str(), "sso");
}

#[test]
fn unreadable_options_never_mean_no_authentication() {
    for damaged in [r#"{"auth":{"service":"sso""#, r#"{"auth":{"service":"sso"}}"#, ""] {
        let route: RouteDefinition<Hidden> = serde_json::from_str(GUARDED).unwrap();
        let mut message = pb::Route::from(route);
        message.options.as_mut().unwrap().extras = Some(damaged.to_owned());

        assert!(RouteDefinition::try_from(message).is_err(), "{damaged}");
    }
}

#[test]
fn a_stored_route_with_an_unreadable_guard_is_an_error() {
    let json = GUARDED.replace(r#""port":1,"#, r#""port":"one","#);
    assert!(serde_json::from_str::<RouteDefinition<Hidden>>(&json).is_err());
}

#[test]
fn the_options_of_other_proxies_survive_protobuf_as_fields_that_0_1_2_skips() {
    let json = GUARDED.replace(
        r#""compress":true"#,
        r#""literal_path":"/a/","upstream_tls":true,"cors":{"origins":["*"]},"login_url":"/in",
           "forward_password":true,"port_from_image":true"#,
    );
    let route: RouteDefinition<Hidden> = serde_json::from_str(&json).unwrap();
    let message = pb::Route::from(route.clone());

    // That release refuses an unknown protocol, and ignores unknown keys of the extras.
    let options = message.options.clone().unwrap();
    assert_eq!(options.protocol(), pb::RouteProtocol::Unspecified);
    assert!(options.extras.unwrap().contains(r#""upstream_tls":true"#));
    assert_eq!(RouteDefinition::try_from(message).unwrap(), route);
}

#[test]
fn guards_are_described_without_passwords() {
    let span = serde_json::to_string(&crate::model::Span::secs(1)).unwrap();
    let mut guarded: RouteDefinition<Password> =
        serde_json::from_str(&COMPLETE.replace("SPAN", &span)).unwrap();
    // A passthrough has a test of its own.
    guarded.options.passthrough = None;
    assert_eq!(
        guarded.describe_guards(),
        "HTTPS; basic_auth ann; auth infra/sso except /up; allow_preflight; allow 192.0.2.0/24; \
         deny 192.0.2.1/32; rate_limit 1 in 1s, 2 at once; max_body 9"
    );

    guarded.options = Default::default();
    assert_eq!(guarded.describe_guards(), "HTTPS only");
    guarded.tls = TlsMode::Off;
    assert_eq!(guarded.describe_guards(), "none");
    for (size, shown) in [(1500, "1500"), (3 << 30, "3g")] {
        guarded.options.max_body = Some(size);
        assert_eq!(guarded.describe_guards(), format!("no HTTPS; max_body {shown}"));
    }
}

#[test]
fn a_passthrough_promises_https_only_if_it_redirects_http() {
    for (redirects_http, guards) in [(true, "HTTPS only"), (false, "HTTPS is optional")] {
        let mut route: RouteDefinition =
            RouteDefinition::new("mail.example", "/", "proxy".parse().unwrap(), 80);
        let service = route.service.clone();
        route.options.passthrough = Some(super::TlsPassthrough {
            service,
            port: 443,
            proxy_protocol: None,
            redirects_http,
        });

        assert_eq!(route.with_tls(TlsMode::Off).describe_guards(), guards);
    }
}

#[test]
fn a_private_name_promises_https_only_with_an_imported_certificate() {
    for domain in ["shop.localhost", "*.shop.internal", "nas.local", "nas"] {
        let route: RouteDefinition = RouteDefinition::new(domain, "/", "web".parse().unwrap(), 80);
        let route = route.with_tls(TlsMode::Auto);
        assert_eq!(route.url(), format!("http://{domain}"));
        assert_eq!(route.describe_guards(), "no HTTPS unless a certificate is imported");

        let route = route.with_tls(TlsMode::Imported(domain.to_owned()));
        assert_eq!(route.url(), format!("https://{domain}"));
        assert_eq!(route.describe_guards(), "HTTPS only");
    }
}
