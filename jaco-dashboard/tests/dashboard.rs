//! Tests the dashboard against the fake cluster, which responds like a node of 0.1.2.
//!
//! The tests of permissions need real nodes, and are in `jaco-engine/tests/nodes/monitoring`.
#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

use std::{
    io,
    sync::{Arc, Mutex},
};

use http::{Request, Response};
use jaco_client::{
    ApiError, ErrorCode,
    model::{Actor, AuditEvent, AuditKind, Timestamp},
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
async fn a_problem_offers_the_remedy_for_its_subject() {
    let fake = FakeCluster::default();
    let browser = Browser::new(&fake).sign_in().await;

    for (id, kind, link) in [
        ("service/shop/web", "crash_loop", "./restart?name=shop%2Fweb"),
        ("service/shop/web", "run_failed", "./run?name=shop%2Fweb"),
        ("service/shop/web", "service_blocked", "./explain?name=shop%2Fweb"),
        ("rollout/shop", "rollout_failed", "./revisions?name=shop"),
        ("volume/shop/data", "backup", "./backup?name=shop%2Fdata"),
        ("disk/a", "disk_filling", "./nodes?name=a"),
        ("of/a/later/release", "later", r#"<dd class="tools"><code"#),
    ] {
        let problem = pb::ClusterProblem { id: id.into(), kind: kind.into(), ..Default::default() };
        fake.edit_monitoring(|tables| tables.problems = vec![problem]);

        let page = browser.read("").await;

        assert!(page.contains(link), "{id} {kind}: {page}");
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
