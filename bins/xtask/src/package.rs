//! Implements `package`, which packs the published crates and builds the packed files.

use clap::Args;

use crate::{
    error::Result,
    machine::{cargo, run},
};

/// The published crates. All others are only used in this repository.
const PUBLISHED: &[&str] = &[
    "jaco-model",
    "jaco-manifest",
    "jaco-api",
    "jaco-durable",
    "jaco-backup",
    "jaco-client",
    "jaco-dashboard",
    "jaco-runtime",
    "jaco-net",
    "jaco-https",
    "jaco-ingress",
    "jaco-registry",
    "jaco-s3",
    "jaco-volumes",
    "jaco-monitoring",
    "jaco-git",
    "jaco-state",
    "jaco-raft",
    "jaco-control",
    "jaco-engine",
    "jaco",
    "jaco-cli",
];

#[derive(Args)]
pub(crate) struct Package {
    /// Packs without building the packed files.
    #[arg(long)]
    no_verify: bool,
}

impl Package {
    pub(crate) fn run(&self) -> Result<()> {
        let mut arguments = vec!["package"];
        arguments.extend(PUBLISHED.iter().flat_map(|name| ["-p", name]));
        if self.no_verify {
            arguments.push("--no-verify");
        }
        run(&mut cargo(&arguments))
    }
}
