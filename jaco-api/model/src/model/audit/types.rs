//! The types of audit events.

use std::{fmt, str::FromStr};

use serde::{Deserialize, Serialize};

use crate::model::TransferKind;

/// Defines [`AuditKind`] from the broad types, and [`AuditType`] from all of them.
macro_rules! audit_types {
    (
        broad { $($(#[$broad_doc:meta])* $broad:ident = $broad_name:literal,)* }
        narrow { $($(#[$narrow_doc:meta])* $narrow:ident = $narrow_name:literal,)* }
    ) => {
        /// The broad type of an audit event. The text form is stable.
        ///
        /// This list does not grow, so one kind may cover several operations. [`AuditType`] tells
        /// them apart.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum AuditKind {
            $($(#[$broad_doc])* $broad,)*
        }

        impl AuditKind {
            /// All kinds.
            pub const ALL: &[Self] = &[$(Self::$broad,)*];

            /// Returns the stable `snake_case` name.
            #[must_use]
            pub const fn as_str(self) -> &'static str {
                match self {
                    $(Self::$broad => $broad_name,)*
                }
            }
        }

        /// The type of an audit event. The text form is stable, and later releases add types.
        #[derive(Debug, Clone, PartialEq, Eq, Hash)]
        #[non_exhaustive]
        pub enum AuditType {
            $($(#[$broad_doc])* $broad,)*
            $($(#[$narrow_doc])* $narrow,)*
            /// A type of a later release.
            #[non_exhaustive]
            Unknown {
                /// Its name.
                name: String,
            },
        }

        impl AuditType {
            /// All types that this release knows.
            pub const ALL: &[Self] = &[$(Self::$broad,)* $(Self::$narrow,)*];

            /// Returns the stable `snake_case` name.
            #[must_use]
            pub fn as_str(&self) -> &str {
                match self {
                    $(Self::$broad => $broad_name,)*
                    $(Self::$narrow => $narrow_name,)*
                    Self::Unknown { name } => name,
                }
            }
        }

        impl From<AuditKind> for AuditType {
            fn from(kind: AuditKind) -> Self {
                match kind {
                    $(AuditKind::$broad => Self::$broad,)*
                }
            }
        }
    };
}

audit_types! {
    // Earlier releases can read only these, so this list must not change.
    broad {
        /// The cluster was created.
        ClusterInit = "cluster_init",
        /// A node became a member.
        NodeJoin = "node_join",
        /// A node stopped being a member.
        NodeRemove = "node_remove",
        /// The lease of a node expired.
        NodeDown = "node_down",
        /// A node that was down is up again.
        NodeUp = "node_up",
        /// A node is being drained.
        NodeDrain = "node_drain",
        /// A node became leader.
        LeaderElected = "leader_elected",
        /// A deployment was applied.
        Apply = "apply",
        /// A deployment was rolled back.
        Rollback = "rollback",
        /// A deployment was deleted.
        Delete = "delete",
        /// A service was scaled.
        Scale = "scale",
        /// A service was restarted.
        Restart = "restart",
        /// A command ran in a container.
        Exec = "exec",
        /// A deployment was stopped.
        Stop = "stop",
        /// A stopped deployment was started.
        Start = "start",
        /// An operator token was issued.
        TokenIssue = "token_issue",
        /// An operator token was revoked.
        TokenRevoke = "token_revoke",
        /// A registry credential was set.
        RegistryCredentialUpsert = "registry_credential_upsert",
        /// A registry credential was removed.
        RegistryCredentialRemove = "registry_credential_remove",
        /// A named secret or config was set.
        SecretUpsert = "secret_upsert",
        /// A named secret or config was removed.
        SecretRemove = "secret_remove",
        /// A certificate was issued.
        CertificateIssued = "certificate_issued",
        /// A certificate was renewed.
        CertificateRenewed = "certificate_renewed",
        /// A certificate could not be issued.
        CertificateFailed = "certificate_failed",
        /// An own certificate was imported.
        CertificateImported = "certificate_imported",
        /// A certificate was removed.
        CertificateRemoved = "certificate_removed",
        /// Firewall drift was repaired.
        IsolationRulesetReconciled = "isolation_ruleset_reconciled",
        /// A node cannot isolate containers.
        IsolationUnavailable = "isolation_unavailable",
        /// A workload that equals host access was admitted.
        PrivilegedWorkloadAdmitted = "privileged_workload_admitted",
        /// A rollout finished.
        RolloutCompleted = "rollout_completed",
        /// A rollout failed.
        RolloutFailed = "rollout_failed",
        /// A rollout step was refused because too few replicas would have kept running.
        RolloutInvariantHold = "rollout_invariant_hold",
        /// The rebalancer moved a replica.
        RebalanceMoved = "rebalance_moved",
        /// The rebalancer decided against a move.
        RebalanceSkipped = "rebalance_skipped",
        /// A subnet was allocated.
        SubnetAllocated = "subnet_allocated",
        /// A subnet was released.
        SubnetReleased = "subnet_released",
        /// Most blocks of addresses are in use.
        SubnetPoolLow = "subnet_pool_low",
        /// A backup was taken.
        BackupTaken = "backup_taken",
        /// The cluster was restored from a backup.
        RestoreCompleted = "restore_completed",
        /// A node was upgraded.
        UpgradeSucceeded = "upgrade_succeeded",
        /// A node could not be upgraded.
        UpgradeFailed = "upgrade_failed",
        /// A cluster setting was changed.
        SettingsChanged = "settings_changed",
        /// A key was rotated.
        KeyRotated = "key_rotated",
        /// The mesh key of a node changed.
        MeshKeyRotated = "mesh_key_rotated",
    }
    // Each of these also has a row in `stored.rs` and in `docs/audit.md`.
    narrow {
        /// A node stopped taking new replicas.
        NodeCordon = "node_cordon",
        /// A node takes new replicas again.
        NodeUncordon = "node_uncordon",
        /// The removal of a node began.
        NodeLeave = "node_leave",
        /// The labels of a node were changed.
        NodeLabel = "node_label",
        /// A deployment was put into maintenance mode.
        MaintenanceOn = "maintenance_on",
        /// A deployment was taken out of maintenance mode.
        MaintenanceOff = "maintenance_off",
        /// The messages of a problem were turned off for a time, or on again.
        ProblemSilence = "problem_silence",
        /// The floating address was assigned to a node.
        FloatingAddressMove = "floating_address_move",
        /// The DNS records that follow the nodes were changed.
        DnsRecordsChange = "dns_records_change",
        /// A Git repository was added or changed.
        RepoSet = "repo_set",
        /// A Git repository was removed.
        RepoRemove = "repo_remove",
        /// An operator accepted the hazards of a commit, or forced it to be applied.
        CommitApprove = "commit_approve",
        /// An update gave services newer images.
        ImageUpdate = "image_update",
        /// A safety point was taken.
        SafetyPoint = "safety_point",
        /// A one-off task was started.
        TaskStart = "task_start",
        /// A one-off task was stopped.
        TaskStop = "task_stop",
        /// Files were copied into a container.
        FileUpload = "file_upload",
        /// Files were copied out of a container.
        FileDownload = "file_download",
        /// An image was sent to the cluster.
        ImagePush = "image_push",
        /// A volume was moved to another node.
        VolumeMove = "volume_move",
        /// A volume was filled from another volume or a copy, or was the source.
        VolumeClone = "volume_clone",
        /// A copy of a volume was made for a download.
        VolumeExport = "volume_export",
        /// A volume was filled from an archive.
        VolumeImport = "volume_import",
        /// A volume was backed up.
        VolumeBackup = "volume_backup",
        /// A volume was backed up with its dump command.
        VolumeDump = "volume_dump",
        /// A volume was restored from a backup.
        VolumeRestore = "volume_restore",
        /// The cluster switched to a standing copy by itself.
        VolumeFailover = "volume_failover",
        /// An operator switched to a standing copy.
        VolumePromote = "volume_promote",
        /// An existing volume was adopted.
        VolumeAdopt = "volume_adopt",
        /// A volume was forgotten.
        VolumeForget = "volume_forget",
        /// The contents or a dump of a volume were downloaded.
        VolumeDownload = "volume_download",
        /// A copy of a volume was deleted.
        VolumeCopyRemove = "volume_copy_remove",
        /// A node has found a copy of a volume that the cluster did not know.
        VolumeCopyFound = "volume_copy_found",
        /// A backup of a volume was marked to be kept for good.
        VolumeBackupKeep = "volume_backup_keep",
        /// A kept backup of a volume was left to the retention rules again.
        VolumeBackupRelease = "volume_backup_release",
        /// An operator has deleted a backup of a volume.
        VolumeBackupRemove = "volume_backup_remove",
        /// A deleted volume has skipped the trash, or was deleted from it.
        VolumePurge = "volume_purge",
        /// A volume was deleted.
        VolumeRemove = "volume_remove",
        /// An operator token was replaced.
        TokenRotate = "token_rotate",
        /// A join token was issued.
        JoinTokenIssue = "join_token_issue",
        /// A config was set.
        ConfigUpsert = "config_upsert",
        /// A config was removed.
        ConfigRemove = "config_remove",
        /// A notification target was added or replaced.
        NotificationTargetAdd = "notification_target_add",
        /// A notification target was removed.
        NotificationTargetRemove = "notification_target_remove",
        /// An upgrade was made final, so the node can no longer roll back.
        UpgradeFinished = "upgrade_finished",
    }
}

/// The name of an audit type that does not exist.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("unknown audit type {0:?}")]
pub struct UnknownAuditKind(pub String);

impl AuditType {
    /// Reads a name that a node has sent. The node may run a later release.
    pub(crate) fn from_reported_name(name: &str) -> Self {
        name.parse().unwrap_or_else(|UnknownAuditKind(name)| Self::Unknown { name })
    }

    /// Returns the type with which a transfer is recorded, or `None` if it is not audited.
    #[doc(hidden)]
    #[must_use]
    pub fn of_transfer(kind: TransferKind) -> Option<Self> {
        match kind {
            TransferKind::Move => Some(Self::VolumeMove),
            TransferKind::Export => Some(Self::VolumeExport),
            TransferKind::Clone => Some(Self::VolumeClone),
            TransferKind::Import => Some(Self::VolumeImport),
            TransferKind::Backup => Some(Self::VolumeBackup),
            TransferKind::Dump => Some(Self::VolumeDump),
            TransferKind::Restore => Some(Self::VolumeRestore),
            TransferKind::Failover => Some(Self::VolumeFailover),
            // The updates of standing copies would flood the log.
            TransferKind::Copy => None,
            // A safety point is audited as a whole.
            TransferKind::SafetyPoint => None,
        }
    }
}

impl FromStr for AuditType {
    type Err = UnknownAuditKind;

    /// Parses the name of a type that this release knows.
    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let known = Self::ALL.iter().find(|known| known.as_str() == name);
        known.cloned().ok_or_else(|| UnknownAuditKind(name.to_owned()))
    }
}

impl fmt::Display for AuditType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for AuditType {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for AuditType {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        let name = String::deserialize(d)?;
        Ok(Self::from_reported_name(&name))
    }
}

impl FromStr for AuditKind {
    type Err = UnknownAuditKind;

    fn from_str(name: &str) -> Result<Self, Self::Err> {
        let known = Self::ALL.iter().find(|known| known.as_str() == name);
        known.copied().ok_or_else(|| UnknownAuditKind(name.to_owned()))
    }
}

impl fmt::Display for AuditKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

impl Serialize for AuditKind {
    fn serialize<S: serde::Serializer>(&self, s: S) -> Result<S::Ok, S::Error> {
        s.serialize_str(self.as_str())
    }
}

impl<'de> Deserialize<'de> for AuditKind {
    fn deserialize<D: serde::Deserializer<'de>>(d: D) -> Result<Self, D::Error> {
        String::deserialize(d)?.parse().map_err(serde::de::Error::custom)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_kind_round_trips() {
        for kind in AuditKind::ALL {
            assert_eq!(kind.as_str().parse::<AuditKind>().unwrap(), *kind);
        }
    }

    #[test]
    fn every_type_round_trips() {
        for known in AuditType::ALL {
            assert_eq!(known.as_str().parse::<AuditType>().unwrap(), *known);
        }
    }

    #[test]
    fn a_later_type_keeps_its_name_in_json_but_cannot_be_typed() {
        let later: AuditType = serde_json::from_str(r#""volume_shrink""#).unwrap();

        assert_eq!(serde_json::to_string(&later).unwrap(), r#""volume_shrink""#);
        assert!("volume_shrink".parse::<AuditType>().is_err());
    }
}
