#![doc = include_str!("../README.md")]
#![deny(missing_docs)]

mod build;
mod error;
mod files;
mod forge;
mod git;
mod sandbox;
mod sops;
mod ssh;
#[cfg(feature = "testing")]
pub mod testing;
mod tools;
mod tree;
mod url;
mod webhook;

pub use build::{BuildCredentials, BuildJob, BuildRecipe, DockerBuilder};
pub use error::GitError;
pub use files::CommitFiles;
pub use forge::ForgeApi;
pub use ssh::{DeployKey, fingerprint_key};
pub use tools::{GitRemote, RemoteBranches, RepoTools, SystemTools, run_blocking};
pub use tree::CommitTree;
pub use url::{GitScheme, GitUrl, UrlCredentials};
pub use webhook::{WebhookVerifier, create_secret};
