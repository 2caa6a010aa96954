//! Shows volumes with their copies, their last backups and their transfers.

use jaco_client::{
    Error,
    model::{
        CopyRole, ExpectedLoss, Exposure, ProblemSubject, TransferKind, VolumeDetails,
        VolumeExposure, VolumeKind, VolumeRef, VolumeState, VolumeTransfer, units,
    },
};
use maud::{Html, html};

use super::recovery::{render_drills, render_trash};
use crate::{
    actions::Action,
    html::{
        Tone, badge, current_badge, explain_link,
        layout::{Page, Refresh},
        note, plain, table, time,
    },
    visit::{Visit, link_to},
};

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let volumes = visit.client.volume_details(false).await?;
    let exposure = visit.client.exposure().await?;
    let mut transfers = visit.client.transfers().await?;

    let trash = visit.client.trash().await?;

    // The updates of standing copies are routine, and the column of copies shows their results.
    transfers.retain(|transfer| transfer.kind != TransferKind::Copy);
    transfers.reverse();

    // A failover has succeeded long before its lost node returns and lets it end.
    let is_open = |transfer: &VolumeTransfer| !transfer.has_ended() && !transfer.has_succeeded();
    let (open, ended): (Vec<_>, Vec<_>) = transfers.into_iter().partition(is_open);

    let list = table(
        ["Volume", "State", "Node", "Backup", "Copies", "At risk", "Actions"],
        volumes.iter().map(|volume| list_volume(visit, volume, &exposure)),
        "No service has a volume yet.",
    );
    let body = html! {
        section { (render_transfers(visit, "In progress", &open)) }
        (list)
        section { (render_drills(visit, &exposure)) }
        section { (render_trash(visit, &trash)) }
        section { (render_transfers(visit, "Recent transfers", &ended)) }
    };

    let tools = html! {
        div.tools {
            (Action::TestBackupTarget.button(visit, ""))
            a.button href="./backups" { "All backups" }
        }
    };
    let refresh = if open.is_empty() { Refresh::Normal } else { Refresh::Fast };
    Ok(Page::new("Volumes", body).with_tools(tools).with_refresh(refresh))
}

/// Returns whether a volume holds current data on a node, which JACO can back up and move.
fn is_managed(volume: &VolumeDetails) -> bool {
    volume.state != VolumeState::Spare && volume.kind != VolumeKind::Network
}

fn is_out_of_reach(visit: &Visit, volume: &VolumeDetails) -> bool {
    visit.find_problem(&ProblemSubject::Node(volume.summary.node.clone())).is_some()
}

fn list_volume(visit: &Visit, volume: &VolumeDetails, exposure: &Exposure) -> [Html; 7] {
    let state = if is_out_of_reach(visit, volume) {
        Tone::Bad.badge("node down")
    } else {
        current_badge(visit, &volume.state)
    };

    [
        explain_link(&volume.id),
        state,
        plain(&volume.summary.node),
        render_last_backup(visit, volume),
        render_copies(visit, volume),
        render_exposure(visit, volume, exposure),
        render_tools(visit, volume),
    ]
}

fn render_last_backup(visit: &Visit, volume: &VolumeDetails) -> Html {
    let status = volume.backup.as_ref();
    let last = status.and_then(|status| Some((status.taken_at?, status.bytes)));
    let error = status.and_then(|status| status.error.as_ref());

    html! {
        @if let Some((taken_at, bytes)) = last {
            (time(visit.now, taken_at))
            small { (units::bytes(bytes)) }
        }

        @if error.is_some() {
            (Tone::Bad.badge("failed"))
            (note(error))
        }
    }
}

fn render_exposure(visit: &Visit, volume: &VolumeDetails, exposure: &Exposure) -> Html {
    let is_same = |exposed: &&VolumeExposure| {
        exposed.volume.id == volume.id && exposed.node.as_ref() == Some(&volume.summary.node)
    };
    let Some(own) = exposure.volumes.iter().find(is_same) else { return html! {} };
    let limit = own.limit.map(|limit| limit.explain().to_owned());

    html! {
        @if own.if_node_lost == ExpectedLoss::Everything {
            (Tone::Warning.badge("unprotected"))
        } @else {
            p { "with its node: " (render_loss(visit, &own.if_node_lost)) }
            p { "with all nodes: " (render_loss(visit, &own.if_all_lost)) }
        }
        (note(limit.as_ref()))
    }
}

fn render_loss(visit: &Visit, loss: &ExpectedLoss) -> Html {
    match loss.recovery_point() {
        Some(point) => html! { "writes since " (time(visit.now, point.taken_at)) },
        None => Tone::Warning.badge("everything"),
    }
}

fn render_copies(visit: &Visit, volume: &VolumeDetails) -> Html {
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

fn render_tools(visit: &Visit, volume: &VolumeDetails) -> Html {
    if !is_managed(volume) {
        return html! {};
    }
    let id = &volume.id;

    html! {
        div.tools {
            a.button href=(link_to("backups", id)) aria-label={ "Backups of " (id) } { "Backups" }
            @if !is_out_of_reach(visit, volume) {
                (Action::BackUp.button(visit, id))
                (Action::Move.button(visit, id))
            } @else if volume.copies.iter().any(|copy| copy.role == CopyRole::Standing) {
                (Action::Promote.button(visit, id))
            }
        }
    }
}

fn render_transfers(visit: &Visit, title: &str, transfers: &[VolumeTransfer]) -> Html {
    if transfers.is_empty() {
        return html! {};
    }
    let rows = transfers.iter().map(|transfer| list_transfer(visit, transfer));

    html! {
        h2 { (title) }
        (table(["Transfer", "State", "To", "Started", "Details"], rows, ""))
    }
}

fn list_transfer(visit: &Visit, transfer: &VolumeTransfer) -> [Html; 5] {
    let kind = transfer.kind.as_str().replace('_', " ");
    let sent = transfer.sent_bytes;
    // The total is the size of the files, and an archive adds headers.
    let total = transfer.total_bytes.max(sent);
    let details = html! {
        @if transfer.is_undecided() {
            progress.busy max=(total) value=(sent) aria-label="Progress" {}
            (units::bytes(sent)) " of " (units::bytes(total))
        }
        (note(transfer.reason.as_ref()))
    };

    [
        html! { (kind) " of " (VolumeRef::join(&transfer.volumes)) },
        badge(&transfer.phase),
        plain(&transfer.to),
        time(visit.now, transfer.started_at),
        details,
    ]
}
