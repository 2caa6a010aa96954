//! Tests routes whose path is compared character by character.

use jaco_ingress::route::{Route, Sticky};

use super::{
    policies::status,
    support::{TestSite, config, echo, route},
};

/// Returns a route to a replica that responds with `name`.
async fn ordinary(name: &'static str, path: &str) -> Route {
    route("a.test", path, &[echo(name).await])
}

async fn literal(name: &'static str, path: &str) -> Route {
    let mut route = ordinary(name, path.trim_end_matches('/')).await;
    route.options.policy.literal_path = Some(path.to_owned());
    route
}

fn exact(mut route: Route) -> Route {
    route.options.policy.exact_path = true;
    route
}

fn stripping(mut route: Route) -> Route {
    route.options.strip_path = true;
    route
}

async fn serve(routes: Vec<Route>) -> TestSite {
    let site = TestSite::new(config([])).await;
    assert_eq!(site.ingress.set(config(routes)), []);
    site
}

#[tokio::test]
async fn the_longest_matching_path_wins_among_literal_and_ordinary_routes() {
    let site = serve(vec![
        ordinary("root", "/").await,
        literal("admin", "/admin").await,
        ordinary("administrator", "/administrator").await,
        exact(ordinary("page", "/admin/page").await),
        literal("api", "/api/").await,
        exact(literal("x", "/x").await),
        exact(literal("y", "/y/").await),
        literal("tilde", "/%7Eann").await,
    ])
    .await;

    for (name, paths) in [
        ("admin", &["/admin", "/admin/", "/admin.php", "/%61dmin.php", "//admins"][..]),
        ("admin", &["/api/../admin2", "/administrators", "/admin/page/2", "/admin/pages"]),
        ("administrator", &["/administrator", "/administrator/x"]),
        ("page", &["/admin/page", "/admin/page/"]),
        ("api", &["/api/", "/api/v1", "/api/v1/.", "/api//"]),
        ("x", &["/x", "/x?a=/"]),
        ("y", &["/y/"]),
        ("tilde", &["/~anna"]),
        ("root", &["/", "/admi", "/Admin", "/api", "/apix", "/api%2F", "/x/", "/xx", "/y", "/y/z"]),
    ] {
        for path in paths {
            let answer = site.get("a.test", path, "").await;
            assert!(answer.contains(&format!("by {name}\n")), "{path}: {answer}");
        }
    }
}

#[tokio::test]
async fn a_final_dot_segment_cannot_choose_between_routes() {
    let site = serve(vec![
        ordinary("root", "/").await,
        literal("api", "/api/").await,
        exact(literal("admin", "/admin").await),
    ])
    .await;

    for path in ["/admin/.", "/admin/x/..", "/admin/%2e", "/api/."] {
        assert_eq!(status(&site.get("a.test", path, "").await), "400", "{path}");
    }
    for path in ["/.", "/other/.", "/admin/.."] {
        assert!(site.get("a.test", path, "").await.contains("by root\n"), "{path}");
    }
}

#[tokio::test]
async fn stripping_removes_the_text_and_lets_no_path_escape() {
    let mut guarded = stripping(ordinary("guarded", "/app/admin").await);
    guarded.options.basic_auth = Some(Vec::new());
    let site = serve(vec![
        stripping(literal("app", "/app").await),
        stripping(literal("api", "/api/").await),
        guarded,
    ])
    .await;

    for (path, rest) in [
        ("/app", "/"),
        ("/appx?a=b", "/x?a=b"),
        ("/app.php/a", "/.php/a"),
        ("/%61ppx/../appy/z", "/y/z"),
        ("/app/a//%62", "/a//%62"),
        ("/api/", "/"),
        ("/api//b.test", "/b.test"),
    ] {
        let answer = site.get("a.test", path, "").await;
        assert!(answer.contains(&format!("GET {rest}\n")), "{path}: {answer}");
    }
    for path in [
        "/app..",
        "/app../x",
        "/app%2e%2E/x",
        "/app..;/x",
        "/app./admin",
        "/appadmin",
        "/appadmin/x",
    ] {
        assert_eq!(status(&site.get("a.test", path, "").await), "400", "{path}");
    }
    assert_eq!(status(&site.get("a.test", "/api", "").await), "404");
}

#[tokio::test]
async fn the_sticky_cookie_covers_all_paths_of_the_route() {
    for (path, cookie_path) in [("/admin", "/"), ("/a/b", "/a"), ("/api/", "/api")] {
        let mut route = literal("app", path).await;
        route.options.sticky = Some(Sticky::Cookie);
        let answer = serve(vec![route]).await.get("a.test", path, "").await;
        assert!(answer.contains(&format!("; Path={cookie_path};")), "{path}: {answer}");
    }
}
