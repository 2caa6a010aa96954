//! Implements `jaco problems`.

use std::time::Duration;

use clap::{Args, Subcommand};
use jaco_client::{Client, ProblemQuery, ProblemReport};
use jaco_model::model::{ClusterProblem, DeploymentName, Timestamp};
use serde_json::json;

use super::explain::print_section;
use crate::{
    args::time::read_since,
    cli::duration,
    error::Error,
    output::{Output, Printable, style},
    resources::warn_if_failed,
};

const MAX_OUTPUT_LINES: usize = 5;
/// The number of problems that other commands mention.
const MAX_WARNINGS: usize = 5;

/// The arguments of `jaco problems`.
#[derive(Debug, Args)]
pub struct ProblemsArgs {
    /// Also list the problems that have ended since then, such as 7d or yesterday.
    #[arg(long, value_name = "TIME")]
    since: Option<String>,
    #[command(subcommand)]
    command: Option<Command>,
}

#[derive(Debug, Subcommand)]
enum Command {
    /// Stop the messages about a problem for a time. It stays listed.
    Silence {
        /// ID of the problem, such as node/node2.
        id: String,
        /// Length of the silence, up to 30 days.
        #[arg(long = "for", value_name = "DURATION", default_value = "1h", value_parser = duration)]
        duration: Duration,
    },
    /// End the silence of a problem.
    Unsilence {
        /// ID of the problem.
        id: String,
    },
}

/// Lists the problems, or changes the silence of one.
///
/// # Errors
/// Fails if the cluster does not respond. A problem is no error.
pub async fn run(args: ProblemsArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    match args.command {
        None => list(read_since(args.since.as_deref(), out)?, client, out).await,
        Some(Command::Silence { id, duration }) => {
            let until = client.silence_problem(&id, duration).await?;
            out.result(&json!({"id": id, "silenced_until": until}), |out| {
                out.line(&format!("Silenced {id} for {}", style::span(duration)))
            })
        }
        Some(Command::Unsilence { id }) => {
            client.unsilence_problem(&id).await?;
            out.result(&json!({"id": id}), |out| out.line(&format!("Unsilenced {id}")))
        }
    }
}

async fn list(since: Option<Timestamp>, client: &Client, out: &mut Output) -> Result<(), Error> {
    let mut query = ProblemQuery::default();
    query.ended_since = since;
    let report = client.problem_report(&query).await?;

    let all: Vec<_> = report.current.iter().chain(&report.ended).collect();
    out.result(&all, |out| {
        if report.current.is_empty() {
            out.line("No problems.")?;
        }
        report.current.iter().try_for_each(|problem| print_current(problem, out))?;
        report.ended.iter().try_for_each(|problem| print_ended(problem, out))
    })
}

fn print_current(problem: &ClusterProblem, out: &mut Output) -> Result<(), Error> {
    let (color, severity) = match problem {
        ClusterProblem { recovered_at: Some(_), .. } => (style::HINT, "recovered"),
        ClusterProblem { is_critical: true, .. } => (style::ERROR, "critical"),
        _ => (style::WARNING, "warning"),
    };
    let title = format!(": {} ({})", problem.title, describe_course(problem, out.now()));
    out.line(Printable::painted(color, severity, out.color).and(&title))?;

    let skipped = problem.last_output.len().saturating_sub(MAX_OUTPUT_LINES);
    print_section("Cause", std::slice::from_ref(&problem.cause), out)?;
    print_section("Effects", &problem.effects, out)?;
    print_section("Output", &problem.last_output[skipped..], out)?;
    print_remedies(problem, out)?;
    print_section("ID", std::slice::from_ref(&problem.id), out)
}

/// Says how long a problem has lasted, and why it may send no message.
fn describe_course(problem: &ClusterProblem, now: Timestamp) -> String {
    let lasted = style::span(problem.measure_duration(now));
    let mut notes = vec![match problem.recovered_at {
        Some(at) => format!("lasted {lasted}; healthy for {}, watching", style::age(now, at)),
        None => format!("for {lasted}"),
    }];
    if problem.is_preview {
        notes.push("preview".to_owned());
    }
    if let Some(until) = problem.silenced_until {
        notes.push(format!("silenced for {}", style::age(until, now)));
    }
    notes.join("; ")
}

/// Prints each command on a line of its own, so that it can be copied.
fn print_remedies(problem: &ClusterProblem, out: &mut Output) -> Result<(), Error> {
    for (position, remedy) in problem.remedies.iter().enumerate() {
        let mut lines = vec![remedy.command.clone()];
        if !remedy.effect.is_empty() {
            lines.push(format!("# {}", remedy.effect));
        }
        print_section(if position == 0 { "Run" } else { "Or" }, &lines, out)?;
    }
    Ok(())
}

fn print_ended(problem: &ClusterProblem, out: &mut Output) -> Result<(), Error> {
    let now = out.now();
    let outcome = if problem.recovered_at.is_some() { "resolved" } else { "ended" };
    let title = format!(
        ": {} (began {} ago; lasted {})",
        problem.title,
        style::age(now, problem.since),
        style::span(problem.measure_duration(now))
    );
    out.line(Printable::painted(style::HINT, outcome, out.color).and(&title))?;
    print_section("Cause", std::slice::from_ref(&problem.cause), out)?;
    print_section("Effects", &problem.effects, out)
}

/// Mentions what a table of containers cannot show, such as a healthy service that fails every
/// request.
///
/// # Errors
/// When standard output is closed.
pub(crate) async fn warn_of_problems(
    deployment: Option<&DeploymentName>,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    out.flush()?;
    let mut problems = read_report_for_warnings(client, out).await.current;
    problems.retain(|problem| problem.recovered_at.is_none());
    problems.retain(|problem| deployment.is_none_or(|name| problem.deployments.contains(name)));
    for problem in problems.iter().take(MAX_WARNINGS) {
        out.warn(&problem.title);
    }
    match problems.len() {
        0 => {}
        1..=MAX_WARNINGS => out.hint("`jaco problems` shows causes and remedies"),
        count => out.hint(&format!("`jaco problems` shows all {count} problems")),
    }
    Ok(())
}

/// Returns the problems without their remedies, for a command that has done its own work.
pub(crate) async fn read_report_for_warnings(client: &Client, out: &Output) -> ProblemReport {
    let mut query = ProblemQuery::default();
    query.skip_remedies = true;
    warn_if_failed("the problems", client.problem_report(&query).await, out)
}
