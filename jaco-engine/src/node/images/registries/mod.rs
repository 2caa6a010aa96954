//! Logins at image registries, as this node uses them.
//!
//! In: the logins of the cluster, or a new one. Out: the login for each pull, and the answer of a registry that was asked if
//! it accepts a login. The container engine fetches the images itself.

mod logins;
#[cfg(test)]
mod tests;

pub(crate) use jaco_registry::{ENGINE_CERTIFICATES, ask_engine, check_login};
pub(crate) use logins::ClusterLogins;
