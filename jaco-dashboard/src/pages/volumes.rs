//! Shows volumes with their copies, their backups and their transfers.

use jaco_client::{
    Error,
    model::{
        CopyRole, TransferKind, VolumeDetails, VolumeKind, VolumeRef, VolumeState, VolumeTransfer,
        units,
    },
};
use maud::{Markup, html};

use crate::{
    actions::Action,
    html::{badge, explain_link, layout::Page, note, plain, table, time},
    visit::{Visit, if_supported, link},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let volumes = visit.client.volume_details(false).await?;
    let mut transfers = if_supported(visit.client.transfers().await)?.unwrap_or_default();
    transfers.retain(|transfer| transfer.kind != TransferKind::Copy);
    let (open, ended): (Vec<_>, Vec<_>) = transfers
        .iter()
        .rev()
        .partition(|transfer| !transfer.has_ended() && !transfer.has_succeeded());
    let list = |title, all: &[&VolumeTransfer]| {
        html! { section { @if !all.is_empty() {
            h2 { (title) }
            (table(["Transfer", "State", "To", "Started", "Details"], all.iter().map(|transfer| list_transfer(visit, transfer)), ""))
        } } }
    };
    let body = html! {
        (list("In progress", &open))
        (table(["Volume", "State", "Node", "Backup", "Copies", "Actions"], volumes.iter().map(|volume| list_volume(visit, volume)), "No service has a volume yet."))
        (list("Recent transfers", &ended))
    };
    Ok(Page {
        refresh: Some(if open.is_empty() { 3 } else { 1 }),
        ..Page::new("Volumes", html! { a.button href="./backups" { "All backups" } }, body)
    })
}

fn list_volume(visit: &Visit, volume: &VolumeDetails) -> [Markup; 6] {
    let id = &volume.id;
    let is_local = volume.state != VolumeState::Spare && volume.kind != VolumeKind::Network;
    let backup = html! {
        @match volume.backup.as_ref().and_then(|status| Some((status.taken_at?, status.bytes))) {
            Some((at, bytes)) => { (time(visit.now, at)) small { (units::bytes(bytes)) } }
            None => @if is_local && volume.copies.iter().all(|copy| copy.role != CopyRole::Standing) { (badge("unprotected")) },
        }
        @if let Some(error) = volume.backup.as_ref().and_then(|status| status.error.as_ref()) { (badge("failed")) (note(Some(error))) }
    };
    let copies = html! { @for copy in &volume.copies {
        p { (copy.role) " on " (copy.node) @if let Some(at) = copy.taken_at { ", " (time(visit.now, at)) } (note(copy.error.as_ref())) }
    } };
    let tools = html! { @if is_local { div.tools {
        a.button href=(link("backups", &[("name", id)])) aria-label={ "Backups of " (id) } { "Backups" }
        (Action::BackUp.button(visit, id))
        (Action::Move.button(visit, id))
    } } };
    [explain_link(id), badge(volume.state), plain(&volume.summary.node), backup, copies, tools]
}

fn list_transfer(visit: &Visit, transfer: &VolumeTransfer) -> [Markup; 5] {
    let details = html! {
        @if transfer.is_undecided() {
            progress.busy max=(transfer.total_bytes) value=(transfer.sent_bytes) aria-label="Progress" {}
            (units::bytes(transfer.sent_bytes)) " of " (units::bytes(transfer.total_bytes))
        }
        (note(transfer.reason.as_ref()))
    };
    [
        html! { (transfer.kind) " of " (VolumeRef::join(&transfer.volumes)) },
        badge(transfer.phase),
        plain(&transfer.to),
        time(visit.now, transfer.started_at),
        details,
    ]
}

pub(super) async fn render_backups(visit: &Visit) -> Result<Page, Error> {
    let name: Option<String> = visit.fields.parse("name")?;
    let list = visit.client.volume_backups(name.as_deref()).await?;
    let rows = list.backups.iter().rev().filter_map(|backup| {
        let id = &backup.volumes.first()?.volume.id;
        let at = backup.taken_at.to_string();
        let restore = match backup.is_dump {
            true => note(Some("A dump; `jaco volume export --dump` downloads it.")),
            false => Action::Restore.button_with(visit, &[("name", id), ("at", &at)]),
        };
        let volumes = html! { @for stored in &backup.volumes { p { b { (stored.volume.id) } } } };
        Some([
            volumes,
            time(visit.now, backup.taken_at),
            plain(units::bytes(backup.bytes())),
            plain(backup.node.as_ref().map_or("bucket", |node| node.as_str())),
            restore,
        ])
    });
    let body = html! {
        (table(["Volumes", "Taken", "Size", "Location", "Actions"], rows, "There are no backups. `jaco cluster set volume_backup_schedule @daily` turns them on."))
        @for problem in &list.problems { small { "The list may be incomplete: " (problem) } }
    };
    Ok(Page::fixed(name.map_or("Backups".to_owned(), |name| format!("Backups of {name}")), body))
}
