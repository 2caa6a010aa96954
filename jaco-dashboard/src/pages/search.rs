//! Finds everything that has a name. It searches only the lists that the user's token may read.

use jaco_client::{Error, StatusQuery};
use maud::html;

use crate::{
    html::{layout::Page, note, plain, problems::link_incident, strip_digest, table},
    visit::{Visit, link_to},
};

const MAX_RESULTS: usize = 50;

struct SearchEntry {
    kind: &'static str,
    name: String,
    /// Further words by which it is found, such as the image of a service.
    details: String,
    url: String,
}

pub(super) async fn render(visit: &Visit) -> Result<Page, Error> {
    // People paste the URL of a site.
    let query = visit.fields.text("q").to_lowercase();
    let query = query.rsplit("://").next().unwrap_or_default().trim_end_matches('/');

    let mut found = list_entries(visit).await?;
    found.retain(|entry| {
        let text = format!("{} {} {}", entry.kind, entry.name, entry.details).to_lowercase();
        query.split_whitespace().all(|word| text.contains(word))
    });
    found.sort_by_key(|entry| (entry.name != query, !entry.name.contains(query)));

    let rows = found.iter().take(MAX_RESULTS).map(|entry| {
        [
            html! { a.name href=(entry.url) { (entry.name) } },
            plain(entry.kind),
            note(Some(&entry.details)),
        ]
    });
    let body = html! {
        (table(["Name", "Kind", "Details"], rows, "Nothing matches this search."))
        @if found.len() > MAX_RESULTS {
            small { "These are the first " (MAX_RESULTS) " of " (found.len()) " results." }
        }
    };
    Ok(Page::fixed("Search", body))
}

async fn list_entries(visit: &Visit) -> Result<Vec<SearchEntry>, Error> {
    let client = &visit.client;
    let query = StatusQuery::default();
    let (status, nodes, volumes) =
        tokio::try_join!(client.status(&query), client.nodes(), client.volume_details(false))?;

    let mut entries = Vec::new();
    let mut add = |kind, page, name: String, details: String| {
        entries.push(SearchEntry { kind, url: link_to(page, &name), name, details });
    };
    for row in status.deployments() {
        add("application", "deployment", row.name.to_string(), row.state.to_string());
        for route in &row.routes {
            let address = format!("{}{}", route.domain, route.path.trim_end_matches('/'));
            add("site", "explain", address, format!("{}/{}", row.name, route.service));
        }
        for service in &row.services {
            add(
                "service",
                "explain",
                format!("{}/{}", row.name, service.name),
                strip_digest(&service.image).to_owned(),
            );
        }
    }
    for row in nodes {
        add("node", "nodes", row.node.name.to_string(), row.node.facts.api_addr.ip().to_string());
    }
    for volume in volumes {
        add("volume", "explain", volume.id.into(), format!("on {}", volume.summary.node));
    }
    for replica in status.replicas() {
        add(
            "replica",
            "explain",
            replica.id.to_string(),
            format!("{} on {}", replica.state, replica.node),
        );
    }

    entries.extend(visit.list_incidents().map(|problem| SearchEntry {
        kind: "incident",
        name: problem.title.clone(),
        details: visit.format_time(problem.since, "%-d %b %R"),
        url: link_incident(problem),
    }));
    Ok(entries)
}
