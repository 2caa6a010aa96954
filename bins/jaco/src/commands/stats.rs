//! Implements `jaco stats`, which is `jaco top` for the replicas of the project.

use std::time::Duration;

use clap::Args;
use jaco_client::Client;

use super::top::{self, TopSection, TopView};
use crate::{
    args::{complete, target::Target},
    error::Error,
    output::Output,
    project::ProjectArgs,
};

/// The arguments of `jaco stats`.
#[derive(Debug, Args)]
pub struct StatsArgs {
    /// Deployment or service to show (default: the project, or everything outside a project).
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE", add = complete::targets())]
    pub name: Option<String>,
    /// Measure once, even in a terminal.
    #[arg(long)]
    pub no_stream: bool,
}

/// Prints the usage: continuously on a terminal, otherwise once.
///
/// # Errors
/// As `jaco top`.
pub async fn run(
    args: &StatsArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let filter = match &args.name {
        Some(name) => Some(project.resolve(name, client).await?),
        None => project.find_name(client).await?.map(Target::from),
    };
    let watch = out.terminal.is_some() && !args.no_stream;
    let view = TopView {
        what: Some(TopSection::Replicas),
        filter,
        watch,
        interval: Duration::from_secs(1),
    };
    top::show(&view, client, out).await
}
