//! Finds databases that keep their volume, but would look for their files at another place in it.

use jaco_model::model::{DeploymentDefinition, Hazard, image_repository};
use jaco_state::state::DataWriter;

use super::{Comparison, Finding, RevisionCause};
use crate::admission::volumes::{
    access::DataAccess,
    databases::{has_database_files, is_database_writer, starts_database},
    table_mount::TableMount,
};

impl Comparison<'_> {
    /// Checks a writer's access against the next ones of its service to the same data.
    pub(super) fn check_tables(
        &self,
        active: &DeploymentDefinition,
        old: &DataAccess<'_>,
        kept: &[&DataAccess<'_>],
    ) -> Option<Finding> {
        if !has_database_files(active, old, self.facts.inventories.as_ref()) {
            return None;
        }
        self.compare_places(TableMount::from_access(active, old), kept)
    }

    /// Checks the data that the active revision does not mount against its last writers, as after a
    /// deletion or under another deployment's name.
    pub(super) fn find_misplaced_tables(&self) -> Vec<Finding> {
        let is_new = |access: &&DataAccess<'_>| !self.before.iter().any(|old| old.overlaps(access));
        let written = self.after.iter().filter(|access| access.writes()).filter(is_new);
        written.filter_map(|access| self.check_remembered_tables(access)).collect()
    }

    fn check_remembered_tables(&self, access: &DataAccess<'_>) -> Option<Finding> {
        let name = access.name_storage();
        let history = self.state.data_history(&self.state.used_volume(&name)?.data_lineage())?;
        let mut writers = history.writers.iter().filter(|writer| is_database_writer(writer));
        let writer = writers.rfind(|writer| self.continues(access, writer))?;

        // A service may mount several parts of a volume.
        let is_sibling =
            |new: &&DataAccess<'_>| new.service == access.service && new.name_storage() == name;
        let kept = Vec::from_iter(self.after.iter().filter(is_sibling));
        self.compare_places(TableMount::from_writer(writer), &kept)
    }

    /// Returns whether an access belongs to an earlier writer, which may have been renamed.
    fn continues(&self, access: &DataAccess<'_>, writer: &DataWriter) -> bool {
        let (_, container) = &self.next.services[access.service];
        let is_same_server =
            starts_database(container) && access.image == image_repository(&writer.image);
        !writer.target.is_empty() && (*access.service == writer.service || is_same_server)
    }

    fn compare_places(&self, old: TableMount<'_>, kept: &[&DataAccess<'_>]) -> Option<Finding> {
        let mut next = kept.iter().map(|new| TableMount::from_access(self.next, new));
        if self.is_preview() || next.any(|new| new.locate_tables() == old.locate_tables()) {
            return None;
        }

        let access = kept.first()?;
        let name = access.name_storage();
        self.find_valuable(&name)?;
        let message = format!(
            "{} would look for its files at another place in {}, and may start empty",
            access.service,
            self.describe(&name)
        );
        let hint = format!("mount it {old} as before, or move the files first");
        let is_harmful = self.cause != RevisionCause::Rollback;
        Some(Finding::new(is_harmful, Hazard::VolumeDetached, message, hint))
    }
}
