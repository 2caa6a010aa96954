//! Defines who may call each method of the API. A method that is not listed is refused.

use jaco_model::model::Role;

/// The identity that a method requires.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Need {
    /// None: every client that reaches the port may call it.
    Nothing,
    /// An operator of at least this role.
    Operator(Role),
    /// An operator on the node's own socket, or the embedding process.
    Local,
    /// Another node, identified by its certificate.
    Member,
}

/// The access rule of one method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Rule {
    /// The required identity.
    pub need: Need,
    /// Allows calls before the node belongs to a cluster.
    pub before_init: bool,
}

/// Returns the rule of the method with this path (`/package.Service/Method`), or `None` if there is no such method.
#[must_use]
pub fn rule(path: &str) -> Option<Rule> {
    let (service, method) = path.strip_prefix('/')?.split_once('/')?;
    let of = |need| Some(Rule { need, before_init: false });
    match (service, method) {
        ("jaco.v1.Cluster", "Init" | "Join") => Some(Rule { need: Need::Local, before_init: true }),
        ("jaco.v1.Cluster", "Status") => {
            Some(Rule { need: Need::Operator(Role::Viewer), before_init: true })
        }
        ("jaco.v1.Cluster", "GetSettings")
        // A repair requires more: the handler checks the request.
        | ("jaco.v1.Nodes", "List" | "Inspect" | "Diagnose")
        | ("jaco.v1.Watch", "Status" | "Events" | "Replica" | "Usage")
        | ("jaco.v1.Logs" | "jaco.v1.Audit", "Stream")
        | ("jaco.v1.Deploy", "Get" | "History")
        | ("jaco.v1.Files" | "jaco.v1.Certs", "List")
        | ("jaco.v1.Images" | "jaco.v1.Networks" | "jaco.v1.VolumeTransfers", "List")
        | ("jaco.v1.Resources", "Volumes" | "Ports")
        | ("jaco.v1.VolumeTransfers", "ListBackups")
        | ("jaco.v1.TransferProgress", "Watch")
        | ("jaco.v1.VolumeRecovery", "ListTrash")
        | ("jaco.v1.Protection", "Assess")
        | ("jaco.v1.Monitoring", "Problems" | "Explain" | "History" | "Identify")
        // The role depends on the action: the handler checks the request.
        | ("jaco.v1.Troubleshooting", "DryRun")
        | ("jaco.v1.Troubleshooting", "ListDeploys")
        | ("jaco.v1.Routes", "Inspect")
        | ("jaco.v1.Updates", "List")
        | ("jaco.v1.Repos", "List" | "ReadBuildLog")
        | ("jaco.v1.BackupSchedule" | "jaco.v1.Edge", "Status")
        | ("jaco.v1.Token", "List") => of(Need::Operator(Role::Viewer)),
        // Viewers may not do a dry run either: it may decrypt documents.
        (
            "jaco.v1.Deploy",
            "Apply" | "Rollback" | "Delete" | "Scale" | "Restart" | "Stop" | "Start",
        )
        | ("jaco.v1.Contents", "Missing" | "Put")
        | ("jaco.v1.Images", "Missing" | "Push")
        | ("jaco.v1.Resources", "RemoveVolume" | "AdoptVolumes" | "ForgetVolume")
        | ("jaco.v1.VolumeTransfers", "Start" | "Cancel" | "Download" | "DownloadDump" | "Upload")
        | ("jaco.v1.VolumeRecovery", "Start" | "ChangeBackup")
        | ("jaco.v1.DeploymentModes", "SetMaintenance" | "ReservePreview")
        | ("jaco.v1.Troubleshooting", "Silence")
        | ("jaco.v1.Repos", "Sync")
        | ("jaco.v1.Updates", "Start" | "RollBack")
        | ("jaco.v1.Tasks", "Create" | "Stop")
        | ("jaco.v1.Exec", "Run" | "Path" | "CopyOut" | "CopyIn" | "Forward") => {
            of(Need::Operator(Role::Deployer))
        }
        ("jaco.v1.Cluster", "SetSetting" | "TransferLeader" | "RotateKey")
        | ("jaco.v1.Nodes", "IssueJoinToken" | "SetAvailability" | "Remove")
        | ("jaco.v1.Nodes", "Label" | "RotateMeshKey")
        | ("jaco.v1.Notifications", "Add" | "List" | "Test" | "Remove")
        | ("jaco.v1.Backups", "Take")
        | ("jaco.v1.Repos", "Configure" | "Remove")
        | ("jaco.v1.Upgrades", "Status" | "Change")
        | ("jaco.v1.Images", "Prune")
        | ("jaco.v1.Files", "Set" | "Delete")
        | ("jaco.v1.Certs", "Import" | "Renew" | "Remove")
        | ("jaco.v1.Registries", "Login" | "Logout" | "List")
        | ("jaco.v1.VolumeTransfers", "TestTargets")
        | ("jaco.v1.Protection", "TryTarget" | "BackUpCluster" | "StartDrills")
        | ("jaco.v1.VolumeRecovery", "PurgeDeployment" | "PurgeVolume")
        | ("jaco.v1.Token", "Issue" | "Revoke") => of(Need::Operator(Role::Admin)),
        ("jaco.v1.Internal" | "jaco.v1.Raft" | "jaco.v1.Relay", _) => of(Need::Member),
        // The caller is not a member yet: its join token is in the request.
        ("jaco.v1.Join", "Enrol") | ("grpc.health.v1.Health", _) => of(Need::Nothing),
        ("grpc.reflection.v1.ServerReflection" | "grpc.reflection.v1alpha.ServerReflection", _) => {
            of(Need::Operator(Role::Viewer))
        }
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use prost::Message as _;

    use super::*;

    /// Lists the paths of all methods in a descriptor set.
    fn methods(descriptors: &[u8]) -> Vec<String> {
        let set = prost_types::FileDescriptorSet::decode(descriptors).unwrap();
        let mut paths = Vec::new();
        for file in &set.file {
            for service in &file.service {
                for method in &service.method {
                    paths.push(format!("/{}.{}/{}", file.package(), service.name(), method.name()));
                }
            }
        }
        paths
    }

    #[test]
    fn every_method_has_a_rule_and_nothing_else_has_one() {
        let all = methods(jaco_model::pb::DESCRIPTORS);
        assert!(all.len() > 20, "{all:?}");
        for path in &all {
            assert!(rule(path).is_some(), "{path} has no rule");
        }
        for path in ["", "/", "/jaco.v1.Cluster/Destroy", "/jaco.v2.Cluster/Init", "Cluster/Init"] {
            assert_eq!(rule(path), None, "{path}");
        }
    }

    #[test]
    fn only_init_join_and_status_answer_before_there_is_a_cluster() {
        let mut all = methods(jaco_model::pb::DESCRIPTORS);
        all.retain(|path| rule(path).unwrap().before_init);
        assert_eq!(
            all,
            ["/jaco.v1.Cluster/Init", "/jaco.v1.Cluster/Join", "/jaco.v1.Cluster/Status"]
        );
    }

    #[test]
    fn internal_methods_are_for_members_only() {
        for path in methods(jaco_model::pb::DESCRIPTORS) {
            let internal = ["Internal", "Raft", "Relay"]
                .iter()
                .any(|service| path.starts_with(&format!("/jaco.v1.{service}/")));
            assert_eq!(rule(&path).unwrap().need == Need::Member, internal, "{path}");
        }
    }
}
