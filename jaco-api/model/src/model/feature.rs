//! The table of features by the release that introduced them.
//!
//! A cluster uses a feature only when all of its members support it: an older member would compute another state from the
//! same log, or could not read the log at all.

use super::release_numbers;

/// Defines the features, grouped by their first release.
macro_rules! features {
    ($($release:expr => { $($(#[$documentation:meta])* $name:ident,)* })*) => {
        /// A behaviour or a stored format that the first release of JACO did not have.
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        #[non_exhaustive]
        pub enum Feature {
            $($($(#[$documentation])* $name,)*)*
        }

        impl Feature {
            /// Returns the numbers of the first release that supports the feature.
            #[must_use]
            pub const fn first_release(self) -> (u64, u64, u64) {
                match self {
                    $($(Self::$name)|* => $release,)*
                }
            }
        }
    };
}

features! {
    (0, 1, 1) => {
        /// A volume that an update adds belongs to the node of the first replica that gets it.
        AddedVolumes,
        /// Nodes record the anonymous volumes of their replicas.
        AnonymousVolumes,
        /// Nodes record the listeners that they cannot open.
        ClosedListeners,
        /// Revisions are kept by the versions of their content, so that scaling pushes none out.
        ContentHistory,
        /// The removal of a replica stores its reason.
        EvictionReasons,
        /// The state keeps failed containers that are gone.
        FailedReplicas,
        /// Nodes fetch an image again after the state has forgotten the result.
        ImageRefetch,
        /// Nodes report which images they have, so that tags can be resolved.
        ImageTags,
        /// Nodes pull images with the registry credentials of the cluster.
        RegistryLogins,
        /// A revision that was rolled back is never a rollback target, a completed rollback forgets its failures, and a
        /// stopped deployment starts no rollout.
        RollbackTargets,
        /// The cluster has settings for backups.
        ScheduledBackups,
        /// Deployments share networks, and manifests bring files.
        SharedNetworksAndFiles,
        /// A daemon takes over the sockets of its predecessor.
        StoredSockets,
        /// Certificates that no route needs are kept.
        UnusedCertificates,
        /// Single volumes and the volumes of deleted deployments can be removed.
        VolumeRemoval,
    }
    (0, 1, 2) => {
        /// The cluster has settings for access to resources, and records the owners of shared resources.
        AccessRules,
        /// An automatic rollback leaves services that write data at their new version.
        DataPreservingRollbacks,
        /// Deployments can be previews, or in maintenance.
        DeploymentModes,
        /// Routes have extras and hashed passwords, ports can be bound to one address, and networks can join private ones.
        ExtendedIngress,
        /// A deployment that is created in a restored cluster counts its revisions from 1.
        FreshRevisions,
        /// Nodes keep their usage and the logs of removed containers, and the cluster sends notifications.
        Monitoring,
        /// The state has one-off tasks, and the services of inactive profiles.
        OneOffTasks,
        /// An apply pins the images that only the nodes have.
        PinnedBuilds,
        /// Revisions have the options of drivers and the values of headers only in sealed form.
        SealedOptions,
        /// Volumes have a name, an origin and a confirmed place in the state, and nodes report which volumes they have.
        VolumeIdentity,
        /// Volumes can be moved, copied, exported, imported, backed up and failed over.
        VolumeTransfers,
        /// Rollouts include added services, watch the first new replica, and wait for running jobs.
        WatchedRollouts,
    }
    (0, 1, 3) => {
        /// A released virtual address is not assigned again while clients may have cached it.
        AddressReuseDelay,
        /// The schedule of a volume's backups can have a time zone.
        BackupTimeZones,
        /// A completed replica counts towards the minimum that a rollout must keep.
        CompletedReplicas,
        /// The time of a copy does not depend on how long its report takes to reach the log.
        CopyDates,
        /// Nodes report the ports on which their daemons listen.
        DaemonPorts,
        /// Data has a lineage, is deleted only on a tombstone, and keeps its protection in a row of its own.
        DataLineage,
        /// The cluster has a setting that assigns domains to deployments.
        DomainOwners,
        /// The cluster has a setting for the downloads from buckets.
        DownloadBudget,
        /// The cluster can have a floating address, DNS records that follow its nodes, and witnesses.
        Edge,
        /// The cluster can deploy from Git repositories.
        Repos,
        /// The cluster checks and updates images, and takes safety points.
        Updates,
        /// The state records where backups are and which data they cover, and nodes test new targets.
        Exposure,
        /// Restores load dumps and combine several backups, and the leader runs drills.
        ApplicationRecovery,
        /// Standing copies do not queue behind other transfers.
        IndependentCopies,
        /// A rollout waits for the jobs that use a service, and an apply retries a missing image.
        JobDependencies,
        /// The state records problems, silences and filters of targets, and dates maintenance modes.
        ProblemRecords,
        /// Routes can have literal paths, TLS to their service, CORS rules and a login URL, and can
        /// forward passwords.
        ProxyOptions,
        /// Routes can have checks, and services can opt out of the watch over their requests.
        RequestChecks,
        /// Nodes report when the writers of a standing copy stop, and how late they fence them.
        StandbyStatus,
        /// The cluster has the setting `traefik_config`, and revisions record which one they used.
        TraefikConfig,
        /// Anonymous volumes have rules of their own, and volumes can be disposable.
        WholeApplicationFailover,
        /// Each call between nodes about the data of volumes has a method of its own.
        TypedVolumeCalls,
    }
}

impl Feature {
    /// Returns whether a version, such as `0.1.1+ab12cd34ef56`, supports the feature. An invalid version supports none.
    #[must_use]
    pub fn is_supported_by(self, version: &str) -> bool {
        release_numbers(version).is_some_and(|release| release >= self.first_release())
    }
}
