//! Implements `jaco logs`, which prints `[replica@node] line`, merged over all nodes, with a colour for each replica.

use std::num::ParseIntError;

use clap::Args;
use futures::TryStreamExt as _;
use jaco_client::{Client, LogGap, LogLine, LogQuery};
use jaco_model::model::ServiceName;
use regex::Regex;

use crate::{
    args::{complete, time::read_range},
    error::Error,
    output::{Output, Printable, style},
    project::{ProjectArgs, check_services},
};

/// The value of `--tail all`.
const ALL_LINES: u32 = u32::MAX;

/// The arguments of `jaco logs`.
#[derive(Debug, Default, Args)]
pub struct LogsArgs {
    /// Deployment, services or replica to show logs for (default: the project).
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|SERVICE|REPLICA", add = complete::targets())]
    pub sources: Vec<String>,
    /// Follow log output.
    #[arg(short, long)]
    pub follow: bool,
    /// Show logs since this time, such as 2h ago, 23:46, yesterday or 2026-12-28 23:46, including the logs of removed containers.
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Show logs before this time.
    #[arg(long, value_name = "TIME", conflicts_with = "follow")]
    pub until: Option<String>,
    /// Number of lines to read from the end of each replica's log, or `all`.
    #[arg(short = 'n', long, value_name = "LINES", value_parser = parse_tail)]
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
pub async fn run(
    args: &LogsArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let grep = args.grep.as_deref().map(Regex::new).transpose()?;
    let (since, until) = read_range(args.since.as_deref(), args.until.as_deref(), out)?;
    let (query, services) = select(&args.sources, project, client).await?;
    let is_selected = |service: &ServiceName| services.is_empty() || services.contains(service);
    let tail = args.tail.filter(|lines| *lines != ALL_LINES);
    let mut batches = client.logs(&LogQuery { follow: args.follow, since, tail, ..query }).await?;
    while let Some(batch) = batches.try_next().await? {
        for LogGap { replica, node, message } in batch.gaps {
            if replica.as_ref().is_some_and(|replica| !is_selected(&replica.service)) {
                continue;
            }
            let missing = replica.map_or_else(|| node.to_string(), |r| format!("{r}@{node}"));
            out.warn(&format!("cannot read the logs of {missing}: {message}"));
        }
        for line in batch.lines {
            if is_selected(&line.replica.service)
                && until.is_none_or(|until| line.at < until)
                && grep.as_ref().is_none_or(|re| re.is_match(&line.text))
            {
                out.buffered_item(&line, |out| print(&line, args.timestamps, out))?;
            }
        }
        out.flush()?;
    }
    Ok(())
}

fn parse_tail(text: &str) -> Result<u32, ParseIntError> {
    if text == "all" { Ok(ALL_LINES) } else { text.parse() }
}

/// Returns the query for these names, and the services to filter its lines by. Several services are read as their whole
/// deployment, so that the cluster merges their lines in order.
async fn select(
    names: &[String],
    project: &ProjectArgs,
    client: &Client,
) -> Result<(LogQuery, Vec<ServiceName>), Error> {
    if let [name] = names
        && let Ok(replica) = name.parse()
    {
        return Ok((LogQuery { replica: Some(replica), ..LogQuery::default() }, Vec::new()));
    }
    let (deployment, mut services) = project.resolve_services(names, client).await?;
    let service = if services.len() > 1 {
        check_services(&deployment, &services, client).await?;
        None
    } else {
        services.pop()
    };
    Ok((LogQuery { deployment: Some(deployment), service, ..LogQuery::default() }, services))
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
