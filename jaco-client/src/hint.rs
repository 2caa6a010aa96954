//! Advice about error codes for programs. The hints of [`ErrorCode`] name commands of `jaco`. Pure.

use jaco_model::error::ErrorCode;

/// Returns what a program or its user can do about an error, in terms of this crate.
pub(crate) fn hint(code: ErrorCode) -> Option<&'static str> {
    let text = match code {
        ErrorCode::ClusterUninitialized => {
            "`Client::cluster_init` creates a cluster on the node, and `Client::join` joins one"
        }
        ErrorCode::ClusterAlreadyInitialized => "`Client::cluster_status` describes the cluster",
        ErrorCode::UnknownNode | ErrorCode::UnknownHost | ErrorCode::UnsatisfiablePlacement => {
            "`Client::nodes` lists the nodes with their labels"
        }
        ErrorCode::NodeUnreachable => "`Client::nodes` returns the status of the node",
        ErrorCode::NoLeader => "`Client::cluster_status` reports which nodes are reachable",
        ErrorCode::TokenInvalid => "set JACO_TOKEN, or pass the token to `Builder::token`",
        ErrorCode::PermissionDenied => "`Client::tokens` lists what each token allows",
        ErrorCode::PrivilegeDenied => {
            "use the local socket of a node, or a token with `IssueToken::allow_privileged`"
        }
        ErrorCode::JoinTokenInvalid
        | ErrorCode::JoinTokenConsumed
        | ErrorCode::JoinTokenExpired => {
            "`Client::issue_join_token` returns a new one, which admits one node"
        }
        ErrorCode::CaMismatch => {
            "compare the CA with the fingerprint in `Client::cluster_status` on a node"
        }
        ErrorCode::EnvFileUnresolved | ErrorCode::ManifestUnresolved => {
            "read it with `Manifest::read`, which merges all files into one document"
        }
        ErrorCode::DeploymentNotFound => "`Client::status` lists the deployments",
        ErrorCode::ServiceNotFound => "`DeploymentHandle::status` lists the services",
        ErrorCode::ReplicaNotFound => "`Client::status` lists the replicas",
        ErrorCode::ReplicaNotRunning => "`Client::replica` has the reason",
        ErrorCode::SecretNotFound => "`Client::files` lists the secrets and configs",
        ErrorCode::RouteNotFound => "`Client::status` lists the routes of each deployment",
        ErrorCode::NoPreviousRevision => "`Client::history` lists the stored revisions",
        ErrorCode::ContainerExited => "`Client::replica` has the last output of the container",
        ErrorCode::RestartExhausted => "apply a fixed version, or call `Client::restart`",
        ErrorCode::CertificateNotFound => "`Client::certs` lists the certificates",
        ErrorCode::RecoveryKeyMissing => {
            "set a recovery key for the cluster, or pass one in `BackupOptions::recipients`"
        }
        ErrorCode::ClusterRestored => {
            "call `Client::join` on this node; its containers keep running"
        }
        ErrorCode::VolumeNotFound => "`Client::volume_details` lists the volumes",
        ErrorCode::ConfirmationRequired => {
            "`Error::hazards` lists the hazards; `Manifest::allow` accepts one"
        }
        ErrorCode::VolumeMissing => {
            "put the volume back or restore it, call `Client::adopt_volumes` if another node \
             has it, or `VolumeHandle::forget` to start empty"
        }
        ErrorCode::RegistryUnreachable => {
            "check the name of the registry; `NewRegistryLogin::unchecked` stores the credentials \
             without verifying them"
        }
        ErrorCode::RegistryLoginNotFound => {
            "`Client::registry_logins` lists the stored credentials"
        }
        ErrorCode::DiskFull => {
            "free space on the disk of the node's container engine, \
             for example with `Client::prune_images`"
        }
        other => other.hint(),
    };
    Some(text).filter(|text| !text.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_program_is_not_told_to_run_jaco() {
        // Nothing but that command can replace the programs of a host.
        let by_hand = [ErrorCode::UpgradeUnavailable];
        for code in ErrorCode::ALL.iter().filter(|code| !by_hand.contains(code)) {
            let hint = hint(*code).unwrap_or_default();
            assert!(!hint.contains("`jaco ") && !hint.contains("--"), "{code}: {hint}");
        }
    }
}
