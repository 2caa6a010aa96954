#![doc = include_str!("../README.md")]
#![deny(missing_docs)]
#![forbid(unsafe_code)]

mod again;
mod audit;
mod backups;
mod builder;
mod call;
mod certificates;
mod client;
mod cluster;
mod committed;
mod contents;
pub mod context;
mod copy;
mod deploy;
mod deployment;
mod doctor;
mod edge;
mod endpoint;
mod error;
mod exec;
mod files;
mod follow;
mod forward;
mod hint;
mod images;
mod last_deploys;
mod local_file;
mod logs;
mod manifest;
mod monitoring;
mod networks;
mod node;
mod notifications;
mod ports;
mod problems;
mod protection;
mod repos;
mod retry;
mod routes;
mod ssh;
mod status_view;
mod tasks;
#[cfg(feature = "testing")]
pub mod testing;
#[cfg(feature = "tls")]
mod tls;
#[cfg(not(feature = "tls"))]
#[path = "no_tls.rs"]
mod tls;
mod token;
mod top;
mod trust;
mod updates;
mod upgrades;
mod versions;
mod volumes;
mod wait;
mod watch;

pub use audit::AuditQuery;
pub use backups::BackupOptions;
pub use backups::schedule::{BackupScheduleStatus, ScheduledBackup};
pub use builder::{Builder, DEFAULT_SOCKET, Notice};
pub use certificates::{CertChanged, ImportCert};
pub use client::Client;
pub use cluster::{Initialized, Joined};
pub use committed::Committed;
pub use deploy::{Applied, Apply, Changed, Deleted, Fetched, RevisionSummary, RolledBack, Scale};
pub use deployment::DeploymentHandle;
pub use error::{Error, InvalidEndpoint, describe_missed_goal};
pub use exec::{Deaf, Exec, ExecEvent, ExecInput, ExecOutput, ReplicaPlace, ReplicaTarget};
pub use files::{FileSet, SetFile};
pub use forward::Forwarded;
pub use images::{ClusterImages, ImageLayers, ImageTransfer, PushedImage};
pub use jaco_manifest::{ComposeFiles, Diagnostic, Severity};
pub use jaco_model::{
    error::{ApiError, ErrorCode, ErrorSubcode},
    model::{self, CopyId, Hazard, TransferId, VolumeBackupId, VolumeId},
};
pub use local_file::FileError;
// For the command line, which writes other files in the same way.
pub use images::registries::{NewRegistryLogin, RegistryLoginSet};
pub use last_deploys::LastDeploy;
#[doc(hidden)]
pub use local_file::write_private;
pub use logs::{LogBatch, LogGap, LogLine, LogQuery};
pub use manifest::{
    ClonedVolumes, Manifest, ManifestError, ManifestOptions, NameConflict, ResolvedManifest,
    TraefikConfig, TraefikConfigSet,
};
pub use monitoring::UsageQuery;
pub use node::{JoinToken, NodeDetail, NodeLoad, NodeSummary, TaskState};
pub use ports::BoundPort;
pub use problems::{ProblemQuery, ProblemReport};
pub use protection::ProtectOptions;
pub use repos::{ConfiguredRepo, RepoOptions, SyncOptions};
pub use updates::{DataRollback, DataRollbackOptions, StartedUpdate, UpdateOptions, UpdateQuery};
// For the nodes, which read manifests from commits.
#[doc(hidden)]
pub use manifest::file_system;
pub use ssh::{InvalidSshDestination, SshDestination};
pub use status_view::StatusView;
pub use tasks::{CreatedTask, TaskOptions};
pub use token::{IssueToken, IssuedToken};
pub use top::{NodeTop, ReplicaTop, Top};
pub use trust::{InvalidFingerprint, Trust};
pub use upgrades::Release;
pub use volumes::{
    CloneOptions, DeploymentRestoreOptions, DumpOptions, EvacuateOptions, ExportOptions,
    ForgetVolumeOptions, ImportOptions, MoveOptions, PromoteOptions, RemoveVolumeOptions,
    RestoreOptions, StartedTransfer, TransferHandle, UndeleteOptions, VolumeBackupOptions,
    VolumeExport, VolumeHandle,
};
pub use wait::{Goal, NodeGoal, Verdict, Wait, WaitResult};
pub use watch::{EventQuery, StatusBatch, StatusQuery};
