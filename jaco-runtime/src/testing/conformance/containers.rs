//! The life of containers.

use std::{sync::Arc, time::Duration};

use futures::StreamExt as _;
use jaco_model::model::{Health, Healthcheck, Span};
use tokio::time::Instant;

use super::engine_test::{
    BrokenRule, EngineTest, MISSING_IMAGE, STOPPABLE, UNSTOPPABLE, check, has_labels, is_conflict,
    some,
};
use crate::container::{
    ContainerLogQuery, ContainerStatus, EventAction, NetworkJoin, RuntimeError,
};

pub(super) async fn version(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    test.ask("answer a ping", test.engine.ping()).await?;
    let version = test.ask("return its version", test.engine.version()).await?;
    let is_named = !version.name.is_empty() && !version.version.is_empty();
    check(is_named, "return its name and version", &version)?;
    let is_platform = version.platform.starts_with("linux/");
    check(is_platform, "return a platform like `linux/amd64`", &version)?;
    let is_measured = version.cpus > 0 && version.memory_bytes > 0;
    check(is_measured, "return its processors and memory", &version)
}

pub(super) async fn create(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let mut request = test.request("c", "sleep 1000");
    Arc::make_mut(&mut request.spec).image = MISSING_IMAGE.to_owned();
    let is_expected = |error: &RuntimeError| matches!(error, RuntimeError::ImageNotFound { .. });
    let created = test.engine.create(&request);
    test.refuse("return `ImageNotFound` if the image is missing", created, is_expected).await?;

    let mut request = test.request("c", "sleep 1000");
    let networks = [test.create_network("net").await?, test.name("missing")];
    let join = |network| NetworkJoin { network, ..NetworkJoin::default() };
    request.networks = networks.map(join).to_vec();
    // Some engines check the network only when the container starts.
    let started = async {
        let id = test.engine.create(&request).await?;
        let started = test.engine.start(&id).await;
        test.engine.remove(&id).await?;
        started
    };
    let should = "return `NotFound` for a container in a missing network";
    test.refuse(should, started, RuntimeError::is_not_found).await?;
    let labels = test.labels();
    let left = test.ask("list containers", test.engine.list(&labels)).await?;
    check(left.is_empty(), "leave nothing behind if it cannot create a container", &left)?;

    request.networks.clear();
    let id = test.create(&request).await?;
    let should = "return `Conflict` if the name of a container is in use";
    test.refuse(should, test.engine.create(&request), is_conflict).await?;
    test.remove(&id).await?;
    test.remove_networks().await
}

pub(super) async fn missing(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.create(&test.request("c", "sleep 1000")).await?;
    test.remove(&id).await?;
    let engine = test.engine;
    let query = ContainerLogQuery::default();
    let is_expected = RuntimeError::is_not_found;
    test.refuse("not find a removed container", engine.inspect(&id), is_expected).await?;
    test.refuse("not start a removed container", engine.start(&id), is_expected).await?;
    test.refuse("not stop a removed container", engine.stop(&id), is_expected).await?;
    test.refuse("not remove a removed container", engine.remove(&id), is_expected).await?;
    test.refuse("not read a removed container", engine.logs(&id, &query), is_expected).await
}

pub(super) async fn life(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let mut request = test.request("c", STOPPABLE);
    // The container ends at once. A busy machine may take a moment.
    Arc::make_mut(&mut request.spec).stop_grace_period = Some(Span::secs(60));
    let id = test.create(&request).await?;
    let seen = test.inspect(&request.name).await?;
    let is_same = (&seen.id, &seen.name) == (&id, &request.name);
    let is_found = is_same && has_labels(&seen.labels, &request.labels);
    check(is_found, "find a container by its name, with its id and labels", &seen)?;
    let is_new = seen.status == ContainerStatus::Created && seen.started_at.is_none();
    check(is_new, "report a new container as created and never started", &seen)?;

    test.start(&id).await?;
    test.ask("ignore the start of a running container", test.engine.start(&id)).await?;
    let seen = test.inspect(&id).await?;
    let is_running = seen.status == ContainerStatus::Running && seen.health == Health::None;
    check(is_running, "report a started container as running, without a health", &seen)?;
    let first = some(seen.started_at, "return the time at which a container was started", &seen)?;
    let labels = test.labels();
    let listed = test.ask("list containers", test.engine.list(&labels)).await?;
    let [one] = &listed[..] else {
        return check(false, "list the only container with these labels", &listed);
    };
    let is_same = one.name == request.name && one.status == ContainerStatus::Running;
    check(is_same, "list a container with its name and status", &listed)?;

    test.wait_for_line(&id, "ready").await?;
    test.ask("stop a container", test.engine.stop(&id)).await?;
    test.ask("ignore the stop of a stopped container", test.engine.stop(&id)).await?;
    let seen = test.inspect(&id).await?;
    let has_ended = seen.status == ContainerStatus::Exited && seen.finished_at.is_some();
    check(has_ended, "report a stopped container as exited, with the time", &seen)?;
    let should = "stop a container by its signal, on which this one exits with code 7";
    check(seen.exit_code == Some(7), should, &seen)?;

    test.start(&id).await?;
    let seen = test.inspect(&id).await?;
    check(seen.started_at > Some(first), "return the time of the last start", &seen)?;
    test.ask("remove a running container", test.engine.remove(&id)).await?;
    let listed = test.ask("list containers", test.engine.list(&labels)).await?;
    check(listed.is_empty(), "list no removed containers", &listed)
}

pub(super) async fn pause(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_until_ready(&test.request("c", STOPPABLE)).await?;
    for (is_paused, status) in [(true, ContainerStatus::Paused), (false, ContainerStatus::Running)]
    {
        test.ask("pause and thaw a container", test.engine.set_paused(&id, is_paused)).await?;
        let seen = test.inspect(&id).await?;
        check(seen.status == status, "report whether a container is paused", &seen)?;
    }
    test.remove(&id).await
}

pub(super) async fn stop_grace(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let mut request = test.request("c", UNSTOPPABLE);
    Arc::make_mut(&mut request.spec).stop_grace_period = Some(Span::secs(2));
    let id = test.run_until_ready(&request).await?;
    let began = Instant::now();
    let should = "kill a container that ignores its signal after the grace period of 2 s";
    test.ask(should, test.engine.stop(&id)).await?;
    let took = began.elapsed();
    if took < Duration::from_millis(1900) {
        return Err(BrokenRule::new(should, format!("it did so after {took:?}")));
    }
    let seen = test.inspect(&id).await?;
    check(seen.exit_code == Some(137), "return exit code 137 of a killed container", &seen)?;
    test.remove(&id).await
}

pub(super) async fn stop_limit(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    for (part, script, seconds) in [("c", UNSTOPPABLE, 1), ("d", STOPPABLE, 600)] {
        let mut request = test.request(part, script);
        // This takes longer than a step may.
        Arc::make_mut(&mut request.spec).stop_grace_period = Some(Span::secs(3600));
        let id = test.run_until_ready(&request).await?;
        let stop = |limit| test.engine.stop_within(&id, limit);
        let should = match script {
            STOPPABLE => "stop a container that obeys its signal at once, before the time limit",
            _ => "kill a container that ignores its signal after a time limit of 1 s",
        };
        test.ask(should, stop(Duration::from_secs(seconds))).await?;
        let seen = test.inspect(&id).await?;
        check(!seen.status.is_alive(), should, &seen)?;
        test.ask("ignore the stop of a stopped container", stop(Duration::ZERO)).await?;
        test.remove(&id).await?;
        let is_expected = RuntimeError::is_not_found;
        test.refuse("not stop a removed container", stop(Duration::ZERO), is_expected).await?;
    }
    Ok(())
}

pub(super) async fn exit_code(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run(&test.request("c", "exit 3")).await?;
    let seen = test.wait_for_end(&id).await?;
    let has_failed = seen.exit_code == Some(3) && !seen.oom_killed;
    check(has_failed, "return exit code 3 of a container that was not killed", &seen)?;
    // The time is not compared with the start, because engines take the two from different sources.
    check(seen.finished_at.is_some(), "return the time at which a container has ended", &seen)?;
    test.remove(&id).await
}

pub(super) async fn missing_program(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    const PROGRAM: &str = "/nonexistent/program";
    let mut request = test.request("c", "");
    Arc::make_mut(&mut request.spec).command = Some(vec![PROGRAM.to_owned()]);
    let id = test.create(&request).await?;
    let is_expected =
        |error: &RuntimeError| !error.is_unreachable() && error.to_string().contains(PROGRAM);
    let should = "fail to start a missing program, with its path in the error";
    test.refuse(should, test.engine.start(&id), is_expected).await?;
    let seen = test.inspect(&id).await?;
    let has_failed = !seen.status.is_alive() && seen.exit_code == Some(127);
    check(has_failed, "return exit code 127 of a container whose program is missing", &seen)?;
    test.remove(&id).await
}

/// Returns a health check that runs every second and decides at once.
fn every_second(script: &str) -> Healthcheck {
    Healthcheck::Check {
        test: vec!["CMD-SHELL".to_owned(), script.to_owned()],
        interval: Some(Span::secs(1)),
        // An engine under load may take long for a check.
        timeout: Some(Span::secs(60)),
        start_period: None,
        start_interval: None,
        retries: Some(1),
    }
}

pub(super) async fn health(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    for (script, expected) in [("exit 0", Health::Healthy), ("exit 1", Health::Unhealthy)] {
        let mut request = test.request("c", "sleep 1000");
        Arc::make_mut(&mut request.spec).healthcheck = Some(every_second(script));
        let id = test.run(&request).await?;
        let seen = test.inspect(&id).await?;
        let is_new = [Health::Starting, expected].contains(&seen.health);
        check(is_new, "report the health as starting before the first check", &seen)?;
        let should = format!("report a container as {expected:?} if its check runs `{script}`");
        let seen = test.wait_until(&id, &should, |c| c.health == expected).await?;
        check(seen.health_output.is_some(), "return the output of a health check", &seen)?;
        test.remove(&id).await?;
    }
    let mut request = test.request("off", "sleep 1000");
    Arc::make_mut(&mut request.spec).healthcheck = Some(Healthcheck::Disabled);
    let id = test.run(&request).await?;
    let seen = test.inspect(&id).await?;
    check(seen.health == Health::None, "check no health if that is disabled", &seen)?;
    test.remove(&id).await
}

pub(super) async fn health_events(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let labels = test.labels();
    let mut events = test.ask("return its events", test.engine.events(&labels)).await?;
    let mut request = test.request("c", "sleep 1000");
    Arc::make_mut(&mut request.spec).healthcheck = Some(every_second("exit 1"));
    let id = test.run(&request).await?;
    let should = "send an event when a container becomes unhealthy";
    test.begin(should);
    let mut actions = Vec::new();
    while actions.last() != Some(&EventAction::Health(Health::Unhealthy)) {
        match events.next().await {
            Some(event) => actions.push(test.accept(should, event)?.action),
            None => return Err(BrokenRule::new(should, format!("it ended after {actions:?}"))),
        }
    }
    test.remove(&id).await
}
