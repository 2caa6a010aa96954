//! Measures the disks of the container engine, its volumes and the data directory, and reports one that fills up.

use std::path::Path;

use jaco_control::rpc::Membership;
use jaco_model::model::{Actor, NodeDisk};
use jaco_runtime::ContainerRuntime;
use jaco_state::{command::UpdateMonitoring, state::State};

/// The used share at which a disk is reported.
const REPORT_SHARE: f32 = 0.9;
/// The used share below which the report is withdrawn. It is lower, so that the report does not flap.
const WITHDRAW_SHARE: f32 = 0.87;

/// How full a disk is.
#[derive(Debug, Clone, Copy)]
pub(super) struct DiskUsage {
    pub(super) disk: NodeDisk,
    pub(super) used_share: f32,
}

impl DiskUsage {
    /// Takes both amounts in any one unit. Like `df`, it ignores the space that is reserved for root.
    fn new(disk: NodeDisk, used: u64, available: u64) -> Self {
        Self { disk, used_share: used as f32 / (used + available).max(1) as f32 }
    }
}

/// Measures the disks. Returns `None` if the engine's or the data directory's disk is unknown, for
/// example because the engine is on another host.
pub(super) async fn measure_disks(
    runtime: &dyn ContainerRuntime,
    data_dir: &Path,
) -> Option<Vec<DiskUsage>> {
    let Ok(Some(engine)) = runtime.image_disk().await else { return None };
    let Ok(data) = rustix::fs::statvfs(data_dir) else { return None };
    let mut disks = vec![
        DiskUsage::new(NodeDisk::Images, engine.used_bytes, engine.available_bytes),
        DiskUsage::new(NodeDisk::Data, data.f_blocks.saturating_sub(data.f_bfree), data.f_bavail),
    ];

    if let Some(volumes) = runtime.volume_disk().await.ok()? {
        disks.push(DiskUsage::new(NodeDisk::Volumes, volumes.used_bytes, volumes.available_bytes));
    }
    Some(disks)
}

/// Reports that a disk is nearly full, or no longer is, unless the cluster knows that already.
pub(super) async fn report_disks(membership: &Membership, state: &State, disks: &[DiskUsage]) {
    let is_reported = state.monitoring().filling_disks.contains_key(&membership.id);
    let threshold = if is_reported { WITHDRAW_SHARE } else { REPORT_SHARE };
    let filling = disks.iter().find(|disk| disk.used_share >= threshold);
    if filling.is_some() == is_reported {
        return;
    }

    let report = filling.map(|usage| usage.disk.to_filling_report(usage.used_share));
    let actor = Actor::system(Some(membership.name.clone()));
    let change = UpdateMonitoring::ReportDisk(membership.id, report);
    if let Err(error) = membership.submitter.submit(actor, None, change.into()).await {
        tracing::debug!(%error, "cannot report the disk usage; the next check tries again");
    }
}
