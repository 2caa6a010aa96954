//! Places services on the nodes that have the host paths they mount.
//!
//! In: a manifest, and the paths that exist on each node. Out: labels on its services that name these nodes, and a
//! warning if no node has a path. A path that all nodes have does not limit the placement.

use std::collections::{BTreeMap, BTreeSet};

use jaco_manifest::{Diagnostic, is_time_zone};
use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{
        ContainerSpec, DeploymentDefinition, DeploymentName, Digest, MountSource, NodeName,
        ServiceDefinition, ServiceName, path_below, volume_location,
    },
};
use jaco_state::{
    scheduler::filter::{PlacementRequirements, find_expulsion},
    state::State,
};

use super::AdmittedManifest;

/// The requested paths that exist on each node. Nodes that did not answer are left out.
pub type PathsOfNodes = BTreeMap<NodeName, BTreeSet<String>>;

/// Lists the host paths that a service mounts, each with `true` if the engine creates a missing one. Leaves out relative
/// paths, whose node is known.
fn mounted(
    (schedule, spec): &(ServiceDefinition, ContainerSpec),
) -> impl Iterator<Item = (&str, bool)> {
    let is_relative = |path: &str| {
        schedule.relative_paths().any(|(name, _)| path_below(path, volume_location(name)).is_some())
    };
    spec.mounts.iter().filter(|mount| mount.as_content().is_none()).filter_map(move |mount| {
        match &mount.source {
            MountSource::Bind { path, create, .. } if !is_time_zone(path) && !is_relative(path) => {
                Some((&**path, *create))
            }
            _ => None,
        }
    })
}

/// A path that no node has.
struct MissingPath {
    services: BTreeSet<ServiceName>,
    asked: BTreeSet<NodeName>,
    is_created: bool,
}

impl AdmittedManifest {
    /// Lists the paths of hosts that the services mount.
    #[must_use]
    pub fn host_paths(&self) -> BTreeSet<String> {
        self.document.services.values().flat_map(mounted).map(|(path, _)| path.to_owned()).collect()
    }

    /// Restricts the services to the nodes that have the paths they mount.
    ///
    /// # Errors
    /// `path_not_found` if no node has a path and the engine does not create it.
    pub fn follow_paths(&mut self, state: &State, found: &PathsOfNodes) -> Result<(), ApiError> {
        let (mut nodes_with_path, absent) = search(state, &self.document, found);
        let refused = absent.iter().find(|(_, absent)| !absent.is_created);
        if let Some((path, MissingPath { asked, .. })) = refused {
            let message = format!("no node has {path}; asked: {}", join(asked));
            return Err(ApiError::new(ErrorCode::PathNotFound, message)
                .with("hint", "create it on the nodes that should run the service"));
        }
        self.warnings.extend(absent.iter().map(|(path, MissingPath { services, asked, .. })| {
            let message = format!(
                "no node has {path}: an empty directory is created where {} starts",
                join(services)
            );
            let hint = format!("to prevent that, create it on one of these: {}", join(asked));
            Diagnostic::of_cluster(message, Some(hint))
        }));
        for (name, (schedule, _)) in &mut self.document.services {
            schedule.nodes_with_path = nodes_with_path.remove(name).unwrap_or_default();
            if let Some((planned, digest)) = self.command.services.get_mut(name) {
                keep_placement(state, &self.document.deployment, name, (schedule, digest), found);
                planned.clone_from(schedule);
            }
        }
        Ok(())
    }
}

fn join<T: ToString>(names: &BTreeSet<T>) -> String {
    names.iter().map(T::to_string).collect::<Vec<_>>().join(", ")
}

type NodesWithPath = BTreeMap<ServiceName, BTreeMap<String, BTreeSet<NodeName>>>;

/// Finds the nodes that have each path, among those on which its service may run.
fn search(
    state: &State,
    document: &DeploymentDefinition,
    found: &PathsOfNodes,
) -> (NodesWithPath, BTreeMap<String, MissingPath>) {
    let mut nodes_with_path = NodesWithPath::new();
    let mut absent = BTreeMap::new();
    for (name, service @ (own, _)) in &document.services {
        // A sidecar runs on the node of its main service.
        let placed = own.beside.as_ref().unwrap_or(name);
        let Some((schedule, _)) = document.services.get(placed) else { continue };
        let mut schedule = schedule.clone();
        schedule.nodes_with_path.clear();
        let default = &state.settings().default_placement;
        let placement = schedule.placement.as_ref().unwrap_or(default);
        let requirements = PlacementRequirements { schedule: &schedule, placement, pins: &[] };
        let nodes = state.servers().filter(|node| find_expulsion(&requirements, node).is_none());
        let asked: BTreeSet<&NodeName> =
            nodes.map(|node| &node.name).filter(|node| found.contains_key(*node)).collect();
        for (path, is_created) in mounted(service) {
            let has = |node: &&&NodeName| found.get(**node).is_some_and(|all| all.contains(path));
            let having: BTreeSet<NodeName> =
                asked.iter().filter(has).map(|n| (*n).clone()).collect();
            if having.is_empty() && !asked.is_empty() {
                let missing = absent.entry(path.to_owned()).or_insert_with(|| MissingPath {
                    services: BTreeSet::new(),
                    asked: asked.iter().map(|node| (*node).clone()).collect(),
                    is_created: true,
                });
                missing.services.insert(name.clone());
                missing.is_created &= is_created;
            } else if having.len() < asked.len() {
                nodes_with_path.entry(placed.clone()).or_default().insert(path.to_owned(), having);
            }
        }
    }
    (nodes_with_path, absent)
}

/// Keeps the previous path labels if nothing else has changed and the replicas are on nodes that have their paths.
/// The engine may have created a missing directory since, and that does not change the manifest.
fn keep_placement(
    state: &State,
    deployment: &DeploymentName,
    name: &ServiceName,
    (schedule, digest): (&mut ServiceDefinition, &Digest),
    found: &PathsOfNodes,
) {
    let Some(before) = state.active_service(deployment, name).filter(|s| s.container == *digest)
    else {
        return;
    };
    let without_paths = |schedule: &ServiceDefinition| {
        let mut schedule = schedule.clone();
        schedule.nodes_with_path.clear();
        schedule
    };
    let replicas = state.replicas_of_service(deployment, name);
    let mut nodes = replicas.filter_map(|replica| state.node(replica.node)).peekable();
    let is_there = |node: &str, path: &str| {
        found.iter().all(|(other, paths)| other.as_str() != node || paths.contains(path))
    };
    let stays = nodes.peek().is_some()
        && nodes.all(|node| {
            schedule.nodes_with_path.keys().all(|path| is_there(node.name.as_str(), path))
        });
    if stays && without_paths(&before.schedule) == without_paths(schedule) {
        schedule.clone_from(&before.schedule);
    }
}

#[cfg(test)]
mod tests {
    use jaco_manifest::Source;
    use jaco_raft::testing::world::World;

    use super::*;
    use crate::admission::tests::{apply_to, deployer};

    const NODES: [&str; 3] = ["a", "b", "c"];

    /// Builds the answers of nodes that have these paths.
    fn found(all: [&[&str]; 3]) -> PathsOfNodes {
        let paths = |paths: &[&str]| paths.iter().map(|path| (*path).to_owned()).collect();
        NODES.iter().zip(all).map(|(node, all)| (node.parse().unwrap(), paths(all))).collect()
    }

    fn compose(service: &str) -> Source {
        let text = format!("services: {{web: {{image: 'web:1', {service}}}}}\n");
        Source { name: "compose.yml".to_owned(), text }
    }

    fn placed(admitted: &AdmittedManifest) -> Vec<String> {
        let (schedule, _) = admitted.command.services.values().next().unwrap();
        let describe = |(path, nodes): (&String, &BTreeSet<NodeName>)| {
            let nodes = Vec::from_iter(nodes.iter().map(NodeName::as_str));
            format!("{path} on {}", nodes.join(" "))
        };
        schedule.nodes_with_path.iter().map(describe).collect()
    }

    #[test]
    fn only_a_path_that_some_nodes_lack_says_where_replicas_go() {
        let world = World::new(&NODES);
        let every = "/var/run/docker.sock";
        let some = "/srv/media";
        let none = "/srv/new";
        let text =
            format!("volumes: ['{every}:/s', '{some}:/m:ro', '{none}:/n', '/etc/localtime:/t']");
        let mut admitted = apply_to(&world, &deployer(), &compose(&text)).unwrap();
        assert_eq!(admitted.host_paths(), [every, some, none].map(str::to_owned).into());
        admitted.warnings.clear();
        let nodes = found([&[every, some], &[every], &[every, some]]);
        admitted.follow_paths(world.state(), &nodes).unwrap();
        assert_eq!(placed(&admitted), ["/srv/media on a c"]);
        let [warning] = &admitted.warnings[..] else { panic!("{:?}", admitted.warnings) };
        assert_eq!(
            warning.message,
            "no node has /srv/new: an empty directory is created where web starts"
        );
        assert!(warning.hint.as_ref().unwrap().ends_with("a, b, c"), "{warning:?}");
    }

    #[test]
    fn a_path_that_nobody_makes_must_be_there_before_anything_starts() {
        let world = World::new(&NODES);
        let text =
            "volumes: [{type: bind, source: /srv/x, target: /x, bind: {create_host_path: false}}]";
        let mut admitted = apply_to(&world, &deployer(), &compose(text)).unwrap();
        let refused = admitted.follow_paths(world.state(), &found([&[], &[], &[]])).unwrap_err();
        assert_eq!(refused.code, ErrorCode::PathNotFound);
        assert_eq!(refused.message, "no node has /srv/x; asked: a, b, c");
    }

    #[test]
    fn what_the_engine_has_made_since_is_no_change_of_the_manifest() {
        let mut world = World::new(&NODES);
        let apply = |world: &World, nodes: &PathsOfNodes| {
            let mut admitted =
                apply_to(world, &deployer(), &compose("volumes: ['/srv/x:/x']")).unwrap();
            admitted.follow_paths(world.state(), nodes).unwrap();
            admitted
        };
        world.command(apply(&world, &found([&[], &[], &[]])).into_command());
        // Nothing runs yet, so the label names the node that has the path now.
        assert_eq!(placed(&apply(&world, &found([&[], &["/srv/x"], &[]]))), ["/srv/x on b"]);
        world.settle(&[]);
        let state = world.state();
        let replica = state.replicas().next().unwrap();
        let node = state.node(replica.node).unwrap().name.clone();
        let made = NODES.map(|name| if node.as_str() == name { &["/srv/x"][..] } else { &[] });
        assert_eq!(placed(&apply(&world, &found(made))), [""; 0]);
        let elsewhere = NODES.map(|name| if node.as_str() == name { &[][..] } else { &["/srv/x"] });
        assert_eq!(placed(&apply(&world, &found(elsewhere))).len(), 1);
    }
}
