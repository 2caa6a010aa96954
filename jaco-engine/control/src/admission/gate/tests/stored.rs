//! Tests the commands that put a stored revision into effect.

use jaco_raft::testing::world::name;
use jaco_state::command::{Command, Outcome, RestartDeployment, ScaleDeployment, SetStopped};

use super::*;

/// A cluster in which an administrator has given the team's `b-app` a privileged service.
struct PrivilegedStack {
    world: World,
    keyring: Keyring,
}

impl PrivilegedStack {
    fn deploy() -> Self {
        let mut stack = Self { world: world(&["a"]), keyring: Keyring::ephemeral() };
        let jaco = source("deployment: b-app");
        let compose = source(
            "services: {web: {image: nginx}, agent: {image: agent, privileged: true, scale: 2}}",
        );
        let admitted =
            admit_manifest(stack.world.state(), &deployer(), &stack.keyring, &jaco, &compose);
        stack.world.command(admitted.unwrap().into_command());
        stack
    }

    fn try_as_team(&self, command: &Command) -> Option<ErrorCode> {
        let result = permit_command(self.world.state(), &limited(), &self.keyring, command);
        result.err().map(|error| error.code)
    }
}

fn hold(stopped: bool) -> Command {
    Command::HoldDeployment(SetStopped { deployment: name("b-app"), stopped })
}

#[test]
fn only_more_replicas_of_a_privileged_service_need_the_privilege() {
    let stack = PrivilegedStack::deploy();
    let scale = |service, count| {
        let replicas = [(name(service), count)].into();
        let scale = ScaleDeployment { deployment: name("b-app"), replicas };
        stack.try_as_team(&Command::ScaleDeployment(scale))
    };

    assert_eq!(scale("agent", 3), Some(ErrorCode::PrivilegeDenied));
    assert_eq!([scale("agent", 2), scale("agent", 1), scale("web", 3)], [None; 3]);
}

#[test]
fn a_team_restarts_and_stops_a_privileged_service_but_does_not_start_it() {
    let mut stack = PrivilegedStack::deploy();
    let restart = RestartDeployment { deployment: name("b-app"), services: BTreeSet::new() };
    assert_eq!(stack.try_as_team(&Command::RestartDeployment(restart)), None);
    assert_eq!(stack.try_as_team(&hold(false)), None, "it runs already");

    assert!(!matches!(stack.world.command(hold(true)), Outcome::Rejected(_)));
    assert_eq!(stack.try_as_team(&hold(true)), None, "it is stopped already");
    assert_eq!(stack.try_as_team(&hold(false)), Some(ErrorCode::PrivilegeDenied));
}

#[test]
fn a_privileged_service_is_applied_again_only_with_the_privilege() {
    let PrivilegedStack { world, keyring } = PrivilegedStack::deploy();
    let reapply = |who| permit_reapply(world.state(), &who, &keyring, &name("b-app"));

    reapply(deployer()).unwrap();
    assert_eq!(reapply(limited()).unwrap_err().code, ErrorCode::PrivilegeDenied);
}
