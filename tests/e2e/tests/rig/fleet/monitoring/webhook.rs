//! Receives the messages of a cluster.

use std::{fs, time::Duration};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Process, Timeout, until};
use serde_json::Value;

use super::start_script;
use crate::restores::text;

const SERVER: &str = "
import http.server as h
class Receiver(h.BaseHTTPRequestHandler):
    def do_POST(self):
        print(self.rfile.read(int(self.headers['content-length'])).decode(), flush=True)
        self.send_response(204)
        self.end_headers()
h.ThreadingHTTPServer(('', 8099), Receiver).serve_forever()
";

/// A crash loop is resolved five minutes after its last crash.
const MESSAGE_TIMEOUT: Timeout = Timeout(Duration::from_secs(480));

/// A webhook in the first host's network.
pub(super) struct Webhook(Process);

impl Webhook {
    pub(super) fn add(fleet: &Fleet) -> Outcome<Self> {
        Self::add_with(fleet, &[])
    }

    /// Adds the target with further options of `jaco notify add`.
    pub(super) fn add_with(fleet: &Fleet, options: &[&str]) -> Outcome<Self> {
        fs::write(fleet.scratch()?.join("receiver.py"), SERVER)?;
        let webhook = Self(start_script(fleet, "webhook", "exec python3 receiver.py")?);
        let url = format!("http://{}:8099", fleet.cluster().rig().host(0).address());
        fleet.cli(0).run(&[&["notify", "add", "ops", "--webhook", &url], options].concat())?;
        until(Timeout::NORMAL, "the webhook", || {
            fleet.cli(0).run(&["notify", "test", "ops"]).map_err(|error| error.to_string())
        })?;
        Ok(webhook)
    }

    /// Lists the messages about problems, each as its type and the id of its problem.
    pub(super) fn list_messages(&self) -> Vec<String> {
        let log = fs::read_to_string(self.0.log()).unwrap_or_default();
        let messages = log.lines().filter_map(|line| line.parse::<Value>().ok());
        let messages = messages.filter(|message| message["data"]["id"] != "test");
        messages
            .map(|message| format!("{} {}", text(&message, "type"), text(&message["data"], "id")))
            .collect()
    }

    /// Waits for the message about a problem, and returns its link.
    pub(super) fn wait_for_link(&self, id: &str) -> Outcome<String> {
        self.wait_for("opened", id)?;
        let log = fs::read_to_string(self.0.log())?;
        let mut messages = log.lines().filter_map(|line| line.parse::<Value>().ok());
        Ok(text(
            &messages.find(|message| message["data"]["id"] == id).unwrap_or_default(),
            "incident_url",
        ))
    }

    pub(super) fn wait_for(&self, kind: &str, id: &str) -> Outcome {
        let expected = format!("problem.{kind} {id}");
        Ok(until(MESSAGE_TIMEOUT, &expected, || {
            let messages = self.list_messages();
            if messages.contains(&expected) { Ok(()) } else { Err(format!("{messages:?}")) }
        })?)
    }
}
