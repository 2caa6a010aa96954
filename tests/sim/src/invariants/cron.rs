//! Checks that a scheduled run never happens twice, according to the log and to the started containers.

use std::collections::BTreeMap;

use jaco_engine::testing::{engine::Act, replay::ReplayedEntry};
use jaco_model::model::{DeploymentName, Intent, ServiceName, Timestamp};

use super::{Broken, Invariant};
use crate::{
    scenario::Deployment,
    world::{World, observer::ObservedAct},
};

#[derive(Default)]
pub(super) struct Cron {
    /// The newest decided run of each existing service.
    decided: BTreeMap<(DeploymentName, ServiceName), Timestamp>,
    /// The number of started containers for each replica and run.
    started: BTreeMap<(String, String), u32>,
}

impl Invariant for Cron {
    fn name(&self) -> &'static str {
        "a scheduled run never starts twice"
    }

    fn entry(&mut self, step: &ReplayedEntry) -> Result<(), Broken> {
        for row in step.after.deployments() {
            let former = step.before.deployment(&row.name);
            for (service, history) in &row.ticks {
                let known = former.and_then(|d| d.ticks.get(service));
                let newest = self.decided.entry((row.name.clone(), service.clone())).or_default();
                for run in
                    history.runs.iter().filter(|r| known.is_none_or(|k| k.run(r.tick).is_none()))
                {
                    if run.tick <= *newest {
                        let index = step.index;
                        let time = run.tick;
                        return Err(format!("entry {index} decides {service} of {time} again"));
                    }
                    *newest = run.tick;
                }
            }
        }
        // A deployment that is deleted and applied again counts as a new one.
        self.decided.retain(|(deployment, _), _| step.after.deployment(deployment).is_some());
        if step.after.deployments().all(|row| row.name.as_str() != Deployment::Timed.name()) {
            self.started.clear();
        }

        let mut replicas: BTreeMap<_, u32> = BTreeMap::new();
        for replica in step.after.replicas().filter(|r| r.intent == Intent::Run) {
            let Some(time) = replica.tick else { continue };
            let of = (&replica.id.deployment, &replica.id.service, time);
            *replicas.entry(of).or_default() += 1;
        }
        match replicas.into_iter().find(|(_, count)| *count > 1) {
            Some((of, count)) => Err(format!("entry {} has {count} of {of:?}", step.index)),
            None => Ok(()),
        }
    }

    fn observe_act(&mut self, seen: &ObservedAct, _: &World) -> Result<(), Broken> {
        let Act::Start(id) = &seen.act else { return Ok(()) };
        let timed = Deployment::Timed.name();
        let of = seen.copies.iter().find(|c| c.container == *id && c.host == seen.host);
        let Some(copy) = of.filter(|c| c.replica.split('.').next() == Some(timed)) else {
            return Ok(());
        };
        let Some(tick) = &copy.tick else { return Ok(()) };
        // The restart policy forbids restarts, so each run may start only one container.
        let count = self.started.entry((copy.replica.clone(), tick.clone())).or_default();
        *count += 1;
        match *count {
            1 => Ok(()),
            n => Err(format!("{} starts {} of {tick} for the {n}. time", seen.host, copy.replica)),
        }
    }
}
