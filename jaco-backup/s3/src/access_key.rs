//! Reads the credentials of a store, in the forms in which people have them.

use std::fmt;

use zeroize::Zeroizing;

const BYTE_ORDER_MARK: char = '\u{feff}';

/// The access key of a store.
pub struct AccessKey {
    pub(crate) id: String,
    pub(crate) secret: Zeroizing<String>,
    /// The token of a temporary key.
    pub(crate) session_token: Option<Zeroizing<String>>,
}

impl fmt::Debug for AccessKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "AccessKey({})", self.id)
    }
}

/// Lists the values that lines such as `export NAME="value"` or `name = value` give a variable.
fn list_values<'a>(text: &'a str, variable: &str) -> Vec<&'a str> {
    let mut values = Vec::new();
    for (name, value) in text.lines().filter_map(|line| line.split_once('=')) {
        let name = name.trim().trim_start_matches("export ").trim();
        if name.eq_ignore_ascii_case(variable) {
            values.push(value.trim().trim_matches(['"', '\'']));
        }
    }
    values
}

impl AccessKey {
    /// Parses `<access key>:<secret key>` with an optional session token on the next line, or the
    /// variables of AWS from an environment file or a credentials file with one profile. Returns
    /// `None` if it is something else.
    #[must_use]
    pub fn parse(text: &[u8]) -> Option<Self> {
        let text = std::str::from_utf8(text).ok()?.trim_start_matches(BYTE_ORDER_MARK).trim();

        let ids = list_values(text, "aws_access_key_id");
        if !ids.is_empty() {
            let secrets = list_values(text, "aws_secret_access_key");
            let mut tokens = list_values(text, "aws_session_token");
            tokens.retain(|token| !token.is_empty());

            let ([id], [secret], [] | [_]) = (&ids[..], &secrets[..], &tokens[..]) else {
                return None;
            };
            return Self::new(id, secret, tokens.first().copied());
        }

        // A secret key may contain colons, so a colon cannot set the token apart.
        let (pair, token) = match text.split_once('\n') {
            Some((pair, token)) => (pair.trim(), Some(token.trim())),
            None => (text, None),
        };
        let (id, secret) = pair.split_once(':')?;
        Self::new(id, secret, token)
    }

    fn new(id: &str, secret: &str, session_token: Option<&str>) -> Option<Self> {
        let is_valid = |part: &str| !part.is_empty() && part.bytes().all(|b| b.is_ascii_graphic());
        if !(is_valid(id) && is_valid(secret) && session_token.is_none_or(is_valid)) {
            return None;
        }

        let protect = |part: &str| Zeroizing::new(part.to_owned());
        Some(Self {
            id: id.to_owned(),
            secret: protect(secret),
            session_token: session_token.map(protect),
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_access_key_has_two_parts_and_shows_one() {
        let key = AccessKey::parse(b"id:se:cret").unwrap();
        assert_eq!(format!("{key:?}"), "AccessKey(id)");
        assert_eq!((key.secret.as_str(), &key.session_token), ("se:cret", &None));
        for text in [&b"id"[..], b"id:", b":secret", b"id:sec ret", b"i\nd:secret", b"\xff:secret"]
        {
            assert!(AccessKey::parse(text).is_none(), "{text:?}");
        }
    }

    #[test]
    fn a_temporary_key_is_read_as_people_have_it() {
        for text in [
            "id:secret\ntoken==\n",
            "\u{feff}id:secret\r\ntoken==\r\n",
            "export AWS_ACCESS_KEY_ID=id\nexport AWS_SECRET_ACCESS_KEY='secret'\n\
             export AWS_SESSION_TOKEN=\"token==\"\nexport AWS_CREDENTIAL_EXPIRATION=2026-12-29T10:00",
            "[default]\r\n# aws_access_key_id = old\r\naws_session_token = token==\r\n\
             aws_access_key_id = id\r\naws_secret_access_key = secret\r\n",
        ] {
            let key = AccessKey::parse(text.as_bytes()).expect(text);
            assert_eq!((key.id.as_str(), key.secret.as_str()), ("id", "secret"));
            assert_eq!(key.session_token.unwrap().as_str(), "token==");
        }
    }

    #[test]
    fn half_a_key_or_several_profiles_are_refused() {
        let profile = "[one]\naws_access_key_id = id\naws_secret_access_key = secret\n";
        assert!(AccessKey::parse(profile.as_bytes()).is_some());
        for text in [&profile.repeat(2), "AWS_ACCESS_KEY_ID=id", "id:secret\ntoken\nmore"] {
            assert!(AccessKey::parse(text.as_bytes()).is_none(), "{text}");
        }
    }
}
