//! Converts the options of a route for the ingress, and decrypts its passwords and the values of its headers.

use std::collections::BTreeMap;

use http::{HeaderName, HeaderValue};
use jaco_ingress::route::{
    Credential, HeaderEdits, IngressRouteOptions, RateLimit, Redirect, RoutePolicy, Sticky,
    UpstreamProtocol,
};
use jaco_model::model::{
    HeaderChanges, PasswordScheme, RedirectSpec, RequestRate, RouteOptions, RouteProtocol, Sealed,
    Stickiness,
};
use jaco_state::seal::{self, Keyring};
use zeroize::Zeroizing;

/// Decrypts the passwords of routes once and keeps them in memory only.
pub(crate) struct RoutePasswords {
    keyring: Keyring,
    previous: BTreeMap<Sealed, Zeroizing<String>>,
    current: BTreeMap<Sealed, Zeroizing<String>>,
    failed: bool,
}

impl RoutePasswords {
    pub(crate) fn new(keyring: Keyring) -> Self {
        let previous = BTreeMap::new();
        let current = BTreeMap::new();
        Self { keyring, previous, current, failed: false }
    }

    /// Starts a new configuration. Passwords that it does not use are dropped at the next start.
    pub(crate) fn start_config(&mut self) {
        self.previous = std::mem::take(&mut self.current);
        self.failed = false;
    }

    /// Returns whether a password of the last configuration could not be decrypted. This node may not have the
    /// data key yet.
    pub(crate) fn lacks_data_key(&self) -> bool {
        self.failed
    }

    /// Returns the credential of a user. `None` if the password cannot be decrypted.
    fn credential(&mut self, user: &str, sealed: &Sealed) -> Option<Credential> {
        let known = self.current.get(sealed).or_else(|| self.previous.get(sealed)).cloned();
        let Some(password) = known.or_else(|| self.decrypt(sealed)) else {
            self.failed = true;
            return None;
        };
        self.current.insert(sealed.clone(), password.clone());
        Some(Credential { user: user.to_owned(), password })
    }

    fn decrypt(&self, sealed: &Sealed) -> Option<Zeroizing<String>> {
        let plain = self.keyring.open(seal::ROUTE_PASSWORD, sealed).ok()?;
        std::str::from_utf8(&plain).ok().map(|text| Zeroizing::new(text.to_owned()))
    }
}

/// Converts the options of a route. Users whose password cannot be decrypted cannot log in. If none can be
/// decrypted, no user can.
pub(super) fn convert_options(
    wanted: &RouteOptions,
    mut policy: RoutePolicy,
    passwords: &mut RoutePasswords,
) -> IngressRouteOptions {
    let users = &wanted.basic_auth;
    let credentials = users.iter().filter_map(|(user, sealed)| passwords.credential(user, sealed));
    let (hashed, plain) =
        credentials.partition(|user| PasswordScheme::from_hash(&user.password).is_some());
    policy.hashed_users = hashed;

    IngressRouteOptions {
        basic_auth: (!users.is_empty()).then_some(plain),
        strip_path: wanted.strip_path,
        redirect: wanted.redirect_to.as_ref().map(convert_redirect),
        request_headers: convert_headers(&wanted.headers.request, passwords),
        response_headers: convert_headers(&wanted.headers.response, passwords),
        timeout: wanted.timeout.map(|span| span.to_std()),
        max_body: wanted.max_body,
        sticky: wanted.sticky.map(|by| match by {
            Stickiness::Cookie => Sticky::Cookie,
            Stickiness::Ip => Sticky::Address,
        }),
        rate_limit: wanted.rate_limit.map(convert_rate_limit),
        allow: wanted.allow.clone(),
        deny: wanted.deny.clone(),
        compress: wanted.compress,
        protocol: match wanted.protocol {
            RouteProtocol::Http => UpstreamProtocol::Http1,
            RouteProtocol::H2c => UpstreamProtocol::H2c,
        },
        policy,
    }
}

fn convert_redirect(to: &RedirectSpec) -> Redirect {
    Redirect { to: to.url.clone(), permanent: to.permanent, keep_path: to.keep_path }
}

fn convert_rate_limit(RequestRate { requests, per, burst }: RequestRate) -> RateLimit {
    RateLimit { requests, per: per.to_std(), burst }
}

/// Converts changes of headers. Manifests are validated, so an invalid header is just left out. A header whose value cannot be
/// decrypted is removed, so that no client can set it instead.
fn convert_headers(changes: &HeaderChanges, passwords: &mut RoutePasswords) -> HeaderEdits {
    let remove = changes.remove.iter().filter_map(|name| name.try_into().ok()).collect();
    let mut edits = HeaderEdits { set: Vec::new(), remove };
    for (name, stored) in &changes.set {
        let Ok(name) = HeaderName::try_from(name) else { continue };
        match passwords.keyring.open_text(stored) {
            Ok(value) => {
                // Only bytes may be other than ASCII.
                let value = HeaderValue::from_bytes(value.as_bytes());
                edits.set.extend(value.ok().map(|value| (name, value)));
            }
            Err(_) => {
                passwords.failed = true;
                edits.remove.push(name);
            }
        }
    }
    edits
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use jaco_model::model::{HeaderRules, Span};

    use super::*;

    fn asking(keyring: &Keyring, users: &[&str]) -> RouteOptions {
        let sealed = |user: &&str| {
            ((*user).to_owned(), keyring.seal(seal::ROUTE_PASSWORD, format!("{user}1").as_bytes()))
        };
        let mut options = RouteOptions::default();
        options.basic_auth = users.iter().map(sealed).collect();
        options
    }

    fn users(options: &IngressRouteOptions) -> Option<Vec<(&str, &str)>> {
        let all = options.basic_auth.as_ref()?.iter();
        Some(all.map(|c| (c.user.as_str(), c.password.as_str())).collect())
    }

    #[test]
    fn every_option_reaches_the_ingress() {
        let changes = HeaderChanges {
            set: [("x-a".to_owned(), "Zoë".to_owned())].into(),
            remove: vec!["server".to_owned()],
        };
        let url = "https://b.example".to_owned();
        let mut wanted = RouteOptions::default();
        wanted.strip_path = true;
        wanted.redirect_to = Some(RedirectSpec { url, permanent: true, keep_path: true });
        wanted.headers = HeaderRules { request: changes.clone(), response: changes };
        wanted.timeout = Some(Span::secs(5));
        wanted.max_body = Some(10);
        wanted.sticky = Some(Stickiness::Ip);
        wanted.rate_limit = Some(RequestRate { requests: 6, per: Span::secs(60), burst: 2 });
        wanted.allow = vec!["10.0.0.0/8".parse().unwrap()];
        wanted.deny = vec!["10.1.0.0/16".parse().unwrap()];
        wanted.compress = true;
        wanted.protocol = RouteProtocol::H2c;
        let found = convert_options(
            &wanted,
            RoutePolicy::default(),
            &mut RoutePasswords::new(Keyring::ephemeral()),
        );
        let edits = HeaderEdits {
            set: vec![(
                HeaderName::from_static("x-a"),
                HeaderValue::from_bytes("Zoë".as_bytes()).unwrap(),
            )],
            remove: vec![HeaderName::from_static("server")],
        };
        let to = "https://b.example".to_owned();
        let expected = IngressRouteOptions {
            strip_path: true,
            redirect: Some(Redirect { to, permanent: true, keep_path: true }),
            request_headers: edits.clone(),
            response_headers: edits,
            timeout: Some(Duration::from_secs(5)),
            max_body: Some(10),
            sticky: Some(Sticky::Address),
            basic_auth: None,
            rate_limit: Some(RateLimit { requests: 6, per: Duration::from_secs(60), burst: 2 }),
            allow: wanted.allow.clone(),
            deny: wanted.deny.clone(),
            compress: true,
            protocol: UpstreamProtocol::H2c,
            policy: RoutePolicy::default(),
        };
        assert_eq!(found, expected);
        let mut passwords = RoutePasswords::new(Keyring::ephemeral());
        let nothing =
            convert_options(&RouteOptions::default(), RoutePolicy::default(), &mut passwords);
        assert_eq!(nothing, IngressRouteOptions::default());
    }

    #[test]
    fn a_password_that_does_not_open_lets_nobody_in_until_it_does() {
        let cluster = Keyring::ephemeral();
        let node = Keyring::ephemeral();
        let mut passwords = RoutePasswords::new(cluster.clone());
        let wanted = asking(&cluster, &["ann", "bob"]);
        let both = vec![("ann", "ann1"), ("bob", "bob1")];
        for _ in 0..3 {
            passwords.start_config();
            assert_eq!(
                users(&convert_options(&wanted, RoutePolicy::default(), &mut passwords)),
                Some(both.clone())
            );
            assert!(!passwords.lacks_data_key());
        }
        assert_eq!(passwords.current.len(), 2);
        let mut without = RoutePasswords::new(node);
        without.start_config();
        let found = convert_options(&wanted, RoutePolicy::default(), &mut without);
        assert_eq!(users(&found), Some(Vec::new()), "a password is required, but none is known");
        assert!(without.lacks_data_key());
        cluster.rotate().unwrap();
        let mut late = RouteOptions::default();
        late.basic_auth = [("ann".to_owned(), cluster.seal(seal::ROUTE_PASSWORD, b"ann2"))].into();
        let member = Keyring::ephemeral();
        let mut early = RoutePasswords::new(member.clone());
        assert_eq!(
            users(&convert_options(&late, RoutePolicy::default(), &mut early)),
            Some(Vec::new())
        );
        member.import(cluster.export().into_iter().filter(|key| key.id == 2)).unwrap();
        early.start_config();
        assert_eq!(
            users(&convert_options(&late, RoutePolicy::default(), &mut early)),
            Some(vec![("ann", "ann2")])
        );
        assert!(!early.lacks_data_key());
    }
}
