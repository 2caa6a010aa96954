//! Tests clusters of whole nodes on simulated hosts.

use std::{collections::BTreeSet, time::Duration};

use futures::FutureExt as _;
use jaco_engine::testing::Cluster;
use jaco_model::model::NodeCondition;
use jaco_state::state::snapshot;

#[tokio::test(start_paused = true)]
async fn a_cluster_forms_survives_a_crash_and_holds_one_state() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::of(dir.path(), 3).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    let leader = cluster.leader().expect("there is a leader");
    assert_eq!(cluster.host(leader).status().unwrap().voters().count(), 3);
    cluster.crash(leader).await;
    let other = (leader + 1) % 3;
    cluster.client(other).set_setting("revision_retention", "7").await.unwrap();
    cluster.start(leader).await.unwrap();
    tokio::time::sleep(Duration::from_secs(30)).await;
    let states: Vec<_> = cluster.hosts().iter().map(|h| h.state().unwrap()).collect();
    assert!(states.iter().all(|s| s.settings().revision_retention == 7));
    assert!(states.iter().all(|s| snapshot::write(s) == snapshot::write(&states[0])));
}

#[tokio::test(start_paused = true)]
async fn a_leader_with_a_full_disk_lets_another_node_lead() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(dir.path(), 3).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    let former = cluster.leader().expect("there is a leader");
    cluster.host(former).disk().set_full(true);
    tokio::time::sleep(Duration::from_secs(20)).await;
    let leader = cluster.leader().expect("there is another leader");
    assert_ne!(leader, former);
    cluster.client(leader).set_setting("revision_retention", "7").await.unwrap();
    cluster.host(former).disk().set_full(false);
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert_eq!(cluster.host(former).state().unwrap().settings().revision_retention, 7);
}

#[tokio::test(start_paused = true)]
async fn another_node_leads_as_soon_as_the_leader_stops() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::of(dir.path(), 3).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    let former = cluster.leader().expect("there is a leader");
    cluster.stop(former).await;
    // An election that begins when the leader is missed takes longer.
    tokio::time::sleep(Duration::from_millis(500)).await;
    assert!(cluster.leader().is_some());
}

#[tokio::test(start_paused = true)]
async fn nodes_wait_a_minute_for_one_that_restarts_even_if_it_was_the_leader() {
    let dir = tempfile::tempdir().unwrap();
    let mut cluster = Cluster::of(dir.path(), 3).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    let restarted = cluster.leader().expect("there is a leader");
    let id = cluster.host(restarted).member().unwrap();
    let is_down = |cluster: &Cluster| {
        let leader = cluster.leader().expect("there is a leader");
        let state = cluster.host(leader).state().unwrap();
        state.node(id).unwrap().condition == NodeCondition::Down
    };
    cluster.stop_for_restart(restarted).await;
    tokio::time::sleep(Duration::from_secs(50)).await;
    assert!(!is_down(&cluster));
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(is_down(&cluster), "it does not come back");
    cluster.start(restarted).await.unwrap();
    tokio::time::sleep(Duration::from_secs(20)).await;
    assert!(!is_down(&cluster));

    cluster.stop(restarted).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert!(is_down(&cluster), "nobody has announced that it starts again");
}

#[tokio::test(start_paused = true)]
async fn a_change_of_the_voters_that_is_interrupted_is_finished() {
    let dir = tempfile::tempdir().unwrap();
    let cluster = Cluster::of(dir.path(), 3).await;
    tokio::time::sleep(Duration::from_secs(20)).await;
    let leader = cluster.host(cluster.leader().expect("there is a leader"));
    let raft = leader.membership().unwrap().raft.clone();
    let before = leader.status().unwrap();
    // Nobody waits for the first of the two entries, so the second one is never written, as after an election.
    let change = raft.set_voters(BTreeSet::from([raft.id()]));
    assert!(change.now_or_never().is_none());
    tokio::time::sleep(Duration::from_secs(20)).await;
    let after = leader.status().unwrap();
    assert!(after.commit > before.commit, "the change has begun");
    assert!(raft.has_settled_voters());
    assert_eq!(after.voters().count(), 3, "{after:?}");
}
