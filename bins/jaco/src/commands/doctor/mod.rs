//! Implements `jaco doctor`, which checks the container networks of the nodes.

mod bundle;
mod excerpts;

use std::path::PathBuf;

use clap::{Args, ValueHint};
use jaco_client::Client;
use jaco_model::model::{DoctorReport, Finding, FindingOutcome, NodeName};

use crate::{
    args::complete,
    error::Error,
    output::{
        Output, Printable, style,
        table::{Field, Table},
    },
};

/// The arguments of `jaco doctor`.
#[derive(Debug, Args)]
pub struct DoctorArgs {
    /// Node to check (default: all nodes).
    #[arg(value_name = "NODE", add = complete::nodes())]
    pub node: Option<NodeName>,
    /// Report problems without repairing them.
    #[arg(long)]
    pub no_repair: bool,
    /// Write a support bundle without secrets to this file (`-` for standard output), and repair nothing.
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath, conflicts_with = "node")]
    pub report: Option<PathBuf>,
}

/// Checks the nodes and prints the findings.
///
/// # Errors
/// When a check failed or no node could be asked. A node that does not answer counts as a failed check.
pub async fn run(args: &DoctorArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    if let Some(file) = &args.report {
        return bundle::write(file, client, out).await;
    }

    let reports = client.diagnose(args.node.as_ref(), !args.no_repair).await?;
    out.result(&reports, |out| print(&reports, out))?;
    super::problems::warn_of_problems(None, client, out).await?;
    crate::resources::backups::warn_of_gaps(|_| true, client, out).await?;
    judge(&reports)
}

/// Prints the failed checks to standard error.
pub(crate) fn warn_of_failures(reports: &[DoctorReport], out: &Output) {
    for report in reports {
        for Finding { check, subject, outcome } in &report.findings {
            if let FindingOutcome::Failed { cause, fix } = outcome {
                out.warn(&format!("{}: {check} {subject}: {cause}; {fix}", report.node));
            }
        }
    }
}

/// Fails if a check has failed.
pub(crate) fn judge(reports: &[DoctorReport]) -> Result<(), Error> {
    let failed_reports = || reports.iter().filter(|report| report.failures() > 0);
    let failures = failed_reports().map(DoctorReport::failures).sum();
    if failures == 0 {
        return Ok(());
    }
    let nodes = failed_reports().map(|report| report.node.clone()).collect();
    Err(Error::ChecksFailed { failures, nodes })
}

fn print(reports: &[DoctorReport], out: &mut Output) -> Result<(), Error> {
    for (i, report) in reports.iter().enumerate() {
        if i > 0 {
            out.line("")?;
        }
        out.line(&format!("Node {}", report.node))?;
        let mut table = Table::new(&["CHECK", "SUBJECT", "OUTCOME"]);
        for Finding { check, subject, outcome } in &report.findings {
            let word = Field::state(format_outcome(outcome).to_owned());
            table.row([check.as_str().into(), subject.as_str().into(), word]);
        }
        let text = table.render(out);
        out.text(&text)?;
        for finding in &report.findings {
            explain(finding, out)?;
        }
    }
    Ok(())
}

fn format_outcome(outcome: &FindingOutcome) -> &'static str {
    match outcome {
        FindingOutcome::Ok => "OK",
        FindingOutcome::Repaired { .. } => "REPAIRED",
        FindingOutcome::Failed { .. } => "FAILED",
        FindingOutcome::Skipped { .. } => "SKIPPED",
    }
}

/// Prints the cause and fix of a finding that is not `Ok`.
fn explain(finding: &Finding, out: &mut Output) -> Result<(), Error> {
    let (color, texts) = match &finding.outcome {
        FindingOutcome::Ok => return Ok(()),
        FindingOutcome::Repaired { cause } => (style::WARNING, vec![("was: ", cause)]),
        FindingOutcome::Failed { cause, fix } => {
            (style::ERROR, vec![("cause: ", cause), ("fix:   ", fix)])
        }
        FindingOutcome::Skipped { why } => (style::HINT, vec![("why: ", why)]),
    };
    let outcome = Printable::painted(color, format_outcome(&finding.outcome), out.color);
    out.line(outcome.and(format!(" {} {}", finding.check, finding.subject).trim_end()))?;
    for (name, text) in texts {
        out.line(&format!("  {name}{text}"))?;
    }
    Ok(())
}
