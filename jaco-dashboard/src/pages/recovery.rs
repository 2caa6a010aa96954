//! Shows the drills of backups, and the volumes in the trash.

use std::collections::BTreeSet;

use jaco_client::model::{DeploymentName, DrillStage, Exposure, VolumeCopy, VolumeRef};
use maud::{Html, html};

use crate::{
    actions::Action,
    html::{Tone, deployment_link, note, plain, table, time},
    visit::Visit,
};

pub(super) fn render_drills(visit: &Visit, exposure: &Exposure) -> Html {
    let names =
        BTreeSet::from_iter(exposure.volumes.iter().map(|exposed| &exposed.volume.deployment));
    let rows = names.iter().map(|name| list_drill(visit, exposure, name));

    html! {
        @if !names.is_empty() {
            h2 { "Drills" }
            (table(["Application", "Last drill", "Details", "Actions"], rows, ""))
        }
    }
}

fn list_drill(visit: &Visit, exposure: &Exposure, name: &DeploymentName) -> [Html; 4] {
    let drill = exposure.drills.iter().find(|drill| drill.deployment == *name);
    let result = drill.and_then(|drill| drill.result.as_ref());
    let state = match result {
        _ if drill.is_some_and(|drill| drill.stage != DrillStage::Ended) => {
            Tone::Busy.badge("running")
        }
        Some(result) if result.error.is_some() => Tone::Bad.badge("failed"),
        Some(_) => Tone::Good.badge("passed"),
        None => Tone::Idle.badge("never"),
    };
    let details = html! {
        @if let Some(own) = result { (time(visit.now, own.ended_at)) (note(own.error.as_ref())) }
    };
    [deployment_link(name), state, details, Action::Drill.button(visit, name.as_str())]
}

pub(super) fn render_trash(visit: &Visit, trash: &[VolumeCopy]) -> Html {
    let rows = trash.iter().filter_map(|copy| list_deleted(visit, copy));

    html! {
        @if !trash.is_empty() {
            h2 { "Trash" }
            (table(["Volume", "Node", "Deleted", "Expires", "Actions"], rows, ""))
        }
    }
}

fn list_deleted(visit: &Visit, copy: &VolumeCopy) -> Option<[Html; 5]> {
    let author = copy.deleted_by.as_ref().map(|identity| format!("by {identity}"));
    let remark = copy.reason.as_ref().map(|reason| format!("Not as it was last used: {reason}"));
    let remark = remark.filter(|_| !copy.was_in_use);
    Some([
        html! { (VolumeRef::join(&copy.volumes)) (note(remark)) },
        plain(&copy.node),
        html! { (time(visit.now, copy.attempted_at)) (note(author)) },
        html! { @if let Some(at) = copy.expires_at { (time(visit.now, at)) } },
        Action::Undelete
            .button_with(visit, &[("name", &copy.volumes.first()?.id), ("copy", &copy.id)]),
    ])
}
