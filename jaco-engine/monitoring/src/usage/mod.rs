//! Keeps a week of usage in rings of three resolutions.

use std::collections::{BTreeMap, VecDeque};

use jaco_model::{
    model::{Timestamp, USAGE_RESOLUTIONS, UsageHistory, UsagePoint},
    pb,
};
use serde::{Deserialize, Serialize};

/// Beyond this number, the series that has been idle for the longest time is dropped.
const MAX_SERIES: usize = 512;
/// The name of the node's own series.
pub const NODE: &str = "";

#[derive(Debug, Serialize, Deserialize)]
struct Slot {
    /// The number of the step since the Unix epoch.
    step: u32,
    samples: u16,
    sum: UsagePoint,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub struct UsageRings(BTreeMap<String, [VecDeque<Slot>; 3]>);

impl UsageRings {
    pub fn record(&mut self, at: Timestamp, points: &BTreeMap<String, UsagePoint>) {
        for (name, point) in points {
            for (ring, (unit, kept)) in
                self.0.entry(name.clone()).or_default().iter_mut().zip(USAGE_RESOLUTIONS)
            {
                let step = (at.0 / unit.0) as u32;
                let capacity = (kept.0 / unit.0) as usize + 1;
                // The clock was set back.
                while ring.pop_back_if(|slot| slot.step > step).is_some() {}
                let mut slot = ring.pop_back_if(|slot| slot.step == step).unwrap_or(Slot {
                    step,
                    samples: 0,
                    sum: UsagePoint::default(),
                });
                slot.sum += *point;
                slot.samples = slot.samples.saturating_add(1);
                ring.drain(..(ring.len() + 1).saturating_sub(capacity));
                ring.reserve_exact(capacity - ring.len());
                ring.push_back(slot);
            }
        }
        while self.0.len() > MAX_SERIES
            && let Some((idle, _)) =
                self.0.iter().rev().min_by_key(|(_, [ring, ..])| ring.back().map(|slot| slot.step))
        {
            self.0.remove(&idle.clone());
        }
    }

    /// Drops the series of other deployments.
    pub fn retain(&mut self, exists: impl Fn(&str) -> bool) {
        self.0.retain(|name, _| {
            name.split_once('/').is_none_or(|(deployment, _)| exists(deployment))
        });
    }

    pub fn read(&self, request: &pb::UsageHistoryRequest) -> UsageHistory {
        let step = (request.period_ms / u64::from(request.points.max(1))).max(1);
        let mut history = UsageHistory::default();
        let tier = USAGE_RESOLUTIONS
            .iter()
            .rposition(|(unit, _)| step.is_multiple_of(unit.0))
            .unwrap_or_default();
        let add_up = |name: &str| {
            let mut sums = vec![(0.0, UsagePoint::default()); request.points as usize];
            for slot in self.0.get(name).into_iter().flat_map(|rings| &rings[tier]) {
                let offset =
                    (u64::from(slot.step) * USAGE_RESOLUTIONS[tier].0.0).checked_sub(request.start);
                if let Some((samples, sum)) =
                    offset.and_then(|offset| sums.get_mut((offset / step) as usize))
                {
                    *samples += f32::from(slot.samples);
                    *sum += slot.sum;
                }
            }
            sums
        };
        // A service counts as zero while it is elsewhere, so that the shares of the nodes add up.
        let of_node = add_up(NODE);
        for name in self.0.keys() {
            let (all, key) = match name.split_once('/') {
                None => (&mut history.nodes, NODE),
                Some((deployment, _))
                    if request.deployment.iter().any(|only| only != deployment) =>
                {
                    continue;
                }
                Some((deployment, _)) => {
                    (&mut history.services, if request.by_deployment { deployment } else { name })
                }
            };
            let points: Vec<_> = add_up(name)
                .iter()
                .zip(&of_node)
                .map(|((own, sum), (samples, _))| {
                    (*own > 0.0).then(|| sum.scale(1.0 / own.max(*samples)))
                })
                .collect();
            if points.iter().any(Option::is_some) {
                all.entry(key.to_owned()).or_default().add_points(&points);
            }
        }
        history
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: u64 = 3_600_000;

    fn record(rings: &mut UsageRings, times: std::ops::Range<u64>, names: &[&str]) {
        let points = names.iter().map(|name| ((*name).to_owned(), [2.0; 7].into())).collect();
        times.step_by(15_000).for_each(|at| rings.record(Timestamp(at), &points));
    }

    fn read(rings: &UsageRings, start: u64, hours: u32) -> Vec<Option<u32>> {
        let request = pb::UsageHistoryRequest {
            start,
            period_ms: u64::from(hours) * HOUR,
            points: hours,
            by_deployment: true,
            deployment: None,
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
        record(&mut rings, 0..HOUR / 2, &[NODE, "shop/web", "shop/db"]);
        record(&mut rings, 9000 * HOUR..9001 * HOUR, &[NODE, "shop/web"]);
        record(&mut rings, 2 * HOUR..5 * HOUR / 2, &[NODE, "shop/web"]);
        record(&mut rings, 5 * HOUR / 2..3 * HOUR, &[NODE]);
        assert_eq!(read(&rings, 0, 3), [Some(4), None, Some(1)]);
    }

    #[test]
    fn a_week_of_a_service_takes_25_kib() {
        let mut rings = UsageRings::default();
        record(&mut rings, 0..200 * HOUR, &[NODE, "shop/web"]);
        assert_eq!(read(&rings, 32 * HOUR, 168), [Some(2); 168]);
        assert!(
            rings.0["shop/web"]
                .iter()
                .map(|ring| ring.capacity() * size_of::<Slot>())
                .sum::<usize>()
                <= 25 << 10
        );
        (0..600).for_each(|n| {
            record(&mut rings, 201 * HOUR..201 * HOUR + 1, &[NODE, &format!("many/{n}")])
        });
        assert!(
            rings.0.len() == MAX_SERIES
                && rings.0.contains_key(NODE)
                && !rings.0.contains_key("shop/web")
        );
    }
}
