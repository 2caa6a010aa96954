//! Says where in its volume a database looks for its files. Pure.

use std::fmt;

use jaco_model::model::{DeploymentDefinition, path_below};
use jaco_state::state::DataWriter;

use super::{access::DataAccess, databases::find_pgdata};

/// The directory of PostgreSQL's files in its official image, unless `PGDATA` names another.
const DEFAULT_PGDATA: &str = "/var/lib/postgresql/data";

/// The mount of a database's volume, and the setting with which it finds its files there.
#[derive(Clone, Copy)]
pub(super) struct TableMount<'a> {
    target: &'a str,
    pgdata: Option<&'a str>,
}

/// The place at which a database expects its files.
#[derive(PartialEq, Eq)]
pub(super) enum TablePlace<'a> {
    /// At this path within the volume.
    InVolume(&'a str),
    /// Its own settings decide, so the volume must stay at this path of the container.
    AtTarget(&'a str),
}

impl<'a> TableMount<'a> {
    pub(super) fn from_access(document: &'a DeploymentDefinition, access: &DataAccess<'a>) -> Self {
        let (_, container) = &document.services[access.service];
        Self { target: &access.mount.target, pgdata: find_pgdata(container) }
    }

    pub(super) fn from_writer(writer: &'a DataWriter) -> Self {
        Self { target: &writer.target, pgdata: writer.pgdata.as_deref() }
    }

    pub(super) fn locate_tables(self) -> TablePlace<'a> {
        let directory = self.pgdata.unwrap_or(DEFAULT_PGDATA).trim_end_matches('/');
        let target = self.target.trim_end_matches('/');
        path_below(directory, target).map_or(TablePlace::AtTarget(target), TablePlace::InVolume)
    }
}

impl fmt::Display for TableMount<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.pgdata {
            Some(directory) => write!(f, "at {} with `PGDATA={directory}`", self.target),
            None => write!(f, "at {} without `PGDATA`", self.target),
        }
    }
}
