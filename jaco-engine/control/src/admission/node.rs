//! Authorizes and validates changes of nodes.

use std::collections::BTreeMap;

use jaco_model::{
    error::{ApiError, ErrorCode},
    model::{Availability, Node, Principal, Role, VolumeCopy, VolumeRef},
};
use jaco_state::{
    command::{Command, LabelNode, SetAvailability},
    scheduler,
    state::State,
};

use super::{VisibleDeployments, permit_role, permit_unlimited};

/// Maximum number of labels of a node.
const MAX_LABELS: usize = 64;
/// Maximum length of a label's key and of its value.
const MAX_LABEL_BYTES: usize = 128;

/// The way past replicas that cannot move.
const FORCE_HINT: &str = "--force abandons them; their volumes stay on the node, \
    and once it is removed, their services start empty, or wait for a backup or a copy";

/// Lists why replicas of a node cannot move, one line for each replica.
#[must_use]
pub fn obstacles(state: &State, node: &Node) -> Vec<String> {
    visible_obstacles(state, node, &VisibleDeployments::default())
}

/// Does the same as [`obstacles`] for the replicas of these deployments.
#[must_use]
pub fn visible_obstacles(state: &State, node: &Node, visible: &VisibleDeployments) -> Vec<String> {
    let found = scheduler::drain::obstacles(state, node.id).into_iter();
    let found = found.filter(|(replica, _)| visible.includes(&replica.deployment));
    found.map(|(replica, why)| format!("{replica}: {why}")).collect()
}

/// Checks that the caller may run the doctor on nodes, and let it repair them.
///
/// # Errors
/// `permission_denied`: a repair requires the role admin, a diagnosis the role viewer.
pub fn diagnose(who: &Principal, repair: bool) -> Result<(), ApiError> {
    if !repair {
        return permit_role(who, Role::Viewer);
    }
    permit_role(who, Role::Admin).map_err(|refusal| {
        refusal.with("hint", "`jaco doctor --no-repair` runs the checks without changing anything")
    })
}

/// Changes the availability of a node. `Active` cancels a drain or a removal; replicas that have moved do not move
/// back.
///
/// # Errors
/// `permission_denied`; `conflict` if the node is being removed and the change does not cancel that;
/// `drain_blocked` with a detail for each replica that cannot move, unless forced. `apply` refuses to remove the
/// last member.
pub fn make_available(
    state: &State,
    who: &Principal,
    node: &Node,
    availability: Availability,
    forced: bool,
) -> Result<Command, ApiError> {
    permit_role(who, Role::Admin)?;
    // Both may give up the data of any deployment.
    if forced || availability == Availability::Leaving {
        permit_unlimited(who)?;
    }
    let ends = matches!(availability, Availability::Active | Availability::Leaving);
    if node.availability == Availability::Leaving && !ends {
        let message = format!("{} is being removed", node.name);
        let hint = "`jaco node uncordon` cancels the removal";
        return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
    }
    let is_unchanged = availability == Availability::Active && !node.is_being_emptied();
    if is_unchanged && state.is_witness(node.id) {
        let message = format!("{} is a witness, which runs nothing", node.name);
        let hint = "to make it a server, remove it and add it again without `--witness`";
        return Err(ApiError::new(ErrorCode::Conflict, message).with("hint", hint));
    }
    if availability == Availability::Leaving {
        refuse_last_server(state, node)?;
    }
    let empties = matches!(availability, Availability::Draining | Availability::Leaving);
    if empties && !forced {
        refuse_obstacles(state, node)?;
    }
    if availability == Availability::Leaving && !forced {
        refuse_data_loss(state, node)?;
    }
    let forced = forced && empties;
    Ok(Command::SetAvailability(SetAvailability { node: node.id, availability, forced }))
}

/// Refuses to leave only witnesses, unless the last server is lost anyway.
fn refuse_last_server(state: &State, node: &Node) -> Result<(), ApiError> {
    let is_last = state.servers().map(|server| server.id).eq([node.id]);
    if !is_last || state.nodes().count() == 1 || state.is_down(&node.name) {
        return Ok(());
    }
    let message = format!("{} is the last server, and a witness runs nothing", node.name);
    Err(ApiError::new(ErrorCode::Conflict, message).with("hint", "add another server first"))
}

fn refuse_obstacles(state: &State, node: &Node) -> Result<(), ApiError> {
    let obstacles = scheduler::drain::obstacles(state, node.id);
    let message = match obstacles.as_slice() {
        [] => return Ok(()),
        [(replica, why)] => format!("{} cannot be drained: {replica}: {why}", node.name),
        many => format!("{} replicas of {} cannot move", many.len(), node.name),
    };
    let has_data = state
        .local_volumes_on(node.id)
        .any(|record| state.dependants_of_volume(record).next().is_some());
    let hint = if has_data { suggest_move(node) } else { FORCE_HINT.to_owned() };
    let error = ApiError::new(ErrorCode::DrainBlocked, message).with("hint", hint);
    Err(obstacles.iter().fold(error, |e, (replica, why)| e.with(&replica.to_string(), why)))
}

/// Refuses to remove a node with data that a service needs, even if the service has no replica there at the moment, or with
/// the last copy of lost data.
fn refuse_data_loss(state: &State, node: &Node) -> Result<(), ApiError> {
    let there =
        state.volume_records().filter(|record| record.volume.node == node.id && record.confirmed);
    let needed = there.filter(|record| {
        state.dependants_of_volume(record).next().is_some()
            && !state.is_disposable(&state.volume_ref(record))
    });
    let ids: Vec<_> = needed.map(|record| state.volume_id(record)).collect();
    if !ids.is_empty() {
        let message = format!("{} has data that services need: {}", node.name, ids.join(", "));
        let hint = suggest_move(node);
        return Err(ApiError::new(ErrorCode::DrainBlocked, message).with("hint", hint));
    }
    let last = state.copies().find(|copy| copy.node == node.name && state.is_last_copy(copy));
    last.map_or(Ok(()), |VolumeCopy { id, volumes, .. }| {
        let message =
            format!("{} may have the last copy of {}", node.name, VolumeRef::join(volumes));
        let hint = format!(
            "`jaco volume export VOLUME --copy {id}` saves it, \
             and `jaco volume remove {id}` deletes it"
        );
        Err(ApiError::new(ErrorCode::DrainBlocked, message).with("hint", hint))
    })
}

/// Returns the hint for a node with data. Only a node that responds can send it.
fn suggest_move(node: &Node) -> String {
    if node.condition.holds_replicas() {
        format!("`jaco node drain {} --move-data` moves the volumes with their services", node.name)
    } else {
        FORCE_HINT.to_owned()
    }
}

/// Sets and removes labels of a node.
///
/// # Errors
/// `permission_denied`, or `validation_failed` for a key or value that no constraint can name.
pub fn label(
    who: &Principal,
    node: &Node,
    set: BTreeMap<String, String>,
    remove: Vec<String>,
) -> Result<Command, ApiError> {
    permit_role(who, Role::Admin)?;
    let invalid = |what: String| Err(ApiError::new(ErrorCode::ValidationFailed, what));
    for key in set.keys().chain(&remove) {
        let fits = |b: u8| b.is_ascii_alphanumeric() || matches!(b, b'.' | b'-' | b'_' | b'/');
        if key.is_empty() || key.len() > MAX_LABEL_BYTES || !key.bytes().all(fits) {
            return invalid(format!(
                "invalid label key {key:?}: use letters, digits, '.', '-', '_' and '/'"
            ));
        }
        if set.contains_key(key) && remove.contains(key) {
            return invalid(format!("label {key} cannot be set and removed at once"));
        }
    }
    for (key, value) in &set {
        let odd = |c: char| c.is_control() || c.is_whitespace();
        if value.len() > MAX_LABEL_BYTES || value.contains(odd) {
            return invalid(format!(
                "the value of label {key} is over {MAX_LABEL_BYTES} bytes or contains spaces"
            ));
        }
    }
    let kept = node.labels.keys().filter(|k| !set.contains_key(*k) && !remove.contains(*k));
    if kept.count() + set.len() > MAX_LABELS {
        return invalid(format!("a node has at most {MAX_LABELS} labels"));
    }
    let remove = remove.into_iter().collect();
    Ok(Command::LabelNode(LabelNode { node: node.id, set, remove }))
}

#[cfg(test)]
mod tests {
    use jaco_model::model::ServiceDefinition;
    use jaco_raft::testing::world::{World, name, service, stateful};

    use super::*;

    fn admin() -> Principal {
        Principal {
            identity: "boss".parse().unwrap(),
            role: Role::Admin,
            deployments: Vec::new(),
            allow_privileged: false,
            uid: None,
        }
    }

    fn code(result: Result<Command, ApiError>) -> Option<ErrorCode> {
        result.err().map(|e| e.code)
    }

    fn request(
        world: &World,
        node: &str,
        wanted: Availability,
        forced: bool,
    ) -> Result<Command, ApiError> {
        let row = world.state().node_named(&name(node)).unwrap();
        make_available(world.state(), &admin(), row, wanted, forced)
    }

    /// Builds a cluster in which node `a` runs replicas and node `b` is cordoned.
    fn busy() -> World {
        let mut world = World::new(&["a", "b"]);
        world.set_node("b", |n| n.availability = Availability::Cordoned);
        let web = ServiceDefinition { max_replicas_per_node: 2, ..service(2) };
        world.deploy("shop", &[("web", web, "web:1"), ("db", stateful(1, "shop_data"), "db:1")]);
        world.settle(&[]);
        world
    }

    #[test]
    fn nodes_are_changed_by_administrators_only() {
        let world = busy();
        let deployer = Principal { role: Role::Deployer, ..admin() };
        let row = world.state().node_named(&name("a")).unwrap();
        for result in [
            make_available(world.state(), &deployer, row, Availability::Active, false),
            make_available(world.state(), &deployer, row, Availability::Leaving, true),
            label(&deployer, row, BTreeMap::new(), Vec::new()),
        ] {
            assert_eq!(code(result), Some(ErrorCode::PermissionDenied));
        }
    }

    #[test]
    fn everyone_may_check_nodes_and_administrators_may_repair_them() {
        for role in [Role::Viewer, Role::Deployer, Role::Admin] {
            let who = Principal { role, ..admin() };
            diagnose(&who, false).unwrap();
            let repair = diagnose(&who, true);
            assert_eq!(repair.is_ok(), role == Role::Admin, "{role:?}");
            if let Err(refusal) = repair {
                assert_eq!(refusal.code, ErrorCode::PermissionDenied);
                assert!(refusal.details["hint"].contains("--no-repair"), "{refusal:?}");
            }
        }
    }

    #[test]
    fn a_drain_that_cannot_be_done_lists_what_is_in_the_way() {
        use Availability::{Draining, Leaving};
        let mut world = busy();
        let error = request(&world, "a", Draining, false).unwrap_err();
        assert_eq!(error.code, ErrorCode::DrainBlocked);
        insta::assert_debug_snapshot!(error.details);
        assert_eq!(code(request(&world, "a", Leaving, false)), Some(error.code));
        assert_eq!(code(request(&world, "a", Draining, true)), None);
        world.set_node("b", |_| {});
        let error = request(&world, "a", Draining, false).unwrap_err();
        assert_eq!(
            error.message,
            "a cannot be drained: shop.db.1: its data is on a: volume shop/shop_data"
        );
        assert_eq!(code(request(&world, "b", Draining, false)), None);
    }

    #[test]
    fn what_is_being_removed_is_only_freed_again() {
        use Availability::{Active, Cordoned, Draining, Leaving};
        let mut world = busy();
        world.node_availability("a", Leaving, false);
        assert_eq!(code(request(&world, "a", Cordoned, false)), Some(ErrorCode::Conflict));
        assert_eq!(code(request(&world, "a", Draining, true)), Some(ErrorCode::Conflict));
        assert_eq!(code(request(&world, "a", Leaving, true)), None, "now by force");
        let Command::SetAvailability(free) = request(&world, "a", Active, true).unwrap() else {
            panic!("another command");
        };
        assert_eq!((free.availability, free.forced), (Active, false));
    }

    #[test]
    fn labels_are_words_that_a_constraint_can_name() {
        let world = busy();
        let set = |key: &str, value: &str| {
            let set = BTreeMap::from([(key.to_owned(), value.to_owned())]);
            let row = world.state().node_named(&name("a")).unwrap();
            code(label(&admin(), row, set, vec!["old".to_owned()]))
        };
        assert_eq!(set("site.zone", "eu-1"), None);
        for (key, value) in [("", "x"), ("a b", "x"), ("a", "x y"), ("a=b", "x"), ("old", "x")] {
            assert_eq!(set(key, value), Some(ErrorCode::ValidationFailed), "{key:?} {value:?}");
        }
    }
}
