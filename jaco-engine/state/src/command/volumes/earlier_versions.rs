//! Gives a deployment that is created on kept data the versions that this data has had.
//!
//! They become revisions that never run. A safety point and a rollback then work as if the
//! deployment had not been deleted.

use jaco_model::{
    convert::{InvalidMessage, convert_all},
    model::{CopyId, DeploymentName, RevisionOrigin},
    pb::apply_with_volumes,
};

use crate::{
    command::{ApplyDeployment, content},
    state::{
        SafetyPointPart, State, StoredSafetyPoint, Transaction,
        row::{Row, required},
    },
};

/// A manifest with the images that its data has had earlier.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct EarlierVersion {
    /// The content of its revision.
    pub apply: ApplyDeployment,
    /// The copies of its safety point.
    pub copies: Vec<CopyId>,
}

/// Stores the earlier versions of a deployment, unless it exists.
pub(super) fn revive(tx: &mut Transaction<'_>, name: &DeploymentName, versions: &[EarlierVersion]) {
    if tx.view().deployment(name).is_some() {
        return;
    }

    for EarlierVersion { apply, copies } in versions {
        let row = tx.view().deployment(name).map(|row| (**row).clone());
        let row = row.unwrap_or_else(|| content::new_deployment(name, tx.at()));
        tx.offer_documents(&apply.documents);
        let revision = content::put_revision(tx, row, apply.content(None), RevisionOrigin::Apply);

        let point = gather_point(tx.view(), revision, copies);
        tx.edit_updates(name, |record| record.points.extend(point));
    }
}

/// Returns the safety point that consists of some copies, if they all exist.
fn gather_point(state: &State, revision: u64, ids: &[CopyId]) -> Option<StoredSafetyPoint> {
    let copies = ids.iter().map(|id| state.copy(id)).collect::<Option<Vec<_>>>()?;
    let parts = copies.iter().map(|copy| SafetyPointPart {
        copy: copy.id.clone(),
        node: copy.node.clone(),
        volumes: copy.volumes.clone(),
    });
    Some(StoredSafetyPoint {
        revision,
        guarded: revision + 1,
        taken_at: copies.iter().filter_map(|copy| copy.taken_at).min()?,
        expires_at: copies.iter().filter_map(|copy| copy.expires_at).min()?,
        parts: parts.collect(),
        ..StoredSafetyPoint::default()
    })
}

impl Row for EarlierVersion {
    type Message = apply_with_volumes::EarlierVersion;
    fn write(&self) -> Self::Message {
        apply_with_volumes::EarlierVersion {
            apply: Some(self.apply.write()),
            copies: convert_all(self.copies.clone()),
        }
    }
    fn read(m: Self::Message) -> Result<Self, InvalidMessage> {
        Ok(Self { apply: Row::read(required("apply", m.apply)?)?, copies: convert_all(m.copies) })
    }
}
