//! Finds new sidecars whose data is on another node than their main service.
//!
//! Such a sidecar waits until the pair has moved to its data. But under the rules of 0.1.3, it gets
//! an empty volume of the same name.

use jaco_model::model::{Hazard, Intent, Replica, ReplicaId, ServiceDefinition, ServiceName};
use jaco_state::state::Rules;

use super::{Comparison, Finding};

impl Comparison<'_> {
    pub(super) fn find_distant_sidecars(&self) -> Vec<Finding> {
        let mut findings = Vec::new();
        if self.state.follows(Rules::V0_1_4) {
            return findings;
        }

        for (service, (schedule, _)) in &self.next.services {
            let Some(main) = &schedule.beside else { continue };
            let mains = self
                .state
                .replicas_of(self.deployment)
                .filter(|replica| replica.id.service == *main && replica.intent == Intent::Run);
            findings.extend(mains.filter_map(|main| self.check_sidecar(service, schedule, main)));
        }
        findings
    }

    fn check_sidecar(
        &self,
        service: &ServiceName,
        schedule: &ServiceDefinition,
        main: &Replica,
    ) -> Option<Finding> {
        let sidecar = ReplicaId { service: service.clone(), ..main.id.clone() };
        if self.state.replica(&sidecar).is_some() {
            return None;
        }

        let volume = self.state.find_volume_away_from(main, schedule)?;
        let record = self.find_valuable(volume)?;
        let message = format!(
            "during an upgrade from 0.1.3, {service} would start empty on {}, because {} is on {}",
            self.state.node_name(main.node),
            self.describe(volume),
            self.state.node_name(record.volume.node),
        );
        Some(Finding::new(true, Hazard::VolumeDetached, message, "finish the upgrade first"))
    }
}
