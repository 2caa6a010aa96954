//! The configuration of a Traefik that ran outside of the deployments, to which their labels refer.

use std::{fmt, path::Path};

use jaco_manifest::{Diagnostic, Source};
use jaco_model::{convert::parse, model::DeploymentName, pb};
use serde::Serialize;

use super::{Manifest, ManifestError, file_system::HostFileSystem, options::read_source};
use crate::{Client, Error, cluster::service, retry::Idempotent};

/// The name of the cluster's setting.
const SETTING: &str = "traefik_config";

/// YAML in Traefik's own formats that defines entry points and middlewares, such as
/// `authelia@file`. The default is empty.
///
/// ```no_run
/// # async fn example(client: jaco_client::Client) -> Result<(), jaco_client::Error> {
/// use jaco_client::TraefikConfig;
///
/// let config = TraefikConfig::read(["traefik.yml", "dynamic.yml"])?;
/// for deployment in client.set_traefik_config(&config).await?.outdated_deployments {
///     println!("{deployment} must be applied again");
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone, Default, PartialEq, Eq)]
pub struct TraefikConfig {
    text: String,
}

// The text may contain password hashes.
impl fmt::Debug for TraefikConfig {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "TraefikConfig({} bytes)", self.text.len())
    }
}

/// The result of [`Client::set_traefik_config`].
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize)]
#[non_exhaustive]
pub struct TraefikConfigSet {
    /// The deployments whose routes keep their previous guards until they are applied again.
    pub outdated_deployments: Vec<DeploymentName>,
}

impl TraefikConfig {
    /// Reads and checks files, which are merged in this order.
    ///
    /// # Errors
    /// [`ManifestError::File`], or [`ManifestError::Invalid`] with all problems of all files.
    pub fn read(paths: impl IntoIterator<Item = impl AsRef<Path>>) -> Result<Self, ManifestError> {
        let files = paths.into_iter().map(|path| read_source(&HostFileSystem, path.as_ref()));
        Self::from_sources(&files.collect::<Result<Vec<_>, _>>()?)
    }

    /// Checks a text, which may consist of several YAML documents.
    ///
    /// # Errors
    /// [`ManifestError::Invalid`] with all its problems.
    pub fn from_text(text: impl Into<String>) -> Result<Self, ManifestError> {
        Self::from_sources(&[Source { name: SETTING.to_owned(), text: text.into() }])
    }

    /// Returns the YAML text.
    #[must_use]
    pub fn as_str(&self) -> &str {
        &self.text
    }

    /// Joins files into one text with a YAML document for each, and checks that, because a file may
    /// refer to what another one defines.
    fn from_sources(files: &[Source]) -> Result<Self, ManifestError> {
        let mut text = String::new();
        let mut offsets = Vec::new();
        for file in files {
            if !text.is_empty() {
                text.push_str(if text.ends_with('\n') { "---\n" } else { "\n---\n" });
            }
            offsets.push(FileOffset { source: file, lines_before: text.lines().count() });
            text.push_str(file.text.trim_start_matches('\u{feff}'));
        }
        if text.trim().is_empty() {
            return Ok(Self::default());
        }

        if let Err(mut problems) = jaco_manifest::check_traefik_config(&text) {
            for problem in &mut problems {
                locate(problem, &offsets);
            }
            return Err(ManifestError::Invalid(problems));
        }
        Ok(Self { text })
    }

    fn to_option(&self) -> Option<String> {
        (!self.text.is_empty()).then(|| self.text.clone())
    }
}

/// The position of a file in the joined text.
struct FileOffset<'a> {
    source: &'a Source,
    lines_before: usize,
}

/// Replaces a position in the joined text by the position in its file.
fn locate(problem: &mut Diagnostic, offsets: &[FileOffset<'_>]) {
    // A problem with an option, as opposed to the syntax, points at the start of the text.
    if problem.line <= 1 && problem.column <= 1 {
        let has_problem = |file: &&FileOffset<'_>| {
            let own = jaco_manifest::check_traefik_config(&file.source.text);
            own.is_err_and(|problems| problems.iter().any(|found| found.message == problem.message))
        };
        let name = offsets.iter().find(has_problem).map_or(SETTING, |file| &file.source.name);
        name.clone_into(&mut problem.file);
        problem.source.clear();
        return;
    }

    let line = problem.line as usize;
    if let Some(file) = offsets.iter().rfind(|file| file.lines_before < line) {
        problem.file.clone_from(&file.source.name);
        problem.line -= file.lines_before as u32;
    }
}

impl Manifest {
    /// Sets the configuration with which [`check`](Self::check) translates Traefik labels, like
    /// `jaco validate --traefik-config`. A cluster always uses its own.
    pub fn set_traefik_config(&mut self, config: &TraefikConfig) {
        self.options.traefik_config = config.to_option();

        // It may change the URLs of a preview. Resolving the manifest reports any problems.
        let _ = self.set_preview_variables();
    }

    /// Returns whether its routes are translated from Traefik labels.
    #[must_use]
    pub fn translates_labels(&self) -> bool {
        jaco_manifest::translates_labels(&self.jaco)
    }
}

/// # Traefik
impl Client {
    /// Returns the cluster's setting `traefik_config`, with placeholders for password hashes and
    /// header values. It is empty if the setting is.
    ///
    /// # Errors
    /// When no node responds.
    pub async fn traefik_config(&self) -> Result<TraefikConfig, Error> {
        let request = pb::GetSettingsRequest { with_traefik_config: true };
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).get_settings(r).await })
            .await?;
        Ok(TraefikConfig { text: response.traefik_config.unwrap_or_default() })
    }

    /// Replaces the cluster's setting `traefik_config`. An empty configuration clears it. Routes
    /// change only when their deployment is applied again.
    ///
    /// # Errors
    /// `permission_denied` unless the caller is an administrator of all deployments;
    /// `validation_failed` above 256 KiB; `version_mismatch` while a node is too old.
    pub async fn set_traefik_config(
        &self,
        config: &TraefikConfig,
    ) -> Result<TraefikConfigSet, Error> {
        let request = pb::SetSettingRequest { key: SETTING.to_owned(), value: config.text.clone() };
        let response = self
            .call(Idempotent::Yes, &request, |c, r| async move { service(c).set_setting(r).await })
            .await?;

        let names = response.outdated_deployments.iter();
        let outdated = names.map(|name| parse("outdated_deployments", name));
        let outdated_deployments = outdated.collect::<Result<_, _>>().map_err(Error::answer)?;
        Ok(TraefikConfigSet { outdated_deployments })
    }
}
