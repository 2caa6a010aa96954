//! Shows the newer images of a deployment, and its safety points.

use jaco_client::{
    Error, UpdateQuery,
    model::{DeploymentName, DeploymentUpdates, ImageUpdate, ImageUpdateState, SafetyPoint, units},
};
use maud::{Html, html};

use crate::{
    actions::Action,
    html::{Tone, note, plain, table, time},
    visit::Visit,
};

/// Reads the results of the last checks. A page never makes the cluster ask a registry.
pub(crate) async fn read_updates(
    visit: &Visit,
    name: &DeploymentName,
) -> Result<DeploymentUpdates, Error> {
    let mut found = visit.client.updates(&UpdateQuery::new().with_deployment(name)).await?;
    Ok(found.pop().unwrap_or_else(|| DeploymentUpdates::new(name.clone())))
}

/// Counts the newer images of a deployment, if it has any.
pub(super) fn render_badge(all: &[DeploymentUpdates], name: &DeploymentName) -> Html {
    let Some(own) = all.iter().find(|updates| updates.deployment == *name) else { return html! {} };
    let count = own.list_outdated().count();
    let has_failed = own.images.iter().any(|image| image.state == ImageUpdateState::Error);
    html! {
        @if count > 0 { " " (Tone::Idle.badge(&units::count(count, "update"))) }
        @if has_failed { " " (Tone::Idle.badge("updates unknown")) }
    }
}

pub(super) fn render_images(visit: &Visit, updates: &DeploymentUpdates) -> Html {
    let rows =
        Vec::from_iter(updates.images.iter().filter_map(|image| list_image(visit, updates, image)));
    html! {
        @if !rows.is_empty() {
            div.heading {
                h2 { "Updates" }
                small {
                    @if let Some(at) = updates.checked_at { "checked " (time(visit.now, at)) }
                    @if let Some(at) = updates.next_update_at {
                        ", next scheduled update in " (units::age(at, visit.now))
                    }
                }
            }
            (table(["Service", "State", "Image", "First seen", "Actions"], rows, ""))
        }
    }
}

fn list_image(
    visit: &Visit,
    updates: &DeploymentUpdates,
    image: &ImageUpdate,
) -> Option<[Html; 5]> {
    let id = format!("{}/{}", updates.deployment, image.service);
    let (tone, action) = match image.state {
        ImageUpdateState::Outdated => (Tone::Idle, Action::Update.button(visit, &id)),
        ImageUpdateState::Held | ImageUpdateState::Error => (Tone::Warning, html! {}),
        _ => return None,
    };
    Some([
        plain(&image.service),
        html! { (tone.badge(image.state.as_str())) (note(image.reason.as_ref())) },
        plain(&image.image),
        html! { @if let Some(at) = image.first_seen_at { (time(visit.now, at)) } },
        action,
    ])
}

pub(super) fn render_safety_points(visit: &Visit, updates: &DeploymentUpdates) -> Html {
    let rows =
        updates.safety_points.iter().map(|point| list_point(visit, &updates.deployment, point));
    html! {
        @if !updates.safety_points.is_empty() {
            section {
                h2 { "Safety points" }
                (table(["Revision", "Volumes", "Taken", "Expires", "Actions"], rows, ""))
            }
        }
    }
}

fn list_point(visit: &Visit, name: &DeploymentName, point: &SafetyPoint) -> [Html; 5] {
    let number = point.revision.to_string();
    let lack =
        (!point.left_out.is_empty()).then(|| format!("lacks {}", units::join(&point.left_out)));
    let action = match &point.obstacle {
        Some(obstacle) => note(Some(obstacle)),
        None => {
            Action::RollBackWithData.button_with(visit, &[("name", name.as_str()), ("to", &number)])
        }
    };
    [
        html! { "Revision " (number) },
        html! { (units::join(&point.volumes)) (note(lack)) },
        time(visit.now, point.taken_at),
        html! { "in " (units::age(point.expires_at, visit.now)) },
        action,
    ]
}
