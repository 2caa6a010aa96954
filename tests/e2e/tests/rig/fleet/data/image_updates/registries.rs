//! Tests what a check costs, and what it makes of a registry's responses.

use std::fmt::Write as _;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{RegistryPassword, Timeout, until};

use super::{Publisher, Testbed, WAIT, expect};
use crate::fleet::{data::project::render_service, private_images::log_in};

const OWN: &str = if cfg!(target_arch = "aarch64") { "arm64" } else { "amd64" };
const OTHER: &str = "s390x";

pub(crate) fn a_troubled_registry_causes_no_wrong_update(fleet: &mut Fleet) -> Outcome {
    let testbed = Testbed::form(fleet)?;
    let Testbed { fleet, laptop, .. } = &testbed;
    let mut publisher =
        Publisher::start(fleet.cluster().rig(), &fleet.scratch()?.join("registry"))?;
    count_the_requests_for_a_hundred_services(&testbed, &publisher)?;

    for build in ["app:old", "app:current", "app:new"] {
        publisher.publish(build, "busybox:rig", &format!("# {build}"))?;
    }
    publisher.publish_index("app:1", &[(OWN, "app:current"), (OTHER, "app:old")])?;
    let project = testbed.write_project("shop", &render_service("web", &[]))?;
    project.edit("busybox:rig\n    pull_policy: never", &publisher.qualify("app:1"))?;
    project.apply(laptop)?;
    let before = project.find_container("web")?;
    let assert_no_update = |code, reason| {
        expect(fleet, laptop, &["outdated", "shop", "--all"], code, &[reason])?;
        expect(fleet, laptop, &["update", "shop", WAIT], code, &[reason])?;
        project.assert_untouched("web", &before)
    };

    publisher.publish_index("app:1", &[(OWN, "app:current"), (OTHER, "app:new")])?;
    assert_no_update(0, "other platforms")?;
    publisher.publish_index("app:1", &[(OTHER, "app:new")])?;
    assert_no_update(0, OWN)?;
    publisher.publish_index("app:1", &[(OWN, "app:old")])?;
    assert_no_update(0, "moved back")?;

    publisher.publish_index("app:1", &[(OWN, "app:new")])?;
    expect(fleet, laptop, &["outdated", "shop"], 0, &["OUTDATED"])?;
    publisher.withdraw("app:1")?;
    assert_no_update(0, "no longer")?;

    publisher.publish_index("app:1", &[(OWN, "app:new")])?;
    publisher.registry.exhaust_rate_limit()?;
    assert_no_update(1, "rate limit")?;
    publisher.registry.change_password(RegistryPassword::FIRST)?;
    assert_no_update(1, "jaco registry login")?;

    log_in(fleet, 0, &publisher.registry.address(), RegistryPassword::FIRST.text)?;
    expect(fleet, laptop, &["update", "shop", WAIT], 0, &["Updating shop"])?;
    assert!(project.read("web", "/version")?.contains("app:new"));
    Ok(())
}

fn count_the_requests_for_a_hundred_services(
    testbed: &Testbed<'_>,
    publisher: &Publisher,
) -> Outcome {
    let registry = &publisher.registry;
    let mut compose = String::new();
    for number in 0..50 {
        let image = registry.image(number % 3 + 1);
        writeln!(compose, "  s{number}: {{image: '{image}', deploy: {{replicas: 0}}}}")?;
    }
    // The daily check would be counted too.
    testbed.laptop.run(&["cluster", "set", "updates", "off"])?;
    for name in ["east", "west"] {
        testbed.write_project(name, &compose)?.apply(&testbed.laptop)?;
    }

    let check = |outdated: usize| -> Outcome<Vec<String>> {
        let earlier = registry.list_requests()?.len();
        let listed = testbed.laptop.run(&["outdated", "--all"])?.stdout;
        assert_eq!(listed.matches("OUTDATED").count(), outdated, "{listed}");
        let requests = until(Timeout::NORMAL, "the access log", || {
            let requests = registry.list_requests().unwrap_or_default().split_off(earlier);
            if requests.len() >= 3 { Ok(requests) } else { Err(requests.join("\n")) }
        })?;
        testbed.fleet.record("requests for 100 services", requests.join(", "));
        Ok(requests)
    };
    let heads = [1, 2, 3].map(|tag| format!("HEAD /v2/acme/app/manifests/{tag}"));
    assert_eq!(check(0)?, heads);

    // A new build is read only once.
    publisher.publish("acme/app:1", "busybox:rig", "")?;
    check(34)?;
    assert_eq!(check(34)?, heads);
    Ok(())
}
