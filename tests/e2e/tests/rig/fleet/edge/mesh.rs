//! Tests a node that clients reach, but that cannot reach the replicas.

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Direction, Run as _, Timeout};

use super::{
    ask_health, set_floating_address, visitors::Visits, wait_for_holder, wait_for_problem,
};
use crate::fleet::peers;

/// The rig deletes the tables whose names begin with `jaco` after each scenario.
const TABLE: &str = "table inet jaco_broken_mesh";

fn wait_for_health(fleet: &Fleet, host: usize, wanted: u16) -> Outcome {
    Ok(fleet.cluster().until(Timeout::LONG, "another health status", || {
        let status = ask_health(fleet, host)?;
        if status == wanted { Ok(()) } else { Err(status.to_string()) }
    })?)
}

pub(crate) fn clients_are_led_away_from_a_broken_mesh(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let address = set_floating_address(fleet)?;
    let holder = wait_for_holder(fleet, address)?;
    fleet.cli(0).run(&["node", "cordon", fleet.cluster().node(holder).name()])?;
    peers::apply(fleet, 1, "")?;
    let run_nft = |fleet: &Fleet, script: String| {
        fleet.cluster().rig().host(holder).command("nft").arg(script).text()
    };

    let visits = Visits::during(fleet, (address, 80).into(), |fleet| {
        let chain = "type filter hook input priority -300; udp dport 51820 drop;";
        run_nft(fleet, format!("{TABLE} {{ chain input {{ {chain} }}; }}"))?;
        wait_for_health(fleet, holder, 503)
    })?;
    fleet.record("outage", format!("{:.1?}", visits.longest_gap));
    assert_ne!(wait_for_holder(fleet, address)?, holder);
    wait_for_problem(fleet, holder, "The mesh between")?;
    run_nft(fleet, format!("delete {TABLE}"))?;
    wait_for_health(fleet, holder, 200)?;

    // Now the node cannot even report its fault.
    for other in [1, 2].map(|step| peers::hosts(fleet)[(holder + step) % 3]) {
        fleet.cluster().rig().host(holder).lose(Direction::From, other, 100)?;
    }
    wait_for_health(fleet, holder, 503)
}
