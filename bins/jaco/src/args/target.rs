//! Parses the resource that a command works on: a deployment, a service or a replica.

use std::{fmt, str::FromStr};

use jaco_client::ReplicaTarget;
use jaco_model::model::{DeploymentName, InvalidName, ReplicaId, ServiceName};

/// A deployment or one of its services: `<deployment>[/<service>]`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Target {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The service; `None` for all services.
    pub service: Option<ServiceName>,
}

impl FromStr for Target {
    type Err = InvalidName;
    fn from_str(s: &str) -> Result<Self, InvalidName> {
        Ok(match s.split_once('/') {
            Some((deployment, service)) => {
                Self { deployment: deployment.parse()?, service: Some(service.parse()?) }
            }
            None => Self { deployment: s.parse()?, service: None },
        })
    }
}

impl From<DeploymentName> for Target {
    fn from(deployment: DeploymentName) -> Self {
        Self { deployment, service: None }
    }
}

impl fmt::Display for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.service {
            Some(service) => write!(f, "{}/{service}", self.deployment),
            None => self.deployment.fmt(f),
        }
    }
}

/// The source of logs and events: a [`Target`] or one replica, `<deployment>.<service>.<index>`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Source {
    /// A deployment or one of its services.
    Of(Target),
    /// One replica.
    Replica(ReplicaId),
}

impl Source {
    /// Returns the deployment.
    #[must_use]
    pub const fn deployment(&self) -> &DeploymentName {
        match self {
            Self::Of(target) => &target.deployment,
            Self::Replica(id) => &id.deployment,
        }
    }

    /// Returns whether a replica belongs to it.
    #[must_use]
    pub fn includes(&self, replica: &ReplicaId) -> bool {
        match self {
            Self::Of(Target { deployment, service }) => {
                replica.deployment == *deployment
                    && service.as_ref().is_none_or(|service| replica.belongs_to(service))
            }
            Self::Replica(id) => replica == id,
        }
    }
}

impl From<DeploymentName> for Source {
    fn from(deployment: DeploymentName) -> Self {
        Self::Of(deployment.into())
    }
}

impl FromStr for Source {
    type Err = InvalidName;
    fn from_str(s: &str) -> Result<Self, InvalidName> {
        // Names of deployments contain no dot, so a dot without a slash means a replica.
        if s.contains('.') && !s.contains('/') {
            Ok(Self::Replica(s.parse()?))
        } else {
            Ok(Self::Of(s.parse()?))
        }
    }
}

/// One container: that of a replica, or of the healthiest replica of a service.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Container(ReplicaTarget);

impl Container {
    /// Returns the target for a request.
    #[must_use]
    pub fn target(&self) -> ReplicaTarget {
        self.0.clone()
    }
}

/// The text does not name a container.
#[derive(Debug, thiserror::Error)]
pub enum InvalidContainer {
    /// An invalid name.
    #[error(transparent)]
    Name(#[from] InvalidName),
    /// A single name, outside a project.
    #[error(
        "{0:?} is incomplete: write <deployment>/{0} for a service, \
         or {0}/<service> for a deployment"
    )]
    Deployment(String),
}

impl FromStr for Container {
    type Err = InvalidContainer;
    fn from_str(s: &str) -> Result<Self, InvalidContainer> {
        match s.parse()? {
            Source::Replica(id) => Ok(Self(ReplicaTarget::Replica(id))),
            Source::Of(Target { deployment, service: Some(service) }) => {
                Ok(Self(ReplicaTarget::Service(deployment, service)))
            }
            Source::Of(Target { deployment, service: None }) => {
                Err(InvalidContainer::Deployment(deployment.to_string()))
            }
        }
    }
}

impl fmt::Display for Container {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.0 {
            ReplicaTarget::Replica(id) => id.fmt(f),
            ReplicaTarget::Service(deployment, service) => write!(f, "{deployment}/{service}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dot_without_a_slash_is_a_replica() {
        assert!(matches!("shop".parse(), Ok(Source::Of(Target { service: None, .. }))));
        assert!(matches!("shop/my.svc".parse(), Ok(Source::Of(Target { service: Some(_), .. }))));
        assert!(matches!("shop.web.1".parse(), Ok(Source::Replica(_))));
        assert!("shop.web".parse::<Source>().is_err());
    }

    #[test]
    fn a_source_includes_its_own_replicas() {
        let replica = "shop.web.1".parse().unwrap();
        for (source, included) in [
            ("shop", true),
            ("shop/web", true),
            ("shop.web.1", true),
            ("shop/db", false),
            ("a", false),
        ] {
            assert_eq!(source.parse::<Source>().unwrap().includes(&replica), included, "{source}");
        }
    }

    #[test]
    fn a_container_is_a_replica_or_one_of_a_service() {
        for name in ["shop.web.1", "shop/web", "shop.agent.node-a"] {
            assert_eq!(name.parse::<Container>().unwrap().to_string(), name);
        }
        let error = "shop".parse::<Container>().unwrap_err().to_string();
        assert!(error.contains("shop/<service>"), "{error}");
    }
}
