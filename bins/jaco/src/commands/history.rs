//! Implements `jaco history`, which lists the stored revisions, newest first.

mod changes;

use clap::Args;
use jaco_api::model::DeploymentName;
use jaco_client::{Client, RevisionSummary};

use crate::{
    args::complete,
    cli::Format,
    error::Error,
    output::{
        Output,
        style::age,
        table::{Field, Table},
    },
    project::ProjectArgs,
};

/// The arguments of `jaco history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Name of the deployment (default: the project).
    #[arg(add = complete::deployments())]
    pub deployment: Option<DeploymentName>,
}

/// Prints the revisions.
///
/// # Errors
/// `deployment_not_found`.
pub async fn run(
    args: &HistoryArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let deployment = project.deployment(args.deployment.as_ref(), client).await?;
    let revisions = client.history(&deployment).await?;
    if out.format == Format::Table && (out.terminal.is_some() || out.is_wide) {
        let changes = changes::describe_all(&deployment, &revisions, client).await?;
        let table = build_change_table(&revisions, &changes, out).render(out);
        return out.text(&table);
    }
    out.result(&revisions, |out| {
        let table = build_script_table(&revisions).render(out);
        out.text(&table)
    })
}

fn build_change_table(
    revisions: &[RevisionSummary],
    changes: &[Vec<String>],
    out: &Output,
) -> Table {
    let mut table = Table::new(&["REVISION", "CAUSE", "BY", "CREATED", "CHANGES"]);
    for (r, changes) in revisions.iter().zip(changes) {
        table.row([
            format!("{}{}", r.number, if r.in_force { " (current)" } else { "" }).into(),
            r.origin.as_str().into(),
            r.actor.identity.as_str().into(),
            format!("{} ago", age(out.now(), r.at)).into(),
            Field::from_lines(changes),
        ]);
    }
    table
}

/// Builds the table for pipes and files. Scripts rely on its columns.
fn build_script_table(revisions: &[RevisionSummary]) -> Table {
    let mut table = Table::new(&["REVISION", "IN FORCE", "CAUSE", "BY", "AT", "IMAGES"]);
    for r in revisions {
        let images: Vec<_> = r.images.iter().map(|(s, image)| format!("{s}={image}")).collect();
        table.row([
            r.number.to_string().into(),
            if r.in_force { "yes".into() } else { "".into() },
            r.origin.as_str().into(),
            r.actor.identity.as_str().into(),
            r.at.to_string().into(),
            images.join(" ").into(),
        ]);
    }
    table
}
