//! Connects the cluster's registry credentials with the container engine, which pulls the images.
//!
//! In: the stored credentials, or new ones. Out: the credentials for each pull, and whether a
//! registry accepts new ones.

mod check;
mod logins;
#[cfg(test)]
mod tests;

pub(crate) use check::check_login;
pub(crate) use logins::ClusterLogins;
