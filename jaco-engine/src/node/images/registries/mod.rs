//! Connects the cluster's registry credentials with the container engine, which pulls the images.
//!
//! In: the stored credentials, or new ones. Out: the credentials for each pull, whether a
//! registry accepts new ones, and the builds to which its tags point.

mod check;
#[cfg(feature = "registry")]
mod direct_tags;
mod engine_tags;
mod logins;
#[cfg(test)]
mod tests;

pub(crate) use check::check_login;
pub(crate) use engine_tags::EngineTags;
pub(crate) use logins::ClusterLogins;
