//! Runs a command while clients use a deployment on this host, and counts what they notice.
//!
//! The clients send requests and WebSocket messages through the ingress, and never retry. One container of the deployment
//! queries its DNS server, and keeps a TCP connection to a second one, which may be on another host. Both run `rig-peer` as the
//! service `app`.

use std::{
    env,
    io::{self, Write as _},
    net::{IpAddr, Ipv4Addr, SocketAddr},
    process::{Command, ExitCode},
    time::{Duration, Instant},
};

use jaco_e2e::{
    AskingContainers, ClientLoad, ClientLoadOptions, ClientResults, Outcome, Questions, observe,
};
use jaco_harness::{Container, Engine, EngineRelease};

const USAGE: &str = "usage: rig-clients <domain> <requests per second> <engine of the second container> <command>...";
const ENGINE: &str = "/var/run/docker.sock";
/// The time of the load before and after the command.
const MARGIN: Duration = Duration::from_secs(3);
/// Enough for a daemon that restarts on an emulated processor.
const RESPONSE_TIMEOUT: Duration = Duration::from_secs(30);
/// The number of failures that are printed.
const MAX_PRINTED_FAILURES: usize = 10;

fn main() -> ExitCode {
    let arguments: Vec<String> = env::args().skip(1).collect();
    match run(&arguments) {
        Ok(true) => ExitCode::SUCCESS,
        Ok(false) => ExitCode::FAILURE,
        Err(error) => {
            say(format_args!("rig-clients: {error}"));
            ExitCode::FAILURE
        }
    }
}

/// Returns true if the command succeeded and no client noticed anything.
fn run(arguments: &[String]) -> Outcome<bool> {
    let [domain, per_second, second_engine, program, arguments @ ..] = arguments else {
        return Err(USAGE.into());
    };
    let per_second: u32 = per_second.parse().map_err(|_| USAGE)?;
    let mut containers = AskingContainers::default();
    ask_between_containers(&mut containers, second_engine)?;
    let clients = ClientLoad::start(&ClientLoadOptions {
        nodes: vec![SocketAddr::from((Ipv4Addr::LOCALHOST, 80))],
        domain: domain.clone(),
        path: "/".to_owned(),
        per_second,
        connections: 8,
        sockets: 4,
        timeout: RESPONSE_TIMEOUT,
    });
    observe(MARGIN, || Ok(()))?;
    let started = Instant::now();
    let status = Command::new(program).args(arguments).status()?;
    let took = started.elapsed();
    observe(MARGIN, || Ok(()))?;

    let expected = clients.elapsed().as_secs() * u64::from(per_second);
    say(format_args!("{status} after {took:.1?}, with {per_second} requests per second:"));
    let is_unnoticed = report_clients(&clients.finish(), usize::try_from(expected)?);
    let asked = containers.finish()?;
    let incomplete = asked.iter().filter(|(name, questions)| !report_questions(name, questions));
    Ok(status.success() && is_unnoticed && incomplete.count() == 0)
}

/// Lets a container of the service `app` ask its DNS server and another container.
fn ask_between_containers(containers: &mut AskingContainers, second_engine: &str) -> Outcome {
    let first = find_container(ENGINE, None)?;
    let second = find_container(second_engine, Some(&first))?;
    containers.query_names("DNS queries", &first)?;
    containers.exchange_lines(format!("lines to {}", second.name), &first, address(&second)?);
    Ok(())
}

/// Returns a running container of the service `app` from the engine behind a socket.
fn find_container(socket: &str, except: Option<&Container>) -> Outcome<Container> {
    let all = Engine::at(socket, EngineRelease::Installed).containers(Some("jaco.service=app"))?;
    let fits = |container: &&Container| {
        container.status == "running" && except.is_none_or(|other| other.id != container.id)
    };
    let found = all.iter().find(fits).cloned();
    Ok(found.ok_or_else(|| format!("two containers of app must run; {socket} has {all:?}"))?)
}

fn address(container: &Container) -> Outcome<IpAddr> {
    let address = container.addresses.values().find(|address| !address.is_empty());
    Ok(address.ok_or_else(|| format!("no address: {container:?}"))?.parse()?)
}

/// Prints what the clients outside have noticed. Returns true if that is nothing, and they came at the expected rate.
fn report_clients(seen: &ClientResults, expected: usize) -> bool {
    let ClientResults { answered, failed, slowest, messages, closed, broken, .. } = seen;
    say(format_args!(
        "  requests: {answered} answered, {} failed, slowest {slowest:.0?}",
        failed.len()
    ));
    say(format_args!(
        "  WebSockets: {messages} messages, {closed} closed, {} broken",
        broken.len()
    ));
    for failure in failed.iter().chain(broken).take(MAX_PRINTED_FAILURES) {
        say(format_args!("    after {:.1?}: {}", failure.at, failure.why));
    }
    // A slow answer delays the next request.
    let is_at_rate = *answered >= expected / 2;
    if !is_at_rate {
        say(format_args!("    fewer than half of {expected} requests were answered"));
    }
    failed.is_empty() && broken.is_empty() && *messages > 0 && is_at_rate
}

/// Prints the answers to the questions of a container. Returns true if all came.
fn report_questions(name: &str, questions: &Questions) -> bool {
    let Questions { answered, unanswered, slowest } = questions;
    say(format_args!("  {name}: {answered} answered, {unanswered} not, slowest {slowest:.0?}"));
    *answered > 0 && *unanswered == 0
}

/// Prints a line.
fn say(line: impl std::fmt::Display) {
    let _ = writeln!(io::stdout(), "{line}");
}
