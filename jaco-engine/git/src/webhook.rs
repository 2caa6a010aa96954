//! Verifies the webhooks of forges. Their bodies are neither kept nor parsed.

use aws_lc_rs::{constant_time::verify_slices_are_equal, hmac, rand};
use http::HeaderMap;

/// The headers with an HMAC of the body: from GitHub, Gitea, Forgejo and Bitbucket.
const SIGNATURE_HEADERS: [&str; 4] =
    ["x-hub-signature-256", "x-gitea-signature", "x-forgejo-signature", "x-hub-signature"];
/// GitLab sends the secret itself.
const TOKEN_HEADER: &str = "x-gitlab-token";

/// Generates a random secret.
#[must_use]
pub fn create_secret() -> String {
    let mut bytes = [0; 24];
    rand::fill(&mut bytes).expect("the kernel provides random numbers");
    hex::encode(bytes)
}

/// Checks that the sender of a request knows the secret.
pub struct WebhookVerifier<'a> {
    secret: &'a str,
    body: hmac::Context,
}

impl<'a> WebhookVerifier<'a> {
    /// Begins to verify a request.
    #[must_use]
    pub fn new(secret: &'a str) -> Self {
        let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        Self { secret, body: hmac::Context::with_key(&key) }
    }

    /// Adds the next part of the body.
    pub fn update(&mut self, part: &[u8]) {
        self.body.update(part);
    }

    /// Returns whether the headers prove the secret.
    #[must_use]
    pub fn verify(self, headers: &HeaderMap) -> bool {
        let expected = self.body.sign();
        let is_signed = |name: &&str| {
            let value = headers.get(*name).and_then(|value| value.to_str().ok());
            let signature =
                value.and_then(|text| hex::decode(text.trim_start_matches("sha256=")).ok());
            signature.is_some_and(|signature| {
                verify_slices_are_equal(&signature, expected.as_ref()).is_ok()
            })
        };
        let has_token = headers.get(TOKEN_HEADER).is_some_and(|token| {
            verify_slices_are_equal(token.as_bytes(), self.secret.as_bytes()).is_ok()
        });
        has_token || SIGNATURE_HEADERS.iter().any(is_signed)
    }
}
