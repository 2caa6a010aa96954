//! The comparison that every new revision passes: who writes which data before it, and who after?
//!
//! In: the manifest of the revision, its cause, the state, and the facts from the nodes. Out: a
//! [`Review`], without which the cluster accepts no revision. Pure.

mod anonymous;
mod earlier_data;
mod global;
mod images;
mod project;
mod protection;
mod sharing;
mod sidecars;
mod successors;
mod tables;

use jaco_manifest::Diagnostic;
use jaco_model::model::{
    DeploymentDefinition, DeploymentName, Hazard, NodeId, Principal, StorageName,
};
use jaco_state::{
    seal::Keyring,
    state::{State, StorageCondition, VolumeRecord, is_host_path},
};

pub(in crate::admission) use self::protection::find_policy;
use super::{
    FoundVolume, NodeInventory, StorageFacts,
    access::{DataAccess, list_accesses},
    locate::describe_volume,
};
use crate::admission::open_definition;

/// The reason for a new revision.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum RevisionCause {
    /// An apply, by hand or from a commit.
    Apply,
    /// New builds of the same tags. A forced update accepts those that were rejected.
    Update { is_forced: bool },
    /// A return to an earlier revision, which leaves the data as it is.
    Rollback,
    /// A return to an earlier revision together with its data.
    DataRollback,
    /// Other replica counts.
    Scale,
    /// No revision, but a task that runs beside the active one.
    Task,
}

/// A revision that is to replace the active one.
#[derive(Clone, Copy)]
pub(crate) struct ProposedRevision<'a> {
    pub(crate) document: &'a DeploymentDefinition,
    pub(crate) cause: RevisionCause,
    /// The caller; absent for the cluster's schedule.
    pub(crate) who: Option<&'a Principal>,
    pub(crate) facts: &'a StorageFacts,
    /// The rows of the volumes that the nodes have found for it.
    pub(crate) found: &'a [VolumeRecord],
}

/// The findings of a comparison: hazards and warnings. Only [`ProposedRevision::compare`] creates it.
#[derive(Debug, Clone)]
#[must_use]
pub(crate) struct Review(Vec<Diagnostic>);

impl Review {
    pub(crate) fn findings(&self) -> &[Diagnostic] {
        &self.0
    }
}

impl ProposedRevision<'_> {
    /// Finds what the revision would do to data.
    pub(crate) fn compare(self, state: &State, keyring: &Keyring) -> Review {
        let Self { document, cause, who, facts, found } = self;
        let deployment = &document.deployment;
        // An old document that cannot be read must not prevent a new one.
        let active = state.active_revision(deployment);
        let active =
            active.and_then(|stored| open_definition(state, keyring, deployment, stored).ok());
        let comparison = Comparison {
            state,
            keyring,
            deployment,
            active: active.as_ref(),
            next: document,
            before: active.as_ref().map(list_accesses).unwrap_or_default(),
            after: list_accesses(document),
            cause,
            who,
            facts,
            found,
        };
        comparison.review()
    }
}

/// The result of one rule.
enum Finding {
    /// Data would be harmed, so the caller must agree.
    Harm(Hazard, String, String),
    /// This is often intended. An operator gets a warning, and a commit or a schedule waits.
    Doubt(Hazard, String, String),
    /// Nothing changes for the worse.
    Note(String, String),
}

impl Finding {
    fn new(is_harmful: bool, hazard: Hazard, message: String, hint: impl Into<String>) -> Self {
        let kind = if is_harmful { Self::Harm } else { Self::Doubt };
        kind(hazard, message, hint.into())
    }
}

/// Names storage in a sentence about `first`. A path keeps its id when it gets other storage, so
/// both may have the same.
fn tell_apart(first: &str, id: &str, name: &StorageName) -> String {
    if id != first {
        id.to_owned()
    } else if is_host_path(name) {
        format!("the directory {name}")
    } else {
        format!("the volume {name}")
    }
}

struct Comparison<'a> {
    state: &'a State,
    keyring: &'a Keyring,
    deployment: &'a DeploymentName,
    active: Option<&'a DeploymentDefinition>,
    next: &'a DeploymentDefinition,
    /// The accesses of the active and of the next manifest.
    before: Vec<DataAccess<'a>>,
    after: Vec<DataAccess<'a>>,
    cause: RevisionCause,
    who: Option<&'a Principal>,
    facts: &'a StorageFacts,
    found: &'a [VolumeRecord],
}

impl<'a> Comparison<'a> {
    fn review(&self) -> Review {
        let mut findings = self.find_shared_data();
        if !matches!(self.cause, RevisionCause::Task | RevisionCause::DataRollback) {
            // It goes without saying that another project leaves the data of this one behind.
            match self.find_replaced_project() {
                Some(replaced) => findings.push(replaced),
                None => {
                    findings.extend(self.find_detached_data());
                    findings.extend(self.find_left_anonymous_volumes());
                }
            }
            findings.extend(self.find_passed_over_data());
            findings.extend(self.find_spread_data());
            findings.extend(self.find_misplaced_tables());
            findings.extend(self.find_unfit_images());
        }
        if self.cause != RevisionCause::Task {
            findings.extend(self.find_distant_sidecars());
        }
        // Only an apply sets the rules of volumes. A rollback merely strengthens them.
        if self.cause == RevisionCause::Apply {
            findings.extend(self.find_weaker_protection());
        }

        let mut warnings = Vec::new();
        for warning in findings.into_iter().map(|finding| self.judge(finding)) {
            if !warnings.contains(&warning) {
                warnings.push(warning);
            }
        }
        Review(warnings)
    }

    fn judge(&self, finding: Finding) -> Diagnostic {
        match finding {
            Finding::Harm(hazard, message, hint) => hazard.to_warning(message, hint),
            Finding::Doubt(hazard, message, hint) if self.is_unattended() => {
                hazard.to_warning(message, hint)
            }
            Finding::Doubt(_, message, hint) | Finding::Note(message, hint) => {
                Diagnostic::of_data(message, Some(hint))
            }
        }
    }

    /// Returns whether nobody would read a warning.
    const fn is_unattended(&self) -> bool {
        self.facts.commit.is_some() || self.who.is_none()
    }

    fn inventories(&self) -> impl Iterator<Item = (NodeId, &'a NodeInventory)> + use<'a> {
        self.facts.inventories.iter().flatten().map(|(node, inventory)| (*node, inventory))
    }

    fn describe(&self, name: &StorageName) -> String {
        describe_volume(self.state, self.next, name)
    }

    /// Returns the row of a volume, if it may have data that somebody would miss.
    fn find_valuable(&self, name: &StorageName) -> Option<&'a VolumeRecord> {
        let record = self.state.used_volume(name).filter(|record| record.confirmed)?;
        let is_empty = self
            .find_on_its_node(record)
            .is_some_and(|found| found.is_empty && !found.is_other_data);
        (!is_empty && !self.is_worthless(name)).then_some(record)
    }

    /// Returns whether a volume may have data that somebody would miss, or is to get it back.
    fn would_be_missed(&self, name: &StorageName) -> bool {
        self.state.is_awaited_volume(name) || self.find_valuable(name).is_some()
    }

    fn find_on_its_node(&self, record: &VolumeRecord) -> Option<&'a FoundVolume> {
        self.facts.inventories.as_ref()?.get(&record.volume.node)?.volumes.get(&record.volume.name)
    }

    /// Returns whether a volume is a cache, a tmpfs, or has only the files that a client has sent.
    fn is_worthless(&self, name: &StorageName) -> bool {
        self.state.used_volume(name).is_some_and(|record| {
            self.state.is_disposable(&self.state.volume_ref(record))
                || record.condition == StorageCondition::Memory
                || self.find_on_its_node(record).is_some_and(|found| found.is_unwritten)
        })
    }

    /// Returns whether the deployment is a preview, whose data nobody misses.
    fn is_preview(&self) -> bool {
        let is_of_branch =
            self.facts.commit.as_ref().is_some_and(|commit| commit.source.key.preview.is_some());
        is_of_branch || self.state.preview(self.deployment).is_some()
    }
}
