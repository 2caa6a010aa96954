//! Attaches the rules that let a whole application fail over: the options of anonymous volumes, and
//! the deployment's `failover`.

use std::collections::BTreeSet;

use jaco_model::model::{
    CopyConsistency, CopyPolicy, DeploymentDefinition, Mode, MountSource, ServiceName,
    is_in_memory, network_address,
};

use super::{CopyDraft, protection};
use crate::{
    report::{ProblemList, cut},
    suggest,
    yaml::YamlNode,
};

/// Decodes `failover` of the deployment. Returns `None` if it is off.
pub(crate) fn decode_default(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<CopyDraft> {
    let mut draft = CopyDraft { mark: node.mark, ..CopyDraft::default() };
    protection::decode_failover(&mut draft, node, report);
    protection::check_failover(&mut draft, true, report);

    // The volumes would only repeat the error about a `max_loss` that is too short.
    let is_usable = draft.policy.interval < Some(draft.policy.failover?.max_loss);
    is_usable.then_some(draft)
}

/// Gives the deployment's `failover` to every volume that can have it. `attached` has the entries
/// of `volumes`, each with its services.
pub(crate) fn spread_failover(
    default: &CopyDraft,
    attached: &[(&CopyDraft, Vec<ServiceName>)],
    document: &mut DeploymentDefinition,
    report: &mut ProblemList<'_>,
) {
    // The volumes of a service fail over together, so the choice for one of them holds for all.
    let decided = attached.iter().filter(|(draft, _)| draft.decides_failover);
    let mut exempt_services: BTreeSet<_> = decided.flat_map(|(_, users)| users).cloned().collect();
    let global = document.services.iter().filter(|(_, (schedule, _))| schedule.is_global());
    exempt_services.extend(global.map(|(service, _)| service.clone()));

    let of_services =
        exempt_services.iter().flat_map(|service| &document.services[service].0.volumes);
    let uncopied = document.volumes.values().filter(|spec| {
        network_address(&spec.driver_opts).is_some() || is_in_memory(&spec.driver_opts)
    });
    let exempt_volumes: BTreeSet<_> =
        of_services.chain(uncopied.map(|spec| &spec.engine_name)).cloned().collect();

    for (service, (schedule, _)) in &mut document.services {
        if exempt_services.contains(service) {
            continue;
        }
        for name in schedule.volumes.iter().filter(|name| !exempt_volumes.contains(*name)) {
            schedule.copy_policies.entry(name.clone()).or_default();
        }

        let named = schedule.copy_policies.iter_mut();
        let named =
            named.filter(|(name, _)| !exempt_volumes.contains(*name)).map(|(_, volume)| volume);
        for policy in named.chain(schedule.anonymous_policies.by_path.values_mut()) {
            default.complete(policy, service, report);
        }
        if schedule.mode == Mode::Service && schedule.cron.is_none() {
            schedule.anonymous_policies.default = Some(default.policy.clone());
        }
    }
}

fn is_anonymous(source: &MountSource) -> bool {
    matches!(source, MountSource::Volume { name, .. } if name.is_empty())
}

impl CopyDraft {
    /// Adds this `failover` to the rules of a volume.
    fn complete(
        &self,
        policy: &mut CopyPolicy,
        service: &ServiceName,
        report: &mut ProblemList<'_>,
    ) {
        let Some(failover) = self.policy.failover.filter(|_| !policy.is_disposable) else { return };
        policy.failover = Some(failover);
        policy.interval = policy.interval.or(self.policy.interval);

        if policy.consistency == CopyConsistency::Live || policy.interval >= Some(failover.max_loss)
        {
            report.error_hint(
                self.mark,
                format!("the `copy` or `consistency` of a volume of `{service}` cannot fail over"),
                format!(
                    "copy it more often than every {} and not `live`, or set `failover: off` for \
                     it",
                    failover.max_loss
                ),
            );
        }
    }

    /// Returns the service and the path in a key such as `redis:/data`.
    pub(super) fn split_anonymous_key(&self) -> Option<(&str, &str)> {
        let is_relative_path = self.key.starts_with(['.', '~']);
        self.key.split_once(':').filter(|_| !is_relative_path)
    }

    /// Attaches the options to the anonymous volumes that a service has at a path.
    pub(super) fn attach_to_anonymous(
        &self,
        document: &mut DeploymentDefinition,
        (owner, path): (&str, &str),
        report: &mut ProblemList<'_>,
    ) -> Option<ServiceName> {
        let service = self.find_owner(document, owner, report)?;
        let (schedule, container) = document.services.get_mut(&service)?;
        let path = path.trim_end_matches('/');

        let mut mounts = container.mounts.iter();
        let is_covered = mounts.any(|mount| {
            mount.target.trim_end_matches('/') == path && !is_anonymous(&mount.source)
        });
        let (message, hint) = if !path.starts_with('/') {
            ("the path of an anonymous volume must be absolute", "write it as in `redis:/data`")
        } else if is_covered {
            ("the service mounts something else at that path", "name that volume instead")
        } else if !self.hooks.is_empty() {
            (
                "an anonymous volume cannot have hooks or a dump",
                "give it a name in the compose file",
            )
        } else if schedule.is_global() || schedule.cron.is_some() {
            (
                "volumes of global and scheduled services cannot have these options",
                "remove the entry",
            )
        } else {
            schedule.anonymous_policies.by_path.insert(path.to_owned(), self.policy.clone());
            return Some(service);
        };

        report.error_hint(self.mark, format!("`{}`: {message}", cut(&self.key)), hint);
        None
    }

    /// Finds the service in a key. `jaco volume list` shows it with the number of a replica.
    fn find_owner(
        &self,
        document: &DeploymentDefinition,
        owner: &str,
        report: &mut ProblemList<'_>,
    ) -> Option<ServiceName> {
        let numbered = owner.rsplit_once('.').filter(|(_, slot)| slot.parse::<u32>().is_ok());
        let names = || document.services.keys();
        let find = |name: &str| names().find(|service| service.as_str() == name).cloned();

        let found = find(owner).or_else(|| find(numbered?.0));
        if found.is_none() {
            let hint = match suggest::nearest(owner, names().map(ServiceName::as_str)) {
                Some(near) => format!("did you mean `{near}`?"),
                None => "write a service and a path, such as `redis:/data`".to_owned(),
            };
            report.error_hint(self.mark, format!("there is no service `{}`", cut(owner)), hint);
        }
        found
    }
}
