//! Tests that all replicas run the build that a tag stood for when it was applied.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ReleaseRegistry, Timeout};

use crate::stacks::{QUIET, named};

/// Size of a build in MiB.
const BUILD_SIZE: usize = 1;

/// A running container.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Running {
    id: String,
    /// The checksum of a random file in its image.
    build: String,
}

fn running(fleet: &Fleet) -> Outcome<Vec<Running>> {
    let mut found = Vec::new();
    for engine in fleet.engines() {
        for container in engine.containers(Some("jaco.service=app"))? {
            if container.status == "running" {
                let build = container.run(&["busybox", "sha256sum", "/random"])?;
                found.push(Running { id: container.id, build });
            }
        }
    }
    Ok(found)
}

/// Waits until `choose` finds a build among the running containers.
fn wait_for_build(
    fleet: &Fleet,
    what: &str,
    choose: impl Fn(&[Running]) -> Option<String>,
) -> Outcome<String> {
    let build = fleet.cluster().until(Timeout::LONG, what, || {
        let found = running(fleet).map_err(|error| error.to_string())?;
        choose(&found).ok_or_else(|| format!("{found:#?}"))
    });
    Ok(build?)
}

/// Returns the build of three containers, if they have the same one.
fn only_build(containers: &[Running]) -> Option<String> {
    let [first, others @ ..] = containers else { return None };
    let is_same = others.len() == 2 && others.iter().all(|other| other.build == first.build);
    is_same.then(|| first.build.clone())
}

pub(crate) fn a_tag_that_moves_during_a_rollout_changes_no_replica(fleet: &mut Fleet) -> Outcome {
    let gateway = fleet.cluster().rig().gateway();
    let directory = fleet.scratch()?.join("registry");
    let registry = ReleaseRegistry::start(gateway, &directory)?;
    let image = registry.release(1, BUILD_SIZE)?;
    fleet.form()?;
    let compose = format!(
        "services:\n  app:\n    image: {image}\n    stop_grace_period: 1s\n    \
         command: [\"sh\", \"-c\", {QUIET:?}]\n    deploy:\n      mode: global\n      \
         update_config: {{parallelism: 1, delay: 3s}}\n"
    );
    let manifest = fleet.stack(&named("moving"), &compose)?.manifest();
    fleet.cli(0).run(&["apply", &manifest, "--wait=60s"])?;
    let first = wait_for_build(fleet, "three containers", only_build)?;

    registry.release(1, BUILD_SIZE)?;
    let moved = fleet.cli(1).run(&["apply", &manifest])?;
    let expected = format!("{image} moved, 3 replicas replaced");
    assert!(moved.stderr.contains(&expected), "{moved:?}");
    let second = wait_for_build(fleet, "a container of the second build", |containers| {
        let new = containers.iter().find(|container| container.build != first);
        new.map(|container| container.build.clone())
    })?;
    // The registry does not have the second build any more, so the other nodes get it from the first one.
    registry.release(1, BUILD_SIZE)?;
    wait_for_build(fleet, "three containers of the second build", |containers| {
        only_build(containers).filter(|build| *build == second)
    })?;

    // Without the registry, the digest in force stays, and no container is replaced.
    let before = running(fleet)?;
    drop(registry);
    let same = fleet.cli(2).run(&["apply", &manifest, "--wait=60s"])?;
    assert!(same.stderr.contains("keeping the current digest"), "{same:?}");
    assert!(same.stderr.contains("Nothing changed"), "{same:?}");
    assert_eq!(running(fleet)?, before);
    Ok(())
}
