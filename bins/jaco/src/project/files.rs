//! Reads the files of a project, and refuses to guess if they name two deployments.

use std::path::{Path, PathBuf};

use clap::{Args, ValueHint};
use jaco_client::{ComposeFiles, Manifest, ManifestOptions, NameConflict};

use super::ProjectArgs;
use crate::{
    error::Error,
    output::{Output, StderrWriter},
};

const JACO_FILE: &str = "jaco.yaml";

/// The arguments with which `apply`, `diff` and `validate` find a manifest.
#[derive(Debug, Clone, Args)]
pub struct ManifestArgs {
    /// Project directory, jaco.yaml or compose file (default: the current directory). Without a
    /// jaco.yaml, the deployment is named after the directory.
    #[arg(value_name = "PATH", value_hint = ValueHint::AnyPath)]
    pub manifest: Option<PathBuf>,
    /// Compose file to use with the jaco.yaml in PATH. Repeat to merge several files; later files
    /// override earlier ones.
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, conflicts_with = "file")]
    pub compose: Vec<PathBuf>,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub project: ProjectArgs,
}

impl ManifestArgs {
    /// Reads the manifest. `earlier` contains the options that precede the command.
    pub(crate) fn read(&self, earlier: &ProjectArgs, out: &Output) -> Result<Manifest, Error> {
        let project = earlier.merge(&self.project);
        let options =
            self.compose.iter().fold(project.options(Some(out)), ManifestOptions::compose_file);
        let path = self.manifest.as_deref();
        let manifest = project
            .read_at(path, options)
            .map_err(|error| project.suggest_up(path).unwrap_or(error))?;

        if let Some(conflict) = manifest.find_name_conflict() {
            // A project that was migrated from Compose may keep its old name in `.env` to adopt its
            // volumes.
            if !conflict.is_from_default_file {
                return Err(refuse_conflict(&conflict));
            }
            let NameConflict { deployment, project, .. } = conflict;
            out.warn(&format!(
                "using deployment {deployment} from jaco.yaml, \
         although .env sets COMPOSE_PROJECT_NAME to {project}; choose with -p"
            ));
        }
        Ok(manifest)
    }
}

impl ProjectArgs {
    /// Reads the project's manifest. Reports to `out` which compose files are used.
    pub(crate) fn read(&self, out: Option<&Output>) -> Result<Manifest, Error> {
        let manifest = self.read_at(None, self.options(out))?;
        if let Some(conflict) = manifest.find_name_conflict() {
            return Err(refuse_conflict(&conflict));
        }
        Ok(manifest)
    }

    fn options(&self, out: Option<&Output>) -> ManifestOptions {
        let mut options = self.file.iter().fold(Manifest::options(), ManifestOptions::compose_file);
        options = self.env_file.iter().fold(options, ManifestOptions::env_file);
        if !self.profile.is_empty() {
            options = options.variable("COMPOSE_PROFILES", self.profile.join(","));
        }
        match out.map(Output::stderr) {
            Some(stderr) => {
                options.on_compose_files(move |found| report_compose_files(found, &stderr))
            }
            None => options,
        }
    }

    fn read_at(&self, path: Option<&Path>, options: ManifestOptions) -> Result<Manifest, Error> {
        let path = match path {
            Some(path) => path,
            None => self.find_directory()?,
        };
        let mut manifest = options.read(path)?;

        if let Some(name) = &self.project_name {
            manifest.set_deployment(name)?;
        } else if !self.file.is_empty()
            && manifest.find_name_conflict().is_none()
            && let (Some(project), Ok(deployment)) =
                (manifest.compose_name(), manifest.deployment())
            && project != deployment.as_str()
        {
            return Err(Error::refused(
                format!(
                    "the compose files name the project {project}, \
                     but jaco.yaml names the deployment {deployment}"
                ),
                format!("choose with `-p {project}` or `-p {deployment}`"),
            ));
        }

        if !self.profile.is_empty()
            && manifest
                .variable("COMPOSE_PROFILES")
                .is_some_and(|active| active != self.profile.join(","))
        {
            let message = "--profile has no effect, because the `environment` file of jaco.yaml \
                           sets COMPOSE_PROFILES";
            return Err(Error::refused(
                message,
                "remove the variable from that file, or replace the file with --env-file",
            ));
        }
        Ok(manifest)
    }

    /// Returns the project directory: as in Compose, the directory of the first `--file`.
    fn find_directory(&self) -> Result<&Path, Error> {
        let parent = self.file.first().and_then(|file| file.parent());
        let Some(directory) = parent.filter(|parent| parent.is_dir()) else {
            return Ok(Path::new("."));
        };
        // Using this jaco.yaml could replace its deployment with another project, and ignoring it
        // would drop its routes.
        if Path::new(JACO_FILE).exists() && !directory.join(JACO_FILE).exists() {
            let file = self.file[0].display();
            let directory = directory.display();
            return Err(Error::usage(
                format!(
                    "{file} is not in the same directory as ./jaco.yaml, \
                     so it may be another project"
                ),
                format!(
                    "to use both files, run `jaco apply . -f {file}` or set COMPOSE_FILE; \
                     otherwise run the command in {directory}"
                ),
            ));
        }
        Ok(directory)
    }

    /// Explains a missing path that is the name of a service.
    fn suggest_up(&self, path: Option<&Path>) -> Option<Error> {
        let name = path.filter(|path| !path.exists())?.to_str()?;
        // If the project cannot be read either, the original error is the better one.
        let document = self.read(None).ok()?.normalize().ok()?;
        document["services"].get(name)?;
        Some(Error::refused(
            format!("{name} is a service, not a path"),
            format!("to deploy it, run `jaco up -d {name}`"),
        ))
    }
}

fn refuse_conflict(NameConflict { deployment, project, .. }: &NameConflict) -> Error {
    Error::refused(
        format!(
            "COMPOSE_PROJECT_NAME is {project}, but jaco.yaml names the deployment {deployment}"
        ),
        format!(
            "choose with `jaco -p {project} …` or `jaco -p {deployment} …`, or unset the variable"
        ),
    )
}

/// Prints which compose files are used, except for a single file with a default name.
fn report_compose_files(found: &ComposeFiles, stderr: &StderrWriter) {
    let Some((first, overrides)) = found.paths.split_first() else { return };
    let over = match overrides {
        [] => String::new(),
        some => format!(", overridden by {}", some.join(", ")),
    };
    let reason = if found.from_variable { " (COMPOSE_FILE)" } else { "" };
    let ignored = match found.ignored.as_slice() {
        [] => String::new(),
        some => format!("; not used: {}", some.join(", ")),
    };
    if !(over.is_empty() && reason.is_empty() && ignored.is_empty()) {
        stderr.say(&format!("Using {first}{over}{reason}{ignored}"));
    }
}
