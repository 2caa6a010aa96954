//! Shows volumes with their copies, their last backups and their transfers.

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
    html::{
        Tone, badge, explain_link,
        layout::{Page, Refresh},
        note, plain, table, time,
    },
    visit::{Visit, if_supported, link_to},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let volumes = visit.client.volume_details(false).await?;
    let mut transfers = if_supported(visit.client.transfers().await)?.unwrap_or_default();

    // The updates of standing copies are routine, and the column of copies shows their results.
    transfers.retain(|transfer| transfer.kind != TransferKind::Copy);
    transfers.reverse();

    // A failover has succeeded long before its lost node returns and lets it end.
    let is_open = |transfer: &VolumeTransfer| !transfer.has_ended() && !transfer.has_succeeded();
    let (open, ended): (Vec<_>, Vec<_>) = transfers.into_iter().partition(is_open);

    let list = table(
        ["Volume", "State", "Node", "Backup", "Copies", "Actions"],
        volumes.iter().map(|volume| list_volume(visit, volume)),
        "No service has a volume yet.",
    );
    let body = html! {
        section { (render_transfers(visit, "In progress", &open)) }
        (list)
        section { (render_transfers(visit, "Recent transfers", &ended)) }
    };

    let tools = html! { a.button href="./backups" { "All backups" } };
    let refresh = if open.is_empty() { Refresh::Normal } else { Refresh::Fast };
    Ok(Page::new("Volumes", body).with_tools(tools).with_refresh(refresh))
}

/// Returns whether a volume holds current data on a node, which JACO can back up and move.
fn is_managed(volume: &VolumeDetails) -> bool {
    volume.state != VolumeState::Spare && volume.kind != VolumeKind::Network
}

fn list_volume(visit: &Visit, volume: &VolumeDetails) -> [Markup; 6] {
    [
        explain_link(&volume.id),
        badge(&volume.state),
        plain(&volume.summary.node),
        render_last_backup(visit, volume),
        render_copies(visit, volume),
        render_tools(visit, volume),
    ]
}

fn render_last_backup(visit: &Visit, volume: &VolumeDetails) -> Markup {
    let status = volume.backup.as_ref();
    let last = status.and_then(|status| Some((status.taken_at?, status.bytes)));
    let error = status.and_then(|status| status.error.as_ref());
    let has_standing_copy = volume.copies.iter().any(|copy| copy.role == CopyRole::Standing);

    html! {
        @if let Some((taken_at, bytes)) = last {
            (time(visit.now, taken_at))
            small { (units::bytes(bytes)) }
        } @else if is_managed(volume) && !has_standing_copy {
            (Tone::Warning.badge("unprotected"))
        }

        @if error.is_some() {
            (Tone::Bad.badge("failed"))
            (note(error))
        }
    }
}

fn render_copies(visit: &Visit, volume: &VolumeDetails) -> Markup {
    html! {
        @for copy in &volume.copies {
            p {
                (copy.role) " on " (copy.node)
                @if let Some(at) = copy.taken_at { ", " (time(visit.now, at)) }
                (note(copy.error.as_ref()))
            }
        }
    }
}

fn render_tools(visit: &Visit, volume: &VolumeDetails) -> Markup {
    if !is_managed(volume) {
        return html! {};
    }
    let id = &volume.id;

    html! {
        div.tools {
            a.button href=(link_to("backups", id)) aria-label={ "Backups of " (id) } { "Backups" }
            (Action::BackUp.button(visit, id))
            (Action::Move.button(visit, id))
        }
    }
}

fn render_transfers(visit: &Visit, title: &str, transfers: &[VolumeTransfer]) -> Markup {
    if transfers.is_empty() {
        return html! {};
    }
    let rows = transfers.iter().map(|transfer| list_transfer(visit, transfer));

    html! {
        h2 { (title) }
        (table(["Transfer", "State", "To", "Started", "Details"], rows, ""))
    }
}

fn list_transfer(visit: &Visit, transfer: &VolumeTransfer) -> [Markup; 5] {
    let sent = transfer.sent_bytes;
    let total = transfer.total_bytes;
    let details = html! {
        @if transfer.is_undecided() {
            progress.busy max=(total) value=(sent) aria-label="Progress" {}
            (units::bytes(sent)) " of " (units::bytes(total))
        }
        (note(transfer.reason.as_ref()))
    };

    [
        html! { (transfer.kind) " of " (VolumeRef::join(&transfer.volumes)) },
        badge(&transfer.phase),
        plain(&transfer.to),
        time(visit.now, transfer.started_at),
        details,
    ]
}
