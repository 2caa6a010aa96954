//! Tests the dashboard against the fake cluster.
//!
//! The tests of permissions need real nodes, and are in `jaco-engine/tests/nodes/monitoring`.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod pages;

use std::{
    io,
    sync::{Arc, Mutex},
};

use http::{Request, Response};
use jaco_client::{
    ApiError, ErrorCode,
    model::{Actor, AuditEvent, AuditKind, OperatorAction as Action, Remedy, Timestamp},
    testing::{FakeCluster, pb},
};
use jaco_dashboard::Dashboard;

const TOKEN: &str = "s3cret-token";

struct Browser {
    dashboard: Dashboard,
    host: &'static str,
    root: String,
    cookie: String,
}

impl Browser {
    fn new(fake: &FakeCluster) -> Self {
        let client = fake.client();
        let dashboard = Dashboard::with_login(Vec::new(), move |_, _| Ok(client.clone()));
        Self { dashboard, host: "localhost", root: "/".to_owned(), cookie: String::new() }
    }

    async fn send(&self, method: &str, page: &str, form: &str) -> Response<String> {
        let request = Request::builder()
            .method(method)
            .uri(format!("{}{page}", self.root))
            .header("host", self.host)
            .header("origin", "https://localhost")
            .header("cookie", &self.cookie)
            .body(form.into())
            .unwrap();
        self.dashboard.respond(request, ([127, 0, 0, 1], 1).into()).await
    }

    async fn sign_in(mut self) -> Self {
        let response = self.send("POST", "", &format!("token={TOKEN}")).await;
        let header = |name: &str| response.headers()[name].to_str().unwrap();

        self.root = header("location").trim_end_matches('?').to_owned();
        self.cookie = header("set-cookie").split(';').next().unwrap().to_owned();
        self
    }

    async fn read(&self, page: &str) -> String {
        let response = self.send("GET", page, "").await;
        assert_eq!(response.status(), 200, "{}", response.body());
        response.into_body()
    }
}

#[derive(Clone, Default)]
struct CapturedLog(Arc<Mutex<Vec<u8>>>);

impl io::Write for CapturedLog {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

#[tokio::test]
async fn the_timeline_shows_a_download_as_a_download() {
    let fake = FakeCluster::default();
    let payload = [("action", "download_volume"), ("volume", "shop/data")];
    let download = AuditEvent {
        sequence: 1,
        at: Timestamp::from_system_time(std::time::SystemTime::now()),
        kind: AuditKind::Exec,
        actor: Actor::system(None),
        payload: payload.map(|(key, value)| (key.to_owned(), value.to_owned())).into(),
    };
    fake.edit(|tables| tables.audit.push(download));

    let page = Browser::new(&fake).sign_in().await.read("timeline").await;

    assert!(page.contains(">volume download<") && !page.contains(">exec<"), "{page}");
}

#[tokio::test]
async fn a_problem_offers_a_button_for_each_remedy() {
    let fake = FakeCluster::default();
    let browser = Browser::new(&fake).sign_in().await;
    let deployment = || "shop".parse().unwrap();
    let service = || "web".parse().unwrap();

    for (action, link) in [
        (
            Action::Restart { deployment: deployment(), service: Some(service()) },
            "./restart?name=shop%2Fweb",
        ),
        (Action::Run { deployment: deployment(), service: service() }, "./run?name=shop%2Fweb"),
        (Action::Explain { name: "shop/web".into() }, "./explain?name=shop%2Fweb"),
        (
            Action::Rollback { deployment: deployment(), revision: 2 },
            "./rollback?name=shop&amp;to=2",
        ),
        (Action::BackUp { volume: "shop/data".into() }, "./backup?name=shop%2Fdata"),
        (Action::Promote { volume: "shop/data".into() }, "./promote?name=shop%2Fdata"),
        (Action::EndMaintenance { deployment: deployment() }, "./end-maintenance?name=shop"),
        (Action::InspectNode { node: "a".parse().unwrap() }, "./nodes?name=a"),
        (Action::TestBackupTarget, "./test-backups?"),
        (Action::ShowCluster, r#"remedy"><code class="command">jaco cluster status"#),
    ] {
        let remedies = vec![Remedy::from(action).into()];
        let problem = pb::ClusterProblem { remedies, ..Default::default() };
        fake.edit_monitoring(|tables| tables.problems = vec![problem]);

        let page = browser.read("").await;

        assert!(page.contains(link), "{link}: {page}");
    }
}

#[tokio::test]
async fn every_page_says_that_it_may_be_outdated_without_a_leader() {
    let fake = FakeCluster::default();
    let browser = Browser::new(&fake).sign_in().await;
    let cause = "it reaches 1 of 3 voters".to_owned();
    let problem = pb::ClusterProblem { id: "cluster/leader".into(), cause, ..Default::default() };
    fake.edit_monitoring(|tables| tables.problems = vec![problem]);

    for name in ["", "nodes", "volumes", "backups", "routes", "timeline", "uncordon?name=a"] {
        let page = browser.read(name).await;

        assert!(page.contains("shows the cluster as it was"), "{name}: {page}");
        assert!(page.contains("1 of 3 voters") && page.contains("outdated"), "{name}: {page}");
    }
}

#[tokio::test]
async fn a_confirmation_shows_what_the_dry_run_refuses() {
    let fake = FakeCluster::default();
    let browser = Browser::new(&fake).sign_in().await;
    assert!(!browser.read("uncordon?name=a").await.contains("disabled"));

    let refusal = ApiError::new(ErrorCode::PermissionDenied, "2 replicas of a cannot move");
    let refusal = refusal.with("shop.web.1", "it mounts a host directory");
    fake.edit_monitoring(|tables| tables.refusal = Some(refusal));
    let page = browser.read("uncordon?name=a").await;

    assert!(page.contains("shop.web.1: it mounts a host directory"), "{page}");
    assert!(page.contains("disabled") && !page.contains("Client::"), "{page}");
}

#[tokio::test]
async fn the_timeline_keeps_an_ended_problem_with_its_duration() {
    let fake = FakeCluster::default();
    let now = Timestamp::from_system_time(std::time::SystemTime::now()).0;
    let problem = pb::ClusterProblem {
        title: "shop/web keeps crashing".into(),
        since: now - 600_000,
        recovered_at: Some(now - 420_000),
        ended_at: Some(now - 360_000),
        ..Default::default()
    };
    fake.edit_monitoring(|tables| tables.ended = vec![problem]);

    let page = Browser::new(&fake).sign_in().await.read("timeline").await;

    assert!(page.contains("shop/web keeps crashing") && page.contains("lasted 3m"), "{page}");
}

#[tokio::test]
async fn a_cause_has_relative_times_and_no_markup_from_a_container() {
    let fake = FakeCluster::default();
    let browser = Browser::new(&fake).sign_in().await;

    for (cause, output, shown) in [
        ("none since 2020-01-01T00:00:00Z; see `this`", None, " ago</time>; see <code>this"),
        ("exited: no `config`", Some("no `config`"), "<p>exited: no `config`</p>"),
    ] {
        let last_output = Vec::from_iter(output.map(str::to_owned));
        let problem = pb::ClusterProblem { cause: cause.into(), last_output, ..Default::default() };
        fake.edit_monitoring(|tables| tables.problems = vec![problem]);

        let page = browser.read("").await;

        assert!(page.contains(shown), "{page}");
    }
}

#[tokio::test]
async fn sign_ins_refusals_and_actions_are_logged_without_secrets() {
    let log = CapturedLog::default();
    let writer = log.clone();
    let subscriber = tracing_subscriber::fmt().with_ansi(false).with_writer(move || writer.clone());
    let _guard = tracing::subscriber::set_default(subscriber.finish());

    let fake = FakeCluster::default();
    let browser = Browser::new(&fake);
    fake.refuse(ApiError::new(ErrorCode::TokenInvalid, format!("{TOKEN} is invalid")));
    assert_eq!(browser.send("POST", "", &format!("token={TOKEN}")).await.status(), 401);

    let mut browser = browser.sign_in().await;
    let page = browser.read("").await;
    let (_, after_name) = page.split_once(r#""form_key" value=""#).unwrap();
    let form_key = &after_name[..32];
    let form = format!("form_key={form_key}");

    let volume = pb::VolumeSummary {
        id: "shop/data".into(),
        deployment: "shop".into(),
        node: "a".into(),
        ..Default::default()
    };
    fake.edit(|tables| tables.volumes.push(volume));
    assert_eq!(browser.send("POST", "backup?name=shop/data", "").await.status(), 403);
    assert_eq!(browser.send("POST", "backup?name=shop/data", &form).await.status(), 303);
    assert_eq!(browser.send("POST", "sign-out", &form).await.status(), 303);
    browser.host = "other.example";
    assert_eq!(browser.send("GET", "", "").await.status(), 403);

    let log = String::from_utf8(log.0.lock().unwrap().clone()).unwrap();
    for line in [
        r#"refused a sign-in to the dashboard peer=127.0.0.1:1 code="token_invalid""#,
        r#"signed in to the dashboard peer=127.0.0.1:1 identity="admin""#,
        "the form does not belong to this session",
        r#"identity="admin" action="backup" name="shop/data""#,
        "signed out of the dashboard",
        "refusal=UnknownHost",
    ] {
        assert!(log.contains(line), "{line} is not in {log}");
    }

    let cookie = browser.cookie.trim_start_matches("jaco_session=");
    for secret in [TOKEN, form_key, cookie, browser.root.trim_matches('/')] {
        assert!(!log.contains(secret), "{secret} is in {log}");
    }
}
