//! Image registries, and the logins of a cluster at them.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use super::{InvalidName, Timestamp, backups::target::is_authority};

/// The registry of images that do not name one.
const DOCKER_HUB: &str = "docker.io";
/// Maximum length of a registry with its path in bytes, as for the name of an image.
const MAX_BYTES: usize = 255;

/// A registry, or a namespace or repository there, written `<host>[:<port>][/<path>]`: `ghcr.io` or `ghcr.io/acme`.
/// Docker Hub is `docker.io`.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct RegistryPath {
    host: String,
    path: String,
}

impl RegistryPath {
    /// Returns the repository of an image, without its tag and digest. As in a container engine, the first part of the
    /// name is a host if it has a dot, a port or an upper-case letter, or is `localhost`.
    #[must_use]
    pub fn of_image(image: &str) -> Self {
        let name = image.split('@').next().unwrap_or(image);
        let last = name.rfind('/').map_or(0, |slash| slash + 1);
        let name = name[last..].find(':').map_or(name, |colon| &name[..last + colon]);
        let (host, path) = match name.split_once('/') {
            Some((host, path)) if is_host(host) || has_upper_case(host) => {
                (canonical_host(host), path)
            }
            _ => (DOCKER_HUB.to_owned(), name),
        };
        let is_official = host == DOCKER_HUB && !path.contains('/');
        let path = if is_official { format!("library/{path}") } else { path.to_owned() };
        Self { host, path }
    }

    /// Returns the host of the registry, with its port if that is not the usual one.
    #[must_use]
    pub fn host(&self) -> &str {
        &self.host
    }

    /// Returns the namespace or repository; empty for the whole registry.
    #[must_use]
    pub fn path(&self) -> &str {
        &self.path
    }

    /// Returns true if a repository is this one or belongs to it. Names that only begin alike do not.
    #[must_use]
    pub fn contains(&self, repository: &Self) -> bool {
        let rest = repository.path.strip_prefix(self.path.as_str());
        self.host == repository.host
            && (self.path.is_empty() || rest.is_some_and(|r| r.is_empty() || r.starts_with('/')))
    }
}

/// Returns true if the first part of a name is a host, and not a namespace of Docker Hub.
fn is_host(part: &str) -> bool {
    part.contains(['.', ':']) || part == "localhost"
}

/// Returns true if a part of a name cannot be a namespace, because these have only lower case.
fn has_upper_case(part: &str) -> bool {
    part.bytes().any(|b| b.is_ascii_uppercase())
}

fn canonical_host(host: &str) -> String {
    let host = host.to_ascii_lowercase();
    match host.as_str() {
        "index.docker.io" | "registry-1.docker.io" => DOCKER_HUB.to_owned(),
        _ => host,
    }
}

/// Checks a host name or address with an optional port. No part of a host name is empty.
fn is_valid_host(host: &str) -> bool {
    let name = host.split(':').next().unwrap_or_default();
    is_authority(host) && name.split('.').all(|part| !part.is_empty())
}

/// Checks one part of the path of a repository.
fn is_path_part(part: &str) -> bool {
    let is_valid = |b: u8| b.is_ascii_lowercase() || b.is_ascii_digit() || b"._-".contains(&b);
    part.bytes().all(is_valid) && part.bytes().any(|b| b.is_ascii_alphanumeric())
}

impl fmt::Display for RegistryPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.as_str() {
            "" => f.pad(&self.host),
            path => f.pad(&format!("{}/{path}", self.host)),
        }
    }
}
impl fmt::Debug for RegistryPath {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}

impl FromStr for RegistryPath {
    type Err = InvalidName;

    /// Also accepts the URLs in Docker's configuration, such as `https://index.docker.io/v1/`.
    fn from_str(text: &str) -> Result<Self, InvalidName> {
        let invalid = |problem: &str| Err(InvalidName::new("registry", text, problem));
        if text.len() > MAX_BYTES {
            return invalid(&format!("is longer than {MAX_BYTES} characters"));
        }
        let without_scheme = text.strip_prefix("https://").or_else(|| text.strip_prefix("http://"));
        let name = without_scheme.unwrap_or(text).trim_end_matches('/');
        let (host, path) = name.split_once('/').unwrap_or((name, ""));
        if !is_host(host) {
            return invalid("has no host: write for example ghcr.io/acme, or docker.io/acme");
        }
        if !is_valid_host(host) {
            return invalid("does not begin with a valid host name and port");
        }
        // Names of images have only lower case, but those of users and organizations may not.
        let host = canonical_host(host);
        let path = path.to_ascii_lowercase();
        let is_api_version = ["v1", "v2"].contains(&path.as_str())
            && (without_scheme.is_some() || host == DOCKER_HUB);
        let path = if is_api_version { String::new() } else { path };
        if !path.is_empty() && !path.split('/').all(is_path_part) {
            return invalid("has an invalid path: name a namespace or repository, without a tag");
        }
        Ok(Self { host, path })
    }
}
impl TryFrom<String> for RegistryPath {
    type Error = InvalidName;
    fn try_from(text: String) -> Result<Self, InvalidName> {
        text.parse()
    }
}
impl From<RegistryPath> for String {
    fn from(registry: RegistryPath) -> String {
        registry.to_string()
    }
}

/// A login of the cluster at a registry, without its password.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct RegistryLogin {
    /// The registry, or the part of it that the login is for.
    pub registry: RegistryPath,
    /// Name of the user, or `<token>` if the password is an identity token. Absent if the node that was asked cannot
    /// decrypt the login.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub username: Option<String>,
    /// The time at which the password was last set.
    pub updated_at: Timestamp,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn registry(text: &str) -> RegistryPath {
        text.parse().unwrap()
    }

    #[test]
    fn every_name_of_docker_hub_is_the_same_registry() {
        for text in [
            "docker.io",
            "index.docker.io",
            "index.docker.io/v1/",
            "https://index.docker.io/v1/",
            "registry-1.docker.io",
        ] {
            assert_eq!(registry(text).to_string(), "docker.io", "{text}");
        }
        assert_eq!(registry("https://index.docker.io/acme").to_string(), "docker.io/acme");
        for image in ["nginx", "nginx:1.27", "library/nginx", "docker.io/nginx@sha256:0"] {
            assert_eq!(RegistryPath::of_image(image).to_string(), "docker.io/library/nginx");
        }
    }

    #[test]
    fn a_registry_has_one_text() {
        for (text, expected) in [
            ("ghcr.io/acme/web", "ghcr.io/acme/web"),
            ("GHCR.io/Acme/", "ghcr.io/acme"),
            ("https://registry.example:5000/v2/", "registry.example:5000"),
            ("registry.example/v2", "registry.example/v2"),
            ("localhost", "localhost"),
            ("[fd00::5]:5000/team_a/x--y", "[fd00::5]:5000/team_a/x--y"),
        ] {
            assert_eq!(registry(text).to_string(), expected);
            assert_eq!(registry(expected), registry(text));
        }
    }

    #[test]
    fn what_is_no_registry_is_refused() {
        for text in [
            "",
            "acme",
            "acme/web",
            "ghcr.io/acme/web:1",
            "ghcr.io//acme",
            "ghcr.io/..",
            "bob:secret@ghcr.io",
            "ghcr.io:x",
            "..",
            "../etc",
            "ghcr..io",
            "ftp://ghcr.io",
        ] {
            assert!(text.parse::<RegistryPath>().is_err(), "{text}");
        }
        assert!(format!("ghcr.io/{}", "a".repeat(250)).parse::<RegistryPath>().is_err());
    }

    #[test]
    fn a_path_ends_at_the_border_of_a_segment() {
        for (part, image, expected) in [
            ("ghcr.io", "ghcr.io/acme/web:1", true),
            ("ghcr.io/acme", "ghcr.io/acme/web/front@sha256:00", true),
            ("ghcr.io/acme/web", "ghcr.io/acme/web", true),
            ("ghcr.io/acme", "ghcr.io/acme2/web", false),
            ("ghcr.io/acme", "evil-ghcr.io/acme/web", false),
            ("ghcr.io", "ghcr.io:5000/acme/web", false),
            ("docker.io", "acme/web:2", true),
            ("docker.io/acme", "nginx", false),
            ("10.0.0.1:5000", "10.0.0.1:5000/x:1", true),
            ("localhost", "localhost/x", true),
            ("ghcr.io/acme", "GHCR.io/acme/web", true),
            ("docker.io", "Registry/web", false),
        ] {
            let found = registry(part).contains(&RegistryPath::of_image(image));
            assert_eq!(found, expected, "{part} {image}");
        }
    }
}
