//! Prints the resources that several commands show: certificates, networks, volumes, ports, routes, replicas and
//! scheduled runs.

pub(crate) mod backups;
pub(crate) mod certs;
pub(crate) mod copies;
pub(crate) mod edge;
pub(crate) mod exposure;
pub(crate) mod networks;
pub(crate) mod ports;
pub(crate) mod replicas;
pub(crate) mod repos;
pub(crate) mod route_options;
pub(crate) mod routes;
pub mod runs;
pub(crate) mod trash;
pub(crate) mod updates;
pub(crate) mod usage;
pub(crate) mod volumes;

use crate::output::{Output, table::one_line};

/// Returns a list that a command reads only for a remark. A failure is a warning: it must not undo
/// the command's result, and silence would mean that there is nothing to remark.
pub(crate) fn warn_if_failed<T: Default>(
    subject: &str,
    response: Result<T, jaco_client::Error>,
    out: &Output,
) -> T {
    response.unwrap_or_else(|error| {
        out.warn(&format!("cannot list {subject}: {}", one_line(&error.to_string())));
        T::default()
    })
}
