//! Sends the present output of all selected containers by time, for clients that do not follow it.
//!
//! Reads one line ahead of each container, so the memory does not depend on the size of the logs. Output that cannot be
//! read is reported once as a gap.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use futures::{FutureExt as _, StreamExt as _, future::join_all, stream::BoxStream};
use jaco_model::{
    model::{LogPosition, Replica, ReplicaId},
    pb,
};
use jaco_state::state::State;

use super::{
    LogSelector, MAX_LINES, ReplicaLogLine, ReplicaLogQuery,
    outputs::{Item, OutputFailure, Outputs},
    position::{Unread, first_read},
};
use crate::rpc::transport::stream::{Gone, StreamClient};

/// Maximum time to wait for the next line of a container. If it takes longer, its lines follow after all others.
const LINE_TIMEOUT: Duration = Duration::from_secs(2);

/// The present output of the selected containers.
#[derive(Default)]
pub(super) struct OrderedLogs {
    sources: Vec<ContainerOutput>,
    batch: pb::LogBatch,
    /// Nodes that were reported as unreachable.
    missing: BTreeSet<String>,
}

/// The output of one container.
struct ContainerOutput {
    replica: String,
    node: String,
    generation: u64,
    output: BoxStream<'static, Item>,
    unread: Unread,
    /// The highest time so far. The lines of a container keep their order, even if its clock was changed.
    latest: u64,
}

/// The next lines of several containers.
#[derive(Default)]
struct LineQueue {
    /// The next line of each container, by its time and the index of the container.
    heads: BTreeMap<(u64, usize), ReplicaLogLine>,
    /// The containers that exceeded the time limit.
    late: BTreeSet<usize>,
}

/// The next output of a container.
enum Next {
    Line(ReplicaLogLine),
    Failed(OutputFailure),
    End,
    /// Nothing within the time limit.
    Late,
}

impl ContainerOutput {
    /// Returns the next line. Can be cancelled without losing one.
    async fn next(&mut self) -> Next {
        loop {
            match self.output.next().await {
                Some(Item::Line(line)) if self.unread.wants(line.at) => return Next::Line(line),
                Some(Item::Origin(replica, generation)) => {
                    (self.replica, self.generation) = (replica, generation)
                }
                Some(Item::Failed(failure)) => return Next::Failed(failure),
                Some(Item::Line(_) | Item::Opened) => {}
                Some(Item::End) | None => return Next::End,
            }
        }
    }

    async fn next_within(&mut self, limit: Option<Duration>) -> Next {
        match limit {
            Some(limit) => tokio::time::timeout(limit, self.next()).await.unwrap_or(Next::Late),
            None => self.next().await,
        }
    }

    fn message(&self, line: ReplicaLogLine) -> pb::LogLine {
        pb::LogLine {
            replica: self.replica.clone(),
            node: self.node.clone(),
            at: line.at.0,
            stderr: line.stderr,
            text: line.text,
            generation: self.generation,
        }
    }
}

impl OrderedLogs {
    /// Adds the archives of nodes.
    pub(super) fn with_archives(
        mut self,
        archives: Vec<(String, BoxStream<'static, Item>)>,
    ) -> Self {
        self.sources.extend(archives.into_iter().map(|(node, output)| ContainerOutput {
            replica: String::new(),
            node,
            generation: 0,
            output,
            unread: Unread::from(None),
            latest: 0,
        }));
        self
    }

    /// Opens the output of all selected containers. `after` contains the positions up to which the client has read in
    /// an earlier stream.
    pub(super) fn open(
        state: &State,
        outputs: &Outputs,
        selector: &LogSelector,
        query: ReplicaLogQuery,
        after: &BTreeMap<ReplicaId, LogPosition>,
    ) -> Self {
        let open = |replica: &Replica| {
            let container = replica.observed.container.as_ref()?;
            let generation = replica.observed.generation;
            let (query, position) = first_read(query, after.get(&replica.id), generation)?;
            let node = state.node(replica.node).map(|node| &**node);
            Some(ContainerOutput {
                replica: replica.id.to_string(),
                node: state.node_name_of(&replica.id, replica.node).to_string(),
                generation,
                output: outputs.open(replica, node, container, query),
                unread: Unread::from(position),
                latest: 0,
            })
        };
        let sources = selector.replicas(state).iter().filter_map(|replica| open(replica)).collect();
        Self { sources, batch: pb::LogBatch::default(), missing: BTreeSet::new() }
    }

    pub(super) async fn run(mut self, reader: &StreamClient<pb::LogBatch>) -> Result<(), Gone> {
        let sources = std::mem::take(&mut self.sources);
        let sending = async {
            let late = self.merge(sources, Some(LINE_TIMEOUT), reader).await?;
            self.merge(late, None, reader).await?;
            self.flush(reader).await
        };
        tokio::select! {
            sent = sending => sent,
            () = reader.gone() => Err(Gone),
        }
    }

    /// Sends the lines of these containers by time. Returns those that exceeded the time limit.
    async fn merge(
        &mut self,
        mut sources: Vec<ContainerOutput>,
        limit: Option<Duration>,
        reader: &StreamClient<pb::LogBatch>,
    ) -> Result<Vec<ContainerOutput>, Gone> {
        let mut queue = LineQueue::default();
        let first = join_all(sources.iter_mut().map(|source| source.next_within(limit))).await;
        for (index, next) in first.into_iter().enumerate() {
            self.enqueue(next, index, &mut sources[index], &mut queue);
        }
        while let Some(((_, index), line)) = queue.heads.pop_first() {
            let source = &mut sources[index];
            self.batch.lines.push(source.message(line));
            if self.batch.lines.len() >= MAX_LINES {
                self.flush(reader).await?;
            }
            let next = match source.next().now_or_never() {
                Some(next) => next,
                None => {
                    // The lines so far do not wait for this container.
                    self.flush(reader).await?;
                    source.next_within(limit).await
                }
            };
            self.enqueue(next, index, source, &mut queue);
        }
        let late = sources.into_iter().enumerate().filter(|(index, _)| queue.late.contains(index));
        Ok(late.map(|(_, source)| source).collect())
    }

    fn enqueue(
        &mut self,
        next: Next,
        index: usize,
        source: &mut ContainerOutput,
        queue: &mut LineQueue,
    ) {
        match next {
            Next::Line(line) => {
                source.latest = source.latest.max(line.at.0);
                queue.heads.insert((source.latest, index), line);
            }
            Next::Failed(failure) => self.report_gap(source, failure),
            Next::End => {}
            Next::Late => {
                queue.late.insert(index);
            }
        }
    }

    /// Adds a gap for a container, or one for all containers of a node that does not answer.
    fn report_gap(&mut self, source: &ContainerOutput, failure: OutputFailure) {
        if failure.whole_node && !self.missing.insert(source.node.clone()) {
            return;
        }
        let replica = if failure.whole_node { String::new() } else { source.replica.clone() };
        let node = source.node.clone();
        let message = failure.message;
        self.batch.gaps.push(pb::LogGap { replica, node, message });
    }

    async fn flush(&mut self, reader: &StreamClient<pb::LogBatch>) -> Result<(), Gone> {
        if self.batch.lines.is_empty() && self.batch.gaps.is_empty() {
            return Ok(());
        }
        reader.send(std::mem::take(&mut self.batch)).await
    }
}

#[cfg(test)]
mod tests {
    use futures::stream;
    use jaco_model::model::Timestamp;

    use super::*;

    fn source(replica: &str, items: Vec<Item>) -> ContainerOutput {
        ContainerOutput {
            replica: replica.parse().unwrap(),
            node: "a".to_owned(),
            generation: 1,
            output: stream::iter(items).boxed(),
            unread: Unread::from(None),
            latest: 0,
        }
    }

    fn line(at: u64, text: &str) -> Item {
        Item::Line(ReplicaLogLine { at: Timestamp(at), stderr: false, text: text.into() })
    }

    #[tokio::test(start_paused = true)]
    async fn lines_come_by_time_and_those_of_a_slow_container_last() {
        let mut slow = source("shop.web.3", Vec::new());
        let delayed = async {
            tokio::time::sleep(LINE_TIMEOUT * 2).await;
            line(1, "slow")
        };
        slow.output = stream::once(delayed).boxed();
        let away = OutputFailure { whole_node: true, message: "does not answer".to_owned() };
        let sources = vec![
            source("shop.web.1", vec![line(1, "a"), line(5, "d"), line(4, "clock went back")]),
            source("shop.web.2", vec![Item::Opened, line(2, "b"), line(3, "c"), line(6, "e")]),
            slow,
            source("shop.web.4", vec![Item::Failed(away.clone())]),
            source("shop.web.5", vec![Item::Failed(away)]),
        ];
        let mut logs = OrderedLogs {
            sources: Vec::new(),
            batch: pb::LogBatch::default(),
            missing: BTreeSet::new(),
        };
        let (reader, mut sent) = StreamClient::pair();
        let late = logs.merge(sources, Some(LINE_TIMEOUT), &reader).await.unwrap();
        assert!(logs.merge(late, None, &reader).await.unwrap().is_empty());
        logs.flush(&reader).await.unwrap();
        drop(reader);
        let mut texts = Vec::new();
        let mut gaps = 0;
        while let Some(batch) = sent.recv().await {
            let batch = batch.unwrap();
            gaps += batch.gaps.len();
            texts.extend(batch.lines.into_iter().map(|l| String::from_utf8(l.text).unwrap()));
        }
        assert_eq!(texts, ["a", "b", "c", "d", "clock went back", "e", "slow"]);
        assert_eq!(gaps, 1, "one for the node");
    }
}
