//! The URL of a release. Pure.

use std::{fmt, str::FromStr};

use jaco_model::model::{canonical_architecture, release_numbers};

/// The URL is not one that every node can use.
#[derive(Debug, Clone, Copy, PartialEq, Eq, thiserror::Error)]
pub(super) enum InvalidReleaseUrl {
    /// It is neither a URL that nodes know nor an absolute path.
    #[error("expected an absolute path, or a URL that begins with https://, http:// or file://")]
    Place,
    /// The archive has another name than releases have.
    #[error("expected an archive with the name jaco-<version>-linux-<architecture>.tar.gz")]
    Name,
}

/// The URL of the archive of a release. Its name tells the version.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReleaseUrl {
    /// Everything before the name of the archive.
    directory: String,
    pub(super) version: String,
    architecture: String,
    /// Everything after the name of the archive.
    query: String,
}

impl FromStr for ReleaseUrl {
    type Err = InvalidReleaseUrl;

    fn from_str(text: &str) -> Result<Self, InvalidReleaseUrl> {
        if !["/", "https://", "http://", "file:///"].iter().any(|start| text.starts_with(start)) {
            return Err(InvalidReleaseUrl::Place);
        }
        let (path, query) = text.split_at(text.find(['?', '#']).unwrap_or(text.len()));
        let (directory, name) = path.split_at(path.rfind('/').map_or(0, |slash| slash + 1));
        let release = name.strip_prefix("jaco-").and_then(|name| name.strip_suffix(".tar.gz"));
        let (version, architecture) = release
            .and_then(|release| release.rsplit_once("-linux-"))
            .filter(|(version, _)| release_numbers(version).is_some())
            .ok_or(InvalidReleaseUrl::Name)?;
        Ok(Self {
            directory: directory.to_owned(),
            version: version.to_owned(),
            architecture: architecture.to_owned(),
            query: query.to_owned(),
        })
    }
}

impl ReleaseUrl {
    /// Returns the same release for a platform such as `linux/arm64`.
    pub(super) fn for_platform(&self, platform: &str) -> Self {
        let architecture = platform.split('/').nth(1).unwrap_or_default();
        let architecture = match canonical_architecture(architecture) {
            "amd64" => "x86_64",
            "arm64" => "aarch64",
            _ => self.architecture.as_str(),
        };
        Self { architecture: architecture.to_owned(), ..self.clone() }
    }

    /// Returns the whole URL. It may contain secrets.
    pub(super) fn expose(&self) -> String {
        let Self { directory, version, architecture, query } = self;
        format!("{directory}jaco-{version}-linux-{architecture}.tar.gz{query}")
    }

    /// Returns whether both name the same release, for any architecture. User information does not count, because the records of
    /// nodes are without it.
    pub(super) fn is_same_release(&self, other: &Self) -> bool {
        self.version == other.version
            && without_user(&self.directory) == without_user(&other.directory)
    }
}

/// Prints the URL without what may be secret: user information and query.
impl fmt::Display for ReleaseUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let directory = without_user(&self.directory);
        let query = String::new();
        f.write_str(&Self { directory, query, ..self.clone() }.expose())
    }
}

/// Removes the user information from a URL. A URL of a file becomes a path.
fn without_user(url: &str) -> String {
    let url = url.strip_prefix("file://").unwrap_or(url);
    let Some((scheme, rest)) = url.split_once("://") else { return url.to_owned() };
    let (authority, path) = rest.split_at(rest.find('/').unwrap_or(rest.len()));
    let host = authority.rsplit('@').next().unwrap_or_default();
    format!("{scheme}://{host}{path}")
}

#[cfg(test)]
mod tests {
    use super::*;

    fn release(url: &str) -> ReleaseUrl {
        url.parse().unwrap()
    }

    #[test]
    fn each_node_gets_the_archive_for_its_processor() {
        let url = "https://me:secret@example.com/v0.1.1/jaco-0.1.1-linux-x86_64.tar.gz?key=1";
        let parsed = release(url);
        assert_eq!(parsed.version, "0.1.1");
        assert_eq!(parsed.for_platform("linux/amd64").expose(), url);
        assert_eq!(parsed.for_platform("").expose(), url);
        let other = parsed.for_platform("linux/arm64/v8");
        assert_eq!(other.expose(), url.replace("x86_64", "aarch64"));
        let shown = "https://example.com/v0.1.1/jaco-0.1.1-linux-x86_64.tar.gz";
        assert_eq!(parsed.to_string(), shown);
        assert!(parsed.is_same_release(&release(&shown.replace("x86_64", "aarch64"))));
        assert!(!parsed.is_same_release(&release(&shown.replace("v0.1.1", "nightly"))));
        let file = "/srv/jaco-0.2.0-rc.1-linux-aarch64.tar.gz";
        assert_eq!(release(file).version, "0.2.0-rc.1");
        assert!(release(file).is_same_release(&release(&format!("file://{file}"))));
    }

    #[test]
    fn other_urls_are_refused() {
        for (url, error) in [
            ("jaco-0.1.1-linux-x86_64.tar.gz", InvalidReleaseUrl::Place),
            ("ftp://example.com/jaco-0.1.1-linux-x86_64.tar.gz", InvalidReleaseUrl::Place),
            ("", InvalidReleaseUrl::Place),
            ("https://example.com/", InvalidReleaseUrl::Name),
            ("https://example.com/jaco-latest-linux-x86_64.tar.gz", InvalidReleaseUrl::Name),
            ("https://example.com/jaco_0.1.1_amd64.deb", InvalidReleaseUrl::Name),
        ] {
            assert_eq!(url.parse::<ReleaseUrl>(), Err(error), "{url}");
        }
    }
}
