//! The domain model: plain values, valid by construction, without I/O, clocks or randomness.
//!
//! The crates of JACO exchange values of these types. Their serde form is used for `-o json|yaml` and for encrypted
//! documents; [`crate::convert`] converts them to and from protobuf.

#[macro_use]
mod named_enum;

mod access;
mod actor;
mod addresses;
mod assignment;
mod audit;
mod backups;
mod bind_allowlist;
mod certificates;
mod challenge;
mod container;
mod cron;
mod deployment;
mod disk_fault;
mod doctor;
mod domain;
mod edge;
mod exec;
mod file;
mod foreign_text;
mod frontend;
mod hazard;
mod ids;
mod images;
mod isolation;
mod lifecycle;
mod log;
mod mesh;
mod monitoring;
mod mount;
mod node;
mod node_network;
mod observation;
mod platform;
mod preview;
mod registry;
mod replica;
mod repos;
mod resource;
mod route;
mod sealed;
mod service;
mod serving;
mod settings;
mod sidecar;
mod start_check;
mod status;
mod subjects;
mod subnet;
mod time;
mod timetable;
mod token;
pub mod units;
mod updates;
mod upgrades;
mod usage;
mod version;
mod virtual_address;
mod volumes;

pub use access::{AccessSettings, InvalidResourceName, ResourceKind, ResourceName};
pub use actor::{Actor, Principal, Role};
pub use addresses::{
    AddressPool, AddressPools, AddressRange, InvalidAddresses, is_public_address, overlap,
};
pub use assignment::{
    AssignedFile, AssignedNetwork, AssignedReplica, AssignedSubnet, Assignment, DependencyStatus,
    HealthyRun, Intent,
};
pub use audit::{AuditClassifier, AuditEvent, AuditKind, AuditRecord, AuditType, UnknownAuditKind};
pub use backups::target::{BackupBucket, BackupTarget, InvalidBackupTarget};
pub use backups::{BackupRecipient, BackupSettings, InvalidRecipient, PassphraseSalt};
pub use bind_allowlist::{BindAllowlist, InvalidBindAllowlist};
pub use certificates::issuance::{
    AcmeOrder, CertificateValidity, ISSUANCE_TIMEOUT, IssuanceAttempt, IssuancePhase,
    IssuanceProgress, RenewalWindow, UnknownIssuancePhase,
};
pub use certificates::{
    CertificatePhase, CertificateSource, CertificateSummary, ServedCertificate, StoredCertificate,
};
pub use challenge::{Challenge, ChallengeKind, TxtRecord};
pub use container::*;
pub use cron::{
    Concurrency, CronSchedule, CronStatus, Run, RunFate, RunHistory, RunState, RunStatus,
};
pub use deployment::{
    Deployment, DeploymentDefinition, DeploymentPhase, NetworkSpec, NetworkSummary, RevisionOrigin,
    Rollout, RolloutPhase, VolumeSpec,
};
#[doc(hidden)]
pub use disk_fault::{DiskFault, DiskFaultKind, NodeDisk};
pub use doctor::{Check, DoctorReport, Finding, FindingOutcome, UnknownCheck, after_repair};
pub use domain::{Domain, InvalidDomain};
#[doc(hidden)]
pub use edge::settings::EdgeSettings;
pub use edge::{DnsRecordsStatus, EdgeStatus, FloatingAddressStatus, TrafficExclusion};
pub use exec::{ExecCommand, PathInfo, PathKind, Signal, TerminalSize};
pub use file::{
    FileContent, FileId, FileKind, FileMount, FileSource, FileSummary, MAX_CONTENT_BYTES,
    MAX_FILE_BYTES, NamedFile,
};
#[doc(hidden)]
pub use foreign_text::is_deceptive;
pub use frontend::{Backend, FrontPort};
pub use hazard::{Hazard, UnknownHazard};
pub use ids::{
    ClusterId, DeploymentName, Digest, FileName, Identity, InvalidName, NetworkName, NodeId,
    NodeName, ReplicaId, RepoName, ServiceName, Slot, VolumeName,
};
pub use images::pruned::{PrunedImage, PrunedNode};
pub use images::{
    ImageName, ImageOrigin, ImageSummary, StoredImage, layers_in_config, parse_engine_digest,
};
pub use isolation::*;
pub use lifecycle::Hook;
pub use log::LogPosition;
pub use mesh::{
    InvalidMeshKey, MeshFacts, MeshKey, MeshKeyRotation, MeshKind, MeshPeerStatus, MeshStatus,
};
pub use monitoring::{
    actions::{OperatorAction, Remedy},
    history::{USAGE_RESOLUTIONS, UsageHistory, UsagePoint, UsageSeries},
    notifications::{
        Notification, NotificationChannel, NotificationFilter, NotificationKind, NotificationTarget,
    },
    problems::{ClusterProblem, Explanation, ProblemKind},
};
#[doc(hidden)]
pub use monitoring::{
    notifications::{DeployNotice, MessageOrigin, QueuedMessage},
    outcomes::RequestOutcomes,
    settings::MonitoringSettings,
};
pub use mount::CONTENT_SCHEME;
pub use mount::{Mount, MountSource, Recursion, Relabel};
pub use node::{Availability, Node, NodeCondition, NodeFacts, NodeStatus};
pub use node_network::{
    NetworkId, NodeNetwork, NodeNetworkConfig, NodeNetworkMember, NodeNetworkReplica,
    NodeNetworkService,
};
pub use observation::{Health, Observation, Reason, ReplicaReport, ReplicaState, Report};
pub use platform::{canonical_architecture, runs_on};
pub use preview::PreviewSpec;
pub use registry::{RegistryLogin, RegistryPath};
pub use replica::{Preparation, Replica, ReplicaEvent, Volume};
#[doc(hidden)]
pub use repos::{BUILDER_LABEL, CommitState, CommitStatus, WEBHOOK_PREFIX, repo_not_found};
pub use repos::{BuildLog, Forge, GitCommit, RepoStatus, StackState, StackStatus};
pub use resource::{PortSummary, VolumeSummary};
pub use route::{
    ForwardAuth, HeaderChanges, HeaderRules, Hidden, LOGIN_URL_PLACEHOLDER, NO_ROUTE_TIMEOUT,
    Password, PasswordScheme, RedirectSpec, RequestRate, RouteProtocol, Stickiness, TlsMode,
    TlsPassthrough,
    cors::CorsPolicy,
    definition::{RouteCheck, RouteDefinition, RouteOptions},
};
pub use sealed::Sealed;
pub use service::{
    BoundPort, DEFAULT_PAGE, DependencyCondition, EndpointMode, FailureAction, MAINTENANCE_PAGE,
    Mode, Placement, Protocol, ProxyProtocol, PublishedPort, RestartCondition, RestartPolicy,
    UpdateConfig, UpdateOrder, definition::ServiceDefinition,
};
pub use updates::{DeploymentUpdates, ImageUpdate, ImageUpdateState, SafetyPoint, UpdatePolicy};
#[doc(hidden)]
pub use updates::{
    builds::{RegistryBuild, read_tag, shorten_digest},
    rules::{UpdateRules, UpdateSettings},
};
// The engine's own types. They are not offered to programs, so that they can change with every release.
#[doc(hidden)]
pub use service::{
    storage::{ServiceStorage, StorageAccess},
    stored::UnreadableSettings,
};
pub use serving::{
    Listener, NodeRoutes, RouteDetail, RouteMatch, ServedDomain, ServedRoute, ServedUpstream,
    StoredRoute, StoredRoutes,
};
pub use settings::{InvalidSetting, Settings};
pub use sidecar::{Borrowed, MainContainerRef, Sharing};
pub use start_check::StartCheck;
pub use status::{
    Change, ClusterStatus, DeploymentState, DeploymentStatus, Difference, MemberStatus, RaftRole,
    ReplicaStatus, RolloutStatus, ServiceStatus,
};
pub use subjects::{DifferenceSubject, ExplanationSubject, ProblemSubject};
pub use subnet::{BlockCount, PoolStatus, Subnet, SubnetKey, bridge_name};
pub use time::{Span, Timestamp};
pub use timetable::{InvalidCron, Timetable, check_expression, check_timezone};
pub use token::{JoinToken, OperatorToken};
pub use upgrades::{NodeUpgrade, UpgradeMode, UpgradeOutcome, UpgradeRecord};
pub use usage::{NodeUsage, Pressure, ReplicaUsage, Stall};
pub(crate) use version::is_short_commit;
pub use version::{NodeVersion, release_numbers};
pub use virtual_address::{VirtualAddress, VirtualAddressKey};
pub use volumes::backup::{
    BackedUpVolume, BackupChange, BackupCoverage, ProtectionGap, SucceedingBackup, VolumeBackup,
    VolumeBackupList, VolumeBackupStatus,
};
pub use volumes::copy_policy::{
    AnonymousPolicies, BackupPolicy, CopyConsistency, CopyHookPoint, CopyPolicy, FailoverPolicy,
};
pub use volumes::drill::{Drill, DrillResult, DrillStage};
pub use volumes::dump::DumpPreset;
pub use volumes::exposure::{
    ClusterExposure, ExpectedLoss, Exposure, ProtectionLimit, ProtectionStep, RecoveryPoint,
    RecoverySource, VolumeExposure,
};
pub use volumes::ids::{CopyId, StorageName, TransferId, VolumeBackupId, VolumeId};
pub use volumes::lineage::{DirectoryIdentity, Lineage, Lineages};
pub use volumes::path::{
    binds_host_directory, directory_of_key, file_volume_name, image_repository, is_in_memory,
    is_system_path, is_time_zone, key_of_directory, match_path_suffix, network_address, path_below,
    unnamed_file_path,
};
pub use volumes::retention::BackupRetention;
pub use volumes::standby::{StandbyStatus, StopCause, WriterStatus};
pub use volumes::transfer::{
    COPIES_VOLUME_PREFIX, CopyRole, DeletionCause, PATH_VOLUME_PREFIX, TransferKind, TransferPhase,
    VolumeCopy, VolumeRef, VolumeTransfer, transferred_volume_name,
};
pub use volumes::{
    AssignedVolumes, FILE_VOLUME_PREFIX, VolumeDetails, VolumeKind, VolumeOrigin, VolumeState,
    VolumeUser, shares_data, volume_location,
};
