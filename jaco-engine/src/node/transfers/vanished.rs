//! Reports the copies and backups that the state expects on this node, but that are gone.

use std::{collections::BTreeSet, fs, io, path::Path};

use jaco_api::model::{CopyRole, Feature, VolumeCopy};

use super::{
    NodeTransfers,
    error::TransferError,
    store::{locate_data_in_copy, name_roots},
};
use crate::{
    command::{Command, ReportStore},
    state::State,
};

/// Returns true only if it is certain that a repository has no snapshot.
fn lacks_snapshots(repository: &Path) -> bool {
    match fs::read_dir(repository.join("snapshots")) {
        Ok(mut snapshots) => snapshots.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

impl NodeTransfers {
    pub(super) async fn report_vanished(&self, state: &State) -> Result<(), TransferError> {
        if !state.supports(Feature::Exposure) {
            return Ok(());
        }

        let mut report = ReportStore::new(self.api.node.clone());
        report.vanished = self.list_vanished_copies(state).await?;
        report.vanished_repositories = self.list_vanished_repositories(state);
        if report.vanished.is_empty() && report.vanished_repositories.is_empty() {
            return Ok(());
        }

        tracing::warn!(
            copies = ?report.vanished,
            repositories = ?report.vanished_repositories,
            "the files of standing copies or backups are gone"
        );
        self.submit(Command::ReportStore(report)).await
    }

    /// Lists the ids of the standing copies whose files are gone. No container mounts the store, so
    /// `docker volume prune` may delete it.
    async fn list_vanished_copies(&self, state: &State) -> Result<Vec<String>, TransferError> {
        let mut copies: Vec<_> = state.copies().filter(|copy| copy.node == self.api.node).collect();
        copies.retain(|copy| {
            copy.role == CopyRole::Standing
                && copy.taken_at.is_some()
                && !state.is_copy_in_use(copy)
        });
        if copies.is_empty() {
            return Ok(Vec::new());
        }

        // If the engine does not respond, this fails, and no copy counts as gone.
        let store = self.open_store().await?;
        let is_gone = |copy: &&VolumeCopy| {
            let data = locate_data_in_copy(&store, &copy.id);
            let roots = name_roots(&copy.volumes);
            roots.iter().any(|root| data.join(root).try_exists().is_ok_and(|exists| !exists))
        };
        Ok(copies.into_iter().filter(is_gone).map(|copy| copy.id.clone()).collect())
    }

    /// Lists the repositories that were deleted, or that a restored cluster expects on a new host
    /// with an old name.
    fn list_vanished_repositories(&self, state: &State) -> Vec<String> {
        let expected = state.backup_statuses_on(&self.api.node);
        let paths: BTreeSet<_> = expected.map(|status| status.repository.clone()).collect();
        paths.into_iter().filter(|path| lacks_snapshots(Path::new(path))).collect()
    }
}
