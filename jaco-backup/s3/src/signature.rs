//! Signs requests to S3-compatible stores (AWS Signature Version 4).

use aws_lc_rs::hmac;
use jaco_model::model::{Digest, Timestamp};
use zeroize::Zeroizing;

use crate::AccessKey;

/// The headers that a signature covers, besides `host`.
pub(crate) const CONTENT_HEADER: &str = "x-amz-content-sha256";
pub(crate) const DATE_HEADER: &str = "x-amz-date";
pub(crate) const TOKEN_HEADER: &str = "x-amz-security-token";
const SIGNED_HEADERS: &str = "host;x-amz-content-sha256;x-amz-date";
const ALGORITHM: &str = "AWS4-HMAC-SHA256";

/// The parts of a request that its signature covers.
#[derive(Debug, Clone, Copy)]
pub(crate) struct SignedRequest<'a> {
    pub(crate) method: &'a str,
    /// The encoded path.
    pub(crate) path: &'a str,
    /// The encoded parameters in alphabetical order.
    pub(crate) query: &'a str,
    /// The value of the header `host`.
    pub(crate) host: &'a str,
    /// The SHA-256 of the body.
    pub(crate) content: Digest,
    /// The value of the header `content-md5`, which buckets with Object Lock require.
    pub(crate) md5: Option<&'a str>,
    /// The time in the basic format of ISO 8601.
    pub(crate) time: &'a str,
}

impl AccessKey {
    /// Returns the value of the header `authorization`.
    pub(crate) fn sign(&self, request: &SignedRequest<'_>, region: &str) -> String {
        let SignedRequest { method, path, query, host, content, md5, time } = request;

        // The canonical request lists the signed headers in alphabetical order.
        let mut headers =
            format!("host:{host}\n{CONTENT_HEADER}:{content}\n{DATE_HEADER}:{time}\n");
        let mut names = SIGNED_HEADERS.to_owned();
        if let Some(md5) = md5 {
            headers.insert_str(0, &format!("content-md5:{md5}\n"));
            names.insert_str(0, "content-md5;");
        }
        if let Some(token) = &self.session_token {
            headers += &format!("{TOKEN_HEADER}:{}\n", token.as_str());
            names += &format!(";{TOKEN_HEADER}");
        }
        let canonical = format!("{method}\n{path}\n{query}\n{headers}\n{names}\n{content}");

        let date = time.get(..8).unwrap_or(time);
        let scope = [date, region, "s3", "aws4_request"];
        let key = self.derive_key(scope);
        let scope = scope.join("/");

        let digest = Digest::of(canonical.as_bytes());
        let message = format!("{ALGORITHM}\n{time}\n{scope}\n{digest}");
        let signature = hex::encode(hmac::sign(&key, message.as_bytes()));
        let id = &self.id;
        format!("{ALGORITHM} Credential={id}/{scope}, SignedHeaders={names}, Signature={signature}")
    }

    /// Derives the key that is valid for one day, region and service.
    fn derive_key(&self, scope: [&str; 4]) -> hmac::Key {
        let secret = Zeroizing::new(format!("AWS4{}", self.secret.as_str()));
        let mut key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
        for part in scope {
            key = hmac::Key::new(hmac::HMAC_SHA256, hmac::sign(&key, part.as_bytes()).as_ref());
        }
        key
    }
}

/// Formats a time for the header `x-amz-date`, such as `20130524T000000Z`.
pub(crate) fn format_time(time: Timestamp) -> String {
    let extended = time.to_string();
    let seconds = extended.split_once('.').map_or(extended.as_str(), |(seconds, _)| seconds);
    seconds.chars().filter(char::is_ascii_alphanumeric).chain(['Z']).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    /// The examples in the documentation of Amazon S3.
    #[test]
    fn signatures_are_those_of_the_documentation() {
        let key = b"AKIAIOSFODNN7EXAMPLE:wJalrXUtnFEMI/K7MDENG/bPxRfiCYEXAMPLEKEY\n";
        let key = AccessKey::parse(key).unwrap();
        for (query, signature) in [
            ("lifecycle=", "fea454ca298b7da1c68078a5d1bdbfbbe0d65c699e0f91ac7a200a0136783543"),
            (
                "max-keys=2&prefix=J",
                "34b48302e7b5fa45bde8084f4b7868a86f0a534bc59db6670ed5711ef69dc6f7",
            ),
        ] {
            let request = SignedRequest {
                md5: None,
                method: "GET",
                path: "/",
                query,
                host: "examplebucket.s3.amazonaws.com",
                content: Digest::of(b""),
                time: "20130524T000000Z",
            };
            assert_eq!(
                key.sign(&request, "us-east-1"),
                format!(
                    "AWS4-HMAC-SHA256 \
                     Credential=AKIAIOSFODNN7EXAMPLE/20130524/us-east-1/s3/aws4_request, \
                     SignedHeaders=host;x-amz-content-sha256;x-amz-date, Signature={signature}"
                )
            );
        }
    }

    #[test]
    fn a_signature_covers_the_session_token() {
        let request = SignedRequest {
            md5: None,
            method: "GET",
            path: "/",
            query: "",
            host: "store.test",
            content: Digest::of(b""),
            time: "20130524T000000Z",
        };
        let sign = |key: &[u8]| AccessKey::parse(key).unwrap().sign(&request, "us-east-1");

        let signed = sign(b"id:secret\ntoken");
        assert!(signed.contains(";x-amz-date;x-amz-security-token, "), "{signed}");
        assert_ne!(signed, sign(b"id:secret\nother"));
    }

    #[test]
    fn a_time_has_the_basic_format() {
        assert_eq!(format_time(Timestamp(1_369_353_600_500)), "20130524T000000Z");
    }
}
