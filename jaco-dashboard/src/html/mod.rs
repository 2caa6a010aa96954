//! The parts that pages share. `maud` escapes every value.

pub(crate) mod charts;
pub(crate) mod layout;
pub(crate) mod problems;

use std::fmt::Display;

use jaco_client::model::{DeploymentName, Difference, ReplicaStatus, Timestamp, units};
use maud::{Markup, html};

use crate::visit::{Visit, link};

/// Removes colour codes, and replaces other control characters and those that reorder text.
pub(crate) fn remove_controls(text: &str) -> String {
    let mut parts = text.split("\u{1b}[");
    let plain: String = parts
        .next()
        .into_iter()
        .chain(parts.map(|part| {
            part.trim_start_matches(|c: char| c.is_ascii_digit() || c == ';')
                .strip_prefix(['m', 'K'])
                .unwrap_or(part)
        }))
        .collect();
    plain.replace(
        |c: char| {
            (c.is_control() && !"\n\t".contains(c))
                || matches!(c, '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
        },
        "\u{fffd}",
    )
}

/// Returns the colour class of a state.
fn choose_tone(state: &str) -> &'static str {
    match state {
        "active" | "running" | "ready" | "in_use" | "issued" | "imported" | "done" | "serving" => {
            "good"
        }
        "failed"
        | "down"
        | "lost"
        | "missing"
        | "isolation_unavailable"
        | "rollout_failed"
        | "node_down"
        | "certificate_failed" => "bad",
        "degraded" | "missed" | "diverged" | "unprotected" => "warn",
        "pending" | "pulling" | "starting" | "updating" | "stopping" | "draining" | "joining"
        | "copying" | "archiving" | "installing" | "renewing" => "busy",
        _ => "idle",
    }
}

pub(crate) fn badge(state: impl Display) -> Markup {
    let state = state.to_string().to_lowercase();
    html! { span.state.(choose_tone(&state)) { (state.replace('_', " ")) } }
}

/// Shows a message, with its commands as code.
pub(crate) fn prose(text: &str) -> Markup {
    html! { @for (at, part) in text.split('`').enumerate() { @if at % 2 == 1 { code { (part) } } @else { (part) } } }
}

pub(crate) fn plain(value: impl Display) -> Markup {
    html! { (value) }
}

/// Shows a secondary line, if there is one.
pub(crate) fn note(text: Option<impl Display>) -> Markup {
    html! { @if let Some(text) = text { small { (prose(&text.to_string())) } } }
}

pub(crate) fn empty(text: &str) -> Markup {
    html! { p.empty { (prose(text)) } }
}

pub(crate) fn time(now: Timestamp, at: Timestamp) -> Markup {
    html! { time datetime=(at) title=(at) { @if at.since(now).as_secs() > 0 { "in " (units::age(at, now)) } @else { (units::age(now, at)) " ago" } } }
}

/// Shows a table whose rows become cards on a phone, or a text if it has none.
pub(crate) fn table<const N: usize>(
    headers: [&str; N],
    rows: impl IntoIterator<Item = [Markup; N]>,
    otherwise: &str,
) -> Markup {
    let rows = html! { @for row in rows { tr { @for (label, cell) in headers.iter().zip(row) { td data-th=(label) { (cell) } } } } };
    if rows.0.is_empty() {
        return empty(otherwise);
    }
    html! { table.card { thead { tr { @for label in headers { th { (label) } } } } tbody { (rows) } } }
}

pub(crate) fn select(
    label: &str,
    name: &str,
    chosen: &str,
    none: Option<&str>,
    values: impl IntoIterator<Item = impl Display>,
) -> Markup {
    html! {
        label { (label) select name=(name) {
            @if let Some(text) = none { option value="" { (text) } }
            @for value in values { option selected[value.to_string() == chosen] { (value) } }
        } }
    }
}

pub(crate) fn periods(visit: &Visit) -> Markup {
    html! { nav.periods aria-label="Period" {
        @for period in ["5m", "1h", "24h", "7d"] {
            a href=(visit.link_with("period", period)) aria-current=[(period.parse().ok() == visit.period().ok()).then_some("true")] { (period) }
        }
    } }
}

pub(crate) fn deployment_link(name: &DeploymentName) -> Markup {
    html! { a.name href=(link("deployment", &[("name", name.as_str())])) { (name) } }
}

pub(crate) fn explain_link(name: &str) -> Markup {
    html! { a.name href=(link("explain", &[("name", name)])) { (name) } }
}

/// Shows a replica as a link to its explanation. Any state but `running` is spelt out.
pub(crate) fn chip(replica: &ReplicaStatus, label: impl Display) -> Markup {
    let id = replica.id.to_string();
    let state = replica.state.as_str();
    html! { a.chip.(choose_tone(state)) href=(link("explain", &[("name", &id)])) title=(id) { (label) @if state != "running" { " · " (state) } } }
}

pub(crate) fn differences(all: &[Difference]) -> Markup {
    html! {
        @if all.is_empty() { (empty("The two revisions have no visible differences.")) }
        @for difference in all {
            div.card.diff {
                p { b { (difference.subject) } " " (badge(format!("{:?}", difference.change))) }
                @for (field, (old, new)) in &difference.fields {
                    @if let Some(old) = old { del { "− " (field) ": " (old) } }
                    @if let Some(new) = new { ins { "+ " (field) ": " (new) } }
                }
            }
        }
    }
}
