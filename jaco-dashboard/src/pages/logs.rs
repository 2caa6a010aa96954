//! Shows the merged logs of a deployment, a service or a replica.
//!
//! The script follows them by asking for the lines `after` a time.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use futures::TryStreamExt as _;
use jaco_client::{Error, LogBatch, LogLine, LogQuery, StatusQuery, StatusView, model::Timestamp};
use maud::{Markup, html};

use crate::{
    html::{
        empty,
        layout::{Page, Refresh},
        note, periods, remove_controls, select, shorten_replica,
    },
    visit::{ServiceSelection, Visit},
};

const MAX_LINES: usize = 500;
const MAX_LINE_BYTES: usize = 4000;
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// The time that each update reads again, because the clocks of nodes differ.
const OVERLAP_MS: u64 = 5000;

/// The newest lines that match a search.
#[derive(Default)]
struct Excerpt {
    lines: VecDeque<LogLine>,
    notices: Vec<String>,
    /// The time of the newest line, whether it matches or not.
    newest: Timestamp,
}

impl Excerpt {
    /// Adds the lines that contain `search`, which is in lower case.
    fn add(&mut self, batch: LogBatch, search: &str) {
        for gap in batch.gaps {
            self.notices.push(format!("Lines from {} are missing: {}.", gap.node, gap.message));
        }

        for mut line in batch.lines {
            self.newest = self.newest.max(line.at);

            // Colour codes within a word must not hide it from the search.
            line.text = remove_controls(line.text.trim_end());
            if !line.text.to_lowercase().contains(search) {
                continue;
            }

            if line.text.len() > MAX_LINE_BYTES {
                line.text.truncate(line.text.floor_char_boundary(MAX_LINE_BYTES));
                line.text.push('…');
            }
            self.lines.push_back(line);
        }

        let surplus = self.lines.len().saturating_sub(MAX_LINES);
        self.lines.drain(..surplus);
    }
}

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

    let search = visit.fields.text("search");
    let after = visit.fields.parse("after")?.map(Timestamp);
    let since = after.unwrap_or(visit.since()?);
    let excerpt = read_excerpt(visit, name, since, &search.to_lowercase()).await?;

    let next_after = excerpt.newest.0.saturating_sub(OVERLAP_MS).max(since.0);
    let next_url = visit.link_with("after", &next_after.to_string());

    let body = html! {
        form.filter action="./logs" role="search" {
            (select("Source", "name", name, None, list_sources(&status, name)))
            label { "Search" input type="search" name="search" value=(search); }
            input type="hidden" name="period" value=(visit.fields.text("period"));
            button { "Show" }
        }

        div #notices {
            @for notice in &excerpt.notices { (note(Some(notice))) }
        }

        div #log.card role="log" aria-live="off" aria-label="Log lines" tabindex="0"
            data-next=(next_url)
        {
            @if excerpt.lines.len() == MAX_LINES {
                p.gap {
                    "Earlier lines are left out. Search, or run " code { "jaco logs " (name) } "."
                }
            }
            (render_lines(&excerpt.lines, search))
        }

        small { "Times are in UTC. Scroll up to stop following." }
    };
    Ok(Page::new("Logs", body).with_tools(periods(visit)).with_refresh(Refresh::Logs))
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

async fn read_excerpt(
    visit: &Visit,
    name: &str,
    since: Timestamp,
    search: &str,
) -> Result<Excerpt, Error> {
    let mut query = LogQuery { since: Some(since), ..LogQuery::default() };

    // A search must see all lines of the period.
    if search.is_empty() {
        query.tail = Some(MAX_LINES as u32);
    }

    if let Ok(replica) = name.parse() {
        query.replica = Some(replica);
    } else {
        let selection = ServiceSelection::parse(name)?;
        query.deployment = Some(selection.deployment);
        query.service = selection.service;
    }

    let mut batches = visit.client.logs(&query).await?;
    let mut excerpt = Excerpt::default();
    let reading = async {
        while let Some(batch) = batches.try_next().await? {
            excerpt.add(batch, search);
        }
        Ok::<_, Error>(())
    };

    match tokio::time::timeout(READ_TIMEOUT, reading).await {
        Ok(result) => result?,
        Err(_) => {
            let notice = "Reading took too long, so lines may be missing. Choose a shorter period.";
            excerpt.notices.push(notice.to_owned());
        }
    }
    Ok(excerpt)
}

/// Shows lines, each with an id by which the script recognises it in the next update.
fn render_lines(lines: &VecDeque<LogLine>, search: &str) -> Markup {
    // A replica may write several lines in one millisecond.
    let mut counts = BTreeMap::<_, u32>::new();

    let mut rendered = Vec::new();
    for line in lines {
        let count = counts.entry((&line.replica, line.at)).or_default();
        let id = format!("{}-{}-{count}", line.replica, line.at.0);
        *count += 1;

        rendered.push(html! {
            p id=(id) {
                time datetime=(line.at) title=(line.at) { (format_time_of_day(line.at)) }
                b title=(line.node) { (shorten_replica(&line.replica)) }
                span { (highlight(&line.text, search)) }
            }
        });
    }

    html! { @for line in rendered { (line) } }
}

/// Formats the time of day in UTC, such as `14:03:59`.
fn format_time_of_day(at: Timestamp) -> String {
    let seconds = at.0 / 1000;
    format!("{:02}:{:02}:{:02}", seconds / 3600 % 24, seconds / 60 % 60, seconds % 60)
}

/// Marks the first match of a search.
fn highlight(text: &str, search: &str) -> Markup {
    if search.is_empty() {
        return html! { (text) };
    }

    // Only ASCII letters keep their length in lower case, and the offset must fit the original.
    let Some(start) = text.to_ascii_lowercase().find(&search.to_ascii_lowercase()) else {
        return html! { (text) };
    };
    let end = start + search.len();

    html! { (text[..start]) mark { (text[start..end]) } (text[end..]) }
}
