//! Submits new revisions, each with its comparison.

use futures::FutureExt as _;
use jaco_manifest::Diagnostic;
use jaco_model::{
    error::ApiError,
    model::{Principal, VolumeSpec},
};
use jaco_state::{
    command::{Command, ImageChange, Outcome},
    state::State,
};

use super::apply::AllowedHazards;
use crate::{
    admission::{
        self, ProposedRevision, Review, RevisionCause, StorageFacts, VolumeQuery, WriterChange,
        open_definition,
    },
    rpc::{
        Api, Membership,
        volumes::{backups::list_backed_up, inventories},
    },
};

/// A command with the comparison of the revision that it creates, if it creates one.
pub(crate) struct ReviewedCommand {
    command: Command,
    review: Option<Review>,
}

impl ReviewedCommand {
    /// Joins an apply with its comparison.
    pub(super) const fn new(command: Command, review: Review) -> Self {
        Self { command, review: Some(review) }
    }

    /// Collects the facts for a command that changes a stored revision, and compares the result.
    /// `who` is absent for the cluster's schedule, and `is_forced` is the option of an update.
    pub(crate) async fn collect(
        api: &Api,
        state: &State,
        who: Option<&Principal>,
        command: Command,
        is_forced: bool,
    ) -> Result<Self, ApiError> {
        let membership = api.membership()?;
        let keyring = &membership.keyring;
        if let Some(who) = who {
            admission::permit_command(state, who, keyring, &command)?;
        }
        let Some(document) = admission::open_proposed(state, keyring, &command)? else {
            return Ok(Self { command, review: None });
        };
        let cause = match &command {
            Command::ScaleDeployment(_) => RevisionCause::Scale,
            Command::UpdateImages(update) => match update.change {
                ImageChange::RollBack { .. } => RevisionCause::DataRollback,
                _ => RevisionCause::Update { is_forced },
            },
            _ => RevisionCause::Rollback,
        };

        // The nodes are asked only if their answers can matter, because one may be slow.
        let name = &document.deployment;
        let active = state
            .active_revision(name)
            .and_then(|active| open_definition(state, keyring, name, active).ok());
        let changes_volumes =
            active.as_ref().is_none_or(|active| active.volumes != document.volumes);
        let may_leave_anonymous = state
            .anonymous_volumes_of(name)
            .any(|row| !document.services.contains_key(&row.replica.service));
        let adds_writers = || WriterChange::new(state, active.as_ref(), &document).adds_writers();
        let mut facts = StorageFacts::default();
        if changes_volumes || may_leave_anonymous || adds_writers() {
            let query = VolumeQuery { deployment: Some(name.clone()), measure: false };
            facts.inventories =
                Some(inventories::ask_nodes(api, &membership, &query).boxed().await);
        }
        let is_gone = |spec: &VolumeSpec| state.volume(&spec.engine_name).is_none();
        if let Some(who) = who.filter(|_| changes_volumes && document.volumes.values().any(is_gone))
        {
            facts.backed_up = list_backed_up(api, state, who, name).boxed().await;
        }

        let proposed =
            ProposedRevision { document: &document, cause, who, facts: &facts, found: &[] };
        Ok(Self::new(command, proposed.compare(state, keyring)))
    }

    pub(crate) fn findings(&self) -> &[Diagnostic] {
        self.review.as_ref().map(Review::findings).unwrap_or_default()
    }

    /// Proposes the command, unless it has a hazard that is not allowed. `action` completes "to … anyway".
    pub(crate) async fn submit(
        self,
        membership: &Membership,
        caller: Option<(&Principal, &str)>,
        (allowed, action): (&AllowedHazards, &str),
    ) -> Result<Outcome, ApiError> {
        // A repeated request is compared with its own result.
        let is_repeated = caller.map_or(Ok(false), |(who, id)| membership.has_applied(who, id))?;
        if !is_repeated {
            allowed.check_action(action, self.findings())?;
        }
        membership.submit_reviewed(caller, self.command, self.review.as_ref()).await
    }
}
