//! Generates middlewares, and chooses the containers whose labels define them.

use super::{SetBuilder, rules::RouterRule};
use crate::{
    backends::AUTH_ORIGIN,
    label_set::{ComposeService, PROXY, SettingScope},
};

/// The name of the middleware that an entry point applies to its routers.
pub(super) const ENTRY_POINT_GUARD: &str = "entry-guard";

/// The users with the passwords `ann-secret` and `bob-secret`.
const ANN: &str = "ann:{SHA}3nsplydGlR+3Pkql/l5qI1bzx1I=";
const BOB: &str = "bob:$$apr1$$Zq3x8kLm$$PaohmgHKnegvqxqbZ9Oaa0";

#[derive(Clone, Copy)]
enum GuardKind {
    Password,
    Addresses,
    ForwardAuth,
}

impl SetBuilder {
    fn set_middleware_option(&mut self, owner: &str, name: &str, option: &str, value: &str) {
        self.service(owner).set_label(format!("traefik.http.middlewares.{name}.{option}"), value);
    }

    /// Defines the middlewares of a router, and returns its references to them.
    pub(super) fn define_middlewares(
        &mut self,
        service: &str,
        router: &str,
        rule: &RouterRule,
    ) -> Vec<String> {
        let is_hidden =
            self.layout.is_outside && self.layout.setting_scope == SettingScope::Nothing;
        let on_proxy = if is_hidden { 3 } else { 15 };
        let owner = self.dice.weigh(&[(80, service), (on_proxy, PROXY), (5, "web")]);
        let mut names = Vec::new();

        let guards = self.dice.weigh(&[(55, 0), (40, 1), (5, 2)]);
        for number in 1..=guards {
            let name = format!("{router}-guard{number}");
            self.define_guard(owner, &name);
            names.push(name);
        }

        // The others go before or after the guards.
        let mut others = Vec::new();
        if let Some(prefix) = rule.prefix
            && self.dice.chance(30)
        {
            others.push(self.define_strip(owner, router, prefix));
        }
        if self.dice.chance(15) {
            others.push(self.define_harmless(owner, router));
        }
        if self.dice.chance(3) {
            others.push(self.define_host_redirect(owner, router));
        }
        // Unless HTTPS works, this makes a router unreachable, which JACO must be able to see.
        if (self.layout.has_default_tls || self.layout.is_known()) && self.dice.chance(5) {
            others.push(self.define_https_redirect(owner));
        }
        for name in others {
            let position = if self.dice.chance(50) { 0 } else { names.len() };
            names.insert(position, name);
        }

        if !names.is_empty() && self.dice.chance(15) {
            let chain = format!("{router}-chain");
            self.set_middleware_option(owner, &chain, "chain.middlewares", &names.join(","));
            names = vec![chain];
        }
        let provider = self.dice.weigh(&[(80, ""), (20, "@docker")]);
        names.iter().map(|name| format!("{name}{provider}")).collect()
    }

    pub(super) fn define_guard(&mut self, owner: &str, name: &str) {
        // The authentication service belongs to the file, so another project would not use it.
        let is_in_file = owner != PROXY || !self.layout.is_outside;
        let kind = self.dice.weigh(&[
            (45, GuardKind::Password),
            (30, GuardKind::Addresses),
            (25 * u32::from(is_in_file), GuardKind::ForwardAuth),
        ]);
        match kind {
            GuardKind::Password => self.define_password(owner, name),
            GuardKind::Addresses => self.define_addresses(owner, name),
            GuardKind::ForwardAuth => self.define_forward_auth(owner, name),
        }
    }

    fn define_password(&mut self, owner: &str, name: &str) {
        let users = self.dice.pick(&[ANN.to_owned(), BOB.to_owned(), format!("{ANN},{BOB}")]);
        self.set_middleware_option(owner, name, "basicauth.users", &users);
        if self.dice.chance(35) {
            let removes = self.dice.pick(&["true", "true", "false"]);
            self.set_middleware_option(owner, name, "basicauth.removeheader", removes);
        }
    }

    fn define_addresses(&mut self, owner: &str, name: &str) {
        let kind = self.dice.weigh(&[(85, "ipallowlist"), (15, "ipwhitelist")]);
        let ranges = self.dice.pick(&["127.2.0.0/16", "127.2.0.5", "127.2.0.0/24, 127.3.0.0/24"]);
        self.set_middleware_option(owner, name, &format!("{kind}.sourcerange"), ranges);
        if self.dice.chance(3) {
            self.set_middleware_option(owner, name, &format!("{kind}.ipstrategy.depth"), "1");
        }
    }

    fn define_forward_auth(&mut self, owner: &str, name: &str) {
        let mut service = ComposeService::from_image("example/app:1");
        service.expose.push("9091".to_owned());
        self.file.services.entry("auth".to_owned()).or_insert(service);

        let address = format!("{AUTH_ORIGIN}{}", self.dice.pick(&["/verify", "/verify-admin"]));
        self.set_middleware_option(owner, name, "forwardauth.address", &address);
        if self.dice.chance(60) {
            self.set_middleware_option(
                owner,
                name,
                "forwardauth.authResponseHeaders",
                "Remote-User",
            );
        }
        if self.dice.chance(30) {
            self.set_middleware_option(owner, name, "forwardauth.trustForwardHeader", "true");
        }
    }

    fn define_strip(&mut self, owner: &str, router: &str, prefix: &str) -> String {
        let name = format!("{router}-strip");
        let prefixes = self.dice.weigh(&[
            (80, prefix.to_owned()),
            (7, format!("{prefix}/")),
            (7, format!("/other,{prefix}")),
            (6, "/api".to_owned()),
        ]);
        self.set_middleware_option(owner, &name, "stripprefix.prefixes", &prefixes);
        name
    }

    fn define_harmless(&mut self, owner: &str, router: &str) -> String {
        let name = format!("{router}-extra");
        let (option, value) = self.dice.pick(&[
            ("compress", "true"),
            ("headers.framedeny", "true"),
            ("headers.stsSeconds", "31536000"),
            ("headers.customresponseheaders.X-Robots-Tag", "none"),
            ("buffering.maxRequestBodyBytes", "1000000"),
            ("ratelimit.average", "0"),
            ("retry.attempts", "2"),
        ]);
        self.set_middleware_option(owner, &name, option, value);
        name
    }

    fn define_host_redirect(&mut self, owner: &str, router: &str) -> String {
        let name = format!("{router}-moved");
        let pattern = self.dice.pick(&[
            r"^https?://www\.example\.com/(.*)",
            r"^https://example\.com/(.*)",
            r"^http://example.com/(.*)",
        ]);
        self.set_middleware_option(owner, &name, "redirectregex.regex", pattern);
        self.set_middleware_option(
            owner,
            &name,
            "redirectregex.replacement",
            "https://example.org/$${1}",
        );
        name
    }

    /// Defines the redirect to HTTPS. Several containers may define it under the same name.
    pub(super) fn define_https_redirect(&mut self, owner: &str) -> String {
        self.set_middleware_option(owner, "to-https", "redirectscheme.scheme", "https");
        "to-https".to_owned()
    }
}
