//! Translates the middleware `headers`: custom headers, security headers and CORS.

use std::collections::BTreeMap;

use serde_json::{Value as Json, json};

use super::{MiddlewareChain, RemainingOptions};
use crate::traefik::options::{Refusal, is_true};

/// The limit of a route. It is checked early, because each header is compared with the others.
const MAX_HEADERS: usize = 100;

/// An option of the middleware `headers` that sets a header of the response.
struct SecurityHeader {
    option: &'static str,
    header: &'static str,
    /// The header's value if the option is a switch. Otherwise the option has the value.
    fixed_value: Option<&'static str>,
}

impl SecurityHeader {
    const fn switch(option: &'static str, header: &'static str, value: &'static str) -> Self {
        Self { option, header, fixed_value: Some(value) }
    }

    const fn text(option: &'static str, header: &'static str) -> Self {
        Self { option, header, fixed_value: None }
    }
}

/// Of two options for the same header, the later one applies.
const SECURITY_HEADERS: [SecurityHeader; 10] = [
    SecurityHeader::switch("framedeny", "x-frame-options", "DENY"),
    SecurityHeader::text("customframeoptionsvalue", "x-frame-options"),
    SecurityHeader::switch("contenttypenosniff", "x-content-type-options", "nosniff"),
    SecurityHeader::switch("browserxssfilter", "x-xss-protection", "1; mode=block"),
    SecurityHeader::text("custombrowserxssvalue", "x-xss-protection"),
    SecurityHeader::text("contentsecuritypolicy", "content-security-policy"),
    SecurityHeader::text("contentsecuritypolicyreportonly", "content-security-policy-report-only"),
    SecurityHeader::text("referrerpolicy", "referrer-policy"),
    SecurityHeader::text("permissionspolicy", "permissions-policy"),
    SecurityHeader::text("featurepolicy", "feature-policy"),
];

/// The switches that change nothing while they are off.
const UNSUPPORTED_SWITCHES: [&str; 2] = ["headers.isdevelopment", "headers.sslforcehost"];

impl MiddlewareChain<'_, '_> {
    pub(super) fn add_headers(
        &mut self,
        options: &mut RemainingOptions<'_>,
    ) -> Result<(), Refusal> {
        if options.take("headers.sslredirect").is_some_and(is_true) {
            self.requires_https = true;
        }
        for switch in UNSUPPORTED_SWITCHES {
            if options.take(switch).is_some_and(is_true) {
                return Err(format!("has `{switch}`, which is not supported"));
            }
        }

        let request = options.take_section("headers.customrequestheaders.");
        let custom = options.take_section("headers.customresponseheaders.");
        if request.len().max(custom.len()) > MAX_HEADERS {
            return Err(format!("has more than {MAX_HEADERS} headers"));
        }
        for (name, value) in request {
            self.set_header("request", name, value);
        }

        let mut response = list_security_headers(options);
        for (name, value) in custom {
            response.insert(name, value.to_owned());
        }
        for (name, value) in response {
            // A response passes the middlewares backwards, so the first one has the last word.
            if !self.changes_response_header(name) {
                self.set_header("response", name, &value);
            }
        }
        self.add_cors(options)
    }

    fn add_cors(&mut self, options: &mut RemainingOptions<'_>) -> Result<(), Refusal> {
        let origins = options.take_list("headers.accesscontrolalloworiginlist");
        let mut cors = json!({});
        for (option, key) in [
            ("headers.accesscontrolallowmethods", "methods"),
            ("headers.accesscontrolallowheaders", "headers"),
            ("headers.accesscontrolexposeheaders", "expose_headers"),
        ] {
            let items = options.take_list(option);
            if !items.is_empty() {
                cors[key] = items.into();
            }
        }

        let max_age = options.take("headers.accesscontrolmaxage").map(str::parse::<u32>);
        if let Some(Ok(seconds @ 1..)) = max_age {
            cors["max_age"] = format!("{seconds}s").into();
        }
        let has_credentials =
            options.take("headers.accesscontrolallowcredentials").is_some_and(is_true);

        // Without an origin, browsers ignore the other headers. With `*`, they send no credentials.
        if origins.is_empty() {
            return Ok(());
        }
        if origins.contains(&"*") {
            cors["origins"] = "*".into();
        } else {
            cors["origins"] = origins.into();
            cors["credentials"] = has_credentials.into();
        }
        Ok(self.entry.set_once("cors", cors)?)
    }

    fn changes_response_header(&self, name: &str) -> bool {
        let changes = &self.entry.keys["headers"]["response"];
        let mut removed = changes["remove"].as_array().into_iter().flatten();
        !changes["set"][name].is_null() || removed.any(|removed| removed == name)
    }

    /// Sets a header, in place of any earlier change of it. An empty value removes it.
    fn set_header(&mut self, direction: &str, name: &str, value: &str) {
        let changes = &mut self.entry.keys["headers"][direction];
        if let Some(set) = changes.get_mut("set").and_then(Json::as_object_mut) {
            set.remove(name);
        }
        if let Some(names) = changes.get_mut("remove").and_then(Json::as_array_mut) {
            names.retain(|removed| removed != name);
        }

        if !value.is_empty() {
            changes["set"][name] = value.into();
        } else if let Some(names) = changes["remove"].as_array_mut() {
            names.push(name.into());
        } else {
            changes["remove"] = json!([name]);
        }
    }
}

/// Takes the options that stand for a header of the response, and returns these headers.
fn list_security_headers<'o>(options: &mut RemainingOptions<'o>) -> BTreeMap<&'o str, String> {
    let mut take = |option: &str| options.take(&format!("headers.{option}"));
    let mut headers = BTreeMap::new();
    for SecurityHeader { option, header, fixed_value } in SECURITY_HEADERS {
        let value = match (take(option), fixed_value) {
            (Some(value), None) if !value.is_empty() => value,
            (Some(switch), Some(fixed)) if is_true(switch) => fixed,
            _ => continue,
        };
        headers.insert(header, value.to_owned());
    }

    let mut directives = String::new();
    if take("stsincludesubdomains").is_some_and(is_true) {
        directives.push_str("; includeSubDomains");
    }
    if take("stspreload").is_some_and(is_true) {
        directives.push_str("; preload");
    }
    if let Some(seconds) = take("stsseconds").filter(|seconds| *seconds != "0") {
        headers.insert("strict-transport-security", format!("max-age={seconds}{directives}"));
    }
    headers
}
