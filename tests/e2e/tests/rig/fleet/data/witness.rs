//! Takes each host away from two servers and a witness, with PostgreSQL on the floating address.

use std::time::{Duration, Instant};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{ApplicationImage, Timeout, until};

use super::{
    failover::{boot, pull_plug, remove_diverged_copies, wait_for_fresh_copy},
    postgres::{DATA_DIRECTORY, render_postgres},
    testbed::Testbed,
};
use crate::{
    fleet::edge::{ask_health, set_floating_address},
    restores::text,
};

const WITNESS: usize = 2;
/// Refused connections count for a minute, and their problem is then listed as recovered for another.
const RECOVERY_TIME: Timeout = Timeout(Duration::from_mins(3));
const MANIFEST: &str =
    "deployment: bank\nvolumes: {data: {copy: 3s, failover: {after: 10s, max_loss: 1m}}}";

pub(crate) fn two_servers_and_a_witness_survive_the_loss_of_any_one(fleet: &mut Fleet) -> Outcome {
    fleet.cluster().rig().load_applications(&[ApplicationImage::Postgres])?;
    let testbed = form_with_witness(fleet)?;
    let compose = format!(
        "{}    ports: ['15432:5432']\n  client: {{image: 'postgres:15', entrypoint: sleep 1d, \
         stop_signal: SIGKILL, tmpfs: {DATA_DIRECTORY}, deploy: {{mode: global}}}}\n\
         volumes: {{data: {{}}}}\n",
        render_postgres("data")
    );
    let project = testbed.write_project("bank", &compose)?;
    project.put("jaco.yaml", MANIFEST)?;
    project.apply(&testbed.laptop)?;
    testbed.connect_database(&project)?.query("create table losses (host int primary key)")?;

    let fleet = testbed.fleet;
    let address = set_floating_address(fleet)?;
    let target = format!("host={address} port=15432 user=orders connect_timeout=2");
    let (first, _) = project.locate("db")?;

    // The database is on each server when that is lost.
    for (round, lost) in [first, WITNESS, 1 - first].into_iter().enumerate() {
        wait_for_fresh_copy(fleet, "bank/data")?;
        let survivor = usize::from(lost == 0);
        let mut clients = project.list_running("client")?.into_iter();
        let (_, client) = clients.find(|(host, _)| *host == survivor).ok_or("no client")?;

        let began = Instant::now();
        pull_plug(fleet, lost)?;
        let sql = format!(
            "insert into losses values ({lost}) on conflict do nothing; select count(*) from losses"
        );
        let rows = until(Timeout::LONG, "a write", || {
            client.run(&["psql", &target, "-qAtc", &sql]).map_err(|error| error.to_string())
        })?;
        assert_eq!(rows, (round + 1).to_string());
        fleet.record(&format!("a write without host {lost}"), format!("{:.1?}", began.elapsed()));

        let node = fleet.cluster().node(survivor);
        node.wait_for(Timeout::NORMAL, "a server to lead", &["cluster", "status"], |status| {
            let leader = status["leader"].as_str().and_then(|name| fleet.cluster().place(name));
            leader.is_some_and(|leader| ![lost, WITNESS].contains(&leader))
        })?;
        boot(fleet, lost)?;
        fleet.cluster().rig().host(lost).heal()?;
        remove_diverged_copies(fleet)?;
    }

    assert_eq!(fleet.engine(WITNESS).docker(&["ps", "--all", "--quiet"])?, "");
    assert_eq!(ask_health(fleet, WITNESS)?, 503);
    fleet.cluster().node(0).wait_for(RECOVERY_TIME, "no problem", &["problems"], |problems| {
        problems.as_array().is_some_and(Vec::is_empty)
    })?;
    Ok(())
}

fn form_with_witness(fleet: &mut Fleet) -> Outcome<Testbed<'_>> {
    fleet.daemons()?;
    let cluster = fleet.cluster();
    let init = cluster.init()?;
    cluster.join(1, 0)?;

    let token = text(&fleet.cli(0).json(&["node", "issue-join-token", "--witness"])?, "token");
    let peer = cluster.node(0).server();
    fleet.cli(WITNESS).run(&["node", "join", "--peer", peer, "--token", &token])?;
    cluster.wait_ready(Timeout::NORMAL)?;
    cluster.wait_voters(&[0, 1, WITNESS], Timeout::NORMAL, 3)?;
    Ok(Testbed::new(fleet, &init))
}
