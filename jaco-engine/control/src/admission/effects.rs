//! Describes how an apply would affect replicas.

use std::collections::BTreeSet;

use jaco_model::model::{
    Change, DeploymentName, Difference, DifferenceSubject, Intent, Mode, Placement,
    ServiceDefinition, ServiceName, UpdateOrder,
};
use jaco_state::{
    scheduler::{find_misplacement, stays_on_node},
    state::{State, StoredService},
};

use super::AdmittedManifest;

/// Adds to each difference of a service how it affects the replicas, and which tags have moved. A service whose container
/// changes only because of a network or volume gets a difference of its own.
pub fn describe_effects(
    state: &State,
    admitted: &AdmittedManifest,
    differences: &mut Vec<Difference>,
) {
    let deployment = &admitted.document.deployment;
    let before = state.active_revision(deployment);
    // A scheduled service has no long-running replicas to replace.
    let services = admitted.command().services.iter().filter(|(_, (s, _))| s.cron.is_none());
    let removed: BTreeSet<_> = before
        .into_iter()
        .flat_map(|r| r.services.keys())
        .filter(|name| !admitted.command().services.contains_key(*name))
        .collect();
    let planned = services.map(|(name, (schedule, digest))| {
        let old = before.and_then(|r| r.services.get(name));
        let replaced = old.is_some_and(|o| o.container != *digest);
        // Each replica of the main service has one sidecar.
        let main = schedule.beside.as_ref().and_then(|l| admitted.command().services.get(l));
        let count = desired_count(state, main.map_or(schedule, |(main, _)| main));
        (name, effect(state, (deployment, name), old, (schedule, count), replaced))
    });
    let gone = removed.into_iter().map(|name| {
        let count = running(state, deployment, name);
        (name, (count > 0).then(|| format!("{} removed", replicas(count))))
    });
    for (name, effect) in planned.chain(gone) {
        let Some(effect) = effect else { continue };
        match differences.iter_mut().find(|d| d.service().as_ref() == Some(name)) {
            Some(difference) => difference.effect = Some(effect),
            None => differences.push(Difference {
                change: Change::Changed,
                subject: DifferenceSubject::Service(name.clone()).to_string(),
                fields: Default::default(),
                effect: Some(effect),
            }),
        }
    }
    for (name, images) in &admitted.moved_images {
        let Some(difference) = differences.iter_mut().find(|d| d.service().as_ref() == Some(name))
        else {
            continue;
        };
        let images: Vec<&str> = images.iter().map(String::as_str).collect();
        let moved = format!("{} moved", images.join(" and "));
        difference.effect = Some(match difference.effect.take() {
            Some(effect) => format!("{moved}, {effect}"),
            None => moved,
        });
    }
}

fn effect(
    state: &State,
    (deployment, name): (&DeploymentName, &ServiceName),
    old: Option<&StoredService>,
    (new, desired): (&ServiceDefinition, u32),
    replaced: bool,
) -> Option<String> {
    let present = running(state, deployment, name);
    let mut parts = Vec::new();
    if replaced && present.min(desired) > 0 {
        let order = match new.update.order {
            UpdateOrder::StartFirst => "start-first",
            UpdateOrder::StopFirst => "stop-first",
        };
        parts.push(format!("{} replaced, {order}", replicas(present.min(desired))));
    } else if !replaced {
        parts.extend(describe_moves(state, deployment, name, new));
    }
    if desired > present {
        let verb = if new.mode == Mode::Job { "run to completion" } else { "created" };
        parts.push(format!("{} {verb}", replicas(desired - present)));
    }
    if present > desired {
        parts.push(format!("{} removed", replicas(present - desired)));
    }
    let schedule_only = old.is_some_and(|o| o.schedule != *new) && parts.is_empty();
    if schedule_only {
        parts.push("no replica restarts".to_owned());
    }
    (!parts.is_empty()).then(|| parts.join(", "))
}

/// Describes the replicas whose nodes the new placement excludes. They move, unless they are bound to their nodes.
fn describe_moves(
    state: &State,
    deployment: &DeploymentName,
    service: &ServiceName,
    schedule: &ServiceDefinition,
) -> Vec<String> {
    let mut moving = Vec::new();
    let mut staying = Vec::new();
    let present = state.replicas_of_service(deployment, service).filter(|r| {
        r.intent == Intent::Run && r.tick.is_none() && !r.is_completed() && r.beside.is_none()
    });
    for replica in present {
        let Some(cause) = find_misplacement(state, schedule, replica) else { continue };
        let group = if stays_on_node(schedule, replica) { &mut staying } else { &mut moving };
        group.push(cause);
    }
    let count = |causes: &[String]| replicas(u32::try_from(causes.len()).unwrap_or(u32::MAX));
    let verb = if schedule.is_global() { "removed" } else { "moved to other nodes" };
    let moved = moving.first().map(|cause| format!("{} {verb}: {cause}", count(&moving)));
    let stay = match (schedule.is_tied(), staying.len()) {
        (true, 1) => "stays with its data",
        (true, _) => "stay with their data",
        (false, 1) => "runs to its end",
        (false, _) => "run to their end",
    };
    let stayed =
        staying.first().map(|cause| format!("{} {stay} although {cause}", count(&staying)));
    moved.into_iter().chain(stayed).collect()
}

fn running(state: &State, deployment: &DeploymentName, service: &ServiceName) -> u32 {
    let all = state.replicas_of_service(deployment, service);
    u32::try_from(all.filter(|r| r.intent == Intent::Run && r.tick.is_none()).count())
        .unwrap_or(u32::MAX)
}

fn desired_count(state: &State, schedule: &ServiceDefinition) -> u32 {
    match schedule.placement {
        Some(Placement::Global) => u32::try_from(state.servers().count()).unwrap_or(u32::MAX),
        _ => schedule.replicas,
    }
}

fn replicas(count: u32) -> String {
    match count {
        1 => "1 replica".to_owned(),
        n => format!("{n} replicas"),
    }
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;
    use jaco_raft::testing::world::World;

    use super::*;
    use crate::admission::tests::{apply_named, deployer, world};

    /// Returns the effect of applying a compose file with a service `web`, and applies it.
    fn effect_of(world: &mut World, text: &str) -> Option<String> {
        let compose = Source { name: "compose.yml".to_owned(), text: text.to_owned() };
        let admitted = apply_named("shop", world, &deployer(), &compose).unwrap();
        let mut differences = Vec::new();
        describe_effects(world.state(), &admitted, &mut differences);
        world.command(admitted.into_command());
        world.settle(&[]);
        differences.into_iter().find(|d| d.subject == "service web")?.effect
    }

    #[test]
    fn a_changed_constraint_says_what_moves_and_what_stays() {
        let web = |more: &str| format!("services: {{web: {{image: 'web:1'{more}}}}}\n");
        let not_on_a = ", deploy: {placement: {constraints: ['node.hostname != a']}}";
        let mut one = world(&["a"]);
        effect_of(&mut one, &web(""));
        assert_eq!(
            effect_of(&mut one, &web(not_on_a)).as_deref(),
            Some("1 replica moved to other nodes: a does not satisfy node.hostname != a")
        );
        let data = ", volumes: ['data:/data']";
        let web = |more: &str| format!("{}volumes: {{data: }}\n", web(&format!("{data}{more}")));
        let mut one = world(&["a"]);
        effect_of(&mut one, &web(""));
        assert_eq!(
            effect_of(&mut one, &web(not_on_a)).as_deref(),
            Some("1 replica stays with its data although a does not satisfy node.hostname != a")
        );
        let scaled = effect_of(&mut one, &web(", deploy: {update_config: {delay: 1s}}"));
        assert_eq!(scaled.as_deref(), Some("no replica restarts"));
    }
}
