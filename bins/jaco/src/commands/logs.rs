//! Implements `jaco logs`, which prints `[replica@node] line`, merged over all nodes, with a colour for each replica.

use clap::Args;
use futures::TryStreamExt as _;
use jaco_client::{Client, LogGap, LogLine, LogQuery};
use regex::Regex;

use crate::{
    args::{complete, target::Source, time::point},
    error::Error,
    output::{Output, Printable, style},
};

/// The arguments of `jaco logs`.
#[derive(Debug, Args)]
pub struct LogsArgs {
    /// Deployment, service or replica to show logs for.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|REPLICA", add = complete::targets())]
    pub source: Source,
    /// Follow log output.
    #[arg(short, long)]
    pub follow: bool,
    /// Show logs since a relative time (such as 5m), a date or an RFC 3339 timestamp.
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Number of lines to show from the end of each replica's log.
    #[arg(long, value_name = "LINES")]
    pub tail: Option<u32>,
    /// Show timestamps.
    #[arg(short, long)]
    pub timestamps: bool,
    /// Show only lines that match this regular expression.
    #[arg(long, value_name = "REGEX")]
    pub grep: Option<String>,
}

/// Prints the lines. If the logs of a replica cannot be read, prints a warning and continues with the others.
///
/// # Errors
/// `deployment_not_found`, `service_not_found`, `replica_not_found`.
pub async fn run(args: &LogsArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let grep = args.grep.as_deref().map(Regex::new).transpose()?;
    let mut batches = client.logs(&query(args, out)?).await?;
    while let Some(batch) = batches.try_next().await? {
        for LogGap { replica, node, message } in batch.gaps {
            let missing = replica.map_or_else(|| node.to_string(), |r| format!("{r}@{node}"));
            out.warn(&format!("cannot read the logs of {missing}: {message}"));
        }
        for line in batch.lines {
            if grep.as_ref().is_none_or(|re| re.is_match(&line.text)) {
                out.buffered_item(&line, |out| print(&line, args.timestamps, out))?;
            }
        }
        out.flush()?;
    }
    Ok(())
}

fn query(args: &LogsArgs, out: &Output) -> Result<LogQuery, Error> {
    let since = args.since.as_deref().map(|t| point(t, out.now())).transpose()?;
    let base = LogQuery { follow: args.follow, since, tail: args.tail, ..LogQuery::default() };
    Ok(match &args.source {
        Source::Of(target) => LogQuery {
            deployment: Some(target.deployment.clone()),
            service: target.service.clone(),
            ..base
        },
        Source::Replica(id) => LogQuery { replica: Some(id.clone()), ..base },
    })
}

fn print(line: &LogLine, timestamps: bool, out: &mut Output) -> Result<(), Error> {
    let id = line.replica.to_string();
    let color = style::replica_color(&id);
    let prefix = Printable::painted(color, &format!("[{id}@{}]", line.node), out.color);
    let time = if timestamps { format!(" {} ", line.at) } else { " ".to_owned() };
    // Programs on a terminal end their lines with a carriage return.
    let text = line.text.trim_end_matches('\r').replace('\n', " ");
    out.line(prefix.and(&time).and(Printable::from_colored(&text)))
}
