//! Reports the copies and backups that the state expects on this node, but that are gone.

use std::{collections::BTreeSet, fs, io, path::Path};

use jaco_model::model::{CopyId, CopyRole, VolumeCopy};
use jaco_state::{
    command::{Command, ReportStore},
    state::State,
};

use super::{
    NodeTransfers,
    error::TransferError,
    store::{locate_data_in_copy, name_roots},
};

/// Returns true only if it is certain that a repository has no snapshot.
fn lacks_snapshots(repository: &Path) -> bool {
    match fs::read_dir(repository.join("snapshots")) {
        Ok(mut snapshots) => snapshots.next().is_none(),
        Err(error) => error.kind() == io::ErrorKind::NotFound,
    }
}

/// Returns whether a copy is complete, and nothing is moving its files.
fn is_at_rest(state: &State, copy: &VolumeCopy) -> bool {
    let is_filling = state.transfer(&copy.id).is_some_and(|transfer| !transfer.has_ended())
        || state.volumes_bound_for(&copy.id).next().is_some();
    let is_complete = copy.role != CopyRole::Temporary && copy.taken_at.is_some();
    is_complete && !is_filling && !state.is_copy_in_use(copy)
}

/// Returns true only if it is certain that a copy is of no use.
fn is_gone(store: &Path, copy: &VolumeCopy) -> bool {
    let data = locate_data_in_copy(store, &copy.id);
    let is_absent = |root: &String| data.join(root).try_exists().is_ok_and(|exists| !exists);
    let roots = name_roots(&copy.volumes);

    // A promotion needs all volumes. Of other copies, each volume may be all that is left of it.
    if copy.role == CopyRole::Standing {
        roots.iter().any(is_absent)
    } else {
        roots.iter().all(is_absent)
    }
}

impl NodeTransfers {
    pub(super) async fn report_vanished(&self, state: &State) -> Result<(), TransferError> {
        let mut report = ReportStore::new(self.api.node.clone());
        report.vanished = self.list_vanished_copies(state).await?;
        report.vanished_repositories = self.list_vanished_repositories(state);
        if report.vanished.is_empty() && report.vanished_repositories.is_empty() {
            return Ok(());
        }

        tracing::warn!(
            copies = ?report.vanished,
            repositories = ?report.vanished_repositories,
            "the files of copies or backups are gone"
        );
        self.submit(Command::ReportStore(report)).await
    }

    /// Lists the ids of the copies whose files are gone. No container mounts the store, so
    /// `docker volume prune` may delete it.
    async fn list_vanished_copies(&self, state: &State) -> Result<Vec<CopyId>, TransferError> {
        let mut copies: Vec<_> = state.copies().filter(|copy| copy.node == self.api.node).collect();
        copies.retain(|copy| is_at_rest(state, copy));
        if copies.is_empty() {
            return Ok(Vec::new());
        }

        // If the engine does not respond, this fails, and no copy counts as gone.
        let store = self.open_store().await?;
        copies.retain(|copy| is_gone(&store, copy));
        Ok(copies.into_iter().map(|copy| copy.id.clone()).collect())
    }

    /// Lists the repositories that were deleted, or that a restored cluster expects on a new host
    /// with an old name.
    fn list_vanished_repositories(&self, state: &State) -> Vec<String> {
        let expected = state.backup_statuses_on(&self.api.node);
        let paths: BTreeSet<_> = expected.map(|status| status.repository.clone()).collect();
        paths.into_iter().filter(|path| lacks_snapshots(Path::new(path))).collect()
    }
}
