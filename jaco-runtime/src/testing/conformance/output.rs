//! Tests the output of containers, their events, and their use of resources.

use futures::StreamExt as _;

use super::engine_test::{BrokenRule, EngineTest, LABEL, check};
use crate::container::{ContainerLogLine, ContainerLogQuery, EventAction};

/// A script that writes two lines at once, and a third one later.
const SCRIPT: &str = "echo one; echo two >&2; sleep 1; echo three";

/// Checks that these are the lines of [`SCRIPT`]. The two outputs keep no order between them.
fn check_lines(lines: &[ContainerLogLine]) -> Result<(), BrokenRule> {
    let texts = |stderr: bool| -> Vec<&str> {
        lines.iter().filter(|line| line.stderr == stderr).map(|line| line.text.as_str()).collect()
    };
    let is_complete = texts(false) == ["one", "three"] && texts(true) == ["two"];
    check(is_complete, "return the lines `one`, `two` (standard error) and `three`", lines)
}

pub(super) async fn logs(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run(&test.request("c", SCRIPT)).await?;
    test.wait_for_end(&id).await?;
    test.wait_for_line(&id, "three").await?;
    let all = test.read_lines(&id, &ContainerLogQuery::default()).await?;
    check_lines(&all)?;
    let query = ContainerLogQuery { tail: Some(1), ..ContainerLogQuery::default() };
    let last = test.read_lines(&id, &query).await?;
    check(last == all[2..], "return only the last line if one is requested", &last)?;
    let begin = all[2].at;
    let query = ContainerLogQuery { since: Some(begin), ..ContainerLogQuery::default() };
    let since = test.read_lines(&id, &query).await?;
    // An engine under load may give all lines the same time.
    let expected: Vec<_> = all.into_iter().filter(|line| line.at >= begin).collect();
    check(since == expected, "return only the lines since a time", &since)?;
    test.remove(&id).await
}

pub(super) async fn follow(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    // The second pause shows that the stream does not end with the last line.
    let id = test.run(&test.request("c", &format!("{SCRIPT}; sleep 1"))).await?;
    let query = ContainerLogQuery { follow: true, ..ContainerLogQuery::default() };
    check_lines(&test.read_lines(&id, &query).await?)?;
    test.wait_for_end(&id).await?;
    test.remove(&id).await
}

pub(super) async fn events(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    use EventAction::{Created, Died, Other, Removed, Started};
    const EXPECTED: [EventAction; 4] = [Created, Started, Died, Removed];
    let labels = test.labels();
    let mut events = test.ask("return its events", test.engine.events(&labels)).await?;
    let mut other = test.request("other", "exit 0");
    other.labels.insert(LABEL.to_owned(), "another case".to_owned());
    let other = test.run(&other).await?;
    let id = test.run(&test.request("c", "exit 0")).await?;
    test.wait_for_end(&id).await?;
    test.remove(&id).await?;
    test.remove(&other).await?;
    let should = "send the events of containers with these labels in order";
    test.begin(should);
    let mut actions = Vec::new();
    while actions.last() != Some(&Removed) {
        let Some(event) = events.next().await else {
            return Err(BrokenRule::new(should, format!("it ended after {actions:?}")));
        };
        let event = test.accept(should, event)?;
        let is_own = event.container == id && event.labels.get(LABEL) == labels.get(LABEL);
        check(is_own, "send only the events of containers with these labels", &event)?;
        if event.action != Other {
            actions.push(event.action);
        }
    }
    check(actions == EXPECTED, should, &actions)
}

pub(super) async fn stats(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run(&test.request("c", "sleep 1000")).await?;
    test.ask("measure a running container", test.engine.stats(&id)).await?;
    test.remove(&id).await
}
