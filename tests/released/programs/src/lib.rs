//! The examples in the readme files of the releases. The documentation tests build and run them.
//!
//! `readme/` and `src/bin/` have the readme files and the example programs of 0.1.0. The folder of each later release has
//! those whose code differs from the release before. Do not change any of these files: programs that people have written
//! look the same.

#![allow(
    rustdoc::broken_intra_doc_links,
    reason = "the links lead to the items of the documented crate"
)]

/// `jaco-api`
#[doc = include_str!("../readme/jaco-api.md")]
pub struct Api;

/// `jaco-client`
#[doc = include_str!("../readme/jaco-client.md")]
pub struct Client;

/// `jaco-engine`
#[doc = include_str!("../readme/jaco-engine.md")]
pub struct Engine;

/// `jaco-ingress`
#[doc = include_str!("../readme/jaco-ingress.md")]
pub struct Ingress;

/// `jaco-net`
#[doc = include_str!("../readme/jaco-net.md")]
pub struct Net;

/// `jaco-runtime`
#[doc = include_str!("../readme/jaco-runtime.md")]
pub struct Runtime;

/// The readme files of 0.1.1.
pub mod release_0_1_1 {
    /// `jaco`
    #[doc = include_str!("../0.1.1/readme/jaco.md")]
    pub struct Jaco;

    /// `jaco-backup`
    #[doc = include_str!("../0.1.1/readme/jaco-backup.md")]
    pub struct Backup;

    /// `jaco-client`
    #[doc = include_str!("../0.1.1/readme/jaco-client.md")]
    pub struct Client;

    /// `jaco-engine`
    #[doc = include_str!("../0.1.1/readme/jaco-engine.md")]
    pub struct Engine;

    /// `jaco-ingress`
    #[doc = include_str!("../0.1.1/readme/jaco-ingress.md")]
    pub struct Ingress;

    /// `jaco-net`
    #[doc = include_str!("../0.1.1/readme/jaco-net.md")]
    pub struct Net;

    /// `jaco-runtime`
    #[doc = include_str!("../0.1.1/readme/jaco-runtime.md")]
    pub struct Runtime;
}

/// The readme files of 0.1.2.
pub mod release_0_1_2 {
    /// `jaco-backup`
    #[doc = include_str!("../0.1.2/readme/jaco-backup.md")]
    pub struct Backup;

    /// `jaco-client`
    #[doc = include_str!("../0.1.2/readme/jaco-client.md")]
    pub struct Client;

    /// `jaco-dashboard`
    #[doc = include_str!("../0.1.2/readme/jaco-dashboard.md")]
    pub struct Dashboard;

    /// `jaco-volumes`
    #[doc = include_str!("../0.1.2/readme/jaco-volumes.md")]
    pub struct Volumes;
}
