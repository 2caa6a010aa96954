//! Shows the merged logs of a deployment, a service or a replica.
//!
//! The script follows them by asking for the lines `after` a time.

mod excerpt;

use std::{collections::BTreeMap, time::Duration};

use http::Response;
use jaco_client::{
    Error, ErrorCode, StatusQuery, StatusView,
    model::{ReplicaId, Timestamp},
};
use jiff::civil::DateTime;
use maud::{Html, html};

use self::excerpt::{Excerpt, ExcerptQuery, LineFilter, MatchedLine};
use crate::{
    html::{
        checkbox, choose_hue, clock, empty,
        layout::{Page, Refresh, render_error},
        note, periods, remove_controls, select, shorten_replica,
    },
    responses,
    visit::{Visit, before, refuse},
};

const MAX_LINES: usize = 500;
const MAX_INCIDENT_LINES: usize = 16;
const MAX_DOWNLOAD_LINES: usize = 100_000;
const MAX_LINE_BYTES: usize = 4000;
/// The time that each update reads again, because the clocks of nodes differ.
const OVERLAP: Duration = Duration::from_secs(5);
/// The time that is read before a moment. Logs can only be read forwards.
const LEAD_TIME: Duration = Duration::from_mins(5);

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let status = visit.client.status(&StatusQuery::default()).await?;

    let mut name = visit.fields.text("name");
    if name.is_empty() {
        let Some(first) = status.deployments().next() else {
            let body = empty("Nothing is deployed yet, so there are no logs.");
            return Ok(Page::fixed("Logs", body));
        };
        name = first.name.as_str();
    }

    let form = render_form(visit, &status, name);
    let query = match build_query(visit, name, MAX_LINES) {
        Ok(query) => query,
        // The form stays, so that the user can correct it.
        Err(error) => return Ok(Page::fixed("Logs", html! { (form) (render_error(&error)) })),
    };
    let excerpt = query.read(&visit.client).await?;
    let next_after = before(excerpt.newest, OVERLAP).max(query.since);

    let body = html! {
        (form)
        div #notices { @for notice in &excerpt.notices { (note(Some(notice))) } }
        div #log.log.card role="log" aria-live="off" aria-label="Log lines" tabindex="0"
            data-next=(visit.link_with("after", &next_after.0.to_string()))
        {
            @if excerpt.lacks_earlier_lines { p.gap { "Earlier lines are left out." } }
            (render_lines(visit, &excerpt, query.around))
        }
        (render_paging(visit, &query, &excerpt))
    };
    let tools = html! {
        div.tools {
            a.button href=(visit.link_other("download", "name", name)) { "Download" }
            @if query.around.is_none() { (periods(visit)) }
        }
    };
    let refresh = if query.around.is_some() { Refresh::Never } else { Refresh::Live };
    Ok(Page::new("Logs", body).with_tools(tools).with_refresh(refresh))
}

/// Returns the lines that the page selects as a file.
pub(crate) async fn download(visit: &Visit) -> Result<Response<String>, Error> {
    let name = visit.fields.text("name");
    let mut excerpt = build_query(visit, name, MAX_DOWNLOAD_LINES)?.read(&visit.client).await?;
    if excerpt.lacks_earlier_lines {
        excerpt.notices.push(format!("Earlier lines are left out; `jaco logs {name}` has them."));
    }

    let mut text = String::from_iter(excerpt.notices.iter().map(|notice| format!("# {notice}\n")));
    for MatchedLine { source, styled, .. } in excerpt.lines {
        let stream = if source.stderr { "stderr" } else { "stdout" };
        let line = format!("{} {} {stream} {}\n", source.at, source.replica, styled.text);
        text.push_str(&remove_controls(&line));
    }
    Ok(responses::download(&format!("{name}.log"), text))
}

/// Shows a few lines around a time.
pub(super) async fn render_moment(visit: &Visit, name: &str, at: Timestamp) -> Result<Html, Error> {
    let query = ExcerptQuery {
        name,
        filter: LineFilter::default(),
        since: before(at, LEAD_TIME),
        around: Some(at),
        max_lines: MAX_INCIDENT_LINES,
    };
    let excerpt = query.read(&visit.client).await?;

    Ok(html! {
        div.log.card { (render_lines(visit, &excerpt, query.around)) }
        @for notice in &excerpt.notices { (note(Some(notice))) }
    })
}

fn build_query<'a>(
    visit: &Visit,
    name: &'a str,
    max_lines: usize,
) -> Result<ExcerptQuery<'a>, Error> {
    let around = read_moment(visit)?;
    let since = match (around, visit.fields.parse("after")?) {
        (Some(at), _) => before(at, LEAD_TIME),
        (None, Some(after)) => Timestamp(after),
        (None, None) => visit.since()?,
    };
    Ok(ExcerptQuery { name, filter: LineFilter::parse(&visit.fields)?, since, around, max_lines })
}

/// Reads the time to jump to. A link has it in milliseconds, and the form as a local time.
fn read_moment(visit: &Visit) -> Result<Option<Timestamp>, Error> {
    if let Ok(milliseconds) = visit.fields.parse("at") {
        return Ok(milliseconds.map(Timestamp));
    }
    let text = visit.fields.text("at");
    let instant = text.parse().or_else(|_| visit.zone.to_timestamp(text.parse::<DateTime>()?));
    match instant.ok().and_then(|time| time.as_millisecond().try_into().ok()) {
        Some(milliseconds) => Ok(Some(Timestamp(milliseconds))),
        None => {
            Err(refuse(ErrorCode::ValidationFailed, "the time must look like 2027-01-31 14:30"))
        }
    }
}

fn render_form(visit: &Visit, status: &StatusView, name: &str) -> Html {
    let moment = read_moment(visit).ok().flatten().map(|at| visit.format_time(at, "%FT%T"));

    html! {
        form.filter action="./logs" role="search" aria-label="Logs" {
            (select("Source", "name", name, None, list_sources(status, name)))
            label {
                "Search"
                input type="search" name="search" value=(visit.fields.text("search"));
            }
            label.wide { "Jump to" input type="datetime-local" name="at" step="1" value=[moment]; }
            (checkbox(visit, "Regex", "regex"))
            (checkbox(visit, "Only stderr", "stderr"))
            input type="hidden" name="period" value=(visit.fields.text("period"));
            button { "Show" }
        }
    }
}

fn render_paging(visit: &Visit, query: &ExcerptQuery<'_>, excerpt: &Excerpt) -> Html {
    let jump = |at: Timestamp| visit.link_with("at", &at.0.to_string());
    let first = excerpt.lines.front().filter(|_| excerpt.lacks_earlier_lines);
    let earlier = first.map_or(query.since, |line| line.source.at);

    html! {
        div.heading {
            a.button href=(jump(earlier)) { "Earlier" }
            @if let Some(at) = query.around {
                // Many lines may have the same time.
                @let later = excerpt.newest.max(Timestamp(at.0.saturating_add(1)));
                a.button href=(jump(later)) { "Later" }
                a.button href=(visit.link_with("at", "")) { "Follow" }
            }
            small {
                "Times are in " (visit.zone.iana_name().unwrap_or("UTC")) "."
                @if query.around.is_none() { " Scroll up to stop following." }
            }
        }
    }
}

/// Lists all deployments and services, and the chosen source even if it is a replica.
fn list_sources(status: &StatusView, chosen: &str) -> Vec<String> {
    let mut sources = Vec::new();
    for deployment in status.deployments() {
        sources.push(deployment.name.to_string());
        for service in &deployment.services {
            sources.push(format!("{}/{}", deployment.name, service.name));
        }
    }

    if !sources.iter().any(|source| source == chosen) {
        sources.push(chosen.to_owned());
    }
    sources
}

/// Shows lines, each with an id by which the script recognises it in the next update.
fn render_lines(visit: &Visit, excerpt: &Excerpt, moment: Option<Timestamp>) -> Html {
    // A replica may write several lines in one millisecond.
    let mut counts = BTreeMap::<_, u32>::new();

    let mut rendered = Vec::new();
    for MatchedLine { source, styled, found } in &excerpt.lines {
        let replica = &source.replica;
        let count = counts.entry((replica, source.at)).or_default();
        let id = format!("{replica}-{}-{count}", source.at.0);
        *count += 1;

        rendered.push(html! {
            p.line id=(id) {
                (clock(visit, source.at))
                b.ink.(colour_replica(replica)) title=(source.node) { (shorten_replica(replica)) }
                @if source.stderr { abbr title="Standard error" { "err" } }
                samp { (styled.render(MAX_LINE_BYTES, found)) }
            }
        });
    }

    if let Some(at) = moment.filter(|_| !rendered.is_empty()) {
        let position = excerpt.lines.partition_point(|line| line.source.at < at);
        rendered.insert(position, html! { p.moment { (clock(visit, at)) } });
    }
    html! { @for line in rendered { (line) } }
}

/// Chooses a colour that is the same in every update, and differs between consecutive replicas.
fn colour_replica(id: &ReplicaId) -> &'static str {
    let of_service: usize = id.service.as_str().bytes().map(usize::from).sum();
    // This reads a number as its value, and any other slot as some number.
    let of_slot = id
        .slot
        .to_string()
        .bytes()
        .fold(0_u16, |sum, digit| sum.wrapping_mul(10).wrapping_add(u16::from(digit & 0xf)));
    choose_hue(of_service + usize::from(of_slot))
}
