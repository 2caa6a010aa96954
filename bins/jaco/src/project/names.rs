//! Adds the project's deployment to the names on a command line, so that `web` means `shop/web`.

use std::{fmt::Display, str::FromStr};

use jaco_client::{ApiError, Client, ErrorCode, StatusQuery};
use jaco_model::model::{DeploymentName, DeploymentStatus, ServiceName};

use super::ProjectArgs;
use crate::{args::target::Target, error::Error};

const NAME_HINT: &str =
    "`jaco status` lists the names; outside a project, write DEPLOYMENT/SERVICE";

impl ProjectArgs {
    /// Returns the project's deployment, or `None` outside a project. The deployment need not
    /// exist.
    pub(crate) async fn find_name(&self, client: &Client) -> Result<Option<DeploymentName>, Error> {
        if self.project_name.is_some() {
            return Ok(self.project_name.clone());
        }
        let manifest = match self.read(None) {
            Err(Error::NoCompose { .. }) if !self.is_explicit() => return Ok(None),
            other => other?,
        };

        let name = manifest.deployment()?;
        if manifest.is_named_after_directory()
            && let Some(deployment) = find_deployment(&name, false, client).await?
        {
            let services = &manifest.normalize()?["services"];
            let mut deployed = deployment.services.iter();
            let shares_a_service =
                deployed.any(|service| services.get(service.name.as_str()).is_some());
            if !shares_a_service {
                return Err(Error::refused(
                    format!(
                        "deployment {name} has the name of this directory, but none of its services"
                    ),
                    format!("if you mean that deployment, run `jaco -p {name} …`"),
                ));
            }
        }
        Ok(Some(name))
    }

    /// Returns `given`, or else the project's deployment.
    pub(crate) async fn deployment(
        &self,
        given: Option<&DeploymentName>,
        client: &Client,
    ) -> Result<DeploymentName, Error> {
        if let Some(name) = given {
            return Ok(name.clone());
        }
        self.find_name(client).await?.ok_or_else(|| {
            Error::usage(
                "no deployment is named, and this directory contains no compose file",
                "run the command in the project's directory, or as `jaco -p <deployment> …`",
            )
        })
    }

    /// Parses a name, which may be a bare service of the project.
    ///
    /// A deployment with the same name takes precedence, unless an option selects the project or
    /// `T` cannot be a deployment.
    pub(crate) async fn resolve<T>(&self, text: &str, client: &Client) -> Result<T, Error>
    where
        T: FromStr<Err: Display>,
    {
        let parse = |text: &str| {
            text.parse::<T>().map_err(|error| Error::usage(error.to_string(), NAME_HINT))
        };
        let literal = parse(text);
        // A valid name with dots is a replica.
        if text.parse::<ServiceName>().is_err() || (literal.is_ok() && text.contains('.')) {
            return literal;
        }

        let is_ambiguous = literal.is_ok() && !self.is_explicit();
        let project = match self.find_name(client).await {
            Ok(Some(project)) => project,
            Err(error) if !is_ambiguous => return Err(error),
            // The files name two deployments, and the text is none.
            Err(error @ Error::Refused { .. })
                if find_deployment(&text.parse()?, false, client).await?.is_none() =>
            {
                return Err(error);
            }
            // Broken files in the working directory must not prevent work on other deployments.
            Ok(None) | Err(_) => return literal,
        };

        if is_ambiguous {
            let deployment = find_deployment(&project, false, client).await?;
            let is_service = deployment.is_some_and(|d| d.services.iter().any(|s| s.name == text));
            if !is_service || find_deployment(&text.parse()?, false, client).await?.is_some() {
                return literal;
            }
        }
        parse(&format!("{project}/{text}"))
    }

    /// Parses an optional filter. Without a name, only an explicitly selected project filters.
    pub(crate) async fn resolve_filter<T>(
        &self,
        text: Option<&str>,
        client: &Client,
    ) -> Result<Option<T>, Error>
    where
        T: FromStr<Err: Display> + From<DeploymentName>,
    {
        Ok(match text {
            Some(text) => Some(self.resolve(text, client).await?),
            None if self.is_explicit() => self.find_name(client).await?.map(T::from),
            None => None,
        })
    }

    /// Parses a deployment, or services of one deployment. No services means all of them, and no
    /// names the project.
    pub(crate) async fn resolve_services(
        &self,
        names: &[String],
        client: &Client,
    ) -> Result<(DeploymentName, Vec<ServiceName>), Error> {
        let mut deployment = None;
        let mut services = Vec::new();
        for name in names {
            let target: Target = self.resolve(name, client).await?;
            let first = deployment.get_or_insert_with(|| target.deployment.clone());
            if *first != target.deployment || (target.service.is_none() && names.len() > 1) {
                let message =
                    format!("{} are not all services of one deployment", names.join(", "));
                return Err(Error::usage(message, NAME_HINT));
            }
            services.extend(target.service);
        }
        Ok((self.deployment(deployment.as_ref(), client).await?, services))
    }
}

/// Returns the status of a deployment, or `None` if it does not exist or the token may not see it.
pub(crate) async fn find_deployment(
    name: &DeploymentName,
    consistent: bool,
    client: &Client,
) -> Result<Option<DeploymentStatus>, Error> {
    match fetch_deployment(name, consistent, client).await {
        Err(Error::Client(error))
            if matches!(
                error.code(),
                Some(ErrorCode::DeploymentNotFound | ErrorCode::PermissionDenied)
            ) =>
        {
            Ok(None)
        }
        other => other.map(Some),
    }
}

/// Returns the status of a deployment, or fails with `deployment_not_found`.
async fn fetch_deployment(
    name: &DeploymentName,
    consistent: bool,
    client: &Client,
) -> Result<DeploymentStatus, Error> {
    let query = StatusQuery { deployment: Some(name.clone()), service: None, consistent };
    client.status(&query).await?.deployment(name).cloned().ok_or_else(|| {
        let message = format!("there is no deployment {name}");
        Error::Client(ApiError::new(ErrorCode::DeploymentNotFound, message).into())
    })
}

/// Returns the status of a deployment that has all these services, or fails with
/// `service_not_found`.
pub(crate) async fn check_services(
    name: &DeploymentName,
    services: &[ServiceName],
    client: &Client,
) -> Result<DeploymentStatus, Error> {
    let deployment = fetch_deployment(name, false, client).await?;
    let is_missing =
        |service: &&ServiceName| !deployment.services.iter().any(|s| s.name == **service);
    if let Some(service) = services.iter().find(is_missing) {
        let message = format!("deployment {name} has no service {service}");
        return Err(Error::Client(ApiError::new(ErrorCode::ServiceNotFound, message).into()));
    }
    Ok(deployment)
}
