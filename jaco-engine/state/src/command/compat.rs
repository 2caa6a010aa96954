//! The released form of an apply, and earlier names of this module's items.

use std::collections::BTreeMap;

use jaco_model::{
    convert::InvalidMessage,
    model::{
        DeploymentName, Digest, NetworkName, NetworkSpec, RouteDefinition, RouteSpec, Sealed,
        ServiceName, ServiceSchedule, VolumeName, VolumeSpec,
    },
    pb,
};

use super::{
    ApplyDefinition, Command, Outcome, RetryIssuance, SetStopped, StartScheduledRun,
    rejection::Rejection,
};
use crate::state::{Transaction, row::Row};

/// Applies new content to a deployment. This is the released form of [`ApplyDefinition`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ApplyDeployment {
    /// The deployment.
    pub deployment: DeploymentName,
    /// The schedule of each service and the digest of its container document.
    pub services: BTreeMap<ServiceName, (ServiceSchedule, Digest)>,
    /// Networks in use.
    pub networks: BTreeMap<NetworkName, NetworkSpec>,
    /// Volumes in use.
    pub volumes: BTreeMap<VolumeName, VolumeSpec>,
    /// Routes.
    pub routes: Vec<RouteSpec>,
    /// E-mail address for its certificates; absent for that of the cluster.
    pub acme_email: Option<String>,
    /// Encrypted container documents. Those that the state already has may be left out.
    pub documents: BTreeMap<Digest, Sealed>,
    /// The rights over the hosts that each service gets, for the audit log.
    pub privileged: BTreeMap<ServiceName, Vec<String>>,
}

impl ApplyDeployment {
    pub(super) fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        ApplyDefinition::from(self.clone()).apply(tx)
    }
}

impl Row for ApplyDeployment {
    type Message = pb::ApplyDeployment;
    fn write(&self) -> pb::ApplyDeployment {
        ApplyDefinition::from(self.clone()).write()
    }
    fn read(m: pb::ApplyDeployment) -> Result<Self, InvalidMessage> {
        ApplyDefinition::read(m).map(Self::from)
    }
}

impl From<ApplyDeployment> for ApplyDefinition {
    fn from(apply: ApplyDeployment) -> Self {
        let ApplyDeployment {
            deployment,
            services,
            networks,
            volumes,
            routes,
            acme_email,
            documents,
            privileged,
        } = apply;
        let services = convert_schedules(services);
        let routes = routes.into_iter().map(RouteDefinition::from_spec_or_deny).collect();
        Self { deployment, services, networks, volumes, routes, acme_email, documents, privileged }
    }
}

impl From<ApplyDefinition> for ApplyDeployment {
    fn from(apply: ApplyDefinition) -> Self {
        let ApplyDefinition {
            deployment,
            services,
            networks,
            volumes,
            routes,
            acme_email,
            documents,
            privileged,
        } = apply;
        let services = convert_schedules(services);
        let routes = routes.into_iter().map(RouteSpec::from).collect();
        Self { deployment, services, networks, volumes, routes, acme_email, documents, privileged }
    }
}

/// Creates the apply that every release understands. It has no properties that are newer than 0.1.2: these need
/// [`Command::ApplyWithVolumes`].
impl From<ApplyDefinition> for Command {
    fn from(apply: ApplyDefinition) -> Self {
        Self::ApplyDeployment(Box::new(apply.into()))
    }
}

fn convert_schedules<A: Into<B>, B>(
    services: BTreeMap<ServiceName, (A, Digest)>,
) -> BTreeMap<ServiceName, (B, Digest)> {
    let services = services.into_iter();
    services.map(|(name, (schedule, digest))| (name, (schedule.into(), digest))).collect()
}

/// Former name of [`SetStopped`].
#[deprecated(since = "0.1.1", note = "renamed to `SetStopped`")]
#[doc(hidden)]
pub type HoldDeployment = SetStopped;

/// Former name of [`RetryIssuance`].
#[deprecated(since = "0.1.1", note = "renamed to `RetryIssuance`")]
#[doc(hidden)]
pub type HurryIssuance = RetryIssuance;

/// Former name of [`StartScheduledRun`].
#[deprecated(since = "0.1.1", note = "renamed to `StartScheduledRun`")]
#[doc(hidden)]
pub type Tick = StartScheduledRun;
