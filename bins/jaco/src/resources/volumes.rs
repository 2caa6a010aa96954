//! Implements `jaco get volumes`, `jaco volume list` and `jaco volume inspect`, which also show the volumes of deleted
//! deployments.

use std::collections::BTreeSet;

use jaco_client::{ApiError, Client, ErrorCode};
use jaco_model::model::{
    Timestamp, VolumeDetails, VolumeKind, VolumeOrigin, VolumeState, VolumeUser,
};

use super::{backups, copies, trash};
use crate::{
    error::Error,
    output::{
        Output, Printable, style,
        table::{Field, Table, one_line},
    },
};

/// Maximum width of the table on a terminal, in columns.
const MAX_TABLE_WIDTH: u16 = 100;

/// Prints all volumes.
///
/// # Errors
/// Any error of the request.
pub(crate) async fn run(client: &Client, out: &mut Output) -> Result<(), Error> {
    let volumes = client.volume_details(true).await?;
    out.result(&volumes, |out| {
        let table = match out.table_width() {
            None => build_script_table(&volumes, out.now()),
            Some(width) => fit_terminal_table(&volumes, width, out.now()),
        };
        let table = table.render(out);
        out.text(&table)
    })?;
    out.flush()?;
    print_hints(&volumes, out);
    trash::mention(client, out).await;
    backups::warn_of_gaps(|_| true, client, out).await
}

/// Prints every node's copy of the volumes with these ids or engine names.
///
/// # Errors
/// `volume_not_found`; nothing is printed then.
pub(crate) async fn inspect(
    names: &[String],
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let all = client.volume_details(true).await?;
    let mut volumes = Vec::new();
    for name in names {
        let has_name = |volume: &&VolumeDetails| {
            volume.id == name.as_str() || volume.summary.name == name.as_str()
        };
        let copies: Vec<_> = all.iter().filter(has_name).cloned().collect();
        if copies.is_empty() {
            let message = format!("there is no volume {name}");
            return Err(Error::Client(ApiError::new(ErrorCode::VolumeNotFound, message).into()));
        }
        for copy in copies {
            if !volumes.contains(&copy) {
                volumes.push(copy);
            }
        }
    }
    out.result(&volumes, |out| {
        out.text(&Printable::from_lines(
            &volumes
                .iter()
                .map(|volume| format_details(volume, out.now()))
                .collect::<Vec<_>>()
                .join("\n"),
        ))
    })?;
    out.flush()?;
    print_hints(&volumes, out);
    Ok(())
}

/// Builds the table for pipes and files. Scripts rely on the headers, the order and the values of the first five columns.
fn build_script_table(volumes: &[VolumeDetails], now: Timestamp) -> Table {
    let headers = ["VOLUME", "NODE", "DEPLOYMENT", "SERVICES", "STATE", "NAME", "SIZE", "COPIES"];
    let columns = headers.len() - usize::from(!has_copies(volumes));
    let mut table = Table::new(&headers[..columns]);
    for volume in volumes {
        let summary = &volume.summary;
        let services: Vec<&str> = summary.services.iter().map(|s| s.as_str()).collect();
        let state = match volume.state {
            VolumeState::Missing | VolumeState::Spare | VolumeState::Removing => {
                format_state(volume)
            }
            _ if summary.external => "external",
            VolumeState::Kept => "kept after its deployment",
            _ => format_state(volume),
        };
        let fields = [
            summary.name.as_str().into(),
            summary.node.as_str().into(),
            summary.deployment.as_str().into(),
            services.join(", ").into(),
            state.into(),
            volume.id.as_str().into(),
            format_size(volume).into(),
            summarize(volume, now).join(", ").into(),
        ];
        table.add_row(fields.into_iter().take(columns));
    }
    table
}

fn has_copies(volumes: &[VolumeDetails]) -> bool {
    volumes.iter().any(|volume| !volume.copies.is_empty() || volume.backup.is_some())
}

fn summarize(volume: &VolumeDetails, now: Timestamp) -> Vec<String> {
    volume
        .backup
        .iter()
        .map(|status| backups::summarize(status, now))
        .chain(copies::summarize(&volume.copies, now))
        .collect()
}

/// Builds the most complete table for people that fits the terminal. Users move to lines of their own first. Then the owner
/// is left out, because the name begins with it, and then the users, which `jaco volume inspect` shows.
fn fit_terminal_table(volumes: &[VolumeDetails], width: u16, now: Timestamp) -> Table {
    let limit = usize::from(width.min(MAX_TABLE_WIDTH));
    let layouts: [(&[&str], bool); 4] =
        [(&[], false), (&[], true), (&["OWNER"], true), (&["OWNER", "USERS"], true)];
    let mut tables = layouts
        .into_iter()
        .map(|(omitted, stacks)| build_terminal_table(volumes, omitted, stacks, now));
    let fitting = tables.find(|table| table.width() <= limit);
    fitting.unwrap_or_else(|| build_terminal_table(volumes, &["OWNER", "USERS", "SIZE"], true, now))
}

fn build_terminal_table(
    volumes: &[VolumeDetails],
    omitted: &[&str],
    stacks_users: bool,
    now: Timestamp,
) -> Table {
    const HEADERS: [&str; 7] = ["NAME", "OWNER", "USERS", "NODE", "SIZE", "STATE", "COPIES"];
    let is_shown =
        |header: &&str| !omitted.contains(header) && (*header != "COPIES" || has_copies(volumes));
    let mut table = Table::new(&HEADERS.into_iter().filter(is_shown).collect::<Vec<_>>());
    for volume in volumes {
        let users = format_users(volume);
        let fields = [
            volume.id.as_str().into(),
            volume.summary.deployment.as_str().into(),
            if stacks_users { Field::from_lines(&users) } else { users.join(", ").into() },
            volume.summary.node.as_str().into(),
            format_size(volume).into(),
            format_state(volume).into(),
            Field::from_lines(&summarize(volume, now)),
        ];
        let columns = HEADERS.into_iter().zip(fields).filter(|(header, _)| is_shown(header));
        table.add_row(columns.map(|(_, field)| field));
    }
    table
}

/// Formats the users of a volume: `db` in its own deployment, `reports/export` in another, and `:ro` after a reader.
pub(crate) fn format_users(volume: &VolumeDetails) -> Vec<String> {
    let format = |VolumeUser { deployment, service, writes }: &VolumeUser| {
        let access = if *writes { "" } else { ":ro" };
        if *deployment == volume.summary.deployment {
            format!("{service}{access}")
        } else {
            format!("{deployment}/{service}{access}")
        }
    };
    volume.users.iter().map(format).collect()
}

fn format_size(volume: &VolumeDetails) -> String {
    volume.size_bytes.map(style::bytes).unwrap_or_default()
}

fn format_state(volume: &VolumeDetails) -> &'static str {
    match volume.state {
        VolumeState::InUse => "in use",
        VolumeState::Removing => "being removed",
        other => other.as_str(),
    }
}

fn format_details(volume: &VolumeDetails, now: Timestamp) -> String {
    let owner = &volume.summary.deployment;
    let kind = match volume.kind {
        VolumeKind::Named => "named volume",
        VolumeKind::Anonymous => "anonymous volume of one replica",
        VolumeKind::HostPath => "relative path, mounted from the node",
        VolumeKind::Directory => "relative directory, stored in a volume",
        VolumeKind::File => "relative file, stored in a volume",
        VolumeKind::Network => "network volume (NFS or CIFS), bound to no node",
        other => other.as_str(),
    };
    let origin = match volume.origin {
        VolumeOrigin::Created => {
            format!("created by JACO; `jaco delete {owner} --volumes` deletes it")
        }
        VolumeOrigin::Adopted => "adopted; only `jaco volume remove` deletes it".to_owned(),
        VolumeOrigin::External => "external; JACO never deletes it".to_owned(),
        other => other.to_string(),
    };
    let lines = [
        ("Volume:", volume.id.to_string()),
        ("Node:", volume.summary.node.to_string()),
        ("State:", format_state(volume).into()),
        ("Kind:", kind.into()),
        ("Owner:", owner.to_string()),
        ("Origin:", origin),
        ("Location:", volume.location().into()),
        ("Users:", format_users(volume).join(", ")),
        ("Size:", format_size(volume)),
    ];
    let format = |(label, value): (&str, String)| {
        format!("{label:<11}{}\n", one_line(if value.is_empty() { "-" } else { &value }))
    };
    let copies = summarize(volume, now).into_iter().map(|copy| ("Copy:", copy));
    lines.into_iter().chain(copies).map(format).collect()
}

/// Prints what can be done about the volumes that no service uses, or that are missing.
fn print_hints(volumes: &[VolumeDetails], out: &Output) {
    use VolumeOrigin::{Adopted, Created, External};
    use VolumeState::{Kept, Missing, Spare, Unused};
    let hint = |volume: &VolumeDetails| match (volume.state, volume.origin) {
        (Missing, _) => Some(
            "A missing volume is no longer on its node, and its services wait. Run\n\
             `jaco volume adopt <volume> --node <node>` if it is back or another node has it,\n\
             `jaco volume promote <volume>` or `jaco volume restore <volume>` for a copy or a \
             backup, or\n\
             `jaco volume forget <volume> --node <node>` to start with an empty volume.",
        ),
        (Spare, _) => Some(
            "A spare volume is a copy that no service uses. `jaco volume adopt <volume> --node \
             <node>` switches\nto it, and `jaco volume remove <volume> --node <node>` deletes it.",
        ),
        (_, External) => None,
        (Unused, _) | (Kept, Adopted) => {
            Some("`jaco volume remove <volume>` removes an unused volume with its data.")
        }
        (Kept, Created) => Some(
            "`jaco delete <deployment> --volumes` removes the volumes of a deleted deployment.",
        ),
        _ => None,
    };
    let hints: BTreeSet<_> = volumes.iter().filter_map(hint).collect();
    for hint in hints {
        out.say(Printable::from_lines(hint));
    }
}
