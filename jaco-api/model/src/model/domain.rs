//! Domain names of routes and certificates.

use std::{fmt, str::FromStr};

/// The text is not a domain name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a domain name: labels of letters, digits and hyphens, joined by dots")]
pub struct InvalidDomain(pub String);

/// A domain name in lower case, or a wildcard such as `*.example.com`.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Domain(String);

impl Domain {
    /// Returns the domain as text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Returns true if this is a name of a private network, for which JACO orders no certificate.
    #[must_use]
    #[doc(hidden)]
    pub fn is_private(&self) -> bool {
        let suffix = self.0.rsplit_once('.').map(|(_, suffix)| suffix);
        matches!(suffix, None | Some("localhost" | "local" | "internal"))
    }
}

impl fmt::Display for Domain {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(&self.0)
    }
}

impl FromStr for Domain {
    type Err = InvalidDomain;

    fn from_str(text: &str) -> Result<Self, InvalidDomain> {
        let name = text.to_ascii_lowercase();
        let labels = name.strip_prefix("*.").unwrap_or(&name);
        let label = |label: &str| {
            (1..=63).contains(&label.len())
                && label.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        if name.len() > 253 || !labels.split('.').all(label) {
            return Err(InvalidDomain(text.chars().take(80).collect()));
        }
        Ok(Self(name))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domains_are_checked_and_cannot_leave_a_directory() {
        for good in ["example.com", "*.example.com", "a.b-c.d1", "localhost"] {
            assert_eq!(good.parse::<Domain>().unwrap().as_str(), good);
        }
        assert_eq!("Example.COM".parse::<Domain>().unwrap().as_str(), "example.com");
        for bad in ["", ".", "a..b", "../etc", "a/b", "*", "*.*.a", "-a.b", "a.*", "a b"] {
            assert!(bad.parse::<Domain>().is_err(), "{bad}");
        }
    }
}
