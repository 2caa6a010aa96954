//! Converts the actions of operators, and remedies.

use super::{InvalidMessage, parse, parse_all};
use crate::{
    model::{DeploymentName, NodeName, OperatorAction, Remedy},
    pb,
};

impl From<OperatorAction> for pb::OperatorAction {
    fn from(action: OperatorAction) -> Self {
        use OperatorAction as Action;

        let begin = |kind: &str| Self { kind: kind.to_owned(), ..Self::default() };
        let of_deployment =
            |kind, name: &DeploymentName| Self { deployment: name.to_string(), ..begin(kind) };
        let of_node = |kind, name: &NodeName| Self { node: Some(name.to_string()), ..begin(kind) };
        let of_name = |kind, name: &str| Self { name: name.to_owned(), ..begin(kind) };

        match action {
            Action::ListProblems => begin("list_problems"),
            Action::ShowLogs { deployment, service } => Self {
                service: service.map(|name| name.to_string()),
                ..of_deployment("show_logs", &deployment)
            },
            Action::Explain { name } => of_name("explain", name.as_str()),
            Action::ShowCluster => begin("show_cluster"),
            Action::InspectNode { node } => of_node("inspect_node", &node),
            Action::Diagnose { node } => {
                Self { node: node.map(|name| name.to_string()), ..begin("diagnose") }
            }
            Action::ListCopies => begin("list_copies"),
            Action::ShowProtection => begin("show_protection"),
            Action::TestBackupTarget => begin("test_backup_target"),
            Action::TestNotification { target } => of_name("test_notification", target.as_str()),
            Action::Apply { deployment, builds } => {
                Self { builds, ..of_deployment("apply", &deployment) }
            }
            Action::Restart { deployment, service } => Self {
                service: service.map(|name| name.to_string()),
                ..of_deployment("restart", &deployment)
            },
            Action::Rollback { deployment, revision } => {
                Self { revision, ..of_deployment("rollback", &deployment) }
            }
            Action::Scale { deployment, service, replicas } => Self {
                service: Some(service.to_string()),
                replicas,
                ..of_deployment("scale", &deployment)
            },
            Action::Run { deployment, service } => {
                Self { service: Some(service.to_string()), ..of_deployment("run", &deployment) }
            }
            Action::EndMaintenance { deployment } => of_deployment("end_maintenance", &deployment),
            Action::Drain { node } => of_node("drain", &node),
            Action::Uncordon { node } => of_node("uncordon", &node),
            Action::AbandonNode { node } => of_node("abandon_node", &node),
            Action::PruneImages { node } => of_node("prune_images", &node),
            Action::BackUp { volume } => of_name("back_up", volume.as_str()),
            Action::Move { volume } => of_name("move", volume.as_str()),
            Action::Promote { volume } => of_name("promote", volume.as_str()),
            Action::Restore { volume } => of_name("restore", volume.as_str()),
            Action::RestoreBackup { volume, backup } => {
                Self { value: backup.to_string(), ..of_name("restore_backup", volume.as_str()) }
            }
            Action::RestoreCopy { volume, copy } => {
                Self { value: copy.to_string(), ..of_name("restore_copy", volume.as_str()) }
            }
            Action::RestoreLost { deployment } => of_deployment("restore_lost", &deployment),
            Action::Adopt { volume, node } => {
                Self { node: Some(node.to_string()), ..of_name("adopt", volume.as_str()) }
            }
            Action::Forget { volume } => of_name("forget", volume.as_str()),
            Action::RemoveCopy { copy } => of_name("remove_copy", copy.as_str()),
            Action::Drill { deployment } => of_deployment("drill", &deployment),
            Action::ChangeSetting { key, value } => {
                Self { value, ..of_name("change_setting", key.as_str()) }
            }
            Action::SyncRepo { repo, deployment, allow, force } => Self {
                deployment: deployment.map(String::from).unwrap_or_default(),
                allow: allow.iter().map(ToString::to_string).collect(),
                force,
                ..of_name("sync_repo", repo.as_str())
            },
            Action::ShowOutdated { deployment } => of_deployment("show_outdated", &deployment),
            Action::Update { deployment, service } => {
                Self { service: service.map(String::from), ..of_deployment("update", &deployment) }
            }
            Action::RollbackWithData { deployment, revision } => Self {
                revision: revision.unwrap_or(0),
                ..of_deployment("rollback_with_data", &deployment)
            },
            Action::Stop { deployment } => of_deployment("stop", &deployment),
            Action::Start { deployment } => of_deployment("start", &deployment),
            Action::BeginMaintenance { deployment } => {
                of_deployment("begin_maintenance", &deployment)
            }
            Action::DeleteWithVolumes { deployment } => {
                of_deployment("delete_with_volumes", &deployment)
            }
            Action::Undelete { volume, copy } => {
                Self { value: copy.to_string(), ..of_name("undelete", volume.as_str()) }
            }
            Action::Silence { problem } => of_name("silence", problem.as_str()),
            Action::ShowRepo { repo } => of_name("show_repo", repo.as_str()),
            Action::ShowBuildLog { repo, deployment } => {
                Self { name: repo.into(), ..of_deployment("show_build_log", &deployment) }
            }
            Action::RenewCertificate { domain } => of_name("renew_certificate", domain.as_str()),
            Action::ImportCertificate { domain } => of_name("import_certificate", domain.as_str()),
        }
    }
}

impl TryFrom<pb::OperatorAction> for OperatorAction {
    type Error = InvalidMessage;

    fn try_from(message: pb::OperatorAction) -> Result<Self, InvalidMessage> {
        let deployment = || parse("deployment", &message.deployment);
        let service = || parse("service", message.service());
        let node = || parse("node", message.node());
        let name = message.name.clone();

        Ok(match message.kind.as_str() {
            "list_problems" => Self::ListProblems,
            "show_logs" => Self::ShowLogs {
                deployment: deployment()?,
                service: message.service.as_ref().map(|_| service()).transpose()?,
            },
            "explain" => Self::Explain { name },
            "show_cluster" => Self::ShowCluster,
            "inspect_node" => Self::InspectNode { node: node()? },
            "diagnose" => {
                Self::Diagnose { node: message.node.as_ref().map(|_| node()).transpose()? }
            }
            "list_copies" => Self::ListCopies,
            "show_protection" => Self::ShowProtection,
            "test_backup_target" => Self::TestBackupTarget,
            "test_notification" => Self::TestNotification { target: name },
            "apply" => Self::Apply { deployment: deployment()?, builds: message.builds },
            "restart" => Self::Restart {
                deployment: deployment()?,
                service: message.service.as_ref().map(|_| service()).transpose()?,
            },
            "rollback" => Self::Rollback { deployment: deployment()?, revision: message.revision },
            "scale" => Self::Scale {
                deployment: deployment()?,
                service: service()?,
                replicas: message.replicas,
            },
            "run" => Self::Run { deployment: deployment()?, service: service()? },
            "end_maintenance" => Self::EndMaintenance { deployment: deployment()? },
            "drain" => Self::Drain { node: node()? },
            "uncordon" => Self::Uncordon { node: node()? },
            "abandon_node" => Self::AbandonNode { node: node()? },
            "prune_images" => Self::PruneImages { node: node()? },
            "back_up" => Self::BackUp { volume: name.into() },
            "move" => Self::Move { volume: name.into() },
            "promote" => Self::Promote { volume: name.into() },
            "restore" => Self::Restore { volume: name.into() },
            "restore_backup" => {
                Self::RestoreBackup { volume: name.into(), backup: message.value.into() }
            }
            "restore_copy" => Self::RestoreCopy { volume: name.into(), copy: message.value.into() },
            "restore_lost" => Self::RestoreLost { deployment: deployment()? },
            "adopt" => Self::Adopt { volume: name.into(), node: node()? },
            "forget" => Self::Forget { volume: name.into() },
            "remove_copy" => Self::RemoveCopy { copy: name.into() },
            "drill" => Self::Drill { deployment: deployment()? },
            "change_setting" => Self::ChangeSetting { key: name, value: message.value },
            "sync_repo" => Self::SyncRepo {
                repo: parse("name", &name)?,
                deployment: (!message.deployment.is_empty()).then(deployment).transpose()?,
                allow: parse_all("allow", &message.allow)?,
                force: message.force,
            },
            "show_outdated" => Self::ShowOutdated { deployment: deployment()? },
            "update" => Self::Update {
                deployment: deployment()?,
                service: message.service.as_ref().map(|_| service()).transpose()?,
            },
            "rollback_with_data" => Self::RollbackWithData {
                deployment: deployment()?,
                revision: (message.revision > 0).then_some(message.revision),
            },
            "stop" => Self::Stop { deployment: deployment()? },
            "start" => Self::Start { deployment: deployment()? },
            "begin_maintenance" => Self::BeginMaintenance { deployment: deployment()? },
            "delete_with_volumes" => Self::DeleteWithVolumes { deployment: deployment()? },
            "undelete" => Self::Undelete { volume: name.into(), copy: message.value.into() },
            "silence" => Self::Silence { problem: name },
            "show_repo" => Self::ShowRepo { repo: parse("name", &name)? },
            "show_build_log" => {
                Self::ShowBuildLog { repo: parse("name", &name)?, deployment: deployment()? }
            }
            "renew_certificate" => Self::RenewCertificate { domain: name },
            "import_certificate" => Self::ImportCertificate { domain: name },
            _ => {
                return Err(InvalidMessage::new(
                    "kind",
                    "is not an action that this version knows",
                ));
            }
        })
    }
}

impl From<Remedy> for pb::Remedy {
    fn from(remedy: Remedy) -> Self {
        Self {
            action: Some(remedy.action.into()),
            allow: remedy.allow.iter().map(ToString::to_string).collect(),
            command: remedy.command,
            effect: remedy.effect,
        }
    }
}

impl From<pb::Remedy> for Remedy {
    fn from(message: pb::Remedy) -> Self {
        // The command of a later release can still be shown, even if its action is unknown.
        let action = message.action.and_then(|action| action.try_into().ok());
        Self {
            action: action.unwrap_or_default(),
            allow: message.allow.iter().flat_map(|name| name.parse()).collect(),
            command: message.command,
            effect: message.effect,
        }
    }
}
