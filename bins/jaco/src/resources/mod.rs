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
