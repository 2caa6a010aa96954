//! Upgrades a cluster with a database, a standing copy, backups, forward authentication, Traefik's
//! labels and a notification target, one node at a time and under requests.
//!
//! `JACO_EARLIER_JACOD` and `JACO_EARLIER_JACO` specify the released binaries. Without them, the current ones stand in.

mod notes;
mod pager;
mod shop;
mod wiki;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Cli, Timeout};

use self::{notes::Notes, pager::Pager, shop::Shop, wiki::Wiki};
use super::upgrade::{form_earlier_cluster, upgrade_host, use_earlier_binary};

/// The host that is upgraded first. It runs the database, so the standing copy is on the other version.
const FIRST: usize = 0;
const SECOND: usize = 1;
/// The host that keeps the earlier version the longest.
const LAST: usize = 2;

#[derive(Debug, Clone, Copy)]
enum Version {
    Earlier,
    Current,
}

impl Version {
    const BOTH: [Self; 2] = [Self::Earlier, Self::Current];

    /// Returns a host that runs this version as long as the versions are mixed.
    fn host(self) -> usize {
        match self {
            Self::Earlier => LAST,
            Self::Current => FIRST,
        }
    }

    /// Returns the CLI of this version, connected to a daemon of the other version.
    fn cli(self, fleet: &Fleet) -> Cli {
        match self {
            Self::Earlier => use_earlier_binary(&fleet.cli(Self::Current.host())),
            Self::Current => fleet.cli(Self::Earlier.host()),
        }
    }
}

pub(crate) fn guards_moves_and_backups_work_while_versions_are_mixed(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let testbed = form_earlier_cluster(fleet)?;
    let earlier = use_earlier_binary(&testbed.laptop);
    let mut shop = Shop::deploy(&testbed, &earlier, FIRST)?;
    let mut notes = Notes::deploy(&testbed, &earlier)?;
    let wiki = Wiki::deploy(&testbed, &earlier)?;
    let pager = Pager::add(&testbed, &earlier)?;
    let requests = shop.start_requests(testbed.fleet)?;

    // The only current node sends to earlier ones, and receives from them.
    upgrade_host(testbed.fleet, FIRST)?;
    pager.cause_problem(&testbed.laptop)?;
    for_each_leader_and_cli(testbed.fleet, |fleet, cli| {
        notes.move_to(fleet, cli, FIRST)?;
        notes.back_up_and_restore(cli)?;
        notes.move_to(fleet, cli, LAST)?;
        shop.change_route(fleet, cli)
    })?;
    shop.copy_and_back_up(testbed.fleet)?;
    pager.test_every_node(testbed.fleet)?;

    // The notes are now on the only earlier node, so their backups go to current ones.
    upgrade_host(testbed.fleet, SECOND)?;
    for_each_leader_and_cli(testbed.fleet, |fleet, cli| {
        notes.back_up_and_restore(cli)?;
        shop.change_route(fleet, cli)
    })?;
    shop.copy_and_back_up(testbed.fleet)?;
    choose_leader(testbed.fleet, FIRST)?;
    wiki.apply(testbed.fleet, &testbed.fleet.cli(FIRST))?;
    pager.wait_for_problem()?;

    // From here on, the cluster writes everything in the current formats.
    upgrade_host(testbed.fleet, LAST)?;
    wait_for_one_version(testbed.fleet)?;
    pager.resolve_problem(&testbed.laptop)?;
    wiki.apply(testbed.fleet, &testbed.laptop)?;
    for cli in [&testbed.laptop, &earlier] {
        shop.apply_unchanged(testbed.fleet, cli)?;
        shop.change_route(testbed.fleet, cli)?;
    }
    notes.move_to(testbed.fleet, &testbed.laptop, SECOND)?;
    notes.back_up_and_restore(&testbed.laptop)?;
    shop.wait_for_fresh_copy(testbed.fleet)?;
    pager.test_every_node(testbed.fleet)?;
    pager.wait_for_resolution()?;

    shop.assert_untouched(testbed.fleet)?;
    requests.finish(testbed.fleet);
    shop.restore_database(&testbed)
}

/// Runs a check with a leader of each version and a CLI of each version.
fn for_each_leader_and_cli(
    fleet: &Fleet,
    mut check: impl FnMut(&Fleet, &Cli) -> Outcome,
) -> Outcome {
    for leader in Version::BOTH {
        for cli in Version::BOTH {
            // A busy machine may have caused an election since the last check.
            choose_leader(fleet, leader.host())?;
            fleet.record("checking", format!("{leader:?} leader, {cli:?} CLI"));
            check(fleet, &cli.cli(fleet))?;
        }
    }
    Ok(())
}

fn choose_leader(fleet: &Fleet, host: usize) -> Outcome {
    let cluster = fleet.cluster();
    let name = cluster.node(host).name();
    if cluster.leader(&[host])? != host {
        fleet.cli(host).run(&["cluster", "transfer-leader", name])?;
    }

    let status = ["cluster", "status"];
    cluster.wait_everywhere(&[FIRST, SECOND, LAST], Timeout::NORMAL, name, &status, |status| {
        status["leader"] == name
    })?;
    Ok(())
}

/// Waits until the state has the same version for all nodes, which turns on that version's features.
fn wait_for_one_version(fleet: &Fleet) -> Outcome {
    let hosts = [FIRST, SECOND, LAST];
    let list = ["node", "list"];
    fleet.cluster().wait_everywhere(&hosts, Timeout::NORMAL, "one version", &list, |nodes| {
        hosts.iter().all(|&host| nodes[host]["version"] == nodes[FIRST]["version"])
    })?;
    Ok(())
}
