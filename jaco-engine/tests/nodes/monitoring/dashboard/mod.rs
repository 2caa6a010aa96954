//! Requests every URL of the dashboard with every role, without a session, and from other sites.

mod terminal;

use http::{Request, Response};
use jaco_dashboard::Dashboard;

use super::*;

const PAGES: [&str; 20] = [
    "pulse",
    "incidents",
    "incident?name=service/blog/web",
    "search",
    "nodes?name=a",
    "manifest?name=shop",
    "logs?name=shop&at=1",
    "download?name=shop&search=absent",
    "",
    "logs",
    "nodes",
    "volumes",
    "backups",
    "routes",
    "timeline",
    "deployment?name=shop",
    "revisions?name=shop",
    "explain?name=shop/data",
    "logs?name=shop.db.1",
    "timeline?name=shop",
];
const ACTIONS: [&str; 15] = [
    "maintenance?name=shop",
    "end-maintenance?name=shop",
    "start?name=shop",
    "update?name=shop",
    "rollback-with-data?name=shop",
    "backup?name=shop/data",
    "move?name=shop/data",
    "restore?name=shop/data",
    "restart?name=shop/db",
    "run?name=shop/db",
    "scale?name=shop/db&replicas=1",
    "rollback?name=shop&to=1",
    "drain-with-data?name=a",
    "drain?name=a",
    "uncordon?name=a",
];
/// Actions whose subjects this cluster lacks or that would end the test, each with the identities
/// that may try them.
const OTHER_ACTIONS: [(&str, &str); 12] = [
    ("promote?name=shop/data", "deployer owner"),
    ("restore-lost?name=shop", "deployer owner"),
    ("undelete?name=shop/data&copy=0", "deployer owner"),
    ("extend-preview?name=shop&for=1d", "deployer owner"),
    ("delete-preview?name=shop", "deployer owner"),
    ("sync?name=apps", "blogger deployer owner"),
    ("silence?name=service/blog/web&for=1h", "blogger deployer owner"),
    ("unsilence?name=service/blog/web", "blogger deployer owner"),
    ("drill?name=shop", "owner"),
    ("test-target?name=ops", "owner"),
    ("test-backups", "owner"),
    ("stop?name=shop", "deployer owner"),
];
const HOSTILE: &str = "\"><xss>\u{1b}[31m\u{1b}]0;\u{7}\u{202e}";

#[derive(Clone)]
struct Visitor {
    dashboard: Arc<Dashboard>,
    root: String,
    cookie: String,
    form: String,
}

impl Visitor {
    fn new(dashboard: Dashboard) -> Self {
        Self {
            dashboard: dashboard.into(),
            root: "/".to_owned(),
            cookie: String::new(),
            form: String::new(),
        }
    }

    /// Sends a request. An empty value removes a header.
    async fn send(&self, method: &str, url: &str, changes: &[(&str, &str)]) -> Response<String> {
        let usual = [
            ("host", "localhost:7443"),
            ("origin", if method == "POST" { "https://localhost:7443" } else { "" }),
            ("cookie", &self.cookie),
        ];
        let headers = std::collections::BTreeMap::from_iter([&usual, changes].concat())
            .into_iter()
            .filter(|(_, value)| !value.is_empty());
        let request = headers.fold(
            Request::builder().method(method).uri(format!("{}{url}", self.root)),
            |request, (name, value)| request.header(name, value),
        );
        let response = self
            .dashboard
            .respond(request.body(self.form.clone().into()).unwrap(), VISITOR.into())
            .await;
        assert!(
            response.headers().contains_key("content-security-policy")
                && !response.body().contains("<xss"),
            "{url}"
        );
        assert!(
            !response.body().contains(['\u{1b}', '\u{7}', '\u{202e}'])
                && !response.body().contains("hunter"),
            "{url}"
        );
        response
    }

    async fn status(&self, method: &str, url: &str) -> u16 {
        self.send(method, url, &[]).await.status().into()
    }

    async fn sign_in(&self, token: &str) -> Self {
        let response =
            Self { form: format!("token={token}"), ..self.clone() }.send("POST", "", &[]).await;
        let [root, cookie] = ["location", "set-cookie"].map(|name| {
            response.headers()[name].to_str().unwrap().trim_end_matches('?').to_owned()
        });
        assert!(cookie.ends_with(&format!("Path={root}; HttpOnly; SameSite=Lax; Secure")));
        let mut own = Self { root, cookie, ..self.clone() };
        own.form = format!(
            "revision=2&form_key={:.32}",
            own.send("GET", "", &[]).await.body().split_once("\"form_key\" value=\"").unwrap().1
        );
        own
    }
}

/// Starts a node with hostile texts in a log, a label and a reason, and a secret that changes.
async fn start_shop() -> (TestNode, Visitor) {
    let host = cluster(&["a"]).await.remove(0);
    host.runtime.keep_volumes_in(&host.dir.path().join("volumes"));
    let client = host.client();
    let web = host.node.web_access();
    for (label, password) in [("", "hunter1"), (HOSTILE, "hunter2")] {
        let db = serde_json::json!({"image": "app", "volumes": ["data:/data"], "labels": {"note": label}, "environment": {"PASSWORD": password}});
        apply(
            &client,
            "shop\nroutes: [{domain: shop.example, service: db, port: 80, tls: off}]",
            &format!("{{db: {db}}}\nvolumes: {{data: {{}}}}"),
        )
        .await;
        wait_for_active(&client, "shop").await;
    }
    host.runtime.write_line(&host.runtime.containers()[0].id, HOSTILE);
    apply(&client, "blog", "{web: {image: app, restart: 'no'}}").await;
    wait_for_active(&client, "blog").await;
    host.runtime.write_line("jaco.blog.web.1", HOSTILE).exit("jaco.blog.web.1", 1);
    wait_for_problems(&client, |all| !all.is_empty()).await;
    (
        host,
        Visitor::new(
            Dashboard::with_login(Vec::new(), move |token, address| web.connect(token, address))
                .with_terminal(true),
        ),
    )
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_url_has_the_permissions_of_the_token() {
    let (host, stranger) = start_shop().await;
    for (identity, role, limit, allowed) in [
        ("viewer", Role::Viewer, &[][..], 0),
        ("blogger", Role::Deployer, &["blog"], 0),
        ("deployer", Role::Deployer, &[], 12),
        ("owner", Role::Admin, &[], 15),
    ] {
        let visitor = stranger.sign_in(&issue_token(&host, identity, role, limit).await).await;
        for url in PAGES {
            let (head, page) = visitor.send("GET", url, &[]).await.into_parts();
            assert_eq!(
                head.status == 200,
                limit.is_empty() || !url.contains("shop"),
                "{identity} {url} {page}"
            );
            assert!(
                limit.is_empty() || head.status != 200 || !page.contains("shop"),
                "{url} {page}"
            );
            assert!(
                !["", "logs", "timeline"].contains(&url) || page.contains("&lt;xss&gt;"),
                "{url} {page}"
            );
        }
        for (at, url) in ACTIONS.into_iter().enumerate() {
            let statuses = [visitor.status("GET", url).await, visitor.status("POST", url).await];
            assert!(
                if at < allowed {
                    matches!(statuses, [200, 303 | 409])
                } else {
                    statuses == [403; 2]
                },
                "{identity} {url} {statuses:?}"
            );
        }
        host.client().revoke_token(&identity.parse().unwrap()).await.unwrap();
        assert_eq!(visitor.status("GET", "logs").await, 401);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn strangers_other_sites_and_outdated_forms_change_nothing() {
    let (host, stranger) = start_shop().await;
    let admin = stranger.sign_in(&issue_token(&host, "owner", Role::Admin, &[]).await).await;
    let with_form = |form: &str| Visitor { form: form.to_owned(), ..admin.clone() };
    for url in PAGES
        .into_iter()
        .chain(ACTIONS)
        .chain(OTHER_ACTIONS.map(|(url, _)| url))
        .chain(["sign-out"])
    {
        for method in ["GET", "POST"] {
            for (header, status) in [
                (("cookie", ""), 401),
                (("cookie", "jaco_session=0"), 401),
                (("host", "rebound.example:7443"), 403),
                (("origin", "https://localhost:8443"), 403),
                (("origin", "null"), 403),
                (("sec-fetch-site", "same-site"), 403),
            ] {
                assert_eq!(
                    admin.send(method, url, &[header]).await.status(),
                    status,
                    "{method} {url} {header:?}"
                );
            }
        }
        assert_eq!(admin.send("POST", url, &[("origin", "")]).await.status(), 403);
        assert_eq!(with_form("revision=2").status("POST", url).await, 403);
        for key in ["name", "search", "period", "after", "to", "at", "revision", "q", "incident"] {
            assert!(
                admin
                    .status(
                        "GET",
                        &format!(
                            "{url}{}{key}=%22%3E%3Cxss%3E%1B%FF",
                            if url.contains('?') { '&' } else { '?' }
                        )
                    )
                    .await
                    < 500
            );
        }
    }
    assert_eq!(
        with_form(&admin.form.replace("revision=2", "revision=1"))
            .status("POST", "scale?name=shop/db&replicas=0")
            .await,
        409
    );
    assert!(admin.send("GET", "revisions?name=shop", &[]).await.body().contains("PASSWORD"));
    assert!(!admin.send("GET", "manifest?name=shop", &[]).await.body().contains("xss"));
    assert_eq!(host.client().history(&"shop".parse().unwrap()).await.unwrap().len(), 2);
    assert_eq!(
        [
            admin.status("POST", "sign-out").await,
            admin.status("GET", "").await,
            with_form("token=wrong").status("POST", "").await
        ],
        [303, 401, 401]
    );

    let (dashboard, link) = Dashboard::with_link(host.client());
    let local = Visitor::new(dashboard);
    assert_eq!(
        [
            local.status("GET", "?key=").await,
            local.status("GET", &link[1..]).await,
            local.status("GET", &link[1..]).await
        ],
        [401, 303, 401]
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_other_actions_are_refused_exactly_to_those_without_their_button() {
    let (host, stranger) = start_shop().await;
    for (identity, role, limit) in [
        ("viewer", Role::Viewer, &[][..]),
        ("blogger", Role::Deployer, &["blog"]),
        ("deployer", Role::Deployer, &[]),
        ("owner", Role::Admin, &[]),
    ] {
        let visitor = stranger.sign_in(&issue_token(&host, identity, role, limit).await).await;
        for (url, allowed) in OTHER_ACTIONS {
            for method in ["GET", "POST"] {
                let response = visitor.send(method, url, &[]).await;
                // The cluster hides what belongs to others.
                let is_hidden =
                    identity == "blogger" && url.contains("shop") && response.status() == 404;
                assert_eq!(
                    response.status() != 403 && !is_hidden,
                    allowed.contains(identity),
                    "{identity} {method} {url} {}",
                    response.body()
                );
            }
        }
    }
}
