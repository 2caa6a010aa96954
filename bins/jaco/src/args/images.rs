//! Parses the options that choose the images of services with `build`.

use clap::{Args, ValueEnum};

use crate::builds::{BuildOptions, BuildStage};

/// The choice between an earlier build and a registry's image.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
#[allow(missing_docs)]
pub enum PullChoice {
    Always,
    Missing,
}

/// The options `--build` and `--pull`.
#[derive(Debug, Args)]
pub struct ImageArgs {
    /// Build images locally for services with a `build` section. Without this option, they keep
    /// their current build.
    #[arg(long)]
    pub build: bool,
    /// With `always`, services with both `build` and `image` use the registry's image instead of
    /// keeping their current build.
    #[arg(long, value_name = "POLICY")]
    pub pull: Option<PullChoice>,
}

impl ImageArgs {
    pub(crate) fn to_options(&self, is_preview: bool) -> BuildOptions {
        let stage = if is_preview { BuildStage::Build } else { BuildStage::Push };
        let pulls = self.pull == Some(PullChoice::Always);
        BuildOptions { rebuilds: self.build, pulls, stage, ..BuildOptions::default() }
    }
}
