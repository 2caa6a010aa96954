//! Turns a copy into volumes by renaming directories. Each step may be repeated after a crash.

use std::{
    fs,
    os::unix::fs::symlink,
    path::{Path, PathBuf},
};

use jaco_control::admission::open_definition;
use jaco_model::model::{
    Lineage, VolumeRef, VolumeSpec, binds_host_directory, transferred_volume_name,
};
use jaco_runtime::{
    container::{VolumeRequest, label},
    spec::cluster_labels,
};
use jaco_state::{
    command::role_of_replaced,
    state::{State, StorageCondition, Transfer, TransferOperation, is_host_path},
};
use jaco_volumes::{CopyError, Mirror};

use super::{
    NodeTransfers,
    description::Arrival,
    error::TransferError,
    mark_file::Mark,
    step::InstallPlan,
    store::{locate_data_in_copy, proves_absence},
};

/// The renames that give one volume its new data.
struct DataExchange {
    /// The volume's name in the engine.
    name: String,
    /// A link to the volume's directory, which the engine does not report between the renames.
    link: PathBuf,
    /// The new data.
    staged: PathBuf,
    /// The copy that gets the volume's current data, if that is kept.
    previous: Option<PathBuf>,
    /// What that copy records about the data, if the volume has a row.
    arrival: Option<Arrival>,
}

impl DataExchange {
    fn run(self, store: &Path) -> Result<(), CopyError> {
        let directory = fs::read_link(&self.link)?;

        // An earlier attempt may have done both renames already.
        if self.staged.try_exists()? {
            if let Some(previous) = &self.previous {
                let mut previous = Mirror::open(previous)?;
                if let Some(arrival) = self.arrival {
                    arrival.describe(store)?;
                }
                previous.take_over(&self.name, &directory)?;
            }
            fs::rename(&self.staged, &directory)?;
        }
        Ok(jaco_durable::flush_directory_of(&directory)?)
    }
}

/// Returns the name of the link to a volume's directory. A copy that outlives its transfer must not
/// pass that link on to the next one.
fn name_link(transfer: &Transfer, root: &str) -> String {
    if matches!(transfer.operation, TransferOperation::Reinstate { .. }) {
        format!("{root}.{}.target", transfer.id)
    } else {
        format!("{root}.target")
    }
}

impl NodeTransfers {
    /// Turns the copy of a transfer into volumes. The data that they had goes into a copy with the
    /// id of the transfer.
    pub(super) async fn install(
        &self,
        transfer: &Transfer,
        plan: &InstallPlan,
    ) -> Result<(), TransferError> {
        // Without the store, it is unknown whether an earlier attempt has begun the exchange.
        let store = self.open_store().await.map_err(TransferError::into_retry)?;
        let Err(error) = self.exchange_volumes(transfer, plan, &store).await else {
            return Ok(());
        };

        // Once a volume has given its data away, the only way is forward.
        let has_begun = match fs::read_dir(locate_data_in_copy(&store, &transfer.previous_data())) {
            Ok(mut roots) => roots.next().is_some(),
            Err(unreadable) => !proves_absence(&unreadable),
        };
        let has_unbound = self.has_unbound(plan).await.map_err(TransferError::into_retry)?;
        Err(if has_begun || has_unbound { error.into_retry() } else { error })
    }

    /// Returns whether an installation has taken a volume away from its directory of the host.
    async fn has_unbound(&self, plan: &InstallPlan) -> Result<bool, TransferError> {
        let state = self.state();
        for name in plan.volumes.iter().map(|installed| &installed.volume.name) {
            let record = state.volume_record(name, self.membership.id);
            let was_bound =
                record.is_some_and(|record| record.condition == StorageCondition::Bound);
            if was_bound && self.find_binding(name).await?.is_none() {
                return Ok(true);
            }
        }
        Ok(false)
    }

    async fn exchange_volumes(
        &self,
        transfer: &Transfer,
        plan: &InstallPlan,
        store: &Path,
    ) -> Result<(), TransferError> {
        for volume in &plan.created {
            self.provide_volume(volume).await?;
            if let Some(lineage) = transfer.lineages.0.get(&volume.name) {
                self.mark_installed(volume, lineage).await?;
            }
        }
        if plan.volumes.is_empty() {
            return Ok(());
        }

        let mut mirror = self.open_mirror(&transfer.copy).await?;
        mirror.is_urgent = true;

        for installed in &plan.volumes {
            let root = installed.root.clone();
            let link = store.join(transfer.copy.as_str()).join(name_link(transfer, &root));
            let staged = mirror.run(move |mirror| mirror.root(&root)).await?;

            // The link shows that an earlier attempt has passed the checks.
            if !link.is_symlink() {
                if plan.awaits_stop {
                    self.wait_until_stopped(transfer).await?;
                }
                let directory = self.provide_volume(&installed.volume).await?;
                let link = link.clone();
                mirror
                    .run(move |_| {
                        symlink(directory, &link)?;
                        Ok(jaco_durable::flush_directory_of(&link)?)
                    })
                    .await?;
            }

            let state = self.state();
            let replaced = state.volume_record(&installed.volume.name, self.membership.id);
            let role = role_of_replaced(transfer);
            let exchange = DataExchange {
                name: transferred_volume_name(&installed.volume.name),
                link,
                staged,
                previous: installed.keeps_previous.then(|| store.join(&transfer.id)),
                arrival: replaced
                    .map(|record| Arrival::new(&state, record, &transfer.previous_data(), role)),
            };
            let store = store.to_owned();
            mirror.run(move |_| exchange.run(&store)).await?;

            if let Some(lineage) = transfer.lineages.0.get(&installed.volume.name) {
                // The volume has its new data, so the only way is forward.
                self.mark_installed(&installed.volume, lineage)
                    .await
                    .map_err(TransferError::into_retry)?;
            }
        }
        Ok(())
    }

    async fn mark_installed(
        &self,
        volume: &VolumeRef,
        lineage: &Lineage,
    ) -> Result<(), TransferError> {
        let _turn = self.marking.lock().await;
        let found = self.find_volume(&transferred_volume_name(&volume.name)).await?;
        let Some(file) = found.and_then(|found| found.lineage_file) else { return Ok(()) };

        Mark { lineage: lineage.clone(), history: None }
            .write(&file)
            .map_err(|error| TransferError::from_copy(&self.api.node, error.into()))
    }

    /// Creates a volume in the engine unless it exists, and returns its directory.
    async fn provide_volume(&self, volume: &VolumeRef) -> Result<PathBuf, TransferError> {
        self.check_name(volume).await?;

        let request = self.describe_volume(volume);
        // A directory of the host may be a mount point, so it cannot be exchanged. It stays.
        if let Some(directory) = self.find_binding(&request.name).await? {
            tracing::info!(
                volume = %volume.id,
                ?directory,
                "unbinding a volume from its directory"
            );
            self.runtime.remove_volume(&request.name).await?;
        }
        self.runtime.create_volume(&request).await?;
        self.locate(&request.name).await
    }

    /// Describes a volume as the agent would create it, but never bound to a directory.
    fn describe_volume(&self, volume: &VolumeRef) -> VolumeRequest {
        let state = self.state();
        let name = transferred_volume_name(&volume.name);
        let mut request = VolumeRequest { name, ..VolumeRequest::default() };
        if let Some(spec) = self.find_declaration(&state, volume) {
            request.driver = spec.driver;
            if !binds_host_directory(&spec.driver_opts) {
                request.driver_opts = spec.driver_opts;
            }
            request.labels = spec.labels;
        }

        // Without the cluster's labels, an adopted volume stays adopted.
        let is_adopted = state
            .volume_records_named(&volume.name)
            .any(|record| !record.spare && (record.adopted || record.volume.external));
        if is_host_path(&volume.name) || !is_adopted {
            request.labels.extend(cluster_labels(self.membership.cluster));
            request.labels.insert(label::DEPLOYMENT.to_owned(), volume.deployment.to_string());
        }
        request
    }

    /// Finds a volume in the current manifest of its owner.
    fn find_declaration(&self, state: &State, volume: &VolumeRef) -> Option<VolumeSpec> {
        let owner = &volume.deployment;
        let revision = state.active_revision(owner)?;
        let document = match open_definition(state, &self.membership.keyring, owner, revision) {
            Ok(document) => document,
            Err(error) => {
                // The stopped services need their data more than the volume needs its labels.
                tracing::warn!(volume = %volume.id, %error, "cannot read the options of a volume");
                return None;
            }
        };
        document.volumes.into_values().find(|spec| spec.engine_name == volume.name)
    }
}
