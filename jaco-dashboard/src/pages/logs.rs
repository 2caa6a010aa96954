//! Shows the merged logs of a deployment, a service or a replica. The script follows them by asking for the lines `after` a time.

use std::{
    collections::{BTreeMap, VecDeque},
    time::Duration,
};

use futures::TryStreamExt as _;
use jaco_client::{Error, LogLine, LogQuery, StatusQuery, model::Timestamp};
use maud::{Markup, html};

use crate::{
    actions::parse_service,
    html::{empty, layout::Page, note, periods, remove_controls, select},
    visit::Visit,
};

const MAX_LINES: usize = 500;
const MAX_LINE_BYTES: usize = 4000;
const READ_TIMEOUT: Duration = Duration::from_secs(15);
/// The time that each update reads again, because the clocks of nodes differ.
const OVERLAP_MS: u64 = 5000;

#[derive(Default)]
struct Excerpt {
    lines: VecDeque<LogLine>,
    notices: Vec<String>,
    /// The time of the newest line, whether it matches or not.
    newest: Timestamp,
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    let status = visit.client.status(&StatusQuery::default()).await?;
    let search = visit.fields.text("search");
    let mut name = visit.fields.text("name");
    let mut sources: Vec<_> = status
        .deployments()
        .flat_map(|d| {
            [d.name.to_string()]
                .into_iter()
                .chain(d.services.iter().map(|s| format!("{}/{}", d.name, s.name)))
        })
        .collect();
    if name.is_empty() {
        let Some(first) = status.deployments().next() else {
            return Ok(Page::fixed(
                "Logs",
                empty("Nothing is deployed yet, so there are no logs."),
            ));
        };
        name = first.name.as_str();
    }
    sources.extend(Some(name.to_owned()).filter(|name| !sources.contains(name)));
    let since = visit.fields.parse("after")?.map_or(visit.since()?, Timestamp);
    let Excerpt { lines, notices, newest } =
        read(visit, name, since, &search.to_lowercase()).await?;
    let mut repeats = BTreeMap::new();
    let body = html! {
        form.filter action="./logs" role="search" {
            (select("Source", "name", name, None, &sources))
            label { "Search" input type="search" name="search" value=(search); }
            input type="hidden" name="period" value=(visit.fields.text("period"));
            button { "Show" }
        }
        div #notices { @for notice in notices { (note(Some(notice))) } }
        div #log.card role="log" aria-live="off" aria-label="Log lines" tabindex="0"
            data-next=(visit.link_with("after", &newest.0.saturating_sub(OVERLAP_MS).max(since.0).to_string())) {
            @if lines.len() == MAX_LINES { p.gap { "Earlier lines are left out. Search, or run " code { "jaco logs " (name) } "." } }
            @for line in &lines {
                @let repeat = repeats.entry((&line.replica, line.at)).and_modify(|count| *count += 1).or_insert(0);
                p id={ (line.replica) "-" (line.at.0) "-" (repeat) } {
                    time datetime=(line.at) title=(line.at) { (line.at.to_string()[11..19]) }
                    b title=(line.node) { (line.replica.to_string().split_once('.').unwrap_or_default().1) }
                    span { (highlight(&line.text, search)) }
                }
            }
        }
        small { "Times are in UTC. Scroll up to stop following." }
    };
    Ok(Page { refresh: Some(2), ..Page::new("Logs", periods(visit), body) })
}

async fn read(visit: &Visit, name: &str, since: Timestamp, search: &str) -> Result<Excerpt, Error> {
    let mut query = LogQuery {
        since: Some(since),
        tail: search.is_empty().then_some(MAX_LINES as u32),
        replica: name.parse().ok(),
        ..LogQuery::default()
    };
    if query.replica.is_none() {
        (query.deployment, query.service) =
            parse_service(name).map(|(deployment, service)| (Some(deployment), service))?;
    }
    let mut batches = visit.client.logs(&query).await?;
    let mut excerpt = Excerpt::default();
    let collect = async {
        while let Some(batch) = batches.try_next().await? {
            excerpt.notices.extend(
                batch
                    .gaps
                    .into_iter()
                    .map(|gap| format!("Lines from {} are missing: {}.", gap.node, gap.message)),
            );
            for mut line in batch.lines {
                excerpt.newest = excerpt.newest.max(line.at);
                line.text = remove_controls(line.text.trim_end());
                if line.text.to_lowercase().contains(search) {
                    if line.text.len() > MAX_LINE_BYTES {
                        line.text
                            .replace_range(line.text.floor_char_boundary(MAX_LINE_BYTES).., "…");
                    }
                    excerpt.lines.push_back(line);
                }
            }
            excerpt.lines.drain(..excerpt.lines.len().saturating_sub(MAX_LINES));
        }
        Ok::<_, Error>(())
    };
    if tokio::time::timeout(READ_TIMEOUT, collect).await.ok().transpose()?.is_none() {
        excerpt.notices.push(
            "Reading took too long, so lines may be missing. Choose a shorter period.".to_owned(),
        );
    }
    Ok(excerpt)
}

fn highlight(text: &str, search: &str) -> Markup {
    match text
        .to_ascii_lowercase()
        .find(&search.to_ascii_lowercase())
        .filter(|_| !search.is_empty())
    {
        Some(at) => {
            html! { (text[..at]) mark { (text[at..at + search.len()]) } (text[at + search.len()..]) }
        }
        None => html! { (text) },
    }
}
