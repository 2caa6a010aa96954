//! Implements `jaco top`, which shows the resource usage of nodes and replicas.

use std::time::Duration;

use clap::{Args, ValueEnum};
use jaco_client::{Client, NodeTop, ReplicaTop, Top, UsageQuery};
use jaco_model::model::{NodeUsage, Pressure, ReplicaUsage, UsageHistory};
use tokio::time::Instant;

use crate::{
    args::{
        complete,
        target::{Source, Target},
        time::read_since,
    },
    cli::duration,
    error::Error,
    output::{
        Output,
        style::bytes,
        table::{Field, Table},
    },
    project::{ProjectArgs, check_services},
    resources::usage,
};

/// Maximum time for which `--watch` continues while no node answers.
const NO_ANSWER_TIMEOUT: Duration = Duration::from_secs(10);

/// The part to show.
#[derive(Debug, Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum TopSection {
    /// Show only nodes.
    Nodes,
    /// Show only replicas.
    Replicas,
}

/// The arguments of `jaco top`.
#[derive(Debug, Args)]
pub struct TopArgs {
    /// Show only `nodes`, only `replicas`, or only the replicas of a deployment or service.
    #[arg(value_name = "FILTER", add = complete::targets())]
    pub what: Option<String>,
    /// Refresh continuously.
    #[arg(short, long)]
    pub watch: bool,
    /// Sampling interval.
    #[arg(long, value_name = "DURATION", value_parser = duration, default_value = "1s")]
    pub interval: Duration,
    /// Show the recorded usage of nodes and services since this time, such as 6h ago or yesterday, and at most a week ago.
    #[arg(long, value_name = "TIME", conflicts_with_all = ["watch", "interval"])]
    pub since: Option<String>,
}

/// The measurements to show, and how often.
pub(super) struct TopView {
    pub(super) what: Option<TopSection>,
    pub(super) filter: Option<Target>,
    pub(super) watch: bool,
    pub(super) interval: Duration,
}

/// Measures and prints the usage.
///
/// # Errors
/// When no node answers. If only some nodes do not answer, their rows say so.
pub async fn run(
    args: &TopArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let section = args.what.as_deref().and_then(|what| TopSection::from_str(what, false).ok());
    let filter =
        project.resolve_filter(args.what.as_deref().filter(|_| section.is_none()), client).await?;
    let what = section.or(filter.is_some().then_some(TopSection::Replicas));
    let view = TopView { what, filter, watch: args.watch, interval: args.interval };
    let Some(since) = read_since(args.since.as_deref(), out)? else {
        return show(&view, client, out).await;
    };
    let now = out.now();
    check_filter(&view, client).await?;
    let history = read_history(&view, now.since(since), client).await?;
    for node in &history.missing_nodes {
        out.warn(&format!("no history from {node}"));
    }
    out.result(&history, |out| {
        if what == Some(TopSection::Replicas) {
            return out.text(&usage::build_table("SERVICE", &history.services).render(out));
        }
        out.text(&usage::build_table("NODE", &history.nodes).titled("Nodes").render(out))?;
        print_services(&history, "Services", out)
    })
}

async fn check_filter(view: &TopView, client: &Client) -> Result<(), Error> {
    let Some(Target { deployment, service }) = &view.filter else { return Ok(()) };
    check_services(deployment, service.as_slice(), client).await?;
    Ok(())
}

async fn read_history(
    view: &TopView,
    period: Duration,
    client: &Client,
) -> Result<UsageHistory, jaco_client::Error> {
    let mut query = UsageQuery::new(period, usage::POINTS);
    query.deployment = view.filter.as_ref().map(|target| target.deployment.clone());
    let mut history = client.usage_history(&query).await?;
    let only = view.filter.as_ref().and_then(|target| target.service.as_ref());
    history.services.retain(|name, _| {
        view.what != Some(TopSection::Nodes)
            && only.is_none_or(|only| name.ends_with(&format!("/{only}")))
    });
    Ok(history)
}

/// Reads the last hour for a terminal. Scripts get only the current usage.
async fn read_trends(view: &TopView, client: &Client, is_terminal: bool) -> UsageHistory {
    if is_terminal {
        read_history(view, Duration::from_hours(1), client).await.unwrap_or_default()
    } else {
        UsageHistory::default()
    }
}

fn print_services(
    history: &UsageHistory,
    title: &'static str,
    out: &mut Output,
) -> Result<(), Error> {
    if history.services.is_empty() {
        return Ok(());
    }
    out.line("")?;
    out.text(&usage::build_table("SERVICE", &history.services).titled(title).render(out))
}

async fn measure(view: &TopView, client: &Client) -> Result<Top, jaco_client::Error> {
    let mut top = client.top(view.interval).await?;
    if let Some(source) = view.filter.clone().map(Source::Of) {
        top.replicas.retain(|row| source.includes(&row.replica));
    }
    Ok(top)
}

pub(super) async fn show(args: &TopView, client: &Client, out: &mut Output) -> Result<(), Error> {
    check_filter(args, client).await?;
    if !args.watch {
        let top = measure(args, client).await?;
        let trends = read_trends(args, client, out.terminal.is_some()).await;
        return match args.what {
            None => out.result(&top, |out| print(args, &top, &trends, out)),
            Some(TopSection::Nodes) => {
                out.result(&top.nodes, |out| print(args, &top, &trends, out))
            }
            Some(TopSection::Replicas) => {
                out.result(&top.replicas, |out| print(args, &top, &trends, out))
            }
        };
    }
    let mut answered = Instant::now();
    loop {
        let next = Instant::now() + args.interval;
        let top = match measure(args, client).await {
            Ok(top) => top,
            // The node may be restarting.
            Err(error) if error.is_transient() && answered.elapsed() < NO_ANSWER_TIMEOUT => {
                tokio::time::sleep_until(next).await;
                continue;
            }
            Err(error) => return Err(error.into()),
        };
        answered = Instant::now();
        let trends = read_trends(args, client, out.terminal.is_some()).await;
        match args.what {
            None => out.item(&top, |out| draw(args, &top, &trends, out))?,
            Some(TopSection::Nodes) => {
                out.item(&top.nodes, |out| draw(args, &top, &trends, out))?
            }
            Some(TopSection::Replicas) => {
                out.item(&top.replicas, |out| draw(args, &top, &trends, out))?
            }
        }
        // Nodes that cannot measure answer at once.
        tokio::time::sleep_until(next).await;
    }
}

/// Prints one measurement while watching: in place on a terminal, otherwise after the previous one.
fn draw(args: &TopView, top: &Top, trends: &UsageHistory, out: &mut Output) -> Result<(), Error> {
    let in_place = out.terminal.is_some();
    if in_place {
        out.clear_screen()?;
    }
    print(args, top, trends, out)?;
    if in_place { Ok(()) } else { out.line("") }
}

fn print(args: &TopView, top: &Top, trends: &UsageHistory, out: &mut Output) -> Result<(), Error> {
    if args.what != Some(TopSection::Replicas) {
        let table = nodes(&top.nodes);
        let table = if args.what.is_none() { table.titled("Nodes") } else { table };
        let text = table.render(out);
        out.text(&text)?;
    }
    if args.what.is_none() {
        if top.replicas.is_empty() {
            return Ok(());
        }
        out.line("")?;
    }
    if args.what != Some(TopSection::Nodes) {
        let table = replicas(&top.replicas);
        let table = if args.what.is_none() { table.titled("Replicas") } else { table };
        let text = table.render(out);
        out.text(&text)?;
    }
    if args.what == Some(TopSection::Replicas) {
        // The table lacks the replicas of these nodes.
        for NodeTop { node, error, .. } in &top.nodes {
            if let Some(error) = error {
                out.warn(&format!("no measurements from {node}: {error}"));
            }
        }
    }
    print_services(trends, "Services in the last hour", out)
}

fn nodes(rows: &[NodeTop]) -> Table {
    let mut table = Table::new(&[
        "NODE",
        "CPU",
        "MEMORY",
        "MEMORY%",
        "PRESSURE CPU/MEM/IO",
        "REPLICAS",
        "REASON",
    ])
    .with_optional(&["PRESSURE CPU/MEM/IO"]);
    for row in rows {
        let of = |text: fn(&NodeUsage) -> String| {
            Field::from(row.usage.as_ref().map(text).unwrap_or_default())
        };
        table.row([
            row.node.as_str().into(),
            of(|u| percent(u64::from(u.cpu_permille))),
            of(|u| format!("{} / {}", bytes(u.memory_used_bytes), bytes(u.memory_total_bytes))),
            of(|u| percent(u64::from(u.memory_permille()))),
            of(|u| u.pressure.as_ref().map(pressure).unwrap_or_default()),
            row.replicas.to_string().into(),
            row.error.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

fn replicas(rows: &[ReplicaTop]) -> Table {
    let mut table = Table::new(&[
        "REPLICA",
        "NODE",
        "CPU",
        "MEMORY",
        "RECEIVED/S",
        "SENT/S",
        "RECEIVED",
        "SENT",
        "REASON",
    ])
    .with_optional(&["SENT", "RECEIVED", "SENT/S", "RECEIVED/S"]);
    for row in rows {
        let of = |text: fn(&ReplicaUsage) -> String| {
            Field::from(row.usage.as_ref().map(text).unwrap_or_default())
        };
        table.row([
            row.replica.to_string().into(),
            row.node.as_str().into(),
            of(|u| percent(u.cpu_millis)),
            of(|u| bytes(u.memory_bytes)),
            of(|u| bytes(u.received_per_second)),
            of(|u| bytes(u.sent_per_second)),
            of(|u| bytes(u.received_bytes)),
            of(|u| bytes(u.sent_bytes)),
            row.error.clone().unwrap_or_default().into(),
        ]);
    }
    table
}

/// Formats the share of time that tasks waited for each resource.
fn pressure(p: &Pressure) -> String {
    let stall = |permille: u32| percent(u64::from(permille));
    [p.cpu, p.memory, p.io].map(|s| stall(s.some_permille)).join(" / ")
}

/// Formats thousandths as percent, such as `12.5%`. For replicas, 100% is one processor.
fn percent(permille: u64) -> String {
    format!("{}.{}%", permille / 10, permille % 10)
}
