//! Tests updates that keep services available.

use std::collections::BTreeSet;

use jaco_e2e::{Bench, Outcome};
use jaco_harness::{EventKind, Timeline, Timeout, lowest, until};

/// Records the events of a service's containers.
fn record_events(bench: &Bench, service: &str) -> Outcome<Timeline> {
    let label = format!("jaco.service={service}");
    Ok(Timeline::start(&[bench.engine()], &label, &bench.scratch()?)?)
}

/// Returns the lowest number of containers that served at the same time until all of `former` had ended. The engine reports
/// events a little later.
fn fewest_serving(timeline: &Timeline, former: &BTreeSet<String>) -> Outcome<usize> {
    let events = until(Timeout::NORMAL, "the end of all former containers", || {
        let events = timeline.events().map_err(|error| error.to_string())?;
        let ended = events.iter().filter(|event| event.kind == EventKind::Ended);
        let ended: BTreeSet<String> = ended.map(|event| event.container.clone()).collect();
        if former.is_subset(&ended) { Ok(events) } else { Err(format!("{events:?}")) }
    })?;
    Ok(lowest(former, &events, true))
}

fn ids(bench: &Bench, service: &str) -> Outcome<BTreeSet<String>> {
    Ok(bench.containers(service)?.into_iter().map(|c| c.id).collect())
}

pub(crate) fn an_edit_rolls_one_by_one(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let cli = bench.cli();
    let shop = bench.example("shop")?;
    shop.edit(
        "compose.yml",
        "      replicas: 2\n      update_config:\n        monitor: 2s",
        "      replicas: 2\n      update_config:\n        order: stop-first\n        monitor: 2s",
    )?;
    cli.run(&["apply", &shop.manifest(), "--wait=90s"])?;
    let web = ids(bench, "web")?;
    let db = ids(bench, "db")?;

    let dry = cli.run(&["apply", &shop.manifest(), "--dry-run"])?.stdout;
    let same = cli.json(&["apply", &shop.manifest()])?;
    assert_eq!((&same["revision"], &same["changed"]), (&1.into(), &false.into()), "{dry}");

    // Start-first never reduces the number of serving containers.
    shop.edit("shop.env", "GREETING=Welcome to the shop", "GREETING=Season sale")?;
    let detailed = cli.try_run(&["diff", &shop.manifest(), "--detailed-exitcode"])?;
    assert_eq!(detailed.code, 3, "{detailed:?}");
    assert!(detailed.stdout.contains("web"), "{detailed:?}");
    let timeline = record_events(bench, "web")?;
    cli.run(&["apply", &shop.manifest(), "--wait=90s"])?;
    let fewest = fewest_serving(&timeline, &web)?;
    assert!(fewest >= 2, "start-first went down to {fewest} of 2");
    // The last old container may still be stopping.
    until(Timeout::NORMAL, "every web to be a new one", || {
        let now = ids(bench, "web").map_err(|error| error.to_string())?;
        if now.is_disjoint(&web) && now.len() == 2 { Ok(()) } else { Err(format!("{now:?}")) }
    })?;
    assert_eq!(ids(bench, "db")?, db, "the db was not edited");
    for container in bench.containers("web")? {
        assert!(container.environment.contains(&"GREETING=Season sale".to_owned()));
    }

    // Stop-first reduces the number by at most one.
    let api = ids(bench, "api")?;
    shop.edit(
        "compose.yml",
        "      API_URL: http://api:8081\n",
        "      API_URL: http://api:8081\n      X: y\n",
    )?;
    shop.edit("compose.yml", "      DB_ADDRESS: db:6543\n", "      DB_ADDRESS: database:6543\n")?;
    let timeline = record_events(bench, "api")?;
    cli.run(&["apply", &shop.manifest(), "--wait=90s"])?;
    let fewest = fewest_serving(&timeline, &api)?;
    assert!(fewest >= 1, "stop-first went down to {fewest} of 2");
    assert!(ids(bench, "api")?.is_disjoint(&api), "every api is a new one");
    assert_eq!(ids(bench, "db")?, db, "the db was not edited");
    Ok(())
}

pub(crate) fn a_wrong_image_rolls_back_by_itself(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let cli = bench.cli();
    let shop = bench.example("shop")?;
    cli.run(&["apply", &shop.manifest(), "--wait=90s"])?;
    let everything = || -> Outcome<BTreeSet<String>> {
        Ok(bench.engine().containers(None)?.into_iter().map(|c| c.id).collect())
    };
    let before = everything()?;

    shop.edit("compose.yml", "image: shop-app:1", "image: shop-app:does-not-exist")?;
    let applied = cli.json(&["apply", &shop.manifest()])?;
    assert_eq!(applied["revision"], 2, "{applied}");
    let list = ["get", "deployments"];
    let rolled = bench.node().wait_for(Timeout::LONG, "the rollback", &list, |list| {
        list[0]["revision"] == 3 && list[0]["state"] != "updating"
    })?;
    let rollout = &rolled[0]["rollout"];
    assert_eq!(rollout["phase"], "failed", "{rolled}");
    let reason = rollout["reason"].as_str().unwrap_or_default();
    assert!(reason.contains("does-not-exist"), "the engine's words are kept: {reason:?}");
    assert_eq!(everything()?, before, "nothing that served was stopped");
    let history = cli.json(&["history", "shop"])?;
    assert_eq!(history.as_array().map(Vec::len), Some(3), "{history}");
    let audit = cli.json(&["audit", "--type", "rollout_failed"])?;
    assert_eq!(audit.as_array().map(Vec::len), Some(1), "{audit}");
    bench.wait_active("shop")?;
    Ok(())
}

pub(crate) fn revisions_can_be_restored(bench: &mut Bench) -> Outcome {
    bench.cluster()?;
    let cli = bench.cli();
    let stack = bench.example("hello")?;
    let early = {
        cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;
        cli.try_run(&["rollback", "hello"])?
    };
    assert_eq!(early.error_code(), Some("no_previous_revision"), "{early:?}");
    for n in 2..=4 {
        let old = greeting(n - 1);
        let new = greeting(n);
        stack.edit("compose.yml", &old, &new)?;
        cli.run(&["apply", &stack.manifest(), "--wait=60s"])?;
    }
    let says = |n: u32| -> Outcome {
        let expected = format!("GREETING={}", greeting(n));
        let seen = until(Timeout::NORMAL, &expected, || {
            let list = bench.containers("web").map_err(|error| error.to_string())?;
            let all = list.iter().all(|c| c.environment.contains(&expected));
            if list.len() == 1 && all { Ok(()) } else { Err(format!("{list:?}")) }
        });
        Ok(seen?)
    };
    says(4)?;
    let back = cli.run(&["rollback", "hello", "--wait=60s"])?;
    assert!(back.stdout.contains("Rolled back to revision 3 (now revision 5)"), "{back:?}");
    says(3)?;
    let back = cli.run(&["rollback", "hello", "--to", "1", "--wait=60s"])?;
    assert!(back.stdout.contains("Rolled back to revision 1 (now revision 6)"), "{back:?}");
    says(1)?;
    let missing = cli.try_run(&["rollback", "hello", "--to", "77"])?;
    assert_eq!(missing.error_code(), Some("no_previous_revision"), "{missing:?}");
    Ok(())
}

fn greeting(n: u32) -> String {
    if n == 1 { "Hello from JACO".to_owned() } else { format!("Hello number {n}") }
}
