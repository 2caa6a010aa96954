//! Removes a single volume that no service uses.

use jaco_model::{
    error::ErrorCode,
    model::{AuditType, Deployment, Intent, NodeId, StorageName, Volume, volume_location},
};

use super::trash;
use crate::{
    command::rejection::Rejection,
    state::{State, StoredRevision, Transaction, is_host_path, payload},
};

/// Removes a volume of a node with its data.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct VolumeRemoval {
    /// Its name in the engine.
    pub volume: StorageName,
    /// Removes it even if a rollback could use it again.
    pub force: bool,
}

impl VolumeRemoval {
    pub(in crate::command) fn apply(
        &self,
        node: NodeId,
        tx: &mut Transaction<'_>,
    ) -> Result<(), Rejection> {
        let name = &self.volume;
        let Some(volume) = tx.view().volume_on(name, node).map(|v| Volume::clone(v)) else {
            let message = format!("{} has no volume {name}", tx.view().node_name(node));
            return Err(Rejection::new(ErrorCode::VolumeNotFound, message));
        };
        if volume.removing {
            return Ok(());
        }
        self.check_unused(tx.view(), &volume)?;
        let facts = payload([
            ("deployment", volume.deployment.to_string()),
            ("volume", name.to_string()),
            ("node", tx.view().node_name(node).to_string()),
        ]);
        tx.audit(AuditType::VolumeRemove, facts);
        trash::note_deleter(tx, &volume);
        trash::begin_removal(tx, &volume);
        // The next replica of the service must not get it.
        tx.forget_anonymous_volume(name, node);
        Ok(())
    }

    /// Refuses the removal of a volume that a container or a service uses, or could use again without a change of its
    /// manifest.
    fn check_unused(&self, state: &State, volume: &Volume) -> Result<(), Rejection> {
        let name = &volume.name;
        let id = state.describe_volume(&volume.name);
        if volume.external {
            let node = state.node_name(volume.node);
            let location = volume_location(name);
            let command = if is_host_path(name) { "rm -r" } else { "docker volume rm" };
            return Err(Rejection::conflict(format!("JACO has not created volume {id}")).hint(
                format!(
                    "`{command} {location}` on {node} removes it, and \
                     `jaco volume forget {id} --node {node}` its record"
                ),
            ));
        }
        let users = || state.deployments().filter(|_| state.has_volume_on(name, volume.node));
        for deployment in users() {
            if let Some(revision) = state.stored_revision(&deployment.name, deployment.revision)
                && let Some(service) = user_in(revision, name)
            {
                let user = format!("{}/{service}", deployment.name);
                return Err(Rejection::conflict(format!("{user} uses volume {id}"))
                    .hint("remove it from the service in the compose file, and apply that first"));
            }
        }
        if let Some(replica) = state.replicas_on(volume.node).find(|r| state.mounts_volume(r, name))
        {
            let hint = match replica.intent {
                Intent::Run => "remove its service first, or scale it down",
                Intent::Remove => "try again when it has stopped",
            };
            let message = format!("replica {} uses volume {id}", replica.id);
            return Err(Rejection::conflict(message).hint(hint));
        }
        for deployment in users() {
            self.check_rollback(state, deployment, name)?;
        }
        Ok(())
    }

    /// Refuses the removal if a rollback of the deployment could use the volume again.
    fn check_rollback(
        &self,
        state: &State,
        deployment: &Deployment,
        volume: &StorageName,
    ) -> Result<(), Rejection> {
        let name = &deployment.name;
        let rollout = deployment.rollout.as_ref();
        let id = state.describe_volume(volume);
        let restored = rollout.filter(|r| r.ended_at.is_none()).map(|rollout| rollout.from);
        let restored = restored.and_then(|number| state.stored_revision(name, number));
        if restored.is_some_and(|revision| user_in(revision, volume).is_some()) {
            let message =
                format!("volume {id} will be needed again if the current rollout of {name} fails");
            return Err(Rejection::conflict(message).hint("try again when the rollout has ended"));
        }
        let mut users = state.stored_revisions(name).rev();
        let user = users.find(|revision| user_in(revision, volume).is_some());
        if self.force {
            return Ok(());
        }
        let Some(user) = user else { return Ok(()) };
        let message = format!(
            "revision {} of {name} uses volume {id}, and `jaco rollback` can restore it",
            user.number
        );
        let hint = "`--force` removes the volume; after such a rollback, it is empty";
        Err(Rejection::conflict(message).hint(hint))
    }
}

/// Returns a service of a revision that names a volume.
pub(in crate::command) fn user_in<'a>(
    revision: &'a StoredRevision,
    volume: &StorageName,
) -> Option<&'a str> {
    let mut services = revision.services.iter();
    let names = |volumes: &[StorageName]| volumes.iter().any(|name| name == volume);
    services.find(|(_, service)| names(&service.schedule.volumes)).map(|(name, _)| name.as_str())
}
