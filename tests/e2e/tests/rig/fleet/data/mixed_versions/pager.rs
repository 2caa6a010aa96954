//! Provides the notification target, and a problem that begins and ends during the upgrade.

use std::time::Duration;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Cli, Timeout, WebhookReceiver, until};
use serde_json::Value;

use super::super::{
    project::{Project, WAIT, render_service},
    testbed::Testbed,
};

/// The port of the switch at which notifications arrive.
const WEBHOOK_PORT: u16 = 8092;
/// A problem is announced when it has lasted for a minute, or has been gone for a minute.
const MESSAGE_TIMEOUT: Timeout = Timeout(Duration::from_secs(180));

/// A webhook that the cluster notifies.
pub(super) struct Pager {
    receiver: WebhookReceiver,
    /// A deployment that no node can run.
    blocked: Project,
}

impl Pager {
    pub(super) fn add(testbed: &Testbed<'_>, cli: &Cli) -> Outcome<Self> {
        let switch = testbed.fleet.cluster().rig().gateway();
        let receiver = WebhookReceiver::start((switch, WEBHOOK_PORT).into())?;
        cli.run(&["notify", "add", "pager", "--webhook", &receiver.url()])?;

        let constraint = "    deploy: {placement: {constraints: [node.labels.gpu == large]}}\n";
        let compose = render_service("trainer", &[]) + constraint;
        Ok(Self { receiver, blocked: testbed.write_project("blocked", &compose)? })
    }

    /// Asserts that each node can decrypt the target's URL and send to it.
    pub(super) fn test_every_node(&self, fleet: &Fleet) -> Outcome {
        let count_tests = || {
            let messages = self.receiver.messages();
            messages.iter().filter(|message| message["data"]["title"] == "Test message").count()
        };
        for node in fleet.cluster().nodes() {
            let before = count_tests();
            node.cli().run(&["notify", "test", "pager"])?;
            assert_eq!(count_tests(), before + 1, "the message of {}", node.name());
        }
        Ok(())
    }

    pub(super) fn cause_problem(&self, cli: &Cli) -> Outcome {
        self.blocked.apply_with(cli, &[])?;
        Ok(())
    }

    pub(super) fn resolve_problem(&self, cli: &Cli) -> Outcome {
        cli.run(&["delete", &self.blocked.name, WAIT])?;
        Ok(())
    }

    pub(super) fn wait_for_problem(&self) -> Outcome {
        self.wait_for_message("problem.opened")
    }

    pub(super) fn wait_for_resolution(&self) -> Outcome {
        self.wait_for_message("problem.resolved")
    }

    fn wait_for_message(&self, message_type: &str) -> Outcome {
        let is_expected = |message: &Value| {
            message["type"] == message_type
                && message["data"]["kind"] == "service_blocked"
                && message["data"]["deployments"][0] == self.blocked.name
        };
        Ok(until(MESSAGE_TIMEOUT, message_type, || {
            let messages = self.receiver.messages();
            if messages.iter().any(is_expected) {
                Ok(())
            } else {
                Err(Value::from(messages).to_string())
            }
        })?)
    }
}
