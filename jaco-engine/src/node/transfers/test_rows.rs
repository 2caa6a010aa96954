//! Builds the rows of transfers for the tests of the deciding modules.

use jaco_model::model::{
    BackedUpVolume, CopyConsistency, TransferKind, VolumeBackup, VolumeRef, VolumeTransfer,
};
use jaco_state::state::Transfer;

pub(super) fn volume(key: &str) -> VolumeRef {
    VolumeRef {
        id: format!("shop/{key}").into(),
        name: format!("jaco_shop_{key}").into(),
        deployment: "shop".parse().unwrap(),
    }
}

/// Returns a queued transfer of `shop/data` from `a` to `b`, with everything that its kind needs.
pub(super) fn row(kind: TransferKind) -> Transfer {
    let from = "a".parse().unwrap();
    let to = "b".parse().unwrap();
    let mut row = VolumeTransfer::new("test", kind, vec![volume("data")], from, to);

    match kind {
        TransferKind::Move => {}
        TransferKind::Clone => row.destination = Some(volume("clone")),
        TransferKind::Import => row.destination = Some(volume("data")),
        TransferKind::Restore => {
            let mut backup = VolumeBackup::default();
            let stored = BackedUpVolume { volume: volume("data"), path: "data".into(), bytes: 1 };
            backup.volumes.push(stored);
            row.backup = Some(Box::new(backup));
        }
        _ => row.consistency = CopyConsistency::Pause,
    }
    row.try_into().unwrap()
}
