//! Reads and changes the name of a manifest's deployment.

use jaco_manifest::{ComposeProject, compose_project, read_deployment, rename_deployment};
use jaco_model::model::DeploymentName;

use super::{Manifest, ManifestError, local_files::LocalFiles};

/// The variable that names a project in Docker Compose.
const PROJECT_NAME: &str = "COMPOSE_PROJECT_NAME";

/// A `COMPOSE_PROJECT_NAME` that has no effect, because `jaco.yaml` names another deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct NameConflict {
    /// The name in `jaco.yaml`.
    pub deployment: DeploymentName,
    /// The variable's value, in the form of a deployment's name.
    pub project: String,
    /// True if the variable comes from `.env`, not from the shell or a file that the caller specified.
    pub is_from_default_file: bool,
}

impl Manifest {
    /// Returns the name of the deployment.
    ///
    /// # Errors
    /// [`ManifestError::Invalid`] if `jaco.yaml` contains no valid name.
    pub fn deployment(&self) -> Result<DeploymentName, ManifestError> {
        match read_deployment(&self.jaco) {
            Some(name) => Ok(name),
            None => Ok(self.check(&self.options.bind_allowlist)?.document.deployment),
        }
    }

    /// Deploys the manifest under another name, like `jaco apply -p`. The name overrides `jaco.yaml`.
    ///
    /// # Errors
    /// If `jaco.yaml` contains no name that can be replaced.
    pub fn set_deployment(&mut self, name: &DeploymentName) -> Result<(), ManifestError> {
        if self.deployment()? != *name {
            self.jaco = rename_deployment(&self.jaco, name).ok_or(ManifestError::NotRenamed)?;
            self.migrated_project = None;
        } else if let Some(conflict) = self.find_name_conflict() {
            self.migrated_project = Some(conflict.project);
        }
        // The renamed deployment must not adopt the volumes of the original Compose project.
        self.options.shell.insert(PROJECT_NAME.to_owned(), name.to_string());
        Ok(())
    }

    /// Returns whether the deployment's name comes only from the directory of the compose file.
    #[must_use]
    pub fn is_named_after_directory(&self) -> bool {
        self.apply_context().is_named_after_directory
    }

    /// Returns both names if `COMPOSE_PROJECT_NAME` and `jaco.yaml` disagree.
    #[must_use]
    pub fn find_name_conflict(&self) -> Option<NameConflict> {
        let deployment = read_deployment(&self.jaco)?;
        let project = self.compose_project();
        (project.is_named_by_variable && project.name != deployment.as_str()).then(|| {
            NameConflict {
                deployment,
                project: project.name,
                is_from_default_file: !self.options.explicit_variables().contains_key(PROJECT_NAME),
            }
        })
    }

    /// Returns the name that Docker Compose would give the project, unless it comes only from the directory.
    #[must_use]
    pub fn compose_name(&self) -> Option<String> {
        let project = self.compose_project();
        (!project.is_named_after_directory).then_some(project.name)
    }

    pub(super) fn compose_project(&self) -> ComposeProject {
        compose_project(&self.compose, &LocalFiles::new(&self.directories), &self.options)
    }
}
