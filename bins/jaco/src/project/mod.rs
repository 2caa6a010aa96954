//! Finds the project that a command works on: its files, its deployment, and the services that bare names refer to.

mod files;
mod names;

use std::path::PathBuf;

use clap::{Args, ValueHint};
use jaco_model::model::{DeploymentName, InvalidName};

pub use self::files::ManifestArgs;
pub(crate) use self::names::{check_services, find_deployment};

/// Docker Compose's options for selecting a project. They may also precede the command.
#[derive(Debug, Clone, Default, Args)]
pub struct ProjectArgs {
    /// Compose file, whose directory is the project directory. Repeat to merge several files.
    #[arg(
        short,
        long,
        value_name = "PATH",
        value_hint = ValueHint::FilePath,
        help_heading = HEADING
    )]
    pub file: Vec<PathBuf>,
    /// Name of the deployment, overriding jaco.yaml and COMPOSE_PROJECT_NAME.
    #[arg(short, long, value_name = "NAME", value_parser = parse_name, help_heading = HEADING)]
    pub project_name: Option<DeploymentName>,
    /// File of variables to use instead of .env or the `environment` of jaco.yaml (repeatable).
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, help_heading = HEADING)]
    pub env_file: Vec<PathBuf>,
    /// Profile to enable, instead of COMPOSE_PROFILES (repeatable).
    #[arg(long, value_name = "NAME", help_heading = HEADING)]
    pub profile: Vec<String>,
}

const HEADING: &str = "Project options";

/// Parses a project's name. Unlike a deployment's name, it may contain underscores.
fn parse_name(text: &str) -> Result<DeploymentName, InvalidName> {
    text.replace('_', "-").parse()
}

impl ProjectArgs {
    /// Adds the options that follow the command to those that precede it.
    pub(crate) fn merge(&self, later: &Self) -> Self {
        Self {
            file: [&self.file[..], &later.file].concat(),
            project_name: later.project_name.clone().or_else(|| self.project_name.clone()),
            env_file: [&self.env_file[..], &later.env_file].concat(),
            profile: [&self.profile[..], &later.profile].concat(),
        }
    }

    /// Returns whether an option selects the project, instead of the working directory alone.
    pub(crate) fn is_explicit(&self) -> bool {
        self.project_name.is_some() || !self.file.is_empty() || !self.env_file.is_empty()
    }
}
