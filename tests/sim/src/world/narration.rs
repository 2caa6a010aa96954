//! Writes what happens in the world to the trace.

use jaco_engine::testing::{engine::Act, replay::ReplayedEntry};

use super::{World, observer::ObservedAct};

impl World {
    /// Records an event.
    pub fn note(&mut self, what: std::fmt::Arguments<'_>) {
        self.trace.note(self.began.elapsed(), what);
    }

    /// Returns the actions of nodes on their engines since the last call.
    pub fn observed_acts(&mut self) -> Vec<ObservedAct> {
        let observed_acts = self.observer.take();
        for seen in observed_acts.iter().filter(|s| s.done) {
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
        for host in self.cluster.hosts() {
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
