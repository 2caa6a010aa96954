//! Implements `jaco problems`.

use jaco_client::Client;

use super::explain::print_section;
use crate::{
    error::Error,
    output::{Output, Printable, style},
};

const MAX_OUTPUT_LINES: usize = 5;

/// Lists the problems.
///
/// # Errors
/// Fails if the cluster does not respond. A problem is no error.
pub async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let problems = client.problems().await?;
    out.result(&problems, |out| {
        for problem in &problems {
            let (color, severity) = if problem.is_critical {
                (style::ERROR, "critical")
            } else {
                (style::WARNING, "warning")
            };
            let age = style::age(out.now(), problem.since);
            let title = format!(": {} (for {age})", problem.title);
            out.line(Printable::painted(color, severity, out.color).and(&title))?;

            let skipped = problem.last_output.len().saturating_sub(MAX_OUTPUT_LINES);
            print_section("Cause", std::slice::from_ref(&problem.cause), out)?;
            print_section("Effects", &problem.effects, out)?;
            print_section("Output", &problem.last_output[skipped..], out)?;
            print_section("Run", std::slice::from_ref(&problem.command), out)?;
        }
        if problems.is_empty() { out.line("No problems.") } else { Ok(()) }
    })
}
