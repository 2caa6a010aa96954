//! Defines the commands that can enter the log.
//!
//! [`Command`] is the closed set of changes, with one file per entity for their pure `apply` and their encoding.
//! An [`Envelope`] adds the actor and the time: `apply` must not read a clock or use randomness.

mod address;
mod audit;
mod certificates;
mod cluster;
mod codec;
mod content;
mod cron;
mod delete;
mod deployment;
mod edge;
mod file;
mod generation;
mod join;
mod key;
mod modes;
mod monitoring;
mod node;
mod placing;
mod reconcile;
mod rejection;
mod report;
mod repos;
mod restart;
mod rollback;
mod rollout;
mod scale;
mod settings;
mod sidecar;
mod stop;
mod subnet;
mod tasks;
mod token;
mod traefik;
mod updates;
mod volumes;

use jaco_model::{
    convert::InvalidMessage,
    error::{ApiError, ErrorCode},
    model::{Actor, NodeId, ReplicaId, Report, StorageName, Timestamp},
    pb,
};

pub use audit::RecordAudit;
pub use certificates::{
    AdvanceIssuance, DeleteCertificate, ImportCertificate, KeepAccount, PublishChallenge,
    RetryIssuance, WithdrawChallenge,
};
pub use cluster::InitCluster;
pub use codec::{DecodeError, decode, decode_outcome, encode, encode_outcome};
pub(crate) use cron::MAX_SCHEDULE_LEAD;
pub use cron::StartScheduledRun;
pub use delete::DeleteDeployment;
pub use delete::{has_left_volumes, has_other_user, keep_volumes};
pub use deployment::ApplyDeployment;
pub use edge::UpdateEdge;
pub use file::{DeleteFile, SetFile};
pub(crate) use generation::binds_added_volumes;
pub(crate) use join::add_member;
pub use join::{AdmitNode, IssueJoinToken};
pub use key::{ReserveKey, RotateKey};
pub use modes::UpdateMode;
pub use monitoring::{ProblemChange, UpdateMonitoring};
pub use node::{LabelNode, RemoveNode, SetAvailability, UpdateNode};
pub use reconcile::{Action, Reconcile, RolloutEnd};
pub use repos::{CommitSource, RepoChange, SyncStep, UpdateRepo};
pub use restart::RestartDeployment;
pub use rollback::RollbackDeployment;
pub use scale::ScaleDeployment;
pub use settings::SetSetting;
pub use stop::SetStopped;
pub use subnet::ReleaseSubnets;
pub(crate) use tasks::stop_tasks;
pub use tasks::{CreateTask, StopTask};
pub use token::{IssueToken, RevokeToken};
pub use traefik::SetTraefikConfig;
pub(crate) use updates::interrupt_safety_points;
pub use updates::{
    ImageChange, UpdateImages, UpdatedService,
    safety_point::{SafetyRequest, SafetyStep},
};
pub use volumes::NoteVolumes;
pub use volumes::backup_changes::RecordBackupChange;
pub use volumes::bind_to_volumes;
pub use volumes::earlier_versions::EarlierVersion;
pub(crate) use volumes::findings::require_checks;
pub use volumes::findings::{ExamineVolumes, ReportStore, VolumeFinding};
pub use volumes::former_backups::RecordFormerBackups;
pub use volumes::records::STORAGE_CHANGED;
pub use volumes::records::{AdoptVolumes, ApplyWithVolumes, ForgetVolume, RecordVolumes};
pub use volumes::removal::VolumeRemoval;
pub use volumes::transfers::{
    AdvanceTransfer, StartTransfer, TransferEvent,
    copies::{RemoveCopy, role_of_replaced},
    standby::{ReportStandby, StandbyReport},
};
pub use volumes::trash::{PurgeVolumes, RecordTrash};

use crate::state::{State, Transaction, VolumeRecord, row::Row};
use rejection::Rejection;
use report::ApplyReport as _;

/// A command with its actor and time.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Envelope {
    /// The time of the proposal, by the proposer's clock.
    pub at: Timestamp,
    /// The actor who caused it.
    pub actor: Actor,
    /// ID that the client chose. A command with a known ID gets the first outcome and changes
    /// nothing.
    pub request_id: Option<String>,
    /// The change.
    pub command: Command,
}

/// Defines [`Command`] from a list of its variants. Each has the name of its message in `log.proto`, and a type with a method
/// `apply` and an encoding ([`Row`]).
macro_rules! commands {
    ($($(#[$doc:meta])+ $variant:ident($command:ty),)+) => {
        /// A change of the replicated state.
        #[derive(Debug, Clone, PartialEq, Eq)]
        pub enum Command {
            $($(#[$doc])+ $variant($command),)+
        }

        impl Command {
            fn dispatch(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
                match self {
                    $(Self::$variant(command) => command.apply(tx),)+
                }
            }
        }

        impl Row for Command {
            type Message = pb::log_entry::Command;
            fn write(&self) -> Self::Message {
                match self {
                    $(Self::$variant(command) => Self::Message::$variant(command.write()),)+
                }
            }
            fn read(message: Self::Message) -> Result<Self, InvalidMessage> {
                match message {
                    $(Self::Message::$variant(m) => Row::read(m).map(Self::$variant),)+
                }
            }
        }
    };
}

commands! {
    /// Initialises the cluster. This is the first entry of its log.
    InitCluster(Box<InitCluster>),
    /// Updates the condition of a node and the facts that it reports.
    UpdateNode(UpdateNode),
    /// Adds a join token.
    IssueJoinToken(IssueJoinToken),
    /// Admits a node as a member.
    AdmitNode(Box<AdmitNode>),
    /// Changes the availability of a node.
    SetAvailability(SetAvailability),
    /// Sets and removes labels of a node.
    LabelNode(LabelNode),
    /// Removes a node from the cluster.
    RemoveNode(RemoveNode),
    /// Encrypts new values with another data key.
    RotateKey(RotateKey),
    /// Reserves the number of the next data key.
    ReserveKey(ReserveKey),
    /// Adds an operator token.
    IssueToken(IssueToken),
    /// Revokes an operator token.
    RevokeToken(RevokeToken),
    /// Changes one cluster setting.
    SetSetting(SetSetting),
    /// Sets the content of a secret or config of the cluster.
    SetFile(SetFile),
    /// Deletes a secret or config of the cluster.
    DeleteFile(DeleteFile),
    /// Applies new content without facts about volumes, as clusters before 0.1.2 have logged it.
    ApplyDeployment(Box<ApplyDeployment>),
    /// Restores the content of an earlier revision.
    RollbackDeployment(RollbackDeployment),
    /// Deletes a deployment.
    DeleteDeployment(DeleteDeployment),
    /// Changes the replica counts of services.
    ScaleDeployment(ScaleDeployment),
    /// Recreates the containers of the current revision.
    RestartDeployment(RestartDeployment),
    /// Stops or starts a deployment.
    HoldDeployment(SetStopped),
    /// Carries out the decisions of the scheduler for one deployment.
    Reconcile(Reconcile),
    /// Stores what a node observed of its replicas.
    Report(Report),
    /// Adds an event to the audit log and changes nothing else.
    RecordAudit(RecordAudit),
    /// Releases blocks of addresses, so that they can be assigned again.
    ReleaseSubnets(ReleaseSubnets),
    /// Decides a scheduled run that is due.
    Tick(StartScheduledRun),
    /// Stores the next step of a domain's certificate issuance.
    AdvanceIssuance(Box<AdvanceIssuance>),
    /// Publishes a challenge that every node answers.
    PublishChallenge(PublishChallenge),
    /// Withdraws a challenge.
    WithdrawChallenge(WithdrawChallenge),
    /// Stores or deletes the credentials of an account at a CA.
    KeepAccount(KeepAccount),
    /// Stores an imported certificate.
    ImportCertificate(Box<ImportCertificate>),
    /// Deletes an imported certificate.
    DeleteCertificate(DeleteCertificate),
    /// Requests the next attempt at a certificate now.
    HurryIssuance(RetryIssuance),
    /// Records the anonymous volumes of replicas, or removes a volume.
    NoteVolumes(NoteVolumes),
    /// Applies new content to a deployment, and records the volumes that were found for it.
    ApplyWithVolumes(Box<ApplyWithVolumes>),
    /// Records what a node has found out about its volumes.
    RecordVolumes(RecordVolumes),
    /// Records that volumes are on a node.
    AdoptVolumes(AdoptVolumes),
    /// Removes the row of a volume and leaves its data alone.
    ForgetVolume(ForgetVolume),
    /// Creates a one-off task.
    CreateTask(Box<CreateTask>),
    /// Stops and removes a one-off task.
    StopTask(StopTask),
    /// Queues a transfer of volumes.
    StartTransfer(Box<StartTransfer>),
    /// Takes a transfer to its next phase.
    AdvanceTransfer(AdvanceTransfer),
    /// Deletes a copy of volumes.
    RemoveCopy(RemoveCopy),
    /// Changes the notifications or the filling disks.
    UpdateMonitoring(Box<UpdateMonitoring>),
    /// Changes the maintenance or the lifetime of a deployment.
    UpdateMode(Box<UpdateMode>),
    /// Records what a node has found on the disks of its volumes.
    ExamineVolumes(ExamineVolumes),
    /// Records what a node has done and found in the directory of its copies.
    ReportStore(ReportStore),
    /// Records that a node has moved deleted volumes into its trash.
    RecordTrash(RecordTrash),
    /// Deletes the trash of volumes, and lets those that are being deleted skip it.
    PurgeVolumes(PurgeVolumes),
    /// Records that an operator has kept, released or deleted a backup.
    RecordBackupChange(RecordBackupChange),
    /// Changes the standby status of a standing copy.
    ReportStandby(ReportStandby),
    /// Replaces the setting `traefik_config`.
    SetTraefikConfig(SetTraefikConfig),
    /// Changes the floating address, the DNS records or the witnesses.
    UpdateEdge(Box<UpdateEdge>),
    /// Changes a Git repository, or records the progress of its commits.
    UpdateRepo(Box<UpdateRepo>),
    /// Records a check of images, starts an update, or restores a safety point.
    UpdateImages(Box<UpdateImages>),
    /// Tells a restored cluster of the backups that the original one has taken.
    RecordFormerBackups(RecordFormerBackups),
}

/// The result of applying a command.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Outcome {
    /// It was applied, or there was nothing to change.
    Done,
    /// The revision of the deployment that is in force now.
    Revision {
        /// Its number.
        number: u64,
        /// False if nothing had to change.
        changed: bool,
    },
    /// The two revisions of a rollback.
    RolledBack {
        /// The revision whose content was restored.
        restored: u64,
        /// The new revision with that content.
        number: u64,
    },
    /// The volumes of a deleted deployment, by engine name.
    Deleted {
        /// Volumes that are kept, or removed if that was requested.
        volumes: Vec<StorageName>,
    },
    /// A node has become a member.
    Admitted {
        /// Its number.
        node: NodeId,
    },
    /// The number of the next data key is reserved.
    KeyReserved {
        /// Its number.
        key_id: u32,
    },
    /// Refused: the state is unchanged.
    Rejected(ApiError),
    /// A one-off task was created.
    TaskCreated {
        /// Its replica.
        replica: ReplicaId,
        /// Its node.
        node: NodeId,
    },
}

impl State {
    /// Applies a log entry. Returns the new state and the outcome, which depend only on the
    /// arguments.
    ///
    /// A refused command changes nothing but the index. If it is refused because it would break a
    /// guarantee to users, it is also recorded in the audit log.
    #[must_use]
    pub fn apply(&self, index: u64, envelope: &Envelope) -> (State, Outcome) {
        if let Some(first) = envelope.request_id.as_deref().and_then(|id| self.remembered(id)) {
            return (self.at_index(index), first.clone());
        }
        self.transact(index, envelope.at, &envelope.actor, |tx| {
            let outcome = envelope.command.apply(tx)?;
            if let Some(id) = &envelope.request_id {
                tx.remember(id, &outcome);
            }
            Ok(outcome)
        })
    }

    /// Returns the state and the outcome that an apply would have as the next entry of the log.
    #[must_use]
    pub fn rehearse(&self, apply: &ApplyDeployment, at: Timestamp) -> (State, Outcome) {
        self.transact(self.index() + 1, at, &Actor::system(None), |tx| {
            refuse_without_cluster(tx.view())?;
            apply.apply(tx)
        })
    }

    /// Returns the state with further or changed rows of volumes, as an apply would leave them.
    #[must_use]
    pub fn rehearse_records(&self, records: &[VolumeRecord], at: Timestamp) -> State {
        if records.is_empty() {
            return self.clone();
        }

        let actor = Actor::system(None);
        let mut tx = Transaction::begin(self, self.index() + 1, at, &actor);
        for record in records {
            tx.put_volume_record(record.clone());
        }
        tx.commit()
    }

    /// Commits a change, or only the audit event of its rejection.
    fn transact(
        &self,
        index: u64,
        at: Timestamp,
        actor: &Actor,
        change: impl FnOnce(&mut Transaction<'_>) -> Result<Outcome, Rejection>,
    ) -> (State, Outcome) {
        let begin = || Transaction::begin(self, index, at, actor);
        let mut tx = begin();
        match change(&mut tx) {
            Ok(outcome) => (tx.commit(), outcome),
            Err(Rejection { error, audit }) => {
                let mut tx = begin();
                if let Some((kind, payload)) = audit {
                    tx.audit(kind, payload);
                }
                (tx.commit(), Outcome::Rejected(error))
            }
        }
    }
}

impl Command {
    fn apply(&self, tx: &mut Transaction<'_>) -> Result<Outcome, Rejection> {
        if !matches!(self, Self::InitCluster(_)) {
            refuse_without_cluster(tx.view())?;
        }
        self.dispatch(tx)
    }
}

fn refuse_without_cluster(state: &State) -> Result<(), Rejection> {
    if state.cluster().is_some() {
        return Ok(());
    }
    Err(Rejection::new(ErrorCode::ClusterUninitialized, "this node does not belong to a cluster"))
}

#[cfg(test)]
mod tests;
