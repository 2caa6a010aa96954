//! Tests which messages the targets get about problems.

use super::*;

#[test]
fn each_target_gets_only_what_it_has_asked_for() {
    let mut watch = Watch::new();
    watch.add_target("blog", |filter| filter.deployments = vec!["blog*".to_owned()]);
    watch.add_target("pager", |filter| filter.critical_only = true);
    watch.add_target("chat", |filter| filter.deploys = true);
    watch.world.deploy("blog", &[("web", service(2), "v1")]);
    watch.settle();

    watch.fail_check(WEB);
    watch.fail_check("blog.web.1");
    watch.pass(70);

    let blog = "+ blog/web is unhealthy";
    let shop = "+ shop/web is unhealthy";
    assert_eq!(watch.list_messages("ops"), [blog, shop]);
    assert_eq!(watch.list_messages("blog"), [blog]);
    assert_eq!(watch.list_messages("pager"), [shop]);
    assert_eq!(watch.list_messages("chat"), ["deployed", blog, shop]);

    // The pager hears of the blog when it becomes critical, and the others not again.
    watch.fail_check("blog.web.2");
    watch.pass(5);
    assert_eq!(watch.list_messages("pager"), [shop, blog]);
    assert_eq!(watch.list_messages("ops").len(), 2);
}

#[test]
fn a_silenced_problem_stays_listed_and_is_announced_when_the_silence_ends() {
    let mut watch = Watch::new();
    watch.fail_check(WEB);
    let until = watch.world.now().after(Duration::from_secs(200));
    watch
        .world
        .command(UpdateMonitoring::Silence("service/shop/web".to_owned(), Some(until)).into());

    watch.pass(190);
    assert_eq!(watch.list()[0].silenced_until, Some(until));
    assert_eq!(watch.list_messages("ops"), [""; 0]);

    watch.pass(20);
    assert_eq!(watch.list_messages("ops"), ["+ shop/web is unhealthy"]);
}

#[test]
fn services_that_wait_for_a_drained_node_send_one_message() {
    let mut watch = Watch::new();
    for deployment in ["blog", "wiki"] {
        watch.world.node_availability("b", Availability::Cordoned, false);
        watch.world.deploy(deployment, &[("db", stateful(1, deployment), "db")]);
        watch.settle();
    }
    watch.world.node_availability("b", Availability::Active, false);
    watch.pass(600);

    let began = watch.world.now();
    watch.world.node_availability("a", Availability::Draining, true);
    watch.settle();
    watch.pass(70);

    assert_eq!(watch.list_messages("ops"), ["+ a is drained, and services wait for it"]);
    let problem = &watch.list()[0];
    assert!(problem.since >= began && problem.effects.len() == 2, "{problem:?}");
    assert_eq!(problem.command, "jaco node uncordon a");
}
