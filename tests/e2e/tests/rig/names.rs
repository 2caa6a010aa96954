//! Tests that names and addresses work as with Docker Compose.

use std::{
    net::{SocketAddr, TcpListener, UdpSocket},
    process::Stdio,
    sync::{Arc, Weak},
    thread,
    time::{Duration, Instant},
};

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{Container, Timeout, http_get, until};
use jaco_test_machine::reserve_port;
use serde_json::Value;

use crate::stacks::{named, shell};

/// Each service returns the address of the client at `/cgi-bin/who`. It listens on port 80 of the address
/// to which `NAME` resolves, because `httpd` cannot resolve names.
const COMPOSE: &str = r#"
x-serving: &serving
  image: busybox:rig
  pull_policy: never
  stop_grace_period: 1s
  command:
    - sh
    - -c
    - |
      busybox mkdir -p /tmp/cgi-bin
      echo '#!/bin/sh' >/tmp/cgi-bin/who
      echo 'printf "\r\n%s\n" "$$REMOTE_ADDR"' >>/tmp/cgi-bin/who
      busybox chmod +x /tmp/cgi-bin/who
      ip=$$(ping -c 1 -W 1 "$$NAME" | busybox sed -n 's/^PING.*(\(.*\)).*/\1/p')
      exec httpd -f -h /tmp -p "$${ip:?}:80"
x-checked: &checked
  test: "wget -q -O /dev/null http://$$NAME/cgi-bin/who"
  interval: 1s
  timeout: 2s
  retries: 30
services:
  web: {<<: *serving, environment: {NAME: web}, healthcheck: *checked}
  titled: {<<: *serving, environment: {NAME: title}, healthcheck: *checked, container_name: title}
  direct: {<<: *serving, environment: {NAME: direct}, healthcheck: *checked, deploy: {endpoint_mode: dnsrr}}
  many: {<<: *serving, environment: {NAME: many}, healthcheck: *checked, deploy: {replicas: 3}}
  srv: {<<: *serving, environment: {NAME: 0.0.0.0}}
  slow:
    <<: *serving
    environment: {NAME: 0.0.0.0}
    healthcheck: {test: "true", interval: 1h}
    ports: ["8099:80"]
  early:
    <<: *serving
    environment: {NAME: 0.0.0.0}
    healthcheck: {test: "true", interval: 1h}
    deploy: {endpoint_mode: dnsrr}
  app:
    image: busybox:rig
    pull_policy: never
    stop_grace_period: 1s
    depends_on: [srv]
    command:
      - sh
      - -c
      - |
        wget -q -O /tmp/first http://srv/cgi-bin/who || echo refused >/tmp/first
        trap 'exit 0' TERM; sleep 86400 & wait $$!
  own:
    image: busybox:rig
    pull_policy: never
    stop_grace_period: 1s
    dns: GATEWAY
    command: [sleep, "86400"]
  inner: {<<: *serving, environment: {NAME: inner}, networks: [back]}
  both: {<<: *serving, environment: {NAME: both}, networks: [back, default]}
networks:
  back: {internal: true}
"#;

pub(crate) fn names_and_addresses_are_as_under_compose(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let gateway = bench.gateway();
    let stack = bench.stack(&named("demo"), &COMPOSE.replace("GATEWAY", &gateway.to_string()))?;
    let server = Arc::new(UdpSocket::bind(SocketAddr::new(gateway.into(), 53))?);
    server.set_read_timeout(Some(Duration::from_millis(200)))?;
    let borrowed = Arc::downgrade(&server);
    thread::spawn(move || answer_foreign_names(&borrowed));
    let began = Instant::now();
    bench.cli().run(&["apply", &stack.manifest()])?;
    let app = bench.container("app")?;
    let run = |container: &Container, script: &str| {
        let output = container.run(&["timeout", "10", "sh", "-c", script]);
        Ok::<_, String>(output.map_err(|error| error.to_string())?.trim().to_owned())
    };
    let address = |container: &Container, network: &str| {
        container.addresses[&format!("jaco_demo_{network}")].clone()
    };
    let own = address(&app, "default");

    // A dependency accepts the very first connection and sees the address of the client.
    let first = until(Timeout::NORMAL, "the first connection", || run(&app, "cat /tmp/first"))?;
    bench.record("applied until the dependant had connected", format!("{:.1?}", began.elapsed()));
    assert_eq!(first, own);

    // Health checks use the service's own name, to whose address the program is bound.
    for replica in ["web.1", "titled.1", "direct.1", "many.1", "many.2", "many.3"] {
        let id = format!("demo.{replica}");
        let healthy = |r: &Value| r["state"] == "running" && r["health"] == "healthy";
        let found = bench.wait_replica(Timeout::NORMAL, &id, "a check by its own name", healthy)?;
        assert_eq!(found["restarts"], 0, "it could listen there at once: {found}");
    }
    for name in [
        "srv",
        "direct",
        "title",
        "many",
        "slow",
        "demo-web-1",
        "web.demo_default",
        "title.demo_default",
        "1.slow",
    ] {
        assert_eq!(run(&app, &format!("wget -q -O - http://{name}/cgi-bin/who"))?, own, "{name}");
    }
    // These also work before the first health check, as soon as the program has started.
    let published = format!("http://{}:8099/cgi-bin/who", bench.host().address());
    until(Timeout::NORMAL, "a published port", || {
        http_get(&published).map_err(|error| error.to_string())
    })?;
    let early = until(Timeout::NORMAL, "a name that leads to its replicas", || {
        run(&app, "wget -q -O - http://early/cgi-bin/who")
    })?;
    assert_eq!(early, own);

    run(&app, "echo '# mine' >>/etc/resolv.conf && busybox grep -q mine /etc/resolv.conf")?;
    let asks = bench.container("own")?;
    let found = run(&asks, "ping -c 1 -W 1 foreign.example.test || true")?;
    assert!(found.contains("(192.0.2.7)"), "its own server was asked: {found}");
    run(&asks, "nslookup srv")?;
    an_address_outlives_its_container(bench, &app)?;
    the_world_is_found_through_an_open_network(bench)
}

/// Answers all DNS queries for IPv4 addresses with 192.0.2.7, until the socket's owner drops it.
/// A later rig may get the same address, and need the port.
fn answer_foreign_names(server: &Weak<UdpSocket>) {
    const HEADER: usize = 12;
    let mut buffer = [0; 512];
    while let Some(server) = server.upgrade() {
        let Ok((length, asker)) = server.recv_from(&mut buffer) else { continue };
        let Some(question) = buffer.get(HEADER..length) else { continue };
        // The name ends with an empty label, followed by the type and class.
        let Some(end) = question.iter().position(|byte| *byte == 0).map(|at| at + 5) else {
            continue;
        };
        let Some(question) = question.get(..end) else { continue };
        let is_ipv4 = question.ends_with(&[0, 1, 0, 1]);
        let counts = [0x81, 0x80, 0, 1, 0, u8::from(is_ipv4), 0, 0, 0, 0];
        let mut answer = [&buffer[..2], &counts, question].concat();
        if is_ipv4 {
            answer.extend([0xc0, 0x0c, 0, 1, 0, 1, 0, 0, 0, 1, 0, 4, 192, 0, 2, 7]);
        }
        let _ = server.send_to(&answer, asker);
    }
}

/// A program that has resolved a name once can also reach the next container at the same address.
fn an_address_outlives_its_container(bench: &Bench, app: &Container) -> Outcome {
    let inside = |script: &str| {
        let output = app.run(&["timeout", "10", "sh", "-c", script]);
        output.map_err(|error| error.to_string())
    };
    let looked_up = inside("nslookup srv | busybox sed -n 's/^Address: *//p' | tail -1")?;
    let before = bench.container("srv")?;
    bench.cli().run(&["restart", "demo/srv"])?;
    until(Timeout::NORMAL, "another container", || {
        let all = bench.containers("srv").map_err(|error| error.to_string())?;
        let gone = all.iter().all(|c| c.id != before.id) && !all.is_empty();
        if gone { Ok(()) } else { Err(format!("{} of them", all.len())) }
    })?;
    let page = format!("wget -q -O - http://{}/cgi-bin/who", looked_up.trim());
    until(Timeout::SHORT, "the address that was looked up before", || inside(&page))?;
    Ok(())
}

/// Connections from an internal network to the outside fail at once. They work if the container is also in
/// an open network.
fn the_world_is_found_through_an_open_network(bench: &Bench) -> Outcome {
    let outside = TcpListener::bind(SocketAddr::new(bench.gateway().into(), reserve_port()))?;
    let connect = format!("echo | nc -w 5 {} {}", bench.gateway(), outside.local_addr()?.port());
    thread::spawn(move || outside.incoming().for_each(drop));
    let connects = |service: &str| -> Outcome<(bool, Duration)> {
        let id = bench.container(service)?.id;
        let began = Instant::now();
        let connected = bench.engine().docker(&["exec", &id, "sh", "-c", &connect]).is_ok();
        Ok((connected, began.elapsed()))
    };
    let (reached, _) = connects("both")?;
    assert!(reached, "a container that is in an open network, too");
    let (reached, took) = connects("inner")?;
    bench.record("an address outside, from an internal network", format!("{took:.1?}"));
    assert!(!reached && took < Duration::from_secs(2), "{reached} after {took:?}");
    Ok(())
}

pub(crate) fn a_half_closed_connection_to_a_service_name_waits_for_its_answer(
    bench: &mut Bench,
) -> Outcome {
    // The kernel forgets a half-closed connection after 60 seconds, and a closing one after 120.
    let server = "exec nc -ll -p 7 -e sh -c 'cat >/dev/null; sleep 130; echo answer'";
    bench.cluster()?;
    let stack = bench.stack(&named("half"), &shell(server, ""))?;
    bench.cli().run(&["apply", &stack.manifest(), "--wait=60s"])?;

    // `nc` closes its sending half at the end of its input.
    let client = "echo question | timeout 160 nc app 7";
    let output = until(Timeout::NORMAL, "a connection", || {
        let mut run = bench.cli().command(&["run", "-T", "half/app", "--", "sh", "-c", client]);
        let output = run.stdin(Stdio::null()).output().map_err(|error| error.to_string())?;
        if output.status.success() { Ok(output) } else { Err(format!("{output:?}")) }
    })?;
    assert_eq!(output.stdout, b"answer\n", "{output:?}");
    Ok(())
}
