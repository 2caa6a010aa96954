//! Implements `jaco explain`.

use clap::Args;
use jaco_client::{Client, ErrorCode};

use crate::{
    args::complete,
    error::Error,
    output::{Output, table::one_line},
    project::ProjectArgs,
};

/// The arguments of `jaco explain`.
#[derive(Debug, Args)]
pub struct ExplainArgs {
    /// Deployment, service, replica, route, volume or node, such as shop, shop/web, shop.web.1,
    /// shop.example.com, shop/data or node1.
    #[arg(value_name = "NAME", add = complete::targets())]
    name: String,
}

/// Explains everything that has the name, or else the service or volume of the current project.
///
/// # Errors
/// `deployment_not_found`.
pub async fn run(
    ExplainArgs { name }: &ExplainArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let mut found = client.explain(name).await;
    if found.as_ref().is_err_and(|error| error.code() == Some(ErrorCode::DeploymentNotFound))
        && let Ok(Some(deployment)) = project.find_name(client).await
    {
        found = client.explain(&format!("{deployment}/{name}")).await.or(found);
    }
    let found = found?;
    let doubt = if out.outdated.is_set() { ", as far as this node knows" } else { "" };
    out.result(&found, |out| {
        found.iter().try_for_each(|text| {
            out.line(&one_line(&format!("{} is {}{doubt}", text.subject, text.state)))?;
            text.sections().try_for_each(|(heading, lines)| print_section(heading, lines, out))
        })
    })
}

pub(super) fn print_section(
    heading: &str,
    lines: &[String],
    out: &mut Output,
) -> Result<(), Error> {
    // Only the first line shows the heading.
    let mut label = format!("{heading}:");
    for line in lines {
        out.line(&format!("  {label:<10}{}", one_line(line)))?;
        label.clear();
    }
    Ok(())
}
