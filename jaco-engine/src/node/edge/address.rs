//! Takes, renews, hands over and releases the floating address on this host.

use std::{net::IpAddr, sync::Arc, time::Duration};

use jaco_ingress::Ingress;
use jaco_net::edge::{FloatingError, HostInterfaces, MAX_ADDRESS_LIFETIME};
use jaco_state::{
    edge::{
        claim::{AddressClaim, AddressStep, ClaimFacts, ProbeHistory, RIVAL_GRACE},
        holder::awaits_successor,
    },
    scheduler::standby::Departure,
    state::{AddressTenure, FloatingReport, State},
};
use tokio::time::{Instant, sleep, sleep_until};

use super::{
    NodeEdge, describe,
    hook::HookRuns,
    host::has_floating_address,
    report::LocalReport,
    view::{EdgeView, Streak},
};

/// The interval at which the holder renews and announces the address.
const RENEWAL_INTERVAL: Duration = Duration::from_secs(1);
/// The time after which the kernel releases the address of a dead or frozen daemon.
const ADDRESS_LIFETIME: Duration = Duration::from_secs(3);
/// The time that open requests get before a handover. Deferred clients try again after a second.
const FINISH_TIME: Duration = Duration::from_millis(500);
/// The time for which a node is not chosen after it has failed to take the address.
const FAILURE_PAUSE: Duration = Duration::from_secs(10);

/// Keeps this host's floating address in line with the state.
pub(super) struct AddressKeeper {
    edge: Arc<NodeEdge>,
    ingress: Ingress,
    report: LocalReport,
}

impl AddressKeeper {
    pub(super) fn new(edge: Arc<NodeEdge>, ingress: Ingress, report: LocalReport) -> Self {
        Self { edge, ingress, report }
    }

    pub(super) async fn run(self, mut view: EdgeView) {
        loop {
            let address = find_address(&view);
            let mut report = address.map(|address| FloatingReport {
                address,
                tenure: AddressTenure::Absent,
                obstacle: None,
                rival: None,
            });
            if let Some(report) = &mut report {
                match self.edge.find_interfaces(report.address) {
                    Ok(interfaces) => {
                        KeptAddress::new(&self, &*interfaces, report).keep(&mut view).await;
                        continue;
                    }
                    Err(why) => report.obstacle = Some(why.to_owned()),
                }
            }

            self.report.update(|reported| reported.floating = report);
            while find_address(&view) == address {
                view.changed().await;
            }
        }
    }
}

/// Returns the floating address, unless this node is a witness.
fn find_address(view: &EdgeView) -> Option<IpAddr> {
    let state = view.state();
    if state.is_witness(view.id()) { None } else { state.edge().settings.floating_address }
}

/// One floating address, for as long as it is configured.
struct KeptAddress<'a> {
    keeper: &'a AddressKeeper,
    interfaces: &'a dyn HostInterfaces,
    report: &'a mut FloatingReport,
    epochs: Streak<Option<u64>>,
    /// Measures for how long another machine has answered the probes, or none has.
    answers: Streak<bool>,
    hook_runs: HookRuns,
    /// The last failure, with its time.
    failure: Option<(String, Instant)>,
}

impl<'a> KeptAddress<'a> {
    fn new(
        keeper: &'a AddressKeeper,
        interfaces: &'a dyn HostInterfaces,
        report: &'a mut FloatingReport,
    ) -> Self {
        Self {
            keeper,
            interfaces,
            report,
            epochs: Streak::default(),
            answers: Streak::default(),
            hook_runs: HookRuns::new(),
            failure: None,
        }
    }

    async fn keep(mut self, view: &mut EdgeView) {
        while find_address(view) == Some(self.report.address) {
            let next_round = Instant::now() + RENEWAL_INTERVAL;
            let state = view.state();
            if let Err(error) = self.take_step(view, &state).await {
                self.failure = Some((describe(&error), Instant::now()));
                self.release().await;
            }
            self.publish_report();

            tokio::select! {
                () = sleep_until(next_round) => {}
                () = view.edge_changed(&state) => {}
                () = self.hook_runs.wait_for_end() => {}
            }
        }
        self.release().await;
    }

    fn publish_report(&mut self) {
        let is_held = self.report.tenure != AddressTenure::Absent;
        self.failure.take_if(|(_, at)| is_held || at.elapsed() >= FAILURE_PAUSE);
        let failure = self.failure.as_ref().map(|(reason, _)| reason);

        let obstacle = failure.or(self.hook_runs.failure.as_ref()).cloned();
        if obstacle != self.report.obstacle
            && let Some(reason) = &obstacle
        {
            let address = self.report.address;
            tracing::warn!(%address, reason, "this node cannot take the floating address");
        }
        self.report.obstacle = obstacle;
        self.keeper.report.update(|reported| reported.floating = Some(self.report.clone()));
    }

    async fn take_step(&mut self, view: &mut EdgeView, state: &State) -> Result<(), FloatingError> {
        let address = self.report.address;
        let edge = &*self.keeper.edge;
        edge.check_network(self.interfaces, address).await?;
        // The address may have expired during a freeze, or be left from the previous daemon.
        let has_address = has_floating_address(self.interfaces, address).await?;

        let facts = ClaimFacts {
            is_current: view.is_current(state),
            can_probe: edge.hook.is_none(),
            is_departing: view.departure().is_some(),
            has_yielded: self.report.tenure == AddressTenure::Yielding,
            assignment_age: self
                .epochs
                .observe(state.edge().assignment.map(|assigned| assigned.epoch)),
        };
        let claim = AddressClaim::find(state, view.id(), facts);
        let probes = self.probe(facts.can_probe && claim.needs_probe(has_address)).await?;

        match claim.decide(has_address, probes) {
            AddressStep::Hold => {
                // The sockets outlive a restart, so the address must too if no node can take it.
                let must_last = view.departure() == Some(Departure::Restart)
                    && !awaits_successor(state, view.id());
                let lifetime = if must_last { MAX_ADDRESS_LIFETIME } else { ADDRESS_LIFETIME };
                self.hold(claim, lifetime).await?;
            }
            AddressStep::Yield => self.hand_over().await?,
            AddressStep::Release if has_address || self.report.tenure != AddressTenure::Absent => {
                self.release().await;
            }
            AddressStep::Release => {}
        }

        if let (Some(hook), Some(node)) = (&edge.hook, state.node(view.id())) {
            self.hook_runs.follow(hook, claim, address, &node.name);
        }
        Ok(())
    }

    async fn probe(&mut self, is_needed: bool) -> Result<ProbeHistory, FloatingError> {
        let address = self.report.address;
        let known_rival = self.report.rival.take();
        if !is_needed {
            self.answers = Streak::default();
            return Ok(ProbeHistory::Silent(Duration::ZERO));
        }

        let answer = self.interfaces.probe(address).await?;
        let time = self.answers.observe(answer.is_some());
        let Some(machine) = answer else { return Ok(ProbeHistory::Silent(time)) };

        if time >= RIVAL_GRACE && self.report.tenure != AddressTenure::Absent {
            if known_rival.is_none() {
                tracing::warn!(%address, %machine, "another machine uses the floating address");
            }
            // Several machines must not take turns in the report.
            self.report.rival = known_rival.or_else(|| Some(machine.to_string()));
        }
        Ok(ProbeHistory::Answered(time))
    }

    async fn hold(&mut self, claim: AddressClaim, lifetime: Duration) -> Result<(), FloatingError> {
        let address = self.report.address;
        let announces = self.keeper.edge.hook.is_none();
        self.interfaces.hold(address, lifetime).await?;
        if announces {
            self.interfaces.announce(address).await?;
        }
        if self.report.tenure == AddressTenure::Absent {
            let is_assigned = !matches!(claim, AddressClaim::Unknown(_));
            tracing::info!(%address, is_assigned, "this node has taken the floating address");
        }

        self.keeper.ingress.set_handing_over(false);
        self.report.tenure = match claim {
            AddressClaim::Confirmed(epoch) => AddressTenure::Assigned(epoch),
            AddressClaim::Fresh(epoch) if announces || self.hook_runs.assigned == Some(epoch) => {
                AddressTenure::Assigned(epoch)
            }
            _ => AddressTenure::Interim,
        };
        Ok(())
    }

    /// Lets the open connections end, because the next holder would reset them.
    async fn hand_over(&mut self) -> Result<(), FloatingError> {
        let address = self.report.address;
        self.interfaces.hold(address, ADDRESS_LIFETIME).await?;
        if self.report.tenure == AddressTenure::Yielding {
            return Ok(());
        }

        tracing::info!(%address, "handing the floating address over");
        self.keeper.ingress.set_handing_over(true);
        // A provider takes too long for clients to wait.
        if self.keeper.edge.hook.is_none() {
            if let Err(error) = self.interfaces.defer_connections(address).await {
                let error = describe(&error);
                tracing::warn!(error, "cannot defer new connections, so some may be reset");
            }
            sleep(FINISH_TIME).await;
        }
        self.report.tenure = AddressTenure::Yielding;
        Ok(())
    }

    async fn release(&mut self) {
        let address = self.report.address;
        if let Err(error) = self.interfaces.release(address).await {
            let error = describe(&error);
            tracing::warn!(%address, error, "cannot remove the floating address; it will expire");
        } else if self.report.tenure != AddressTenure::Absent {
            tracing::info!(%address, "this node has released the floating address");
        }
        self.keeper.ingress.set_handing_over(false);
        self.report.tenure = AddressTenure::Absent;
    }
}
