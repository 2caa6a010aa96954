//! The parts that pages share. `maud` escapes every value.

pub(crate) mod ansi;
mod badges;
pub(crate) mod charts;
pub(crate) mod layout;
pub(crate) mod problems;
mod wording;

use std::fmt::Display;

use jaco_client::model::{
    DeploymentName, Difference, RaftRole, ReplicaId, ReplicaState, ReplicaStatus, is_deceptive,
};
use maud::{Html, html};

pub(crate) use self::{
    badges::{BadgeState, Tone, badge, current_badge},
    wording::{clock, humanize, prose, time},
};
use crate::visit::{Visit, link_to};

const PERIODS: [&str; 4] = ["5m", "1h", "24h", "7d"];

/// Removes colour codes, and replaces other control characters and those that reorder text.
pub(crate) fn remove_controls(text: &str) -> String {
    let mut parts = text.split("\u{1b}[");
    let mut plain = parts.next().unwrap_or_default().to_owned();

    // Each further part follows the beginning of an escape sequence, such as `31;1m`.
    for part in parts {
        let after_numbers = part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';');
        plain.push_str(after_numbers.strip_prefix(['m', 'K']).unwrap_or(part));
    }

    plain.replace(|c| is_deceptive(c) && c != '\n' && c != '\t', "\u{fffd}")
}

pub(crate) fn plain(value: impl Display) -> Html {
    html! { (value) }
}

/// Shows a secondary line, if there is one.
pub(crate) fn note(text: Option<impl Display>) -> Html {
    html! {
        @if let Some(text) = text { small { (prose(&text.to_string())) } }
    }
}

/// Shows a message in place of missing content.
pub(crate) fn empty(text: &str) -> Html {
    html! { p.empty { (prose(text)) } }
}

/// Shows a table whose rows become cards on a phone, or a message if it has no rows.
pub(crate) fn table<const N: usize>(
    headers: [&str; N],
    rows: impl IntoIterator<Item = [Html; N]>,
    otherwise: &str,
) -> Html {
    let rows = Vec::from_iter(rows);
    if rows.is_empty() {
        return empty(otherwise);
    }

    html! {
        table.card {
            thead {
                tr { @for label in headers { th { (label) } } }
            }
            tbody {
                @for row in rows {
                    tr {
                        @for (label, cell) in headers.iter().zip(row) {
                            td data-th=(label) { (cell) }
                        }
                    }
                }
            }
        }
    }
}

/// Shows a box that sends `on` if it is ticked.
pub(crate) fn checkbox(visit: &Visit, label: &str, name: &str) -> Html {
    let is_ticked = !visit.fields.text(name).is_empty();
    html! { label.tick { input type="checkbox" name=(name) checked[is_ticked]; (label) } }
}

/// Returns the class of one of the colours that tell deployments and replicas apart.
pub(crate) fn choose_hue(index: usize) -> &'static str {
    const HUES: [&str; 7] = ["blue", "violet", "teal", "pink", "slate", "indigo", "sand"];
    HUES[index % HUES.len()]
}

pub(crate) fn strip_digest(image: &str) -> &str {
    image.split_once('@').map_or(image, |(name, _digest)| name)
}

/// Shows a drop-down list. `none` is the label of the empty choice, if that is allowed.
pub(crate) fn select(
    label: &str,
    name: &str,
    chosen: &str,
    none: Option<&str>,
    values: impl IntoIterator<Item = impl Display>,
) -> Html {
    html! {
        label {
            (label)
            select name=(name) {
                @if let Some(text) = none { option value="" { (text) } }
                @for value in values { option selected[value.to_string() == chosen] { (value) } }
            }
        }
    }
}

/// Returns the value of `aria-current` for one of several choices.
pub(crate) fn current_if(is_current: bool) -> Option<&'static str> {
    if is_current { Some("true") } else { None }
}

/// Shows the links that choose the period of a page.
pub(crate) fn periods(visit: &Visit) -> Html {
    let is_chosen =
        |period: &str| visit.period().is_ok_and(|chosen| period.parse().ok() == Some(chosen));

    html! {
        nav.periods aria-label="Period" {
            @for period in PERIODS {
                @let url = visit.link_with("period", period);
                a href=(url) aria-current=[current_if(is_chosen(period))] { (period) }
            }
        }
    }
}

pub(crate) fn deployment_link(name: &DeploymentName) -> Html {
    html! { a.name href=(link_to("deployment", name.as_str())) { (name) } }
}

pub(crate) fn explain_link(name: &str) -> Html {
    html! { a.name href=(link_to("explain", name)) { (name) } }
}

/// Returns the name of a replica without its deployment, such as `web.1`.
pub(crate) fn shorten_replica(id: &ReplicaId) -> String {
    format!("{}.{}", id.service, id.slot)
}

pub(crate) fn name_raft_role(role: RaftRole) -> &'static str {
    match role {
        RaftRole::Leader => "Leader",
        RaftRole::Voter => "Voter",
        RaftRole::Learner => "Learner",
    }
}

/// Shows a replica as a link to its explanation.
pub(crate) fn chip(replica: &ReplicaStatus, label: impl Display) -> Html {
    let id = replica.id.to_string();
    let state = replica.state;

    html! {
        a.chip.(state.tone().class()) href=(link_to("explain", &id)) title=(id) {
            (label)
            // Colour alone must not be the only sign of trouble.
            @if state != ReplicaState::Running { " · " (state) }
        }
    }
}

/// Shows the differences between two revisions.
pub(crate) fn differences(all: &[Difference]) -> Html {
    html! {
        @if all.is_empty() { (empty("The two revisions have no visible differences.")) }
        @for difference in all {
            div.card.diff {
                p { b { (difference.subject) } " " (badge(&difference.change)) }
                @for (field, (old, new)) in &difference.fields {
                    @if let Some(old) = old { del { "− " (field) ": " (shorten_digest(old)) } }
                    @if let Some(new) = new { ins { "+ " (field) ": " (shorten_digest(new)) } }
                }
            }
        }
    }
}

/// Keeps as many digits of a digest as Docker shows.
fn shorten_digest(value: &str) -> String {
    const SHOWN_DIGITS: usize = 12;

    let is_digest = |part: &&str| part.len() == 64;
    match value.split(|c: char| !c.is_ascii_hexdigit()).find(is_digest) {
        Some(digest) => value.replace(digest, &format!("{}…", &digest[..SHOWN_DIGITS])),
        None => value.to_owned(),
    }
}
