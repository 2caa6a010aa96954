use std::collections::BTreeMap;

use futures::{StreamExt as _, stream::BoxStream};
use jaco_client::{Error, LogBatch, LogGap, LogQuery};
use jaco_model::model::{Availability, ReplicaState};
use jaco_runtime::testing::Op;
use tokio::task::JoinSet;

use super::*;

fn query(follow: bool) -> LogQuery {
    LogQuery { deployment: Some("shop".parse().unwrap()), follow, ..LogQuery::default() }
}

/// Reads logs and keeps the lines.
struct Follower {
    batches: BoxStream<'static, Result<LogBatch, Error>>,
    lines: BTreeMap<String, Vec<String>>,
    gaps: Vec<LogGap>,
}

impl Follower {
    async fn open(client: &Client, query: &LogQuery) -> Self {
        let batches = client.logs(query).await.unwrap().boxed();
        Self { batches, lines: BTreeMap::new(), gaps: Vec::new() }
    }

    async fn read(&mut self) -> bool {
        let Some(batch) = self.batches.next().await else { return false };
        let batch = batch.unwrap();
        for line in batch.lines {
            assert_eq!(
                line.node.as_str(),
                if line.replica == id("shop.web.1") { "node-a" } else { "node-b" }
            );
            self.lines.entry(line.replica.to_string()).or_default().push(line.text);
        }
        self.gaps.extend(batch.gaps);
        true
    }

    async fn until(&mut self, what: &str, holds: impl Fn(&Self) -> bool) {
        let reading = async {
            while !holds(self) {
                assert!(self.read().await, "the stream ended");
            }
        };
        let in_time = tokio::time::timeout(super::super::TEST_TIMEOUT, reading).await.is_ok();
        assert!(in_time, "not {what}: {:?}, {:?}", self.lines, self.gaps);
    }

    async fn read_all(&mut self) {
        with_timeout("the end of the stream", async { while self.read().await {} }).await;
    }

    fn of(&self, replica: &str) -> &[String] {
        self.lines.get(replica).map_or(&[], Vec::as_slice)
    }
}

fn write(pair: &TwoNodes, replica: &str, lines: std::ops::Range<u32>) {
    for n in lines {
        pair.engine_of(replica).write_line(&pair.container_of(replica), &n.to_string());
    }
}

/// Writes lines a minute ago. Later ones are a second ahead, because clocks that show milliseconds do not tell which of
/// two events was first.
fn write_earlier(pair: &TwoNodes, replica: &str, lines: std::ops::Range<u32>) {
    let engine = pair.engine_of(replica);
    engine.set_clock_ahead(-60_000);
    write(pair, replica, lines);
    engine.set_clock_ahead(1_000);
}

fn numbers(lines: std::ops::Range<u32>) -> Vec<String> {
    lines.map(|n| n.to_string()).collect()
}

/// Waits until the engine has received more than `before` requests for an operation.
async fn until_requested(engine: &FakeRuntime, op: Op, before: usize) {
    with_timeout("a request to the engine", async {
        while engine.count(op) <= before {
            tokio::time::sleep(std::time::Duration::from_millis(5)).await;
        }
    })
    .await;
}

/// The connections of a client to node-a.
#[derive(Default)]
struct ClientLink(Arc<Mutex<JoinSet<()>>>);

impl ClientLink {
    fn connect(&self, pair: &TwoNodes) -> Client {
        let (dial, mut dialed) = mpsc::channel::<DuplexStream>(4);
        let node = pair.dial.clone();
        let connections = Arc::clone(&self.0);
        tokio::spawn(async move {
            while let Some(mut near) = dialed.recv().await {
                let (mut far, theirs) = tokio::io::duplex(64 << 10);
                if node.send(theirs).await.is_err() {
                    return;
                }
                connections.lock().unwrap().spawn(async move {
                    // The connection ends with an error or without.
                    let _ = tokio::io::copy_bidirectional(&mut near, &mut far).await;
                });
            }
        });
        Client::from_channel(rpc::client(dial))
    }

    /// Breaks the connections. The client can connect again.
    async fn break_all(&self) {
        let mut connections = std::mem::take(&mut *self.0.lock().unwrap());
        connections.shutdown().await;
    }
}

#[tokio::test]
async fn the_lines_of_every_node_are_merged_each_replicas_in_its_order() {
    let pair = TwoNodes::new().await;
    write(&pair, "shop.web.1", 0..700);
    write(&pair, "shop.web.2", 0..700);
    let mut all = Follower::open(&pair.client, &query(false)).await;
    all.read_all().await;
    assert_eq!(all.of("shop.web.1"), numbers(0..700));
    assert_eq!(all.of("shop.web.2"), numbers(0..700));
    assert!(all.gaps.is_empty(), "{:?}", all.gaps);
    let mut tail = Follower::open(&pair.client, &LogQuery { tail: Some(3), ..query(false) }).await;
    tail.read_all().await;
    assert_eq!(tail.of("shop.web.2"), numbers(697..700));
}

#[tokio::test]
async fn a_dead_node_is_a_gap_with_its_name_and_never_the_end() {
    let mut pair = TwoNodes::new().await;
    write(&pair, "shop.web.1", 0..3);
    pair.disconnect_remote();
    let mut once = Follower::open(&pair.client, &query(false)).await;
    once.read_all().await;
    assert_eq!(once.of("shop.web.1"), numbers(0..3));
    let [gap] = once.gaps.as_slice() else { panic!("{:?}", once.gaps) };
    assert_eq!((gap.node.as_str(), &gap.replica), ("node-b", &None));

    let mut follower = Follower::open(&pair.client, &query(true)).await;
    follower.until("informed about the gap", |f| !f.gaps.is_empty()).await;
    write(&pair, "shop.web.1", 3..6);
    follower.until("read on", |f| f.of("shop.web.1").len() == 6).await;
    write(&pair, "shop.web.2", 0..4);
    pair.connect_remote();
    follower.until("read the other", |f| f.of("shop.web.2").len() == 4).await;
    assert_eq!(follower.of("shop.web.2"), numbers(0..4));
    assert_eq!(follower.gaps.len(), 1, "reported once: {:?}", follower.gaps);
}

#[tokio::test]
async fn a_run_of_a_node_that_was_removed_is_a_gap_with_the_name_it_had() {
    let mut pair = TwoNodes::new().await;
    write(&pair, "shop.web.1", 0..3);
    // The results of ended replicas are kept when their node is removed.
    let container = pair.container_of("shop.web.2");
    pair.observe("shop.web.2", ReplicaState::Completed, Some(container), 0);
    pair.world.node_availability("node-b", Availability::Leaving, true);
    pair.world.remove_node("node-b");
    pair.publisher.publish(Arc::clone(pair.world.state()));
    let mut all = Follower::open(&pair.client, &query(false)).await;
    all.read_all().await;
    assert_eq!(all.of("shop.web.1"), numbers(0..3));
    let [gap] = all.gaps.as_slice() else { panic!("{:?}", all.gaps) };
    assert_eq!((gap.node.as_str(), &gap.replica), ("node-b", &None));
    assert!(gap.message.contains("no longer a member"), "{gap:?}");
    let shown = pair.client.replica(&id("shop.web.2")).await.unwrap();
    assert_eq!(shown.node.as_str(), "node-b");
}

#[tokio::test]
async fn a_node_that_comes_back_goes_on_without_repeating_anything() {
    let mut pair = TwoNodes::new().await;
    let mut follower = Follower::open(&pair.client, &query(true)).await;
    let mut expected = 0;
    for outage in 1..=3 {
        // Many lines have the same timestamp, so the timestamp alone does not show which lines were read.
        write(&pair, "shop.web.2", expected..expected + 50);
        expected += 50;
        follower.until("read", |f| f.of("shop.web.2").len() == expected as usize).await;
        pair.disconnect_remote();
        follower.until("informed about the gap", |f| f.gaps.len() == outage).await;
        write(&pair, "shop.web.2", expected..expected + 5);
        expected += 5;
        pair.connect_remote();
        follower.until("read on", |f| f.of("shop.web.2").len() >= expected as usize).await;
        assert_eq!(follower.of("shop.web.2"), numbers(0..expected));
    }
}

#[tokio::test]
async fn containers_that_run_again_or_are_new_are_followed_on_the_other_node() {
    let mut pair = TwoNodes::new().await;
    let mut follower = Follower::open(&pair.client, &query(true)).await;
    write(&pair, "shop.web.2", 0..2);
    follower.until("read", |f| f.of("shop.web.2").len() == 2).await;
    let engine = pair.engine_of("shop.web.2").clone();
    let container = pair.container_of("shop.web.2");
    engine.exit(&container, 1);
    engine.start(&container).await.unwrap();
    write(&pair, "shop.web.2", 2..4);
    pair.observe("shop.web.2", ReplicaState::Running, Some(container.clone()), 1);
    follower.until("read after the restart", |f| f.of("shop.web.2").len() == 4).await;
    engine.remove(&container).await.unwrap();
    pair.run_container("shop.web.2", "sleep infinity").await;
    write(&pair, "shop.web.2", 4..6);
    follower.until("read the new one", |f| f.of("shop.web.2").len() == 6).await;
    assert_eq!(follower.of("shop.web.2"), numbers(0..6));
}

#[tokio::test]
async fn a_container_that_cannot_be_read_is_told_once_and_tried_again() {
    let mut pair = TwoNodes::new().await;
    write(&pair, "shop.web.2", 0..2);
    let container = pair.container_of("shop.web.2");
    // Another program has removed the container, but the state does not show it yet.
    pair.engine_of("shop.web.2").remove_behind(&container);
    let mut follower = Follower::open(&pair.client, &query(true)).await;
    follower.until("informed about the gap", |f| !f.gaps.is_empty()).await;
    assert_eq!(follower.gaps[0].replica, Some(id("shop.web.2")));
    let engine = pair.engine_of("shop.web.2");
    until_requested(engine, Op::Inspect, engine.count(Op::Inspect)).await;
    pair.run_container("shop.web.2", "sleep infinity").await;
    write(&pair, "shop.web.2", 0..2);
    follower.until("read the new one", |f| f.of("shop.web.2").len() == 2).await;
    assert_eq!(follower.gaps.len(), 1, "{:?}", follower.gaps);
}

/// The query for the lines that are written from now on.
fn new_lines() -> LogQuery {
    LogQuery { tail: Some(0), ..query(true) }
}

#[tokio::test]
async fn the_first_new_line_of_a_replica_is_not_lost_while_its_node_is_away() {
    let mut pair = TwoNodes::new().await;
    write_earlier(&pair, "shop.web.2", 0..3);
    let mut follower = Follower::open(&pair.client, &new_lines()).await;
    until_requested(pair.engine_of("shop.web.2"), Op::Logs, 0).await;
    pair.disconnect_remote();
    follower.until("informed about the gap", |f| !f.gaps.is_empty()).await;
    write(&pair, "shop.web.2", 3..6);
    pair.connect_remote();
    follower.until("read on", |f| f.of("shop.web.2").len() >= 3).await;
    assert_eq!(follower.of("shop.web.2"), numbers(3..6));
}

#[tokio::test]
async fn the_first_new_lines_are_not_lost_while_the_client_reconnects() {
    let mut pair = TwoNodes::new().await;
    write_earlier(&pair, "shop.web.1", 0..3);
    write_earlier(&pair, "shop.web.2", 0..3);
    let link = ClientLink::default();
    let mut follower = Follower::open(&link.connect(&pair), &new_lines()).await;
    link.break_all().await;
    write(&pair, "shop.web.1", 3..6);
    // The other replica gets a new container in the meantime.
    pair.run_container("shop.web.2", "sleep infinity").await;
    write(&pair, "shop.web.2", 6..8);
    let all = |f: &Follower| f.of("shop.web.1").len() >= 3 && f.of("shop.web.2").len() >= 2;
    follower.until("read on", all).await;
    assert_eq!(follower.of("shop.web.1"), numbers(3..6));
    assert_eq!(follower.of("shop.web.2"), numbers(6..8));
}

#[tokio::test]
async fn a_container_that_runs_again_repeats_no_lines_that_were_left_out() {
    let mut pair = TwoNodes::new().await;
    write_earlier(&pair, "shop.web.1", 0..3);
    let engine = pair.engine_of("shop.web.1").clone();
    let container = pair.container_of("shop.web.1");
    engine.exit(&container, 1);
    let mut follower = Follower::open(&pair.client, &new_lines()).await;
    until_requested(&engine, Op::Logs, 0).await;
    engine.start(&container).await.unwrap();
    write(&pair, "shop.web.1", 3..5);
    pair.observe("shop.web.1", ReplicaState::Running, Some(container), 1);
    follower.until("read after the restart", |f| f.of("shop.web.1").len() >= 2).await;
    assert_eq!(follower.of("shop.web.1"), numbers(3..5));
}
