//! Runs a cluster whose volumes have contents, and keeps a ledger of them outside the cluster.
//!
//! An operator mixes all features that touch data, one command after another, while the services
//! write. The nodes copy, back up, prune and delete real files with their own code.
//!
//! | module | task |
//! |---|---|
//! | `site` | the hosts, their power and their clocks |
//! | `files` | what the services write, and where it lies |
//! | `writes`, `backups` | what must still exist |
//! | `project` | the manifests |
//! | `command` | what the operator does next |
//! | `operator` | carries commands out, and tells the ledger what they have named |

mod backups;
mod command;
mod files;
mod operator;
mod project;
mod site;
mod writes;

use std::time::Duration;

use self::operator::Operator;
pub use self::site::Site;
use crate::{
    run::{Options, Report, scratch, simulate},
    trace::Trace,
    upgrade::UpgradePlan,
};

const WEEK: Duration = Duration::from_hours(7 * 24);

/// The usual length of a run, within which its upgrade ends.
const RUN_TIME: Duration = Duration::from_mins(4);

/// Runs a seed on this thread, with simulated time.
#[must_use]
pub fn run(options: Options) -> Report {
    let directory = scratch();
    simulate(async {
        let upgrade = UpgradePlan::draw(options.seed, RUN_TIME);
        let site = Site::start(directory.path(), options.seed, upgrade).await;
        let mut operator = Operator::new(site, options.seed, Trace::new(options.trace));
        let result = Box::pin(operator.work()).await;
        operator.conclude(result).await
    })
}
