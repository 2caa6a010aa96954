//! Shows the backups of one volume or of all volumes, the newest first.

use jaco_client::{
    Error,
    model::{VolumeBackup, units},
};
use maud::{Html, html};

use crate::{
    actions::Action,
    html::{layout::Page, plain, table, time},
    visit::Visit,
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let name: Option<String> = visit.fields.parse("name")?;
    let found = visit.client.volume_backups(name.as_deref()).await?;

    let otherwise = if found.problems.is_empty() {
        "There are no backups. `jaco protect --to TARGET` turns them on."
    } else {
        "No backups were found, but not every node or target could be asked."
    };
    let list = table(
        ["Volumes", "Taken", "Size", "Location", "Actions"],
        found.backups.iter().rev().filter_map(|backup| list_backup(visit, backup)),
        otherwise,
    );
    let body = html! {
        @for problem in &found.problems {
            p.card.well.warn { "The list may be incomplete: " (problem) }
        }
        (list)
    };

    let title = match name {
        Some(name) => format!("Backups of {name}"),
        None => "Backups".to_owned(),
    };
    Ok(Page::fixed(title, body))
}

fn list_backup(visit: &Visit, backup: &VolumeBackup) -> Option<[Html; 5]> {
    // A restore takes all volumes of the backup, so any of them can name it.
    let id = &backup.volumes.first()?.volume.id;

    let at = backup.taken_at.to_string();
    let restore = Action::Restore.button_with(visit, &[("name", id), ("at", &at)]);
    let volumes = html! {
        @for stored in &backup.volumes { p { b { (stored.volume.id) } } }
    };
    let location = backup.node.as_ref().map_or("bucket", |node| node.as_str());

    Some([
        volumes,
        time(visit.now, backup.taken_at),
        plain(units::bytes(backup.bytes())),
        plain(location),
        restore,
    ])
}
