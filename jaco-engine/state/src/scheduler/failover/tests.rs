use jaco_model::model::{
    CopyRole,
    NodeCondition::{Degraded, Down},
};

use super::*;
use crate::testing::rows::{NOW, VolumeRows, volume};

const STOPPED: WriterStatus =
    WriterStatus::Stopped { cause: StopCause::EngineDown, at: NOW, is_copied: true };

fn lose_source(condition: NodeCondition, writers: WriterStatus, delay: Option<u64>) -> VolumeRows {
    let mut rows = VolumeRows::with_failover();
    rows.set_source_condition(condition);
    rows.edit_copy("standing", |copy| {
        copy.consistency = CopyConsistency::Pause;
        copy.standby.writers = writers;
        copy.standby.fence_delay = delay.map(Span::secs);
    });
    rows
}

/// Returns the first second of an outage at which something holds.
fn find_first_second(holds: impl Fn(MeasureOutage<'_>) -> bool) -> Option<u64> {
    (0..600).find(|&second| holds(&|_| Duration::from_secs(second)))
}

#[test]
fn a_takeover_waits_until_the_writers_have_certainly_stopped() {
    for (condition, writers, delay, expected) in [
        // The source's clock may be a tenth slower, and the kill takes two seconds.
        (Down, WriterStatus::Running, Some(90), Some(102)),
        (Down, STOPPED, Some(90), Some(0)),
        (Down, WriterStatus::Unattended, Some(90), Some(0)),
        (Down, WriterStatus::Running, None, Some(0)),
        (Degraded, WriterStatus::Running, Some(90), None),
        (Degraded, STOPPED, Some(90), Some(0)),
    ] {
        let rows = lose_source(condition, writers, delay);
        let copy = rows.copy("standing");
        let first =
            find_first_second(|time| find_takeover_obstacle(&rows.state, copy, time).is_none());
        assert_eq!(first, expected, "{condition:?} {writers:?} {delay:?}");
    }
}

#[test]
fn a_living_node_whose_volume_has_vanished_must_stop_its_writers_itself() {
    let mut rows = VolumeRows::with_failover();
    rows.put_volume("wal", |_| {});
    assert!(list_outages(&rows.state).is_empty());

    rows.put_volume("data", |record| record.condition = StorageCondition::Missing);
    assert_eq!(list_outages(&rows.state), [Outage::Volume(volume("data").name.into())].into());
    let obstacle = find_takeover_obstacle(&rows.state, rows.copy("standing"), &|_| Duration::MAX);
    assert_eq!(obstacle.unwrap(), "waiting for a to stop its containers");
}

#[test]
fn an_automatic_failover_waits_for_its_policy_and_for_the_fence() {
    for (delay, expected) in [(9, 120), (180, 202)] {
        let rows = lose_source(Down, WriterStatus::Running, Some(delay));
        let copy = rows.copy("standing");
        let first = find_first_second(|time| {
            plan_automatic_failover(&rows.state, copy, NOW, time).is_some()
        });
        assert_eq!(first, Some(expected), "{delay}");
    }
}

#[test]
fn a_node_that_is_cut_off_may_have_started_the_writers_that_it_does_not_fence() {
    for (condition, delay, expected) in
        [(Down, None, WriterStatus::Running), (Down, Some(9), STOPPED), (Degraded, None, STOPPED)]
    {
        let rows = lose_source(condition, STOPPED, delay);
        assert_eq!(rows.state.writer_status(rows.copy("standing")), expected);
    }
}

#[test]
fn only_a_standing_copy_asks_for_fencing() {
    let mut rows = VolumeRows::with_failover();
    rows.put_copy("previous", CopyRole::Previous, &["data"], None);
    let delays = ["standing", "previous"].map(|id| rows.state.wanted_fence_delay(rows.copy(id)));
    assert_eq!(delays, [Some(Span::secs(108)), None]);
}
