//! The place of a release: a URL or a path. Pure.

use std::{fmt, path::PathBuf, str::FromStr};

use http::Uri;

use super::error::UpgradeError;

/// The place of a release's tarball, or of another file beside it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ReleaseSource {
    /// On a web server.
    Web(Uri),
    /// On this host.
    File(PathBuf),
}

impl FromStr for ReleaseSource {
    type Err = UpgradeError;

    fn from_str(text: &str) -> Result<Self, UpgradeError> {
        if let Some(path) = text.strip_prefix("file://") {
            return Ok(Self::File(path.into()));
        }
        match text.split_once("://") {
            Some(("http" | "https", _)) => {
                text.parse().map(Self::Web).map_err(|_| UpgradeError::Url)
            }
            None if !text.is_empty() => Ok(Self::File(text.into())),
            _ => Err(UpgradeError::Url),
        }
    }
}

impl ReleaseSource {
    /// Returns the name of the file.
    pub(super) fn file_name(&self) -> &str {
        match self {
            Self::Web(uri) => uri.path().rsplit('/').next().unwrap_or_default(),
            Self::File(path) => path.file_name().and_then(|name| name.to_str()).unwrap_or_default(),
        }
    }

    /// Returns the place of another file in the same directory.
    pub(super) fn beside(&self, name: &str) -> Self {
        let uri = match self {
            Self::File(path) => return Self::File(path.with_file_name(name)),
            Self::Web(uri) => uri,
        };
        let directory = uri.path().rsplit_once('/').map_or("", |(directory, _)| directory);
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let mut parts = uri.clone().into_parts();
        parts.path_and_query = format!("{directory}/{name}{query}").parse().ok();
        Self::Web(Uri::from_parts(parts).expect("a URL stays valid with the name of another file"))
    }

    /// Returns the version and the processor architecture in the name of the tarball.
    pub(super) fn named_release(&self) -> Option<(&str, &str)> {
        let name = self.file_name().strip_prefix("jaco-")?.strip_suffix(".tar.gz")?;
        name.rsplit_once("-linux-")
    }
}

/// Prints the place without user information and query, which may contain secrets.
impl fmt::Display for ReleaseSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let uri = match self {
            Self::File(path) => return path.display().fmt(f),
            Self::Web(uri) => uri,
        };
        let authority = uri.authority().map_or("", |authority| authority.as_str());
        let host = authority.rsplit('@').next().unwrap_or_default();
        write!(f, "{}://{host}{}", uri.scheme_str().unwrap_or_default(), uri.path())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const URL: &str =
        "https://me:secret@example.com:8443/v0.1.1/jaco-0.1.1-linux-x86_64.tar.gz?key=1";

    #[test]
    fn the_other_files_are_beside_the_tarball() {
        let source: ReleaseSource = URL.parse().unwrap();
        assert_eq!(source.file_name(), "jaco-0.1.1-linux-x86_64.tar.gz");
        assert_eq!(source.named_release(), Some(("0.1.1", "x86_64")));
        let ReleaseSource::Web(sums) = source.beside("SHA256SUMS") else { panic!("{source}") };
        let expected = "https://me:secret@example.com:8443/v0.1.1/SHA256SUMS?key=1";
        assert_eq!(sums.to_string(), expected);
        let shown = "https://example.com:8443/v0.1.1/jaco-0.1.1-linux-x86_64.tar.gz";
        assert_eq!(source.to_string(), shown);
        for path in ["file:///tmp/jaco.tar.gz", "/tmp/jaco.tar.gz"] {
            let source: ReleaseSource = path.parse().unwrap();
            assert_eq!(source.beside("SHA256SUMS"), ReleaseSource::File("/tmp/SHA256SUMS".into()));
            assert_eq!(source.named_release(), None);
        }
        for wrong in ["", "ftp://example.com/jaco.tar.gz", "https://"] {
            assert!(wrong.parse::<ReleaseSource>().is_err(), "{wrong}");
        }
    }
}
