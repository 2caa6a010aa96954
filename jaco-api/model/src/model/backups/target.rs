//! The place to which the schedule writes backups.
//!
//! The state machine reads these texts, so every version must accept the same ones.

use std::{fmt, net::Ipv6Addr, str::FromStr};

/// Maximum length of a target in bytes.
const MAX_BYTES: usize = 1024;
/// The region of stores that have only one.
const DEFAULT_REGION: &str = "us-east-1";

/// The place to which the schedule writes backups.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupTarget {
    /// An absolute path on the host that writes the backup.
    Directory(String),
    /// A bucket of an S3-compatible store.
    Bucket(BackupBucket),
}

/// A bucket of an S3-compatible store, written `s3://<host>[:<port>]/<bucket>[/<prefix>][?region=<region>]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct BackupBucket {
    /// True for HTTPS. The text of a store with plain HTTP begins with `s3+http://`.
    pub tls: bool,
    /// The host of the store, and its port if that is not the usual one.
    pub authority: String,
    /// The name of the bucket.
    pub name: String,
    /// The directory in the bucket, without a slash at either end; empty for none.
    pub prefix: String,
    /// The region, if the text names it.
    pub region: Option<String>,
}

/// The text is not a target for backups.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
#[error("{}", InvalidBackupTarget::EXPECTED)]
pub struct InvalidBackupTarget;

impl InvalidBackupTarget {
    /// The description of a valid value.
    pub(in crate::model) const EXPECTED: &str =
        "an absolute directory such as /var/backups/jaco, or s3://<host>/<bucket>/<prefix>";
}

impl BackupBucket {
    /// Returns the region for which requests are signed: the one in the text, or else the one in a host name such as
    /// `s3.eu-central-1.amazonaws.com`.
    #[must_use]
    pub fn region(&self) -> &str {
        let labels: Vec<&str> = self.authority.split('.').collect();
        let of_host = match labels[..] {
            ["s3", "dualstack", region, _, _, ..] | ["s3", region, _, _, ..] => Some(region),
            _ => None,
        };
        self.region.as_deref().or(of_host).unwrap_or(DEFAULT_REGION)
    }

    /// Returns the name of a file in the bucket.
    #[must_use]
    pub fn key(&self, file: &str) -> String {
        match self.prefix.as_str() {
            "" => file.to_owned(),
            prefix => format!("{prefix}/{file}"),
        }
    }

    /// Returns the URL of a file in the bucket.
    #[must_use]
    pub fn url_of(&self, file: &str) -> String {
        format!("{}/{file}", Self { region: None, ..self.clone() })
    }
}

impl BackupTarget {
    /// Returns a directory of the target.
    #[must_use]
    pub fn join(&self, name: &str) -> Self {
        match self {
            Self::Directory(path) => Self::Directory(format!("{path}/{name}")),
            Self::Bucket(bucket) => {
                Self::Bucket(BackupBucket { prefix: bucket.key(name), ..bucket.clone() })
            }
        }
    }
}

impl fmt::Display for BackupTarget {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Directory(path) => f.write_str(path),
            Self::Bucket(bucket) => fmt::Display::fmt(bucket, f),
        }
    }
}

impl fmt::Display for BackupBucket {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let scheme = if self.tls { "s3" } else { "s3+http" };
        write!(f, "{scheme}://{}/{}", self.authority, self.name)?;
        if !self.prefix.is_empty() {
            write!(f, "/{}", self.prefix)?;
        }
        self.region.as_ref().map_or(Ok(()), |region| write!(f, "?region={region}"))
    }
}

impl FromStr for BackupTarget {
    type Err = InvalidBackupTarget;
    fn from_str(text: &str) -> Result<Self, InvalidBackupTarget> {
        let text = text.trim();
        if text.len() > MAX_BYTES || text.chars().any(char::is_control) {
            return Err(InvalidBackupTarget);
        }
        if let Some(rest) = text.strip_prefix("s3://") {
            return bucket(true, rest).map(Self::Bucket);
        }
        if let Some(rest) = text.strip_prefix("s3+http://") {
            return bucket(false, rest).map(Self::Bucket);
        }
        let path = text.trim_end_matches('/');
        // A space at the end would be lost when the text is read again.
        let is_valid = path.starts_with('/')
            && !path.split('/').any(|part| part == "..")
            && !path.ends_with(char::is_whitespace);
        if is_valid { Ok(Self::Directory(path.to_owned())) } else { Err(InvalidBackupTarget) }
    }
}

fn bucket(tls: bool, text: &str) -> Result<BackupBucket, InvalidBackupTarget> {
    let (text, region) = match text.split_once("?region=") {
        Some((text, region)) => (text, Some(region)),
        None => (text, None),
    };
    let (authority, path) = text.split_once('/').ok_or(InvalidBackupTarget)?;
    let path = path.trim_end_matches('/');
    let (name, prefix) = path.split_once('/').unwrap_or((path, ""));
    // These characters need no encoding in a URL.
    let is_name = |part: &str| !matches!(part, "" | "." | "..") && consists_of(part, "-._");
    let is_valid = is_authority(authority)
        && is_name(name)
        && (prefix.is_empty() || prefix.split('/').all(is_name))
        && region.is_none_or(|region| !region.is_empty() && consists_of(region, "-"));
    if !is_valid {
        return Err(InvalidBackupTarget);
    }
    Ok(BackupBucket {
        tls,
        authority: authority.to_ascii_lowercase(),
        name: name.to_owned(),
        prefix: prefix.to_owned(),
        region: region.map(str::to_owned),
    })
}

/// Checks a host name or address with an optional port.
pub(in crate::model) fn is_authority(text: &str) -> bool {
    let (host, port) = match text.rsplit_once(':') {
        Some((host, port)) if !port.ends_with(']') => (host, Some(port)),
        _ => (text, None),
    };
    let is_host = match host.strip_prefix('[') {
        Some(rest) => rest.strip_suffix(']').is_some_and(|ip| ip.parse::<Ipv6Addr>().is_ok()),
        None => !host.is_empty() && consists_of(host, "-."),
    };
    let is_port = |port: &str| consists_of(port, "") && port.parse::<u16>().is_ok_and(|n| n > 0);
    is_host && port.is_none_or(is_port)
}

/// Returns whether a text has only letters and digits of ASCII, and these other characters.
fn consists_of(text: &str, others: &str) -> bool {
    text.chars().all(|c| c.is_ascii_alphanumeric() || others.contains(c))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn targets_have_a_text_form() {
        for text in [
            "/var/backups/jaco",
            "/srv/with space",
            "s3://s3.eu-central-1.amazonaws.com/backups",
            "s3://store.example:9000/backups/jaco/berlin",
            "s3+http://10.0.0.5:9000/backups",
            "s3://[fd00::5]:9000/backups?region=here-1",
        ] {
            assert_eq!(text.parse::<BackupTarget>().map(|t| t.to_string()), Ok(text.to_owned()));
        }
        let trimmed = " /var/backups/jaco/ ".parse::<BackupTarget>();
        assert_eq!(trimmed, Ok(BackupTarget::Directory("/var/backups/jaco".to_owned())));
    }

    #[test]
    fn other_texts_are_refused() {
        for text in [
            "",
            "/",
            "backups",
            "./backups",
            "/srv/../etc",
            "/srv/a /",
            "/srv/a\nb",
            "s3://",
            "s3://store.example",
            "s3://store.example/",
            "s3://store.example/..",
            "s3:///backups",
            "s3://key:secret@store.example/backups",
            "s3://store.example:+80/backups",
            "s3://store.example:0/backups",
            "s3://[fd00::5/backups",
            "s3://store.example/backups/a//b",
            "s3://store.example/backups/a b",
            "s3://store.example/backups?region=",
            "s3://store.example/backups?versions",
            "https://store.example/backups",
        ] {
            assert_eq!(text.parse::<BackupTarget>(), Err(InvalidBackupTarget), "{text}");
        }
    }

    #[test]
    fn the_region_is_in_the_text_or_in_the_name_of_the_host() {
        for (text, region) in [
            ("s3://s3.eu-central-1.amazonaws.com/b", "eu-central-1"),
            ("s3://s3.dualstack.eu-west-1.amazonaws.com/b", "eu-west-1"),
            ("s3://s3.fr-par.scw.cloud/b", "fr-par"),
            ("s3://s3.amazonaws.com/b", "us-east-1"),
            ("s3://store.example:9000/b", "us-east-1"),
            ("s3+http://10.0.0.5:9000/b", "us-east-1"),
            ("s3://s3.eu-central-1.amazonaws.com/b?region=x-1", "x-1"),
        ] {
            let Ok(BackupTarget::Bucket(bucket)) = text.parse() else { panic!("{text}") };
            assert_eq!(bucket.region(), region, "{text}");
            assert_eq!(bucket.key("file"), "file");
        }
        let Ok(BackupTarget::Bucket(deep)) = "s3://store.example/b/one/two/".parse() else {
            panic!("it is valid")
        };
        assert_eq!(deep.key("file"), "one/two/file");
        assert_eq!(deep.url_of("file"), "s3://store.example/b/one/two/file");
    }
}
