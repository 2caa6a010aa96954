//! Checks the address, rate limit and password of a client.

use std::{collections::HashMap, net::IpAddr, sync::Mutex};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use http::{HeaderMap, header};
use jaco_model::sync::LockExt as _;
use sha2::{Digest as _, Sha256};
use subtle::ConstantTimeEq as _;
use tokio::time::Instant;

use super::response::ProxyRefusal;
use crate::{
    proxy::downstream::client_limits::mask_client_address,
    route::{Credential, IngressRouteOptions, RateLimit},
};

/// The number of clients whose rate limit is tracked per route. Beyond it, full buckets are removed, which has no
/// effect on their clients. If none is full, all are removed: a flood from so many addresses cannot be stopped here.
const MAX_BUCKETS: usize = 16_384;

/// The access rules of one route.
#[derive(Debug)]
pub(crate) struct AccessControl {
    allow: Vec<ipnet::IpNet>,
    deny: Vec<ipnet::IpNet>,
    credentials: Option<Vec<Credential>>,
    /// SHA-256 digests of `name:password`. Digests have one length, so comparing them takes the same time wherever they
    /// differ. `None` if the route requires no password.
    digests: Option<Vec<[u8; 32]>>,
    rate: Option<RateLimit>,
    buckets: Mutex<HashMap<IpAddr, TokenBucket>>,
}

#[derive(Debug, Clone, Copy)]
struct TokenBucket {
    tokens: f64,
    updated: Instant,
}

impl AccessControl {
    pub(crate) fn new(options: &IngressRouteOptions) -> Self {
        let digest = |credential: &Credential| -> [u8; 32] {
            let mut hash = Sha256::new();
            hash.update(&credential.user);
            hash.update(":");
            hash.update(credential.password.as_bytes());
            hash.finalize().into()
        };
        Self {
            allow: options.allow.clone(),
            deny: options.deny.clone(),
            credentials: options.basic_auth.clone(),
            digests: options.basic_auth.as_ref().map(|all| all.iter().map(digest).collect()),
            rate: options.rate_limit,
            buckets: Mutex::default(),
        }
    }

    /// Returns true if these are the access rules of `options`.
    pub(crate) fn matches(&self, options: &IngressRouteOptions) -> bool {
        self.allow == options.allow
            && self.deny == options.deny
            && self.credentials == options.basic_auth
            && self.rate == options.rate_limit
    }

    pub(crate) fn check(&self, client: IpAddr, headers: &HeaderMap) -> Result<(), ProxyRefusal> {
        let within = |blocks: &[ipnet::IpNet]| blocks.iter().any(|block| block.contains(&client));
        if within(&self.deny) || !(self.allow.is_empty() || within(&self.allow)) {
            return Err(ProxyRefusal::NotAllowed);
        }
        // The rate is checked before the password, so that it also limits password guessing.
        if !self.rate.is_none_or(|rate| self.take_token(rate, client)) {
            return Err(ProxyRefusal::TooMany);
        }
        if self.digests.as_ref().is_some_and(|known| !is_authorized(known, headers)) {
            return Err(ProxyRefusal::Unauthorized);
        }
        Ok(())
    }

    /// Returns true if the route requires a password.
    pub(crate) fn requires_password(&self) -> bool {
        self.digests.is_some()
    }

    fn take_token(&self, rate: RateLimit, client: IpAddr) -> bool {
        let now = Instant::now();
        let burst = f64::from(rate.burst.max(1));
        let refilled = |bucket: &TokenBucket| {
            let since = now.saturating_duration_since(bucket.updated).as_secs_f64();
            (bucket.tokens + since * rate.per_second()).min(burst)
        };
        let mut buckets = self.buckets.lock_anyway();
        if buckets.len() >= MAX_BUCKETS {
            buckets.retain(|_, bucket| refilled(bucket) < burst);
            if buckets.len() >= MAX_BUCKETS {
                buckets.clear();
            }
        }
        let full = TokenBucket { tokens: burst, updated: now };
        let bucket = buckets.entry(mask_client_address(client)).or_insert(full);
        let tokens = refilled(bucket);
        let enough = tokens >= 1.0;
        *bucket = TokenBucket { tokens: if enough { tokens - 1.0 } else { tokens }, updated: now };
        enough
    }
}

/// Returns the `name:password` that a request offers.
pub(super) fn read_credentials(headers: &HeaderMap) -> Option<Vec<u8>> {
    headers
        .get(header::AUTHORIZATION)
        .and_then(|value| value.to_str().ok())
        .and_then(|value| value.split_once(' '))
        .filter(|(scheme, _)| scheme.eq_ignore_ascii_case("basic"))
        .and_then(|(_, pair)| STANDARD.decode(pair.trim()).ok())
}

fn is_authorized(known: &[[u8; 32]], headers: &HeaderMap) -> bool {
    let Some(given) = read_credentials(headers) else { return false };
    let given: [u8; 32] = Sha256::digest(given).into();
    known.iter().fold(0, |found, known| found | known.ct_eq(&given).unwrap_u8()) == 1
}

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use http::HeaderValue;

    use super::*;

    fn at(last: u8) -> IpAddr {
        [10, 0, 0, last].into()
    }

    #[tokio::test(start_paused = true)]
    async fn each_client_has_a_bucket_that_is_refilled_evenly() {
        let rate_limit = Some(RateLimit { requests: 2, per: Duration::from_secs(1), burst: 3 });
        let access = AccessControl::new(&IngressRouteOptions {
            rate_limit,
            ..IngressRouteOptions::default()
        });
        let ask = |client| access.check(client, &HeaderMap::new()).is_ok();
        assert_eq!([ask(at(1)), ask(at(1)), ask(at(1)), ask(at(1))], [true, true, true, false]);
        assert!(ask(at(2)));
        tokio::time::advance(Duration::from_millis(500)).await;
        assert_eq!([ask(at(1)), ask(at(1))], [true, false]);
        tokio::time::advance(Duration::from_secs(60)).await;
        assert_eq!([ask(at(1)), ask(at(1)), ask(at(1)), ask(at(1))], [true, true, true, false]);
    }

    #[test]
    fn a_denied_address_is_denied_though_it_is_allowed() {
        let access = AccessControl::new(&IngressRouteOptions {
            allow: vec!["10.0.0.0/24".parse().expect("a block")],
            deny: vec!["10.0.0.7/32".parse().expect("a block")],
            ..IngressRouteOptions::default()
        });
        let ask = |client| access.check(client, &HeaderMap::new());
        assert_eq!(ask(at(1)), Ok(()));
        assert_eq!(ask(at(7)), Err(ProxyRefusal::NotAllowed));
        assert_eq!(ask([11, 0, 0, 1].into()), Err(ProxyRefusal::NotAllowed));
    }

    #[test]
    fn a_password_opens_and_is_not_shown() {
        let credential =
            Credential { user: "ann".into(), password: String::from("s3:cret").into() };
        let access = AccessControl::new(&IngressRouteOptions {
            basic_auth: Some(vec![credential]),
            ..IngressRouteOptions::default()
        });
        let ask = |pair: &str| {
            let value = format!("Basic {}", STANDARD.encode(pair));
            let value = HeaderValue::from_str(&value).expect("a value");
            access.check(at(1), &HeaderMap::from_iter([(header::AUTHORIZATION, value)]))
        };
        assert_eq!(ask("ann:s3:cret"), Ok(()));
        for wrong in ["ann:", "ann:s3", "bob:s3:cret", ""] {
            assert_eq!(ask(wrong), Err(ProxyRefusal::Unauthorized), "{wrong}");
        }
        assert_eq!(access.check(at(1), &HeaderMap::new()), Err(ProxyRefusal::Unauthorized));
        assert!(!format!("{access:?}").contains("s3"));
    }
}
