//! The closed set of error codes and the error value that crosses every border.

mod subcode;

use std::{collections::BTreeMap, fmt, str::FromStr};

use serde::{Deserialize, Serialize};

pub use self::subcode::ErrorSubcode;
use crate::diagnostic::{Diagnostic, Severity};

macro_rules! codes {
    ($($(#[doc = $doc:literal])* $variant:ident = $text:literal, $grpc:ident, $hint:literal;)*) => {
        /// The error code of a failed request or workload. The text form is stable.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        #[non_exhaustive]
        pub enum ErrorCode { $($(#[doc = $doc])* $variant,)* }

        impl ErrorCode {
            /// All codes, in the order of the documentation.
            pub const ALL: &[Self] = &[$(Self::$variant,)*];

            /// Returns the stable `snake_case` name.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self { $(Self::$variant => $text,)* }
            }
            /// Returns the gRPC status that is sent with it.
            #[must_use]
            #[cfg(feature = "grpc")]
            pub const fn grpc(self) -> tonic::Code {
                match self { $(Self::$variant => tonic::Code::$grpc,)* }
            }
            /// Returns the suggested action; empty if the message is sufficient.
            #[must_use]
            pub const fn hint(self) -> &'static str {
                match self { $(Self::$variant => $hint,)* }
            }
            /// Returns its description, which is also the text of the documentation page.
            #[must_use]
            pub const fn meaning(self) -> &'static str {
                match self { $(Self::$variant => concat!($($doc),*).trim_ascii(),)* }
            }
        }
        impl FromStr for ErrorCode {
            type Err = UnknownErrorCode;
            fn from_str(s: &str) -> Result<Self, Self::Err> {
                match s {
                    $($text => Ok(Self::$variant),)*
                    other => Err(UnknownErrorCode(other.to_owned())),
                }
            }
        }
    };
}

codes! {
    /// The node does not belong to a cluster yet.
    ClusterUninitialized = "cluster_uninitialized", FailedPrecondition,
        "run `jaco cluster init` on this node, or `jaco node join`";
    /// The node already belongs to a cluster.
    ClusterAlreadyInitialized = "cluster_already_initialized", AlreadyExists,
        "run `jaco cluster status` to see the cluster";
    /// The cluster already has a node with this name.
    NodeAlreadyMember = "node_already_member", AlreadyExists,
        "set another `node_name` in jacod.yaml, or remove the old node first";
    /// The cluster has no node with this name.
    UnknownNode = "unknown_node", NotFound, "run `jaco node list` to see the nodes";
    /// The cluster did not elect a leader in time.
    NoLeader = "no_leader", Unavailable,
        "run `jaco cluster status` to see which nodes are reachable";
    /// The cluster has lost its quorum: too few voters are reachable to accept a write.
    QuorumLost = "quorum_lost", Unavailable,
        "restart the missing voters; running containers are not affected. \
         If the voters are lost for good, follow docs/operations/recovery.md (packages install it \
         under /usr/share/doc/jaco)";
    /// The token is unknown or missing.
    TokenInvalid = "token_invalid", Unauthenticated, "pass --token or set JACO_TOKEN";
    /// The token was revoked.
    TokenRevoked = "token_revoked", Unauthenticated, "ask an administrator for a new token";
    /// The token has expired.
    TokenExpired = "token_expired", Unauthenticated, "ask an administrator for a new token";
    /// The token's role or deployment patterns do not allow this request.
    PermissionDenied = "permission_denied", PermissionDenied,
        "run `jaco token list` to see what each token allows";
    /// The manifest requests privileges that are equivalent to root access on the host.
    PrivilegeDenied = "privilege_denied", PermissionDenied,
        "apply it on a node, or use a token that was issued with --allow-privileged";
    /// The join token is unknown.
    JoinTokenInvalid = "join_token_invalid", Unauthenticated,
        "run `jaco node issue-join-token` to get a new one";
    /// The join token was already used.
    JoinTokenConsumed = "join_token_consumed", Unauthenticated,
        "run `jaco node issue-join-token`; each token admits one node";
    /// The join token has expired.
    JoinTokenExpired = "join_token_expired", Unauthenticated,
        "run `jaco node issue-join-token` to get a new one";
    /// The node to join or to connect through is not responding.
    PeerUnreachable = "peer_unreachable", Unavailable,
        "check the address, and that a firewall does not block the port";
    /// The server's certificate was not issued by the expected CA.
    CaMismatch = "ca_mismatch", Unauthenticated,
        "compare --ca-cert or --ca-fingerprint with `jaco cluster status` on a node";
    /// The request or the manifest is invalid.
    ValidationFailed = "validation_failed", InvalidArgument, "";
    /// The document cannot be parsed.
    ParseFailed = "parse_failed", InvalidArgument, "";
    /// The manifest refers to a service that the compose file does not define.
    UnknownService = "unknown_service", InvalidArgument, "";
    /// The manifest refers to a host that is not a node of the cluster.
    UnknownHost = "unknown_host", InvalidArgument, "run `jaco node list` to see the nodes";
    /// A service refers to a network that the compose file does not define.
    UnknownNetwork = "unknown_network", InvalidArgument, "";
    /// No longer returned: a service that publishes port 80 or 443 is served through the ingress instead.
    ReservedPort = "reserved_port", InvalidArgument, "declare a route in jaco.yaml instead";
    /// Another deployment already publishes this port.
    PortConflict = "port_conflict", AlreadyExists, "";
    /// Another route already has this domain and path.
    RouteConflict = "route_conflict", AlreadyExists, "";
    /// The routes of one domain have different `tls` settings.
    RouteTlsMixed = "route_tls_mixed", InvalidArgument, "";
    /// The field belongs to an obsolete version of the Compose file format.
    LegacyComposeField = "legacy_compose_field", InvalidArgument, "";
    /// The document still contains `env_file`, which only the client can read.
    EnvFileUnresolved = "env_file_unresolved", InvalidArgument,
        "apply it with `jaco apply`, which reads env files and sends their variables";
    /// The document still contains `extends`, `include` or `label_file`, which only the client can resolve.
    ManifestUnresolved = "manifest_unresolved", InvalidArgument,
        "apply it with `jaco apply`, which merges all files into one document";
    /// The service has more replicas than pinned hosts.
    ReplicasExceedPinnedHosts = "replicas_exceed_pinned_hosts", InvalidArgument, "";
    /// No node can run the replica.
    UnsatisfiablePlacement = "unsatisfiable_placement", FailedPrecondition,
        "run `jaco node list` to see the nodes and their labels";
    /// The deployment does not exist.
    DeploymentNotFound = "deployment_not_found", NotFound,
        "run `jaco get deployments` to list the deployments";
    /// The deployment does not have this service.
    ServiceNotFound = "service_not_found", NotFound,
        "run `jaco status <deployment>` to list its services";
    /// The replica does not exist.
    ReplicaNotFound = "replica_not_found", NotFound, "run `jaco get replicas` to list the replicas";
    /// The replica has no running container.
    ReplicaNotRunning = "replica_not_running", FailedPrecondition,
        "run `jaco status` to see the reason";
    /// The command could not be started in the container.
    ExecFailed = "exec_failed", FailedPrecondition, "";
    /// The path does not exist in the container.
    PathNotFound = "path_not_found", NotFound, "";
    /// The replica does not accept connections on this port.
    PortUnreachable = "port_unreachable", FailedPrecondition, "";
    /// The node that runs the replica is not responding.
    NodeUnreachable = "node_unreachable", Unavailable,
        "run `jaco node list` to see the status of the node";
    /// The secret or config does not exist.
    SecretNotFound = "secret_not_found", NotFound, "run `jaco secret list` or `jaco config list`";
    /// The route does not exist.
    RouteNotFound = "route_not_found", NotFound, "run `jaco get routes` to list the routes";
    /// The revision does not exist, or there is no earlier one.
    NoPreviousRevision = "no_previous_revision", FailedPrecondition,
        "run `jaco history <deployment>` to list the stored revisions";
    /// The image cannot be pulled.
    ImagePullFailed = "image_pull_failed", FailedPrecondition, "";
    /// The container engine rejected a request.
    EngineError = "engine_error", Internal, "";
    /// The container engine is not responding.
    EngineUnreachable = "engine_unreachable", Unavailable,
        "start the container engine; JACO reconnects automatically";
    /// The container exited although it is expected to keep running.
    ContainerExited = "container_exited", FailedPrecondition,
        "run `jaco logs` or `jaco get replica` to see its last output";
    /// The container's health check is failing.
    HealthcheckFailed = "healthcheck_failed", FailedPrecondition, "";
    /// A `post_start` or `pre_stop` command of the container failed.
    HookFailed = "hook_failed", FailedPrecondition, "";
    /// The container failed too many times in a row.
    RestartExhausted = "restart_exhausted", FailedPrecondition,
        "apply a fixed version, or run `jaco restart`";
    /// The rollout failed and was stopped.
    RolloutFailed = "rollout_failed", Aborted, "";
    /// The node cannot isolate deployments from each other.
    IsolationUnavailable = "isolation_unavailable", FailedPrecondition, "";
    /// The active firewall rules differ from the rules that JACO loaded.
    IsolationSelfTestFailed = "isolation_self_test_failed", Internal, "";
    /// An address pool has too few free addresses.
    SubnetPoolExhausted = "subnet_pool_exhausted", ResourceExhausted, "";
    /// The certificate does not exist.
    CertificateNotFound = "certificate_not_found", NotFound,
        "run `jaco cert list` to list the certificates";
    /// A certificate could not be obtained.
    CertFailed = "cert_failed", FailedPrecondition, "";
    /// Some replicas on the node cannot move to another node.
    DrainBlocked = "drain_blocked", FailedPrecondition, "";
    /// Some replicas did not move to another node in time.
    DrainTimeout = "drain_timeout", DeadlineExceeded, "";
    /// The backup could not be written.
    BackupFailed = "backup_failed", Internal, "";
    /// The archive is not a backup, or contains unexpected data.
    RestoreInvalid = "restore_invalid", InvalidArgument, "";
    /// The client and the server, or two nodes, run incompatible versions.
    VersionMismatch = "version_mismatch", FailedPrecondition, "";
    /// The release's signature or checksum is invalid.
    UpgradeVerificationFailed = "upgrade_verification_failed", Aborted, "";
    /// The new version did not become ready.
    UpgradeFailed = "upgrade_failed", Internal, "";
    /// Too many failed attempts, or too much data, in a short time.
    RateLimited = "rate_limited", ResourceExhausted, "wait a moment and try again";
    /// Another request changed the same resource first.
    Conflict = "conflict", Aborted, "check the current state and try again";
    /// JACO encountered a bug or an unexpected state.
    Internal = "internal", Internal, "";
    /// The cluster has no recovery key, so a backup could never be restored.
    RecoveryKeyMissing = "recovery_key_missing", FailedPrecondition,
        "run `jaco cluster set recovery-key` to create one, or use --passphrase-stdin";
    /// The backup is corrupt or was modified after it was written.
    BackupDamaged = "backup_damaged", InvalidArgument,
        "use another copy of the file, or an older backup";
    /// The backup file is truncated.
    BackupTruncated = "backup_truncated", InvalidArgument,
        "copy the file again, or use an older backup";
    /// The recovery key or passphrase cannot decrypt the backup.
    RecoveryKeyWrong = "recovery_key_wrong", PermissionDenied, "";
    /// The daemon is using the data directory and must be stopped first.
    DaemonRunning = "daemon_running", FailedPrecondition, "run `systemctl stop jaco`";
    /// A cluster can only be restored into an empty data directory.
    DataDirectoryNotEmpty = "data_directory_not_empty", FailedPrecondition,
        "move the data directory elsewhere; containers and volumes are not affected";
    /// The cluster was restored from a backup, and this node still belongs to the previous cluster.
    ClusterRestored = "cluster_restored", FailedPrecondition,
        "run `jaco node join` on this node; its containers keep running";
    /// The node cannot upgrade itself, because no service on its host handles upgrade requests.
    UpgradeUnavailable = "upgrade_unavailable", FailedPrecondition,
        "run `jaco self-upgrade` on its host";
    /// The cluster does not have a file or directory that the manifest refers to.
    ContentMissing = "content_missing", NotFound,
        "apply the manifest again from the directory that contains its files";
    /// The volume does not exist.
    VolumeNotFound = "volume_not_found", NotFound, "run `jaco get volumes` to list the volumes";
    /// The change would put data at risk. The error lists the hazards, a safe alternative, and the option that accepts them.
    ConfirmationRequired = "confirmation_required", FailedPrecondition,
        "`jaco diff` shows the hazards; `jaco apply --allow <hazard>` accepts one";
    /// A volume that contained data no longer exists on its node. The replica waits instead of starting with an empty volume.
    VolumeMissing = "volume_missing", FailedPrecondition,
        "put the volume back or `jaco volume restore` it, run `jaco volume adopt` if another node \
         has it, or `jaco volume forget` to start empty";
    /// A move, copy, export, clone or import of a volume cannot be done. The volume keeps its data and its node.
    TransferFailed = "transfer_failed", FailedPrecondition, "";
    /// The registry rejected the credentials.
    RegistryLoginRefused = "registry_login_refused", FailedPrecondition,
        "check the username and password; many registries require an access token as the password";
    /// The registry could not be reached to verify the credentials.
    RegistryUnreachable = "registry_unreachable", Unavailable,
        "check the name of the registry; \
         --skip-check stores the credentials without verifying them";
    /// The cluster has no credentials for this registry.
    RegistryLoginNotFound = "registry_login_not_found", NotFound,
        "run `jaco registry list` to list the stored credentials";
    /// The node does not have enough free disk space for an image, or for the Raft log in its data directory.
    DiskFull = "disk_full", ResourceExhausted,
        "remove unneeded images with `jaco image prune`, or free space on the disk of the node's \
         container engine";
    // New codes go here, so that the others keep their order.
}

/// The text is not an error code.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown error code {0:?}")]
pub struct UnknownErrorCode(pub String);

impl fmt::Display for ErrorCode {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}
impl Serialize for ErrorCode {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(self.as_str())
    }
}
impl<'de> Deserialize<'de> for ErrorCode {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

/// The value of `ErrorInfo.domain` in every error of JACO.
///
/// This is an identifier in the wire format, not a website. Released clients compare it, so it must not change.
pub const DOMAIN: &str = "jaco.sh";

/// An error as the API returns it: code, message and details. Its text also lists the problems of a refused manifest, with
/// their positions.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize, thiserror::Error)]
#[error("{code}: {}", add_problems(message, diagnostics))]
pub struct ApiError {
    /// The error code.
    pub code: ErrorCode,
    /// One sentence without a period at the end.
    pub message: String,
    /// Further details by name, shown on one line each.
    #[serde(default, skip_serializing_if = "BTreeMap::is_empty")]
    pub details: BTreeMap<String, String>,
    /// All problems of a refused manifest.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub diagnostics: Vec<Diagnostic>,
}

impl ApiError {
    /// Creates an error without details.
    pub fn new(code: ErrorCode, message: impl Into<String>) -> Self {
        Self { code, message: message.into(), details: BTreeMap::new(), diagnostics: Vec::new() }
    }

    /// Adds a detail.
    #[must_use]
    pub fn with(mut self, key: &str, value: impl fmt::Display) -> Self {
        self.details.insert(key.to_owned(), value.to_string());
        self
    }

    /// Returns the suggested action: the detail `hint`, or else that of the code.
    #[must_use]
    pub fn hint(&self) -> Option<&str> {
        self.details
            .get("hint")
            .map(String::as_str)
            .or_else(|| Some(self.code.hint()).filter(|h| !h.is_empty()))
    }
}

/// Returns the message with the errors of a manifest below it. If the message is that of the only error, it is not repeated.
fn add_problems(message: &str, diagnostics: &[Diagnostic]) -> String {
    let errors: Vec<_> = diagnostics.iter().filter(|d| d.severity == Severity::Error).collect();
    match errors.as_slice() {
        [only] if only.message == message => only.to_string(),
        errors => {
            let lines = errors.iter().map(ToString::to_string);
            std::iter::once(message.to_owned()).chain(lines).collect::<Vec<_>>().join("\n")
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_text_of_an_error_has_each_problem_of_the_manifest_once() {
        let problem = |severity, line, message: &str| Diagnostic {
            severity,
            file: "jaco.yaml".to_owned(),
            line,
            column: 5,
            ..Diagnostic::of_cluster(message.to_owned(), None)
        };
        let text = |message: &str, diagnostics| {
            ApiError { diagnostics, ..ApiError::new(ErrorCode::UnknownHost, message) }.to_string()
        };
        let first = problem(Severity::Error, 3, "no node is called a");
        let second = Diagnostic {
            path: "services.web".to_owned(),
            ..problem(Severity::Error, 0, "no node is called b")
        };
        let warning = problem(Severity::Warning, 4, "has no effect");
        let one = text("no node is called a", vec![first.clone(), warning.clone()]);
        assert_eq!(one, "unknown_host: jaco.yaml:3:5: no node is called a");
        let two = text("the manifest has 2 problems", vec![first, warning, second]);
        let expected = "unknown_host: the manifest has 2 problems\n\
                        jaco.yaml:3:5: no node is called a\nservices.web: no node is called b";
        assert_eq!(two, expected);
        assert_eq!(text("no node", Vec::new()), "unknown_host: no node");
    }
}
