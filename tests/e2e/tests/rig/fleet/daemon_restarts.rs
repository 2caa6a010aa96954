//! Tests that clients and containers notice nothing of a restarted daemon, except that some answers take longer.

use std::time::Duration;

use jaco_e2e::{AskingContainers, Fleet, Outcome, Questions, observe};
use jaco_harness::{Host, Load, Requests, Target, Targets, Timeout, http_get};
use serde_json::Value;

use super::{
    client_load::{record_results, start_clients},
    peers,
    places::{Place, places},
};

/// Leads to the web server of the peers.
const PUBLISHED_PORT: u16 = 18080;
/// Maximum number of connections to published ports that are cut. A daemon that stops closes them at their next pause, and
/// an answer can take longer than that on a busy machine. If new connections did not wait, each restart would cut more.
const MAX_CUT_CONNECTIONS: usize = 6;

/// Sends requests to the published port of each host, each over a new connection.
fn request_published_ports(fleet: &Fleet) -> Outcome<Load> {
    let rig = fleet.cluster().rig();
    let url = |host: &Host| format!("http://{}:{PUBLISHED_PORT}/", host.address());
    fleet.cluster().until(Timeout::NORMAL, "each host to publish the port", || {
        rig.hosts()
            .iter()
            .try_for_each(|host| http_get(&url(host)).map(drop).map_err(|error| error.to_string()))
    })?;
    let targets = Targets::default();
    let target = |host: &Host| {
        let target = Target::on(rig.host(0), &host.name(), &url(host));
        // Requests wait for a daemon that restarts.
        target.with_timeout(Timeout::NORMAL)
    };
    targets.set(rig.hosts().iter().map(target).collect());
    Ok(Load::start(20, &targets))
}

pub(crate) fn a_restart_cuts_no_request(fleet: &mut Fleet) -> Outcome {
    fleet.form()?;
    // Without systemd, the other nodes do not know that a daemon restarts, and would replace its replicas after some seconds.
    fleet.cli(0).run(&["cluster", "set", "node_down_grace", "5m"])?;
    peers::apply(fleet, 3, &format!("    ports: ['{PUBLISHED_PORT}:8080']\n"))?;
    let places = places(fleet, "site", "app")?;
    let mut containers = AskingContainers::default();
    for (n, place) in places.iter().enumerate() {
        let host = place.host;
        let other = &places[(n + 1) % places.len()];
        assert_ne!(host, other.host, "the connection leads to another host");
        let name = format!("stream from {host} to {}", other.host);
        containers.exchange_lines(name, &place.container, other.address);
        containers.query_names(format!("DNS queries on {host}"), &place.container)?;
    }
    let published = request_published_ports(fleet)?;
    let clients = start_clients(fleet, &[0, 1, 2], "/");
    observe(Duration::from_secs(2), || Ok(()))?;
    for n in 0..3 {
        let took = fleet.cluster_mut().node_mut(n).restart()?;
        fleet.record("restart", format!("{took:.1?}"));
        fleet.cluster().wait_ready(Timeout::LONG)?;
    }
    observe(Duration::from_secs(2), || Ok(()))?;

    let seen = clients.finish();
    record_results(fleet, &seen);
    let published = published.finish();
    let asked = containers.finish()?;
    for (name, questions) in &asked {
        let Questions { answered, unanswered, slowest } = questions;
        let numbers = format!("{answered} answered, {unanswered} not, slowest {slowest:.0?}");
        fleet.record(name, numbers);
    }
    assert!(seen.failed.is_empty(), "{:#?}", seen.failed);
    assert!(seen.broken.is_empty(), "{:#?}", seen.broken);
    assert!(seen.answered > 1_000, "{} were answered", seen.answered);
    assert!(seen.closed >= 6, "each daemon closes its WebSockets properly: {}", seen.closed);
    assert!(asked.iter().all(|(_, questions)| questions.unanswered == 0), "{asked:#?}");
    new_connections_to_published_ports_wait(fleet, &published);
    no_replica_has_failed(fleet)?;
    end_container_with_its_daemon(fleet, &places[0])?;
    no_replica_has_failed(fleet)
}

/// Ends a container while its daemon restarts, as often as a replica may fail in a row before it is shown as failed.
fn end_container_with_its_daemon(fleet: &mut Fleet, place: &Place) -> Outcome {
    for _ in 0..3 {
        fleet.cluster_mut().node_mut(place.host).stop()?;
        place.engine.docker(&["kill", &place.container.id])?;
        fleet.cluster_mut().node_mut(place.host).start()?;
        fleet.cluster().until(Timeout::NORMAL, "the container to run again", || {
            let running = fleet.running("app").map_err(|error| error.to_string())?;
            if running == [1, 1, 1] { Ok(()) } else { Err(format!("{running:?}")) }
        })?;
    }
    Ok(())
}

fn new_connections_to_published_ports_wait(fleet: &Fleet, requests: &Requests) {
    let Requests { answered, failed, slowest } = requests;
    let numbers = format!("{answered} answered, {} cut, slowest {slowest:.0?}", failed.len());
    fleet.record("published ports", numbers);
    let is_refused = |error: &String| error.contains("refused");
    assert!(!failed.iter().any(is_refused), "{failed:#?}");
    assert!(failed.len() <= MAX_CUT_CONNECTIONS, "{failed:#?}");
}

/// Checks that the restarts of the daemons do not count as failures of the containers.
fn no_replica_has_failed(fleet: &Fleet) -> Outcome {
    fleet.wait_replicas(0, Timeout::NORMAL, "the first containers to run", |rows| {
        rows.len() == 3 && rows.iter().all(|row| row.state == "running" && row.generation == 1)
    })?;
    let events = fleet.cli(0).json(&["events", "site"])?;
    let has_failed = |event: &Value| event["state"] == "failed";
    assert!(!events.as_array().into_iter().flatten().any(has_failed), "{events}");
    Ok(())
}
