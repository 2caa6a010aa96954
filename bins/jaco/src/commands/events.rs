//! Implements `jaco events`, which shows the state changes of replicas with their reasons.

use clap::Args;
use futures::{TryStreamExt as _, future::ready};
use jaco_client::{Client, EventQuery};
use jaco_model::model::{ReplicaEvent, ReplicaState};

use crate::{
    args::{complete, target::Source, time::read_since},
    error::Error,
    output::{
        Output,
        style::upper,
        table::{Field, Table},
    },
    project::ProjectArgs,
};

/// The arguments of `jaco events`.
#[derive(Debug, Args)]
pub struct EventsArgs {
    /// Filter by deployment, service or replica, including replicas that no longer exist.
    #[arg(value_name = "DEPLOYMENT[/SERVICE]|REPLICA", add = complete::targets())]
    pub source: Option<String>,
    /// Stream new events as they occur.
    #[arg(short, long)]
    pub follow: bool,
    /// Show events since this time, such as 2h ago, 23:46, yesterday or 2026-12-28 23:46.
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
}

/// Prints the events.
///
/// # Errors
/// When no node answers.
pub async fn run(
    args: &EventsArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let source: Option<Source> = project.resolve_filter(args.source.as_deref(), client).await?;
    let deployment = source.as_ref().map(|source| source.deployment().clone());
    let since = read_since(args.since.as_deref(), out)?;
    let query = EventQuery { deployment, follow: args.follow };
    let mut events = client.events(&query).await?.try_filter(move |event| {
        ready(
            Some(event.at) >= since
                && source.as_ref().is_none_or(|source| source.includes(&event.replica)),
        )
    });
    if !args.follow {
        let all: Vec<ReplicaEvent> = events.try_collect().await?;
        return out.result(&all, |out| {
            let table = table(&all).render(out);
            out.text(&table)
        });
    }
    while let Some(event) = events.try_next().await? {
        out.item(&event, |out| {
            let id = event.replica.to_string();
            let state = upper(&event.state);
            out.line(&format!(
                "{}  {id:<28} {:<12} {state:<10} {}",
                event.at,
                event.node,
                format_reason(&event)
            ))
        })?;
    }
    Ok(())
}

fn format_reason(event: &ReplicaEvent) -> String {
    // In other states, the code belongs to an earlier exit.
    let has_exited = matches!(
        event.state,
        ReplicaState::Completed
            | ReplicaState::Failed
            | ReplicaState::Degraded
            | ReplicaState::Stopped
    );
    match (&event.reason, event.exit_code.filter(|_| has_exited)) {
        (Some(reason), _) => reason.to_string(),
        (None, Some(code)) => format!("exit code {code}"),
        (None, None) => String::new(),
    }
}

fn table(events: &[ReplicaEvent]) -> Table {
    let mut table = Table::new(&["TIME", "REPLICA", "NODE", "GENERATION", "STATE", "REASON"])
        .with_optional(&["GENERATION", "NODE"]);
    for event in events {
        table.row([
            event.at.to_string().into(),
            event.replica.to_string().into(),
            event.node.as_str().into(),
            event.generation.to_string().into(),
            Field::state(upper(&event.state)),
            format_reason(event).into(),
        ]);
    }
    table
}
