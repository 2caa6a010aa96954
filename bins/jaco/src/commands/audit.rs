//! Implements `jaco audit`, which shows who changed what.

use clap::Args;
use futures::TryStreamExt as _;
use jaco_client::{AuditQuery, Client};
use jaco_model::model::{AuditRecord, AuditType, Identity};

use crate::{
    args::time::read_range,
    error::Error,
    output::{Output, table::Table},
};

/// The arguments of `jaco audit`.
#[derive(Debug, Args)]
pub struct AuditArgs {
    /// Show entries since this time, such as 2h ago, 23:46, yesterday or 2026-12-28 23:46.
    #[arg(long, value_name = "TIME")]
    pub since: Option<String>,
    /// Show entries until this time.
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
/// When a type does not exist.
pub async fn run(args: &AuditArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let (since, until) = read_range(args.since.as_deref(), args.until.as_deref(), out)?;
    let query = AuditQuery::default()
        .with_since(since)
        .with_until(until)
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
    let parse = |name: &String| {
        let usual_spelling = name.trim().to_lowercase().replace('-', "_");
        usual_spelling.parse().map_err(|_| Error::AuditType { name: name.clone() })
    };
    names.iter().map(parse).collect()
}

/// Names the type that a misspelled name probably means, or else all types.
pub(crate) fn suggest_audit_types(name: &str) -> String {
    const MAX_EDITS: usize = 3;

    let name = name.to_lowercase();
    let known: Vec<&str> = AuditType::ALL.iter().map(AuditType::as_str).collect();
    let by_edits = known.iter().map(|known| (strsim::osa_distance(&name, known), known));
    match by_edits.min() {
        Some((edits, nearest)) if edits <= MAX_EDITS => format!("did you mean `{nearest}`?"),
        _ => format!("the types are {}", known.join(", ")),
    }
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

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_type_is_found_in_any_case_and_suggested_if_misspelled() {
        let typed = ["VOLUME_RESTORE".to_owned(), "Volume-Restore".to_owned()];
        assert_eq!(parse_types(&typed).unwrap(), vec![AuditType::VolumeRestore; 2]);
        assert_eq!(suggest_audit_types("volume_restor"), "did you mean `volume_restore`?");
        assert!(suggest_audit_types("everything").starts_with("the types are cluster_init, "));
    }
}
