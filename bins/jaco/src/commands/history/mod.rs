//! Implements `jaco history`, which lists the stored revisions, newest first.

mod changes;

use clap::Args;
use jaco_client::{Client, RevisionSummary};
use jaco_model::model::{DeploymentName, GitCommit, SafetyPoint};
use serde::Serialize;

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
    resources::updates::{build_safety_point_table, read_updates},
};

/// The arguments of `jaco history`.
#[derive(Debug, Args)]
pub struct HistoryArgs {
    /// Name of the deployment (default: the project).
    #[arg(add = complete::deployments())]
    pub deployment: Option<DeploymentName>,
}

#[derive(Serialize)]
struct RevisionRow<'a> {
    #[serde(flatten)]
    revision: &'a RevisionSummary,
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<&'a GitCommit>,
    #[serde(skip_serializing_if = "Option::is_none")]
    safety_point: Option<&'a SafetyPoint>,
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
    let commits = client.commits(&deployment).await?;
    let points = read_updates(&deployment, client).await?.safety_points;
    let rows = Vec::from_iter(revisions.iter().map(|revision| RevisionRow {
        revision,
        commit: commits.get(&revision.number),
        safety_point: points.iter().find(|point| point.revision == revision.number),
    }));

    if out.format == Format::Table && (out.terminal.is_some() || out.is_wide) {
        let changes = changes::describe_all(&deployment, &revisions, client).await?;
        let table = build_change_table(&rows, &changes, out).render(out);
        out.text(&table)?;
        return print_safety_points(&points, out);
    }
    out.result(&rows, |out| {
        let table = build_script_table(&rows).render(out);
        out.text(&table)
    })
}

fn print_safety_points(points: &[SafetyPoint], out: &mut Output) -> Result<(), Error> {
    if points.is_empty() {
        return Ok(());
    }
    let table = build_safety_point_table(points, out).render(out);
    out.line("")?;
    out.text(&table)
}

fn build_change_table(rows: &[RevisionRow<'_>], changes: &[Vec<String>], out: &Output) -> Table {
    let mut table = Table::new(&["REVISION", "CAUSE", "BY", "CREATED", "CHANGES"]);
    for (RevisionRow { revision: r, commit, .. }, changes) in rows.iter().zip(changes) {
        let mut lines = Vec::from_iter(commit.map(ToString::to_string));
        lines.extend_from_slice(changes);
        table.row([
            format!("{}{}", r.number, if r.in_force { " (current)" } else { "" }).into(),
            r.origin.as_str().into(),
            r.actor.identity.as_str().into(),
            format!("{} ago", age(out.now(), r.at)).into(),
            Field::from_lines(&lines),
        ]);
    }
    table
}

/// Builds the table for pipes and files. Scripts rely on its columns.
fn build_script_table(rows: &[RevisionRow<'_>]) -> Table {
    let mut headers = vec!["REVISION", "IN FORCE", "CAUSE", "BY", "AT", "IMAGES"];
    if rows.iter().any(|row| row.commit.is_some()) {
        headers.push("COMMIT");
    }

    let mut table = Table::new(&headers);
    for RevisionRow { revision: r, commit, .. } in rows {
        let images: Vec<_> = r.images.iter().map(|(s, image)| format!("{s}={image}")).collect();
        let fields: [Field; 7] = [
            r.number.to_string().into(),
            if r.in_force { "yes".into() } else { "".into() },
            r.origin.as_str().into(),
            r.actor.identity.as_str().into(),
            r.at.to_string().into(),
            images.join(" ").into(),
            commit.map(ToString::to_string).unwrap_or_default().into(),
        ];
        table.add_row(fields.into_iter().take(headers.len()));
    }
    table
}
