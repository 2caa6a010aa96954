//! Keeps the health endpoint up to date, and delays the daemon's end until clients go elsewhere.

use std::{collections::BTreeSet, time::Duration};

use jaco_ingress::{Ingress, dns::ADDRESS_TTL_SECONDS};
use jaco_model::model::{Node, NodeId, NodeName, TrafficExclusion};
use jaco_state::{
    edge::{
        find_exclusion,
        health::{HealthFacts, judge_health},
        holder::awaits_successor,
        list_alternatives,
        reach::list_missed_nodes,
        records::is_listed,
    },
    scheduler::standby::Departure,
    state::State,
};
use tokio::{
    sync::watch,
    time::{Instant, sleep, timeout},
};
use tokio_util::task::task_tracker::TaskTrackerToken;

use super::{
    hook::HOOK_TIMEOUT,
    report::LocalReport,
    view::{EdgeView, NodeStreaks, Streak},
};
use crate::node::ingress::served::NodeIngress;

const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Changes of the state within this time are handled together.
const COALESCE_DELAY: Duration = Duration::from_millis(20);
/// A node counts as being behind a load balancer for this time after a health check.
const BALANCER_MEMORY: Duration = Duration::from_mins(2);
/// The time for which a stopping daemon waits for other nodes, beyond the time of their script.
const RELIEF_TIMEOUT: Duration = Duration::from_secs(10);
/// The time after which a node that is silent on the mesh would have been declared down if it were.
const SILENCE_GRACE: Duration = Duration::from_secs(10);
const RECORD_TTL: Duration = Duration::from_secs(ADDRESS_TTL_SECONDS as u64);

pub(super) struct Withdrawal {
    ingress: Ingress,
    report: LocalReport,
    streaks: NodeStreaks,
    silent_nodes: watch::Receiver<BTreeSet<NodeName>>,
    silences: NodeStreaks,
    exclusion: Option<TrafficExclusion>,
    failing: Streak<bool>,
    /// True while a load balancer may send clients here.
    is_balanced: bool,
    /// The last time at which the DNS records led here.
    listed_at: Option<Instant>,
}

impl Withdrawal {
    pub(super) fn new(ingress: &NodeIngress, report: LocalReport) -> Self {
        Self {
            ingress: ingress.ingress.clone(),
            silent_nodes: ingress.silent_nodes.subscribe(),
            silences: NodeStreaks::default(),
            report,
            streaks: NodeStreaks::default(),
            exclusion: None,
            failing: Streak::default(),
            is_balanced: false,
            listed_at: None,
        }
    }

    /// Drops `delay` when the daemon may close its listeners.
    pub(super) async fn run(mut self, mut view: EdgeView, delay: TaskTrackerToken) {
        while view.departure().is_none() {
            self.update(&mut view);
            wait_for_change(&mut view).await;
        }

        let began = Instant::now();
        let mut logged = None;
        loop {
            self.update(&mut view);
            let Some(reason) = self.explain_wait(&mut view, began.elapsed()) else { break };
            if logged.replace(reason) != Some(reason) {
                tracing::info!("serving clients until {reason}");
            }
            wait_for_change(&mut view).await;
        }
        drop(delay);
    }

    fn update(&mut self, view: &mut EdgeView) {
        let state = view.state();
        let Some(node) = state.node(view.id()) else {
            return self.ingress.health().set_refusal(Some(TrafficExclusion::NotReady.as_str()));
        };
        let settings = &state.edge().settings;

        let silent = self.list_silent(&state);
        let failing_for = self.update_health(view, &state, node, &silent);
        let checked_at = self.ingress.health().checked_at();
        let has_balancer = checked_at.is_some_and(|at| at.elapsed() < BALANCER_MEMORY);
        let is_noticed = failing_for >= Some(settings.load_balancer_delay.to_std());
        self.is_balanced = has_balancer && !is_noticed;

        if is_listed(&state, node) {
            self.listed_at = Some(Instant::now());
        }
        let is_cached = self.listed_at.is_some_and(|at| at.elapsed() < RECORD_TTL);

        let is_followed =
            has_balancer || settings.floating_address.is_some() || settings.dns_name.is_some();
        // The report of a node without a leader would arrive when its partition has healed.
        let missed = if view.is_current(&state) {
            list_missed_nodes(&state, &silent)
        } else {
            BTreeSet::new()
        };
        self.report.update(|report| {
            report.missed_nodes = missed;
            report.expects_clients = self.is_balanced || is_cached;
            if is_followed {
                report.departure = view.departure();
            }
        });
    }

    fn list_silent(&mut self, state: &State) -> BTreeSet<NodeId> {
        let names = self.silent_nodes.borrow();
        // A node that returns gets the whole grace period for its tunnels.
        let is_silent = |node: &Node| names.contains(&node.name) && !state.is_down(&node.name);
        let times = self.silences.observe(state, is_silent);
        let silent = state.nodes().filter(|node| is_silent(node)).map(|node| node.id);
        silent.filter(|id| times[id] >= SILENCE_GRACE).collect()
    }

    /// Returns the time for which the health checks have been failing, if they are.
    fn update_health(
        &mut self,
        view: &mut EdgeView,
        state: &State,
        node: &Node,
        silent: &BTreeSet<NodeId>,
    ) -> Option<Duration> {
        let steady = &self.streaks.observe(state, |node| find_exclusion(state, node).is_some());
        let facts = HealthFacts {
            is_current: view.is_current(state),
            departure: view.departure(),
            steady,
            silent,
        };
        let exclusion = judge_health(state, node, facts);

        let health = self.ingress.health();
        if exclusion != self.exclusion && health.checked_at().is_some() {
            match exclusion {
                Some(reason) => tracing::info!(%reason, "failing the load balancer's checks"),
                None => tracing::info!("passing the load balancer's checks again"),
            }
        }
        self.exclusion = exclusion;
        health.set_refusal(exclusion.map(TrafficExclusion::as_str));

        let time = self.failing.observe(exclusion.is_some());
        exclusion.map(|_| time)
    }

    /// Returns the event for which a stopping daemon still waits.
    fn explain_wait(&self, view: &mut EdgeView, waited: Duration) -> Option<&'static str> {
        let state = view.state();
        let node = state.node(view.id())?;
        let has_alternative = list_alternatives(&state, node.id).next().is_some();

        // The load balancer may first have to notice that another node is back.
        let balancer_timeout = 2 * state.edge().settings.load_balancer_delay.to_std();
        if self.is_balanced && has_alternative && waited < balancer_timeout + POLL_INTERVAL {
            return Some("the load balancer has noticed that this node stops");
        }
        if !view.is_current(&state) {
            return None;
        }

        if awaits_successor(&state, node.id) && waited < HOOK_TIMEOUT + RELIEF_TIMEOUT {
            return Some("another node has the floating address");
        }
        let stays_away = view.departure() != Some(Departure::Restart);
        if stays_away && has_alternative && is_listed(&state, node) && waited < RELIEF_TIMEOUT {
            return Some("this node is out of the DNS records");
        }
        None
    }
}

async fn wait_for_change(view: &mut EdgeView) {
    let has_changed = timeout(POLL_INTERVAL, view.changed()).await.is_ok();
    if has_changed && view.departure().is_none() {
        sleep(COALESCE_DELAY).await;
    }
}
