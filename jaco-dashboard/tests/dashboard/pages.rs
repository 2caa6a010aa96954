//! Tests what the pages make of the cluster's data.

use jaco_client::{
    Manifest,
    model::{RouteDefinition, TlsMode},
};

use super::*;

const HOUR_MS: u64 = 3_600_000;
const ROUTES: [(&str, &str); 3] =
    [("shop.example", "/"), ("shop.example", "/api"), ("admin.example", "/")];

async fn open_shop() -> (FakeCluster, Browser) {
    let fake = FakeCluster::default();
    let manifest =
        Manifest::from_text("deployment: shop", "services: {web: {image: 'acme/web:7'}}");
    fake.client().deploy(&manifest).await.unwrap();
    let routes = ROUTES.map(|(domain, path)| {
        RouteDefinition::new(domain, path, "web".parse().unwrap(), 80).with_tls(TlsMode::Off)
    });
    fake.edit(|tables| tables.deployments.values_mut().next().unwrap().routes = routes.into());

    let browser = Browser::new(&fake).sign_in().await;
    (fake, browser)
}

fn now() -> u64 {
    Timestamp::from_system_time(std::time::SystemTime::now()).0
}

/// Describes a lost node that has taken the shop down for some minutes.
fn describe_outage(since: u64, minutes: u64) -> pb::ClusterProblem {
    pb::ClusterProblem {
        id: "node/a".into(),
        title: "Node a is down".into(),
        critical: true,
        effect_ids: vec!["service/shop/web".into(), "route/admin.example".into()],
        since,
        ended_at: Some(since + minutes * 60_000),
        ..Default::default()
    }
}

#[track_caller]
fn assert_shows(page: &str, parts: &[&str]) {
    for part in parts {
        assert!(page.contains(part), "{part} is not in {page}");
    }
}

#[tokio::test]
async fn each_domain_has_its_own_errors_and_remembers_an_outage_without_visitors() {
    let (fake, browser) = open_shop().await;
    let failing =
        pb::UsageSeries { values: vec![0.0, 0.0, 0.0, 0.0, 4.0, 1.0, 0.2], ..Default::default() };
    fake.edit_monitoring(|tables| {
        tables.history.start = now() - 24 * HOUR_MS;
        tables.history.sites.insert("shop/shop.example".into(), failing);
        tables.ended = vec![describe_outage(now() - HOUR_MS / 2, 3)];
    });

    let page = browser.read("").await;

    let [_, admin, shop] = page.split("card site").collect::<Vec<_>>()[..] else {
        panic!("{page}")
    };
    assert_shows(shop, &["<b>25%</b>", "<b>50 ms</b>", r#"<i class="bad""#]);
    assert!(!admin.contains("25%"), "{admin}");
    assert_eq!(admin.matches("Node a is down").count(), 1, "{admin}");
}

#[tokio::test]
async fn a_site_is_not_called_unvisited_while_a_node_is_missing() {
    let (fake, browser) = open_shop().await;
    assert_shows(&browser.read("").await, &["<b>0/s</b>"]);

    fake.edit_monitoring(|tables| tables.history.missing_nodes = vec!["b".into()]);
    let page = Browser::new(&fake).sign_in().await.read("").await;

    assert_shows(&page, &["These figures exclude b,"]);
    assert!(!page.contains("<b>0/s</b>"), "{page}");
}

#[tokio::test]
async fn a_link_finds_its_own_incident_among_those_of_a_subject() {
    let (fake, browser) = open_shop().await;
    let [first, second] = [5, 2].map(|hours| now() - hours * HOUR_MS);
    fake.edit_monitoring(|tables| {
        tables.ended = vec![describe_outage(second, 7), describe_outage(first, 3)]
    });

    for (name, at, duration) in
        [("node/a", first, "3m"), ("node/a", second, "7m"), ("service/shop/web", first + 9, "3m")]
    {
        let page = browser.read(&format!("incident?name={name}&at={at}")).await;
        assert_shows(&page, &[&format!("Lasted</dt><dd>{duration}<"), "deployment?name=shop"]);
    }
    assert_eq!(browser.send("GET", "incident?name=node/a&at=1", "").await.status(), 404);
}

#[tokio::test]
async fn every_tab_shows_trouble() {
    let (fake, browser) = open_shop().await;
    let open = pb::ClusterProblem { ended_at: None, ..describe_outage(now(), 0) };
    fake.edit_monitoring(|tables| tables.problems = vec![open]);

    for name in ["", "logs", "search", "pulse", "stop?name=shop", "incidents"] {
        assert_shows(&browser.read(name).await, &["<title>(1) ", "icon-critical.svg"]);
    }
}

#[tokio::test]
async fn only_a_preview_can_be_deleted() {
    let (fake, browser) = open_shop().await;
    let page = browser.read("deployment?name=shop").await;
    let form = format!("form_key={:.32}", page.split_once(r#""form_key" value=""#).unwrap().1);
    assert!(!page.contains("delete-preview"));
    assert_eq!(browser.send("POST", "delete-preview?name=shop", &form).await.status(), 409);

    let deploy = pb::LastDeploy {
        deployment: "shop".into(),
        author: "ann".into(),
        preview_of: Some("main".into()),
        expires_at: Some(now() + HOUR_MS),
        ..Default::default()
    };
    fake.edit_monitoring(|tables| tables.deploys = vec![deploy]);
    assert_shows(
        &browser.read("deployment?name=shop").await,
        &["delete-preview", "by ann", "web:7"],
    );
    assert_eq!(browser.send("POST", "delete-preview?name=shop", &form).await.status(), 303);
}

#[tokio::test]
async fn logs_are_searched_paged_and_downloaded_in_the_time_zone_of_the_browser() {
    let (fake, mut browser) = open_shop().await;
    browser.cookie.push_str("; jaco_zone=Asia/Tokyo");
    let start: Timestamp = "2026-03-01T00:00:00Z".parse().unwrap();
    let lines = (0..2000).map(|second| pb::LogLine {
        replica: "shop.web.1".into(),
        node: "a".into(),
        at: start.0 + second * 1000,
        stderr: second == 601,
        text: format!("\x1b[32mÜb\x1b[0mer <{second}>").into(),
        generation: 1,
    });
    fake.edit(|tables| {
        tables.logs.push(pb::LogBatch { lines: lines.collect(), ..Default::default() })
    });

    let query = "?name=shop&at=2026-03-01T09:10";
    let page = browser.read(&format!("logs{query}")).await;
    assert_shows(&page, &["1 Mar 09:10:00", "&lt;350&gt;", "&lt;849&gt;", "ink good", ">err<"]);

    for (filter, count) in [
        ("", 500),
        ("search=%C3%BCber+%3C60.%3E&regex=on", 10),
        ("search=60.", 0),
        ("stderr=on", 1),
    ] {
        let page = browser.read(&format!("logs{query}&{filter}")).await;
        assert_eq!(page.matches("<samp>").count(), count, "{filter}");
    }
    assert_shows(&browser.read("logs?search=(&regex=on").await, &["invalid: unclosed group"]);
    assert_shows(&browser.read("logs?at=noon").await, &["the time must look like"]);

    let file = browser.send("GET", &format!("download{query}&stderr=on"), "").await;
    assert_eq!(file.headers()["content-disposition"], "attachment; filename=shop.log");
    assert!(file.body().ends_with("Z shop.web.1 stderr Über <601>\n"), "{}", file.body());
}

#[tokio::test]
async fn the_search_takes_a_pasted_url_or_an_image() {
    let (_fake, browser) = open_shop().await;
    assert_shows(
        &browser.read("search?q=HTTPS://Admin.example/").await,
        &["explain?name=admin.example"],
    );
    assert_shows(&browser.read("search?q=acme").await, &["explain?name=shop%2Fweb"]);
    assert_shows(&browser.read("search?q=absent").await, &["Nothing matches"]);
}

#[tokio::test]
async fn the_script_is_within_its_budget_and_the_terminal_is_off() {
    let (fake, browser) = open_shop().await;
    assert!(Browser::new(&fake).read("live.js").await.len() <= 40_000);
    assert_eq!(browser.send("GET", "terminal?name=shop.web.1", "").await.status(), 403);
}
