//! Implements `jaco audit`, which shows who changed what.

use clap::Args;
use futures::TryStreamExt as _;
use jaco_api::model::{AuditRecord, AuditType, Identity};
use jaco_client::{AuditQuery, Client};

use crate::{
    args::time::point,
    error::Error,
    output::{Output, table::Table},
};

/// The arguments of `jaco audit`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Show entries since a relative time (such as 5m), a date or an RFC 3339 timestamp.
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Show entries until a relative time (such as 5m), a date or an RFC 3339 timestamp.
    #[arg(long, value_name = "TIME")]
    pub until: Option<String>,
    /// Filter by entry type (comma-separated).
    #[arg(long = "type", value_name = "TYPE", value_delimiter = ',')]
    pub types: Vec<String>,
    /// Filter by the identity that made the change.
    #[arg(long, value_name = "IDENTITY")]
    pub identity: Option<Identity>,
    /// Stream new entries as they are recorded.
    #[arg(short, long)]
    pub follow: bool,
}

/// Prints the entries.
///
/// # Errors
/// When a type does not exist. The message lists all types.
pub async fn run(args: &AuditArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let time = |text: &Option<String>| text.as_deref().map(|t| point(t, out.now())).transpose();
    let query = AuditQuery::default()
        .with_since(time(&args.since)?)
        .with_until(time(&args.until)?)
        .with_types(parse_types(&args.types)?)
        .with_identity(args.identity.clone())
        .with_follow(args.follow);
    let mut events = client.audit_log(&query).await?;

    if !args.follow {
        let all: Vec<AuditRecord> = events.try_collect().await?;
        return out.result(&all, |out| {
            let table = table(&all).render(out);
            out.text(&table)
        });
    }

    while let Some(event) = events.try_next().await? {
        out.item(&event, |out| {
            out.line(&format!(
                "{}  {:<22} {:<12} {:<12} {}",
                event.at,
                event.exact_type,
                event.actor.identity,
                node(&event),
                payload(&event)
            ))
        })?;
    }
    Ok(())
}

fn parse_types(names: &[String]) -> Result<Vec<AuditType>, Error> {
    names
        .iter()
        .map(|name| name.parse().map_err(|_| Error::AuditType { name: name.clone() }))
        .collect()
}

fn node(event: &AuditRecord) -> &str {
    event.actor.node.as_ref().map_or("-", |n| n.as_str())
}

fn payload(event: &AuditRecord) -> String {
    let fields: Vec<_> = event.payload.iter().map(|(k, v)| format!("{k}={v}")).collect();
    fields.join(" ")
}

fn table(events: &[AuditRecord]) -> Table {
    let mut table =
        Table::new(&["TIME", "TYPE", "IDENTITY", "NODE", "PAYLOAD"]).with_optional(&["NODE"]);
    for event in events {
        table.row([
            event.at.to_string().into(),
            event.exact_type.as_str().into(),
            event.actor.identity.as_str().into(),
            node(event).into(),
            payload(event).into(),
        ]);
    }
    table
}
