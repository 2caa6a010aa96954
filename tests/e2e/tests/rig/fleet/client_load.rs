//! Tests that clients notice nothing of an update, and little of a fault.
//!
//! Many clients on the switch keep their connections and WebSockets open and count all failures.

use std::{net::SocketAddr, time::Duration};

use jaco_e2e::{
    ClientFailure, ClientLoad, ClientLoadOptions, ClientResults, Fleet, Outcome, observe,
};

use super::{peers, places::places};

/// Starts clients that request a page from these nodes.
pub(super) fn start_clients(fleet: &Fleet, nodes: &[usize], path: &str) -> ClientLoad {
    let rig = fleet.cluster().rig();
    let at = nodes.iter().map(|n| SocketAddr::new(rig.host(*n).address().into(), 80));
    ClientLoad::start(&ClientLoadOptions {
        nodes: at.collect(),
        domain: "peer.test".to_owned(),
        path: path.to_owned(),
        per_second: 200,
        connections: 4,
        sockets: 2,
        timeout: Duration::from_secs(10),
    })
}

pub(super) fn record_results(fleet: &Fleet, seen: &ClientResults) {
    let requests = format!("{} answered, {} failed", seen.answered, seen.failed.len());
    fleet.record("requests", format!("{requests}, slowest {:.0?}", seen.slowest));
    let sockets = format!("{} closed, {} broken", seen.closed, seen.broken.len());
    fleet.record("WebSockets", format!("{} messages, {sockets}", seen.messages));
}

pub(crate) fn an_update_is_not_noticed_by_clients(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = peers::apply(fleet, 3, "")?;
    let clients = start_clients(fleet, &[0, 1, 2], "/");
    observe(Duration::from_secs(2), || Ok(()))?;
    stack.edit("compose.yml", "VERSION: one", "VERSION: two")?;
    fleet.cli(1).run(&["apply", &stack.manifest(), "--wait=3m"])?;
    observe(Duration::from_secs(3), || Ok(()))?;
    let seen = clients.finish();
    record_results(fleet, &seen);
    assert!(seen.failed.is_empty(), "{:#?}", seen.failed);
    assert!(seen.broken.is_empty(), "{:#?}", seen.broken);
    assert!(seen.answered > 1_000, "{} were answered", seen.answered);
    assert_eq!(seen.connections, 12, "connections of clients are kept");
    assert!(seen.closed >= 6, "each old replica closes its WebSockets: {}", seen.closed);
    assert_eq!(seen.by.len(), 6, "all of both versions answer: {:?}", seen.by);
    Ok(())
}

/// A program that stops in the middle of its responses must get no new requests before its stop signal.
pub(crate) fn a_program_that_ends_at_once_cuts_nobody_off(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    let stack = peers::apply(fleet, 3, "    stop_signal: SIGKILL\n")?;
    let clients = start_clients(fleet, &[0, 1, 2], "/slow?ms=300");
    observe(Duration::from_secs(1), || Ok(()))?;
    stack.edit("compose.yml", "VERSION: one", "VERSION: two")?;
    fleet.cli(2).run(&["apply", &stack.manifest(), "--wait=3m"])?;
    observe(Duration::from_secs(1), || Ok(()))?;
    let seen = clients.finish();
    record_results(fleet, &seen);
    assert!(seen.failed.is_empty(), "{:#?}", seen.failed);
    assert_eq!(seen.by.len(), 6, "all of both versions answer: {:?}", seen.by);
    Ok(())
}

/// The longest time that an undisturbed request takes.
const MAX_REQUEST_TIME: Duration = Duration::from_millis(600);

/// Returns the failures of operations that began in this interval, measured from the start of the clients.
fn begun_in(failure: &[ClientFailure], from: Duration, until: Duration) -> Vec<&ClientFailure> {
    failure.iter().filter(|n| n.at >= from && n.at < until).collect()
}

pub(crate) fn clients_are_sent_to_replicas_that_work(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    peers::apply(fleet, 6, "")?;
    // The third host is disconnected later, so no client uses it.
    let clients = start_clients(fleet, &[0, 1], "/");
    observe(Duration::from_secs(2), || Ok(()))?;
    let there = fleet.containers("app")?;
    let near = there[0].first().ok_or("none here")?;
    let far = there[2].first().ok_or("none there")?;
    let mut faults = Vec::new();
    let mut now = |what, bound| faults.push((what, clients.elapsed(), Duration::from_secs(bound)));
    let watch = |seconds| observe(Duration::from_secs(seconds), || Ok(()));

    for (what, replica) in [("killed here", near), ("killed elsewhere", far)] {
        now(what, 1);
        let host = usize::from(replica.id == far.id) * 2;
        fleet.engine(host).docker(&["kill", &replica.name])?;
        watch(4)?;
    }
    for (what, place) in [("paused here", 0), ("paused elsewhere", 2)] {
        let replica = fleet.containers("app")?[place].last().ok_or("none")?.name.clone();
        now(what, 1);
        fleet.engine(place).docker(&["pause", &replica])?;
        watch(3)?;
        // This fails if the container was restarted meanwhile because of its health check.
        let _ = fleet.engine(place).docker(&["unpause", &replica]);
        watch(1)?;
    }
    now("unhealthy", 1);
    let places = places(fleet, "site", "app")?;
    places.first().ok_or("none runs")?.run(&["/rig-peer", "sick"])?;
    watch(4)?;
    now("cut off", 5);
    fleet.cluster().rig().host(2).cut()?;
    watch(9)?;
    let end = clients.elapsed();
    fleet.cluster().rig().host(2).heal()?;
    let seen = clients.finish();
    record_results(fleet, &seen);
    // A request that was already running when the fault began belongs to that fault.
    let ends = faults.iter().skip(1).map(|fault| fault.1 - MAX_REQUEST_TIME).chain([end]);
    let ends: Vec<_> = ends.collect();
    for ((what, from, bound), until) in faults.into_iter().zip(ends) {
        let failed = begun_in(&seen.failed, from, until);
        let late = begun_in(&seen.failed, from + bound, until);
        fleet.record(what, format!("{} requests failed", failed.len()));
        assert!(late.is_empty(), "{what}, later than {bound:?}: {late:#?}");
    }
    Ok(())
}
