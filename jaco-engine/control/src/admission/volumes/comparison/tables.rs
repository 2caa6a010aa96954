//! Finds databases that keep their volume, but would look for their files at another place in it.

use jaco_model::model::{DeploymentDefinition, Hazard, path_below};

use super::{Comparison, Finding, RevisionCause};
use crate::admission::volumes::{access::DataAccess, databases::has_database_files};

/// The directory of PostgreSQL's files in its official image, unless `PGDATA` names another.
const DEFAULT_PGDATA: &str = "/var/lib/postgresql/data";

/// The place at which a database expects its files.
#[derive(PartialEq, Eq)]
enum TablePlace<'a> {
    /// At this path within the volume.
    InVolume(&'a str),
    /// Its own settings decide, so the volume must stay at this path of the container.
    AtTarget(&'a str),
}

impl<'a> TablePlace<'a> {
    fn find(document: &'a DeploymentDefinition, access: &DataAccess<'a>) -> Self {
        let (_, container) = &document.services[access.service];
        let configured = container.environment.get("PGDATA").and_then(Option::as_deref);
        let directory = configured.unwrap_or(DEFAULT_PGDATA).trim_end_matches('/');
        let target = access.mount.target.trim_end_matches('/');
        path_below(directory, target).map_or(Self::AtTarget(target), Self::InVolume)
    }
}

impl Comparison<'_> {
    /// Checks a writer's access against the next ones of its service to the same data.
    pub(super) fn check_tables(
        &self,
        active: &DeploymentDefinition,
        old: &DataAccess<'_>,
        kept: &[&DataAccess<'_>],
    ) -> Option<Finding> {
        let place = TablePlace::find(active, old);
        let stays = kept.iter().any(|new| TablePlace::find(self.next, new) == place);
        if stays || !has_database_files(active, old, self.facts.inventories.as_ref()) {
            return None;
        }

        let name = old.name_storage();
        self.find_valuable(&name).filter(|_| !self.is_preview())?;
        let message = format!(
            "{} would look for its files at another place in {}, and may start empty",
            kept.first()?.service,
            self.describe(&name)
        );
        let hint = format!(
            "keep the mount at {} and `PGDATA` as they are, or move the files first",
            old.mount.target
        );
        let is_harmful = self.cause != RevisionCause::Rollback;
        Some(Finding::new(is_harmful, Hazard::VolumeDetached, message, hint))
    }
}
