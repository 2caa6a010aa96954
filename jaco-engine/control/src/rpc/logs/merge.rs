//! Merges the output of all selected containers into one stream, for clients that follow it.
//!
//! Follows the state: reads new containers from their start, continues with those that run again, and retries those
//! that cannot be read. Output that cannot be read is reported once as a gap, and never ends the stream.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, stream::BoxStream, stream::SelectAll};
use jaco_model::{
    model::{LogPosition, NodeId, Replica, ReplicaId, Timestamp},
    pb,
};
use jaco_raft::{retry::Backoff, watch::StateWatch};
use jaco_state::state::State;
use tokio::time::Instant;

use super::{
    LogSelector, MAX_LINES, ReplicaLogQuery,
    order::sort_by_time,
    outputs::{Item, OutputFailure, Outputs},
    position::{Unread, first_read, repeat_read},
};
use crate::rpc::transport::stream::{Gone, StreamClient};

const FIRST_RETRY_DELAY: Duration = Duration::from_millis(500);
const MAX_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The output of one replica's container, and how far it was read.
struct OutputReading {
    container: String,
    node: NodeId,
    generation: u64,
    /// Number of restarts of the container that were seen.
    restarts: u32,
    phase: Phase,
    /// The query for the first read.
    query: ReplicaLogQuery,
    position: Option<LogPosition>,
    /// Distinguishes the present stream from earlier ones, whose last lines may still arrive.
    serial: u64,
    /// Identifies an outage of this container alone, until one of its lines arrives again.
    outage_id: Option<u64>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Phase {
    Open,
    /// Read to the end of a run.
    Ended,
    /// It cannot be read at the moment, because of this outage.
    Lost(OutageScope),
}

/// The scope of an outage.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum OutageScope {
    Node(NodeId),
    /// One container, identified by the `trouble` of its reading.
    Container(u64),
}

/// An outage that was reported.
struct Outage {
    pauses: Backoff,
    due: Instant,
}

/// Merges the output of all selected containers into one stream.
pub(super) struct LogMerger {
    watch: StateWatch,
    outputs: Outputs,
    selector: LogSelector,
    query: ReplicaLogQuery,
    /// The positions up to which the client has read in an earlier stream.
    after: BTreeMap<ReplicaId, LogPosition>,
    /// The time at which the stream began.
    began: Timestamp,
    readings: BTreeMap<ReplicaId, OutputReading>,
    outages: BTreeMap<OutageScope, Outage>,
    lines: SelectAll<BoxStream<'static, (ReplicaId, u64, Item)>>,
    serial: u64,
}

/// The next read of a container's output.
struct NextRead {
    query: ReplicaLogQuery,
    position: Option<LogPosition>,
}

impl LogMerger {
    pub(super) fn new(
        watch: StateWatch,
        outputs: Outputs,
        selector: LogSelector,
        query: ReplicaLogQuery,
        after: BTreeMap<ReplicaId, LogPosition>,
        began: Timestamp,
    ) -> Self {
        Self {
            watch,
            outputs,
            selector,
            query,
            after,
            began,
            readings: BTreeMap::new(),
            outages: BTreeMap::new(),
            lines: SelectAll::new(),
            serial: 0,
        }
    }

    pub(super) async fn run(mut self, reader: StreamClient<pb::LogBatch>) -> Result<(), Gone> {
        let mut first = true;
        loop {
            let state = self.watch.newest();
            self.open_due(&state, std::mem::take(&mut first));
            let next_try = self.next_try();
            tokio::select! {
                item = self.lines.next(), if !self.lines.is_empty() => {
                    let batch = item.map(|item| self.collect(item, &state)).unwrap_or_default();
                    if !batch.lines.is_empty() || !batch.gaps.is_empty() {
                        reader.send(batch).await?;
                    }
                }
                changed = self.watch.changed() => {
                    changed.map_err(|_| Gone)?;
                }
                () = tokio::time::sleep_until(next_try.unwrap_or_else(Instant::now)),
                    if next_try.is_some() => {}
                () = reader.gone() => return Err(Gone),
            }
        }
    }

    /// Opens the output of containers that are not being read: new ones, those that run again, and those whose retry is
    /// due.
    fn open_due(&mut self, state: &State, first: bool) {
        let now = Instant::now();
        self.readings.retain(|id, _| state.replica(id).is_some());
        let due = |(_, outage): &(&OutageScope, &Outage)| outage.due <= now;
        let tried: BTreeSet<OutageScope> =
            self.outages.iter().filter(due).map(|(scope, _)| *scope).collect();
        for replica in self.selector.replicas(state) {
            let Some(container) = replica.observed.container.clone() else { continue };
            if let Some(due) = self.due(&replica, &container, first, &tried) {
                self.open(state, &replica, container, due);
            }
        }
        let readings = &self.readings;
        self.outages.retain(|scope, _| match *scope {
            OutageScope::Node(node) => readings.values().any(|r| r.node == node),
            OutageScope::Container(id) => readings.values().any(|r| r.outage_id == Some(id)),
        });
        for scope in tried {
            if let Some(outage) = self.outages.get_mut(&scope) {
                outage.due = now + outage.pauses.pause();
            }
        }
    }

    /// Returns the next read of a replica's container. Returns `None` while it is being read, or after the end of its
    /// last run was read.
    fn due(
        &self,
        replica: &Replica,
        container: &str,
        first: bool,
        tried: &BTreeSet<OutageScope>,
    ) -> Option<NextRead> {
        // A container that appears while the client follows is read from its start.
        let whole =
            NextRead { query: ReplicaLogQuery { tail: None, ..self.query }, position: None };
        let Some(reading) = self.readings.get(&replica.id) else {
            let generation = replica.observed.generation;
            return match self.after.get(&replica.id) {
                None if !first => Some(whole),
                after => first_read(self.query, after, generation)
                    .map(|(query, position)| NextRead { query, position }),
            };
        };
        if reading.container != container {
            return Some(whole);
        }
        match reading.phase {
            Phase::Ended if reading.restarts != replica.observed.restarts => {
                let NextRead { query, position } = self.continue_reading(reading);
                Some(NextRead { query: ReplicaLogQuery { tail: None, ..query }, position })
            }
            Phase::Lost(scope) if tried.contains(&scope) => Some(self.continue_reading(reading)),
            Phase::Open | Phase::Ended | Phase::Lost(_) => None,
        }
    }

    /// Returns the read that continues another one behind its last line.
    fn continue_reading(&self, reading: &OutputReading) -> NextRead {
        let OutputReading { query, position, .. } = *reading;
        let query = match position {
            Some(position) => ReplicaLogQuery { since: Some(position.at), tail: None, ..query },
            None => repeat_read(query, self.began),
        };
        NextRead { query, position }
    }

    fn open(&mut self, state: &State, replica: &Replica, container: String, due: NextRead) {
        let NextRead { query, position } = due;
        let node = state.node(replica.node).map(|n| &**n);
        let output = self.outputs.open(replica, node, &container, query);
        let id = replica.id.clone();
        let mut unread = Unread::from(position);
        self.serial += 1;
        let serial = self.serial;
        let tagged = output.filter_map(move |item| {
            let wanted = match &item {
                Item::Line(line) => unread.wants(line.at),
                _ => true,
            };
            std::future::ready(wanted.then(|| (id.clone(), serial, item)))
        });
        self.lines.push(tagged.boxed());
        let before = self.readings.get(&replica.id).filter(|r| r.container == container);
        let reading = OutputReading {
            node: replica.node,
            generation: replica.observed.generation,
            restarts: replica.observed.restarts,
            phase: Phase::Open,
            query: before.map_or(query, |r| r.query),
            outage_id: before.and_then(|r| r.outage_id),
            position,
            serial,
            container,
        };
        self.readings.insert(replica.id.clone(), reading);
    }

    /// Returns the time of the next retry.
    fn next_try(&self) -> Option<Instant> {
        let lost = self.readings.values().filter_map(|reading| reading.phase.lost());
        lost.filter_map(|scope| self.outages.get(&scope)).map(|outage| outage.due).min()
    }

    /// Collects this item and all others that are ready into one message.
    fn collect(&mut self, first: (ReplicaId, u64, Item), state: &State) -> pb::LogBatch {
        let mut batch = pb::LogBatch::default();
        let mut next = Some(first);
        while let Some((replica, serial, item)) = next {
            self.handle_item(&replica, serial, item, state, &mut batch);
            if batch.lines.len() >= MAX_LINES {
                break;
            }
            next = self.lines.next().now_or_never().flatten();
        }
        sort_by_time(&mut batch.lines);
        batch
    }

    fn handle_item(
        &mut self,
        replica: &ReplicaId,
        serial: u64,
        item: Item,
        state: &State,
        batch: &mut pb::LogBatch,
    ) {
        let Some(reading) = self.readings.get_mut(replica) else { return };
        let present = reading.serial == serial;
        match item {
            Item::Opened => {
                self.outages.remove(&OutageScope::Node(reading.node));
            }
            Item::Line(line) => {
                if present {
                    let at = line.at;
                    if let Some(outage_id) = reading.outage_id.take() {
                        self.outages.remove(&OutageScope::Container(outage_id));
                    }
                    reading.position =
                        Some(LogPosition::after(reading.position, reading.generation, at));
                }
                batch.lines.push(pb::LogLine {
                    replica: replica.to_string(),
                    node: state.node_name_of(replica, reading.node).to_string(),
                    at: line.at.0,
                    stderr: line.stderr,
                    text: line.text,
                    generation: reading.generation,
                });
            }
            Item::Failed(failure) if present => {
                let gap = self.record_outage(replica, failure, state);
                batch.gaps.extend(gap);
            }
            Item::End if present && reading.phase == Phase::Open => reading.phase = Phase::Ended,
            Item::Origin(..) | Item::Failed(_) | Item::End => {}
        }
    }

    /// Records that a container cannot be read. Returns the gap to report if the outage is new.
    fn record_outage(
        &mut self,
        replica: &ReplicaId,
        failure: OutputFailure,
        state: &State,
    ) -> Option<pb::LogGap> {
        let reading = self.readings.get_mut(replica)?;
        let scope = if failure.whole_node {
            OutageScope::Node(reading.node)
        } else {
            OutageScope::Container(*reading.outage_id.get_or_insert(reading.serial))
        };
        reading.phase = Phase::Lost(scope);
        let node = state.node_name_of(replica, reading.node).to_string();
        let known = self.outages.contains_key(&scope);
        self.outages.entry(scope).or_insert_with(|| {
            let mut pauses = Backoff::new(FIRST_RETRY_DELAY, MAX_RETRY_DELAY);
            let due = Instant::now() + pauses.pause();
            Outage { pauses, due }
        });
        let replica = if failure.whole_node { String::new() } else { replica.to_string() };
        (!known).then_some(pb::LogGap { replica, node, message: failure.message })
    }
}

impl Phase {
    fn lost(self) -> Option<OutageScope> {
        match self {
            Self::Lost(scope) => Some(scope),
            Self::Open | Self::Ended => None,
        }
    }
}
