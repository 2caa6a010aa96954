//! Keeps a week of usage in rings of three resolutions. Pure.
//!
//! The types are stored with postcard, so the order of their fields is a part of the file format.

use std::collections::{BTreeMap, VecDeque};

use jaco_model::{
    model::{Span, Timestamp, USAGE_RESOLUTIONS, UsageHistory, UsagePoint},
    pb,
};
use serde::{Deserialize, Serialize};

/// Beyond this number, the series that has been idle for the longest time is dropped.
const MAX_SERIES: usize = 512;
/// The name of the node's own series. The others are called `deployment/service` or `deployment/domain`.
const NODE: &str = "";

/// The samples of one step.
#[derive(Debug, Serialize, Deserialize)]
struct Slot {
    /// The number of the step since the Unix epoch.
    step: u32,
    samples: u16,
    sum: UsagePoint,
}

/// The slots of one resolution, the oldest first. Steps without samples have no slot.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Ring(VecDeque<Slot>);

/// A ring for each of the `USAGE_RESOLUTIONS`.
#[derive(Debug, Default, Serialize, Deserialize)]
struct Series([Ring; 3]);

#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct UsageRings(BTreeMap<String, Series>);

/// The samples that fall into one point of a response.
#[derive(Debug, Clone, Copy, Default)]
struct PointSum {
    samples: f32,
    sum: UsagePoint,
}

impl Ring {
    fn record(&mut self, at: Timestamp, point: UsagePoint, unit: Span, kept: Span) {
        let slots = &mut self.0;
        let step = (at.0 / unit.0) as u32;

        // Slots lie in the future if the clock was set back.
        while slots.back().is_some_and(|slot| slot.step > step) {
            slots.pop_back();
        }

        let current = slots.pop_back_if(|slot| slot.step == step);
        let mut slot = current.unwrap_or(Slot { step, samples: 0, sum: UsagePoint::default() });
        slot.sum += point;
        slot.samples = slot.samples.saturating_add(1);

        // The current step is incomplete, and comes on top of those that are kept. The capacity is
        // exact, because growing by doubling would waste up to half of the memory.
        let capacity = (kept.0 / unit.0) as usize + 1;
        while slots.len() >= capacity {
            slots.pop_front();
        }
        slots.reserve_exact(capacity - slots.len());
        slots.push_back(slot);
    }
}

impl Series {
    fn record(&mut self, at: Timestamp, point: UsagePoint) {
        for (ring, (unit, kept)) in self.0.iter_mut().zip(USAGE_RESOLUTIONS) {
            ring.record(at, point, unit, kept);
        }
    }

    fn newest_step(&self) -> Option<u32> {
        let [finest, ..] = &self.0;
        finest.0.back().map(|slot| slot.step)
    }

    /// Adds up the samples for each point of a request.
    fn add_up(&self, request: &pb::UsageHistoryRequest) -> Vec<PointSum> {
        // The coarsest ring whose steps fit into a point reaches back the furthest.
        let point_ms = (request.period_ms / u64::from(request.points.max(1))).max(1);
        let fits = |(unit, _): &(Span, Span)| point_ms.is_multiple_of(unit.0);
        let resolution = USAGE_RESOLUTIONS.iter().rposition(fits).unwrap_or(0);
        let (unit, _) = USAGE_RESOLUTIONS[resolution];

        let mut points = vec![PointSum::default(); request.points as usize];
        for slot in &self.0[resolution].0 {
            let at = u64::from(slot.step) * unit.0;
            if let Some(offset) = at.checked_sub(request.start)
                && let Some(point) = points.get_mut((offset / point_ms) as usize)
            {
                point.samples += f32::from(slot.samples);
                point.sum += slot.sum;
            }
        }
        points
    }
}

impl PointSum {
    /// Returns the mean over the time in which the node took samples. A service counts as zero
    /// while it is elsewhere, so that the shares of all nodes add up.
    fn average_over(&self, node: &Self) -> Option<UsagePoint> {
        if self.samples == 0.0 {
            return None;
        }
        Some(self.sum.scale(1.0 / self.samples.max(node.samples)))
    }
}

impl UsageRings {
    pub(super) fn record(
        &mut self,
        at: Timestamp,
        node: UsagePoint,
        services: &BTreeMap<String, UsagePoint>,
    ) {
        self.0.entry(NODE.to_owned()).or_default().record(at, node);
        for (name, point) in services {
            self.0.entry(name.clone()).or_default().record(at, *point);
        }

        // The node's series sorts first, so searching from the end never chooses it in a tie.
        while self.0.len() > MAX_SERIES {
            let idlest = self.0.iter().rev().min_by_key(|(_, series)| series.newest_step());
            let Some(name) = idlest.map(|(name, _)| name.clone()) else { break };
            self.0.remove(&name);
        }
    }

    /// Drops the series of deployments that no longer exist.
    pub(super) fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| find_deployment(name).is_none_or(&exists));
    }

    pub(super) fn read(&self, request: &pb::UsageHistoryRequest) -> UsageHistory {
        let mut history = UsageHistory::default();
        let Some(node) = self.0.get(NODE) else { return history };
        let node_sums = node.add_up(request);

        for (name, series) in &self.0 {
            let deployment = find_deployment(name);
            if let Some(wanted) = &request.deployment
                && deployment.is_some_and(|deployment| deployment != wanted)
            {
                continue;
            }

            let sums = series.add_up(request);
            let points: Vec<_> =
                sums.iter().zip(&node_sums).map(|(sum, node)| sum.average_over(node)).collect();
            if points.iter().all(Option::is_none) {
                continue;
            }

            let entry = match deployment {
                None => history.nodes.entry(name.clone()),
                Some(deployment) if request.by_deployment => {
                    history.services.entry(deployment.to_owned())
                }
                Some(_) => history.services.entry(name.clone()),
            };
            entry.or_default().add_points(&points);
        }
        history
    }
}

/// Returns the deployment of a series, or `None` for the node's series.
fn find_deployment(series: &str) -> Option<&str> {
    series.split_once('/').map(|(deployment, _)| deployment)
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn record(rings: &mut UsageRings, times: std::ops::Range<u64>, services: &[&str]) {
        let point = UsagePoint::from([2.0; 7]);
        let services = services.iter().map(|name| ((*name).to_owned(), point)).collect();
        for at in times.step_by(15_000) {
            rings.record(Timestamp(at), point, &services);
        }
    }

    fn read(rings: &UsageRings, start: u64, hours: u32) -> Vec<Option<u32>> {
        let request = pb::UsageHistoryRequest {
            start,
            period_ms: u64::from(hours) * HOUR,
            points: hours,
            by_deployment: true,
            ..Default::default()
        };
        rings.read(&request).services["shop"]
            .points
            .iter()
            .map(|point| point.map(|point| point.cpu.round() as u32))
            .collect()
    }

    #[test]
    fn an_outage_is_a_gap_and_an_absent_service_counts_as_zero() {
        let mut rings = UsageRings::default();
        record(&mut rings, 0..HOUR / 2, &["shop/web", "shop/db"]);
        record(&mut rings, 9000 * HOUR..9001 * HOUR, &["shop/web"]);
        record(&mut rings, 2 * HOUR..5 * HOUR / 2, &["shop/web"]);
        record(&mut rings, 5 * HOUR / 2..3 * HOUR, &[]);
        assert_eq!(read(&rings, 0, 3), [Some(4), None, Some(1)]);
    }

    #[test]
    fn a_week_of_a_service_takes_25_kib() {
        let mut rings = UsageRings::default();
        record(&mut rings, 0..200 * HOUR, &["shop/web"]);
        assert_eq!(read(&rings, 32 * HOUR, 168), [Some(2); 168]);
        let slots: usize = rings.0["shop/web"].0.iter().map(|ring| ring.0.capacity()).sum();
        assert!(slots * size_of::<Slot>() <= 25 << 10);

        for number in 0..600 {
            record(&mut rings, 201 * HOUR..201 * HOUR + 1, &[&format!("many/{number}")]);
        }
        assert_eq!(rings.0.len(), MAX_SERIES);
        assert!(rings.0.contains_key(NODE));
        assert!(!rings.0.contains_key("shop/web"));
    }

    #[test]
    fn rings_keep_the_format_in_which_released_nodes_saved_them() {
        let mut rings = UsageRings::default();
        record(&mut rings, HOUR..HOUR + 1, &[]);

        let ring = |step: u32| vec![(step, 1_u16, [2.0_f32; 7])];
        let released = BTreeMap::from([("", [ring(240), ring(12), ring(1)])]);
        assert_eq!(postcard::to_vec(&rings).unwrap(), postcard::to_vec(&released).unwrap());
    }
}
