//! Exposes a private parser to the fuzzer.

use crate::challenge::LoginChallenge;

/// Reads how a registry wants clients to log in. Returns the URL of its server for tokens, if it has one.
pub fn token_realm(header: &str) -> Option<String> {
    match LoginChallenge::from_headers([header])? {
        LoginChallenge::Bearer { realm, .. } => Some(realm),
        LoginChallenge::Basic => None,
    }
}
