//! Tests a rollout during which an operator deletes images, and the tag of its image moves.

use std::{collections::BTreeSet, thread};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Container, Engine, HarnessError, ReleaseRegistry, Timeout};

use crate::stacks::named;

/// The host on which the operator deletes the new image by its id.
const DELETED: usize = 0;
/// The host on which the operator deletes everything that the engine does not use.
const PRUNED: usize = 1;
/// Size in MiB of the random file in each image.
const RANDOM_MIB: usize = 1;
/// A script that stops only when the container has the file `/end`. So the rollout waits when all nodes have the new image
/// and none has a container of it.
const HELD: &str =
    "trap 'until [ -e /end ]; do sleep 1; done; exit 0' TERM; sleep 86400 & wait $$!";

fn compose(image: &str) -> String {
    format!(
        "services:\n  app:\n    image: {image}\n    stop_grace_period: 60s\n    \
         command: [\"sh\", \"-c\", {HELD:?}]\n    \
         deploy: {{replicas: 3, update_config: {{order: stop-first, parallelism: 3}}}}\n"
    )
}

pub(crate) fn a_rollout_survives_deleted_images_and_a_moved_tag(fleet: &mut Fleet) -> Outcome {
    // Later scenarios need the images that the operator would remove.
    let host = fleet.cluster_mut().rig_mut().host_mut(PRUNED);
    let own_images = host.directory().join("pruned");
    host.stop_engine()?;
    host.start_engine_with(&format!("--data-root {}", own_images.display()))?;
    host.wait_for_engine()?;
    fleet.form()?;
    let directory = fleet.scratch()?.join("registry");
    let registry = ReleaseRegistry::start(fleet.cluster().rig().gateway(), &directory)?;
    let stack = fleet.stack(&named("moved"), &compose(&registry.release(1, RANDOM_MIB)?))?;
    let cli = fleet.cli(0);
    let manifest = stack.manifest();
    let apply = || cli.run(&["apply", &manifest, "--wait=90s"]);
    apply()?;

    let image = registry.release(2, RANDOM_MIB)?;
    stack.put("compose.yml", compose(&image))?;
    let (disturbed, applied) = thread::scope(|scope| {
        let applying = scope.spawn(apply);
        (disturb(fleet, &registry, &image), applying.join())
    });
    disturbed?;
    applied.map_err(|_| "the command panicked")??;
    assert_eq!(fleet.running("app")?, [1, 1, 1]);
    let mut contents = BTreeSet::new();
    for (engine, container) in running(fleet)? {
        let digest = ["exec", &container.id, "/bin/busybox", "sha256sum", "/random"];
        contents.insert(engine.docker(&digest)?);
    }
    assert_eq!(contents.len(), 1, "all replicas run the same build: {contents:?}");
    Ok(())
}

/// Moves the tag and deletes the image when all nodes have fetched it, and then lets the old containers end.
fn disturb(fleet: &Fleet, registry: &ReleaseRegistry, image: &str) -> Outcome {
    let repository = image.rsplit_once(':').map_or(image, |(repository, _)| repository);
    let old = running(fleet)?;
    assert_eq!(old.len(), 3, "{old:#?}");
    let what = "all nodes to fetch the image";
    let new_images = fleet.cluster().until(Timeout::LONG, what, || {
        let images = old.iter().map(|(engine, used)| new_image(engine, repository, used));
        let images: Result<Option<Vec<String>>, HarnessError> = images.collect();
        let images = images.map_err(|error| error.to_string())?;
        images.ok_or_else(|| "a node lacks it".to_owned())
    })?;
    // From now on, the registry has another image with this tag.
    registry.release(3, RANDOM_MIB)?;
    fleet.engine(DELETED).docker(&["image", "rm", &new_images[DELETED]])?;
    fleet.engine(PRUNED).docker(&["system", "prune", "--all", "--force"])?;
    for n in [DELETED, PRUNED] {
        let (engine, container) = &old[n];
        assert_eq!(new_image(engine, repository, container)?, None, "host {n} still has it");
    }
    for (engine, container) in old {
        engine.docker(&["exec", &container.id, "sh", "-c", ": >/end"])?;
    }
    Ok(())
}

/// Returns the running container of each host with its engine.
fn running(fleet: &Fleet) -> Outcome<Vec<(Engine, Container)>> {
    let containers = fleet.engines().into_iter().zip(fleet.containers("app")?);
    let running = containers.filter_map(|(engine, containers)| {
        let container = containers.into_iter().find(|container| container.status == "running");
        Some((engine, container?))
    });
    Ok(running.collect())
}

/// Returns the id of the image in a repository from which the container was not created.
fn new_image(
    engine: &Engine,
    repository: &str,
    container: &Container,
) -> Result<Option<String>, HarnessError> {
    let used = engine.docker(&["inspect", "--format", "{{.Image}}", &container.id])?;
    let images = engine.docker(&["images", "--quiet", "--no-trunc", repository])?;
    Ok(images.lines().find(|id| *id != used).map(str::to_owned))
}
