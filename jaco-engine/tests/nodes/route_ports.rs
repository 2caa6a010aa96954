//! Tests that routes from Traefik labels without a port get the lowest port of their container.

use std::sync::Mutex;

use jaco_client::{Applied, Apply, ErrorSubcode, Goal, Notice};
use jaco_model::model::Digest;
use jaco_runtime::{RuntimeError, testing::Op};

use super::{
    cluster::cluster,
    deploying::{reach, shop},
    remote::RemoteTestNode,
    *,
};

const LABELS: &str = "labels: ['traefik.enable=true', \
                      'traefik.http.routers.web.rule=Host(`shop.test`)']";

fn with_services(services: &str) -> Apply {
    Apply {
        jaco: "deployment: shop\nroutes_from_labels: traefik\n".to_owned(),
        compose: format!("services:\n{services}"),
        ..Apply::default()
    }
}

/// Returns a manifest whose only service has these keys and a router without a port.
fn web(keys: &str) -> Apply {
    with_services(&format!("  web: {{{keys}, {LABELS}}}\n"))
}

fn dry_run(apply: Apply) -> Apply {
    Apply { dry_run: true, ..apply }
}

async fn stored_port(client: &Client) -> u16 {
    let mut routes = client.deployment(&shop(), None, false).await.unwrap().document.routes;
    let route = routes.remove(0);
    assert!(!route.options.port_from_image, "older nodes must understand the revision");
    route.port
}

fn warnings(applied: &Applied) -> String {
    applied.warnings.iter().map(|warning| format!("{warning}\n")).collect()
}

fn fail_next_pull(runtime: &FakeRuntime, image: &str) {
    let error = RuntimeError::PullFailed { image: image.to_owned(), message: "denied".to_owned() };
    runtime.next_pull(image, Duration::ZERO, Err(error));
}

#[tokio::test]
async fn the_lowest_port_of_the_image_and_the_compose_file_counts() {
    let remote = RemoteTestNode::start().await;
    let client = remote.node.client();
    remote.runtime.add_image("sync:1").image_exposes("sync:1", &[8384, 22000]);
    remote.runtime.add_image("bare:1");

    for (keys, expected) in [
        ("image: 'sync:1'", 8384),
        ("image: 'sync:1', ports: ['22000:22000']", 8384),
        ("image: 'sync:1', expose: ['80', '53/udp']", 80),
        ("image: 'bare:1', expose: ['3000']", 3000),
    ] {
        let applied = client.apply(web(keys)).await.unwrap();
        assert_eq!(stored_port(&client).await, expected, "{keys}");
        assert!(!warnings(&applied).contains("routes to web"), "{keys}: {applied:?}");
    }
    assert_eq!(remote.runtime.count(Op::Pull), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_image_is_pulled_by_the_apply_and_not_by_a_dry_run() {
    const IMAGE: &str = "registry.test/app:1";
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    let release = |build: &str, port| {
        let digest = format!("sha256:{}", Digest::of(build.as_bytes()));
        for host in &hosts {
            host.runtime.move_tag(IMAGE, &digest);
            host.runtime.image_exposes(&format!("{IMAGE}@{digest}"), &[port]);
        }
    };
    let count_pulls = || hosts.iter().map(|host| host.runtime.count(Op::Pull)).sum::<usize>();
    let manifest = || web(&format!("image: '{IMAGE}'"));

    release("one", 8080);
    let preview = client.apply(dry_run(manifest())).await.unwrap();
    assert!(warnings(&preview).contains(&format!("read from {IMAGE} at the apply")), "{preview:?}");
    let port = preview.differences.iter().find_map(|difference| difference.fields.get("port"));
    assert_eq!(port, Some(&(None, Some("unknown".to_owned()))));
    assert_eq!(count_pulls(), 0);

    client.apply(manifest()).await.unwrap();
    reach(&client, Goal::Running, Some(1)).await;
    assert_eq!((stored_port(&client).await, count_pulls()), (8080, 1));

    // Every node gives the same result, even without the registry.
    for host in &hosts {
        host.runtime.refuse_questions(Some("unreachable"));
        for apply in [dry_run(manifest()), manifest()] {
            let again = host.client().apply(apply).await.unwrap();
            assert!(!again.changed && again.differences.is_empty(), "{again:?}");
        }
        host.runtime.refuse_questions(None);
    }
    assert_eq!(count_pulls(), 1);

    // The port belongs to the build, and returns with it.
    release("two", 9090);
    client.apply(manifest()).await.unwrap();
    reach(&client, Goal::Running, Some(2)).await;
    assert_eq!(stored_port(&client).await, 9090);
    client.rollback(&shop(), None).await.unwrap();
    assert_eq!(stored_port(&client).await, 8080);
}

#[tokio::test]
async fn a_slow_pull_is_announced_outlasts_the_timeout_and_is_cleaned_up() {
    const TIMEOUT: Duration = Duration::from_secs(3);
    let dir = tempfile::tempdir().unwrap();
    let runtime = Arc::new(FakeRuntime::new());
    let node = start(dir.path(), &runtime).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();

    let notices = Arc::new(Mutex::new(Vec::new()));
    let received = Arc::clone(&notices);
    let builder = Client::builder().socket(dir.path().join("jaco.sock")).timeout(TIMEOUT);
    let builder = builder.on_notice(move |notice| received.lock().unwrap().push(notice));
    let client = builder.connect().await.unwrap();

    // No replica needs the image, so only the apply can have recorded it.
    runtime.image_exposes("big:1", &[80]).next_pull("big:1", TIMEOUT + TIMEOUT / 3, Ok(()));
    client.apply(web("image: 'big:1', deploy: {replicas: 0}")).await.unwrap();
    assert_eq!(stored_port(&client).await, 80);
    let first = notices.lock().unwrap().first().cloned();
    assert!(
        matches!(&first, Some(Notice::FetchingImages { images, .. }) if images == &["big:1"]),
        "{first:?}"
    );

    client.delete(&shop(), false).await.unwrap();
    eventually(&node.client(), "the removal of the image", |client| {
        let runtime = Arc::clone(&runtime);
        async move {
            client.prune_images(None, false).await.unwrap();
            runtime.image_names().is_empty().then_some(())
        }
    })
    .await;
}

#[tokio::test]
async fn an_unknown_port_is_refused_and_a_guessed_one_gets_a_warning() {
    let remote = RemoteTestNode::start().await;
    let client = remote.node.client();
    remote.runtime.add_image("bare:1");
    fail_next_pull(&remote.runtime, "private:1");

    for (apply, reason) in [
        (web("image: 'bare:1'"), "bare:1 exposes no TCP port"),
        (dry_run(web("image: 'bare:1'")), "bare:1 exposes no TCP port"),
        (web("image: 'private:1'"), "denied"),
        (web("image: 'local:1', pull_policy: never"), "no node has it"),
    ] {
        let Err(Error::Api(error)) = client.apply(apply).await else { panic!("{reason}") };
        assert_eq!(error.subcode(), Some(ErrorSubcode::RoutePortUnknown), "{error}");
        assert!(error.message.contains(reason), "{error}");
        let label = "traefik.http.services.<name>.loadbalancer.server.port";
        assert!(error.details["hint"].contains(label), "{error:?}");
    }
    assert_eq!(code(client.history(&shop()).await), ErrorCode::DeploymentNotFound);

    fail_next_pull(&remote.runtime, "private:1");
    let manifest = || web("image: 'private:1', expose: ['3000'], deploy: {replicas: 0}");
    let applied = client.apply(manifest()).await.unwrap();
    assert!(warnings(&applied).contains("use port 3000, because"), "{applied:?}");
    assert_eq!(stored_port(&client).await, 3000);

    // An unchanged manifest needs no image.
    let pulls = remote.runtime.count(Op::Pull);
    assert!(!client.apply(manifest()).await.unwrap().changed);
    assert_eq!(remote.runtime.count(Op::Pull), pulls);
}

#[tokio::test]
async fn a_sidecar_counts_only_if_the_main_image_exposes_nothing() {
    let remote = RemoteTestNode::start().await;
    let client = remote.node.client();
    remote.runtime.image_exposes("app:1", &[8080]).image_exposes("vpn:2", &[8888]);
    remote.runtime.add_image("tool:1").image_exposes("tool:1", &[21]);

    for (vpn, expected) in [("vpn:1", 8080), ("vpn:2", 8888)] {
        let services = format!(
            "  vpn: {{image: '{vpn}'}}\n  \
               app: {{image: 'app:1', network_mode: 'service:vpn', {LABELS}}}\n  \
               tool: {{image: 'tool:1', pid: 'service:vpn'}}\n"
        );
        client.apply(with_services(&services)).await.unwrap();
        assert_eq!(stored_port(&client).await, expected, "{vpn}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_newest_build_of_the_nodes_counts() {
    let hosts = cluster(&["a", "b"]).await;
    let client = hosts[0].client();
    hosts[0].runtime.build_image("app:1", &[b"old"]);
    hosts[0].runtime.image_exposes("app:1", &[80]);

    let laptop = FakeRuntime::new();
    laptop.build_image("sent:1", &[b"sent"]);
    images::push(&client, &laptop, "sent:1").await;
    for host in &hosts {
        host.runtime.image_exposes("sent:1", &[5000]);
    }
    hosts[1].runtime.build_image("app:1", &[b"new"]);
    hosts[1].runtime.image_exposes("app:1", &[8080]);

    for (image, expected) in [("app:1", 8080), ("sent:1", 5000)] {
        client.apply(web(&format!("image: '{image}', deploy: {{replicas: 0}}"))).await.unwrap();
        assert_eq!(stored_port(&client).await, expected, "{image}");
    }
    assert!(hosts.iter().all(|host| host.runtime.count(Op::Pull) == 0));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_image_is_pulled_by_a_node_that_can_run_it() {
    let hosts = cluster(&["a", "arm"]).await;
    let client = hosts[0].client();
    hosts[1].runtime.image_exposes("app:1", &[8080]);

    client.apply(web("image: 'app:1', platform: linux/arm64")).await.unwrap();
    assert_eq!((stored_port(&client).await, hosts[0].runtime.count(Op::Pull)), (8080, 0));
}

#[tokio::test]
async fn a_policy_that_pulls_again_does_not_rely_on_an_old_copy() {
    let remote = RemoteTestNode::start().await;
    let client = remote.node.client();
    remote.runtime.add_image("app:1").image_exposes("app:1", &[80]);

    let manifest = || web("image: 'app:1', pull_policy: always, deploy: {replicas: 0}");
    for _ in 0..2 {
        client.apply(manifest()).await.unwrap();
        assert_eq!((stored_port(&client).await, remote.runtime.count(Op::Pull)), (80, 1));
    }
}
