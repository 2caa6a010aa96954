use jaco_model::model::TransferPhase;

use super::{super::forget_node, *};
use crate::{
    state::{FailoverOperation, TransferOperation},
    testing::{
        rows::{NOW, SOON, VolumeRows},
        world::name,
    },
};

/// Returns whether the report of a node is accepted.
fn report(rows: &mut VolumeRows, node: &str, report: StandbyReport) -> bool {
    let command = ReportStandby { copy: "standing".into(), node: name(node), report };
    rows.change(|tx| command.apply(tx)).is_ok()
}

#[test]
fn only_the_node_that_knows_a_fact_may_report_it() {
    let mut rows = VolumeRows::with_failover();
    for node in ["a", "b", "c"] {
        assert_eq!(report(&mut rows, node, StandbyReport::Released), node == "a");
        assert_eq!(report(&mut rows, node, StandbyReport::Suspended(true)), node == "b");
    }
}

#[test]
fn a_copy_no_longer_fails_over_once_its_source_stops_fencing() {
    let mut rows = VolumeRows::with_failover();
    rows.edit_copy("standing", |copy| copy.fails_over = true);
    for delay in [Some(Span::secs(9)), None] {
        assert!(report(&mut rows, "a", StandbyReport::FenceDelay(delay)));
        assert_eq!(rows.copy("standing").fails_over, delay.is_some());
    }
}

#[test]
fn released_writers_end_only_the_final_update_of_their_own_copy() {
    for (copy, is_final, is_ended) in
        [("standing", true, true), ("standing", false, false), ("other", true, false)]
    {
        let mut rows = VolumeRows::with_failover();
        let update = rows.put_transfer(TransferOperation::StandingCopy { is_final }, copy, |_| {});
        assert!(report(&mut rows, "a", StandbyReport::Released));
        assert_eq!(rows.state.transfer(&update.id).is_none(), is_ended, "{copy} {is_final}");
    }
}

#[test]
fn the_removal_of_its_source_does_not_correct_the_loss_of_a_failover() {
    // In the first phase, the failover goes on without its source.
    for phase in [TransferPhase::Installing, TransferPhase::Retiring] {
        let mut rows = VolumeRows::with_failover();
        let assumed = FailoverOperation { assumed_loss: Some(NOW..SOON), ..Default::default() };
        let operation = TransferOperation::Failover(assumed);
        let failover = rows.put_transfer(operation, "standing", |transfer| transfer.phase = phase);

        rows.change(|tx| forget_node(tx, &failover.from));

        let assumed = rows.state.transfer(&failover.id).unwrap().operation.assumed_loss();
        assert_eq!(assumed, None, "a failover that ends with it counts as corrected");
    }
}
