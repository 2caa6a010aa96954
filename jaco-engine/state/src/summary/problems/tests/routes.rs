//! Tests the problems of routes and their certificates.

use super::*;

fn plain_route(domain: &str) -> RouteDefinition {
    RouteDefinition::new(domain, "/", name("web"), 80).with_tls(TlsMode::Off)
}

#[test]
fn an_automatic_rollback_that_removes_a_password_says_so_until_the_next_apply() {
    let mut watch = Watch::new();
    let mut route = plain_route("shop.example");
    watch.world.deploy_with("shop", &[("web", service(1), "v1")], vec![route.clone()]);
    watch.settle();

    route.options.basic_auth.insert("ann".to_owned(), sealed(b"secret"));
    watch.world.deploy_with("shop", &[("web", service(1), "bad")], vec![route.clone()]);
    watch.world.settle(&["bad"]);
    let replica = watch
        .world
        .state()
        .replicas()
        .find(|replica| replica.revision == 3)
        .unwrap()
        .id
        .to_string();
    watch.world.enter(&replica, ReplicaState::Failed, "exited with code 1");
    watch.settle();
    watch.world.pass_time(Span::secs(2 * 86_400));

    let [problem] = &watch.list()[..] else { panic!("{:?}", watch.list()) };
    assert_eq!(problem.title, "Revision 3 of shop was rolled back, and so were its guards");
    let lost = "shop.example/ (guards: no HTTPS; basic_auth ann → none)";
    assert!(problem.cause.ends_with(lost), "{}", problem.cause);

    watch.world.deploy_with("shop", &[("web", service(1), "v1")], vec![route]);
    watch.settle();
    assert_eq!(watch.list(), []);
}

/// Returns a cluster in which `shop` authenticates the clients of `wiki`.
fn with_authenticated_wiki() -> Watch {
    let mut watch = Watch::new();
    let mut route = plain_route("wiki.example");
    route.options.auth = Some(ForwardAuth {
        deployment: Some(name("shop")),
        service: name("web"),
        port: 80,
        path: "/".to_owned(),
        copy_headers: Vec::new(),
        except: Vec::new(),
    });
    watch.world.deploy_with("wiki", &[("web", service(1), "v1")], vec![route]);
    watch.settle();
    assert_eq!(watch.list(), []);
    watch
}

#[test]
fn a_route_is_down_while_its_authentication_service_is_not_meant_to_run() {
    let shop = || name("shop");
    let scale = ScaleDeployment { deployment: shop(), replicas: [(name("web"), 0)].into() };
    let stop = SetStopped { deployment: shop(), stopped: true };
    let delete = DeleteDeployment { deployment: shop(), volumes: false };
    for (command, cause) in [
        (Command::HoldDeployment(stop), "shop/web is stopped"),
        (Command::ScaleDeployment(scale), "shop/web is scaled to zero"),
        (Command::DeleteDeployment(delete), "shop/web does not exist"),
    ] {
        let mut watch = with_authenticated_wiki();
        watch.world.command(command);
        watch.settle();
        watch.pass(70);

        let [problem] = &watch.list()[..] else { panic!("{:?}", watch.list()) };
        assert!(problem.is_critical && problem.cause.contains(cause), "{problem:?}");
        assert_eq!(watch.list_messages("ops"), ["+ wiki.example cannot authenticate its clients"]);
    }
}

#[test]
fn a_route_is_an_effect_of_the_outage_of_its_authentication_service() {
    let mut watch = with_authenticated_wiki();
    watch.fail_check(WEB);
    watch.pass(70);

    let [problem] = &watch.list()[..] else { panic!("{:?}", watch.list()) };
    assert_eq!(problem.title, "shop/web is unhealthy");
    assert_eq!(problem.effects, ["wiki.example cannot authenticate its clients"]);
}

#[test]
fn an_old_outage_explains_failing_requests_only_if_their_service_depends_on_it() {
    for (seconds_between, is_declared, messages) in
        [(70, false, 1), (400, false, 2), (400, true, 1)]
    {
        let mut watch = Watch::new();
        let mut web = service(1);
        if is_declared {
            web.depends_on.insert(name("worker"), DependencyCondition::Started);
        }
        let services = [("web", web, "web"), ("worker", service(1), "worker")];
        watch.world.deploy_with("wiki", &services, vec![plain_route("wiki.example")]);
        watch.settle();
        watch.fail_check("wiki.worker.1");
        watch.pass(seconds_between);

        let failure = EntranceFailure::Errors { failed: 9, all: 10 };
        let failing = FailingEntrance { since: watch.world.now(), failure };
        let change = ProblemChange::SetEntrance("route/wiki.example".to_owned(), Some(failing));
        watch.world.command(UpdateMonitoring::Track(vec![change]).into());
        watch.pass(70);

        assert_eq!(watch.list_messages("ops").len(), messages, "{:?}", watch.list());
    }
}

#[test]
fn a_certificate_that_is_never_ordered_is_a_problem() {
    let mut watch = Watch::new();
    let route = plain_route("shop.example").with_tls(TlsMode::Auto);
    watch.world.deploy_with("shop", &[("web", service(1), "v1")], vec![route]);
    watch.settle();
    assert_eq!(watch.list(), []);

    watch.world.pass_time(Span::secs(600));
    let title = "shop.example has no certificate, and is served over plain HTTP";
    assert_eq!(watch.list_failing(), [title]);
}

#[test]
fn a_route_and_its_service_are_explained_with_their_maintenance() {
    let mut world = World::new(&["a"]);
    let route = RouteDefinition::new("shop.example", "/", name("web"), 80);
    world.deploy_with("shop", &[("web", service(1), "v1"), ("db", service(1), "v1")], vec![route]);
    world.command(UpdateMode::Maintain(name("shop"), Some(Vec::new())).into());

    let is_mentioned = |subject| {
        let found = explain(world.state(), subject, &[], world.now(), |_| true);
        found[0].state.contains("maintenance")
    };
    let subjects = ["shop", "shop.example", "shop/web", "shop/db"];
    assert_eq!(subjects.map(is_mentioned), [true, true, true, false]);
}
