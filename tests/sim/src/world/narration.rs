//! Writes what happens in the world to the trace.

use jaco_engine::testing::{engine::Act, replay::ReplayedEntry};
use jaco_model::model::COPIES_VOLUME_PREFIX;

use super::{World, observer::ObservedAct};

impl World {
    /// Records an event.
    pub fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.note(self.site.elapsed(), what);
    }

    /// Notes the refusal of a request, or returns its result.
    pub(crate) fn accept<T>(&mut self, result: Result<T, jaco_client::Error>) -> Option<T> {
        result.inspect_err(|error| self.note(format_args!("  refused: {error}"))).ok()
    }

    /// Returns the actions of nodes on their engines since the last call.
    pub fn observed_acts(&mut self) -> Vec<ObservedAct> {
        let observed_acts = self.observer.take();
        // Nodes make sure of the volume for their copies before each use.
        let is_routine = |seen: &ObservedAct| matches!(&seen.act, Act::CreateVolume(name) if name.starts_with(COPIES_VOLUME_PREFIX));
        for seen in observed_acts.iter().filter(|seen| seen.done && !is_routine(seen)) {
            self.trace.note(seen.at, format_args!("{} {:?}", seen.host, shown(seen)));
        }
        observed_acts
    }

    /// Records the progress of the log and the nodes if there are new entries.
    pub fn show_progress(&mut self, steps: &[ReplayedEntry]) {
        if steps.is_empty() {
            return;
        }
        let mut line = format!("log at {}", self.replay.next());
        for host in self.site.cluster.hosts() {
            let name = host.name();
            let status = host.status();
            line += &status.map_or_else(
                || format!(" {name}:-"),
                |s| {
                    format!(
                        " {name}:{}@{}{}",
                        s.applied,
                        s.term,
                        if s.is_leader { "*" } else { "" }
                    )
                },
            );
        }
        self.note(format_args!("{line}"));
    }
}

/// Describes an action without the parts that do not depend on the seed.
fn shown(seen: &ObservedAct) -> String {
    match &seen.act {
        Act::Create(name, _) => format!("create {name}"),
        act => {
            let mounts = seen.data.iter().flat_map(|start| &start.container.mounts);
            mounts
                .fold(format!("{act:?}"), |line, (name, token)| format!("{line}, {name}: {token}"))
        }
    }
}
