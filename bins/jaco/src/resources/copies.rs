//! Shows the copies of volumes.

use jaco_client::Client;
use jaco_model::model::{CopyConsistency, Timestamp, VolumeCopy, VolumeRef};

use crate::{
    error::Error,
    output::{Output, style, table::Table},
};

pub(crate) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let mut copies = client.volume_copies().await?;
    copies.sort_by_cached_key(|copy| (VolumeRef::join(&copy.volumes), copy.taken_at));
    out.result(&copies, |out| {
        let table = build_table(&copies, out.now()).render(out);
        out.text(&table)
    })
}

pub(crate) fn build_table(copies: &[VolumeCopy], now: Timestamp) -> Table {
    let mut table = Table::new(&["COPY", "VOLUMES", "ROLE", "NODE", "AGE", "EXPIRES", "REASON"])
        .with_optional(&["EXPIRES"]);
    for copy in copies {
        let expires =
            copy.expires_at.map(|at| format!("in {}", style::age(at, now))).unwrap_or_default();
        let volumes = VolumeRef::join(&copy.volumes);
        let age = format_age(copy, now);
        table.row(
            [
                copy.id.as_str(),
                &volumes,
                copy.role.as_str(),
                copy.node.as_str(),
                &age,
                &expires,
                copy.error.as_deref().or(copy.reason.as_deref()).unwrap_or_default(),
            ]
            .map(Into::into),
        );
    }
    table
}

fn format_age(copy: &VolumeCopy, now: Timestamp) -> String {
    let remark = if copy.standby.writers.is_copied() {
        " (complete)"
    } else if copy.consistency == CopyConsistency::Live {
        " (not consistent)"
    } else {
        ""
    };
    copy.taken_at.map_or("incomplete".to_owned(), |at| style::age(now, at) + remark)
}

/// Describes each copy in a few words, the newest first.
pub(super) fn summarize(copies: &[VolumeCopy], now: Timestamp) -> Vec<String> {
    let mut copies = Vec::from_iter(copies);
    copies.sort_by_key(|copy| std::cmp::Reverse(copy.taken_at));
    let describe = |copy: &VolumeCopy| {
        format!(
            "{} on {}: {}{}",
            copy.role,
            copy.node,
            format_age(copy, now),
            if copy.error.is_some() { " (failing)" } else { "" }
        )
    };
    copies.into_iter().map(describe).collect()
}
