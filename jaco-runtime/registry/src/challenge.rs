//! Reads from the response of a registry how it wants clients to log in. Pure.

use std::collections::BTreeMap;

/// The characters between the parts of a header.
const SEPARATORS: [char; 3] = [' ', '\t', ','];

/// The way in which a registry accepts a login.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum LoginChallenge {
    /// The login is a part of each request.
    Basic,
    /// Requests need a token, for which a server takes the login.
    Bearer {
        /// URL of that server.
        realm: String,
        /// Name of the registry for that server.
        service: Option<String>,
    },
}

impl LoginChallenge {
    /// Reads the `WWW-Authenticate` headers of a response. Of several ways, the one with a token is taken, like in
    /// container engines. Returns `None` if all are unknown.
    pub(crate) fn from_headers<'h>(headers: impl IntoIterator<Item = &'h str>) -> Option<Self> {
        let offers: Vec<Offer> = headers.into_iter().flat_map(read_offers).collect();
        for offer in &offers {
            if offer.scheme == "bearer"
                && let Some(realm) = offer.parameters.get("realm")
            {
                let service = offer.parameters.get("service").cloned();
                return Some(Self::Bearer { realm: realm.clone(), service });
            }
        }
        if offers.iter().any(|offer| offer.scheme == "basic") { Some(Self::Basic) } else { None }
    }
}

/// One way to log in. Names are in lower case.
#[derive(Debug, Default)]
struct Offer {
    scheme: String,
    parameters: BTreeMap<String, String>,
}

fn read_offers(header: &str) -> Vec<Offer> {
    let mut offers: Vec<Offer> = Vec::new();
    let mut rest = header;
    loop {
        rest = rest.trim_start_matches(SEPARATORS);
        if rest.is_empty() {
            return offers;
        }

        // A word is the name of a parameter if `=` follows it, and otherwise begins an offer.
        let end = rest.find(|c: char| c == '=' || SEPARATORS.contains(&c)).unwrap_or(rest.len());
        let (word, after) = rest.split_at(end);
        let word = word.to_ascii_lowercase();
        let Some(value) = after.trim_start().strip_prefix('=') else {
            offers.push(Offer { scheme: word, ..Offer::default() });
            rest = after;
            continue;
        };

        let (value, after) = read_value(value.trim_start());
        if let Some(offer) = offers.last_mut() {
            offer.parameters.insert(word, value);
        }
        rest = after;
    }
}

/// Reads a value with or without quotes. Returns what follows it.
fn read_value(text: &str) -> (String, &str) {
    let Some(quoted) = text.strip_prefix('"') else {
        let (value, rest) = text.split_at(text.find(SEPARATORS).unwrap_or(text.len()));
        return (value.to_owned(), rest);
    };
    let mut value = String::new();
    let mut letters = quoted.char_indices();
    while let Some((at, letter)) = letters.next() {
        match letter {
            '"' => return (value, &quoted[at + 1..]),
            '\\' => value.extend(letters.next().map(|(_, escaped)| escaped)),
            _ => value.push(letter),
        }
    }
    (value, "")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn bearer(realm: &str, service: Option<&str>) -> Option<LoginChallenge> {
        let service = service.map(str::to_owned);
        Some(LoginChallenge::Bearer { realm: realm.to_owned(), service })
    }

    #[test]
    fn a_token_is_preferred_to_a_login_in_each_request() {
        let hub = concat!(
            r#"Bearer realm="https://auth.docker.io/token","#,
            r#"service="registry.docker.io",scope="a,b""#
        );
        let expected = bearer("https://auth.docker.io/token", Some("registry.docker.io"));
        assert_eq!(LoginChallenge::from_headers([hub]), expected);
        assert_eq!(LoginChallenge::from_headers([r#"Basic realm="x""#, hub]), expected);
        let both = r#"Basic realm="a, b", BEARER service = y , realm="https://x/\"1\"""#;
        assert_eq!(LoginChallenge::from_headers([both]), bearer(r#"https://x/"1""#, Some("y")));
    }

    #[test]
    fn other_headers_are_no_obstacle() {
        for (header, expected) in [
            ("Basic", Some(LoginChallenge::Basic)),
            ("Negotiate abc==, basic realm=x", Some(LoginChallenge::Basic)),
            ("Bearer service=x", None),
            ("Negotiate", None),
            ("==,\"", None),
            ("Bearer realm=\"https://x", bearer("https://x", None)),
            ("", None),
        ] {
            assert_eq!(LoginChallenge::from_headers([header]), expected, "{header}");
        }
    }
}
