//! Searches the repositories for the volume backups that a restored cluster does not know.

use std::{sync::Arc, time::Duration};

use async_trait::async_trait;
use jaco_model::{
    delay::backoff,
    error::ApiError,
    model::{BackupTarget, NodeId, Timestamp},
};
use jaco_raft::clock::Clock;
use jaco_state::{
    command::{Command, RecordFormerBackups},
    state::State,
};

use super::super::{driver::Task, group::TakeBackup, propose::Propose};

const FIRST_SEARCH_DELAY: Duration = Duration::from_secs(5);
/// The longest time between two searches. Providers charge for requests.
const MAX_SEARCH_DELAY: Duration = Duration::from_hours(6);

/// The places in which a search finds backups.
#[derive(Debug, Default, PartialEq)]
struct BackupSources {
    target: Option<BackupTarget>,
    nodes: Vec<NodeId>,
}

impl BackupSources {
    fn from_state(state: &State) -> Self {
        let reachable = state.members().filter(|node| !state.is_down(&node.name));
        let nodes = reachable.map(|node| node.id).collect();
        Self { target: state.backup_settings().volume_target.clone(), nodes }
    }
}

pub(in crate::control) struct FormerBackups {
    backups: Arc<dyn TakeBackup>,
    propose: Arc<dyn Propose>,
    clock: Arc<dyn Clock>,
    sources: BackupSources,
    /// The number of searches of these sources.
    searches: u32,
    /// The result of the last search.
    found: Vec<RecordFormerBackups>,
    search_at: Timestamp,
}

impl FormerBackups {
    pub(in crate::control) fn new(
        backups: Arc<dyn TakeBackup>,
        propose: Arc<dyn Propose>,
        clock: Arc<dyn Clock>,
    ) -> Self {
        Self {
            backups,
            propose,
            clock,
            sources: BackupSources::default(),
            searches: 0,
            found: Vec::new(),
            search_at: Timestamp(0),
        }
    }

    async fn search(&mut self, state: &State) {
        let list = self.backups.list_volume_backups().await;
        for problem in &list.problems {
            tracing::warn!(problem, "cannot read all backups of the original cluster");
        }
        let is_complete = list.problems.is_empty();
        let absent = is_complete.then(|| RecordFormerBackups::from_absent(state, &list.backups));
        self.found = RecordFormerBackups::from_list(state, list.backups);
        self.found.extend(absent);

        // A directory may be mounted or copied later, so even a search without errors is repeated.
        let delay = backoff(FIRST_SEARCH_DELAY, self.searches, MAX_SEARCH_DELAY);
        self.search_at = self.clock.now().after(delay);
        self.searches += 1;
    }
}

#[async_trait]
impl Task for FormerBackups {
    fn name(&self) -> &'static str {
        "former_backups"
    }

    async fn pass(&mut self, state: Arc<State>) -> Result<Option<Timestamp>, ApiError> {
        let now = self.clock.now();
        if !state.is_recently_restored(now) {
            return Ok(None);
        }

        let sources = BackupSources::from_state(&state);
        if sources != self.sources {
            self.sources = sources;
            self.searches = 0;
            self.search_at = now;
        }

        // A node may since have reported other data on its disk. The last result only hints at
        // that, because an operator may have deleted a backup.
        let has_news = self.found.iter().any(|found| !found.list_changes(&state).is_empty());
        if now < self.search_at && !has_news {
            return Ok(Some(self.search_at));
        }

        self.search(&state).await;
        for record in &self.found {
            let changes = record.list_changes(&state);
            if changes.is_empty() {
                continue;
            }

            self.propose.propose(None, Command::RecordFormerBackups(record.clone())).await?;
            let volumes = Vec::from_iter(changes.iter().map(|status| &status.volume.id));
            tracing::info!(?volumes, "the repositories have other backups than the cluster knew");
        }
        Ok(Some(self.search_at))
    }
}
