//! Tests how `jaco apply` folds the warnings that it has shown before.

use std::fs;

use jaco_cli::output::Output;
use jaco_client::{Diagnostic, Hazard, testing::FakeCluster};

use super::{apply::Stack, jaco_with, shop, stdout};

const COMPOSE: &str = "services:\n  web:\n    image: a\n    command: ['${JACO_TEST_UNSET}']\n";
const LOCAL: &str = "JACO_TEST_UNSET";
const OF_CLUSTER: &str = "port 80 is taken";
const FOLDED: &str = "2 warnings from earlier applies still hold; -v shows them.";

/// A manifest with one warning, a cluster that adds another, and a cache.
struct Fixture {
    fake: FakeCluster,
    stack: Stack,
}

impl Fixture {
    fn new() -> Self {
        let fixture = Self { fake: shop(), stack: Stack::new() };
        fixture.stack.with(COMPOSE);
        fixture.set_cluster(1);
        fixture.fake.edit(|t| t.warnings = vec![Diagnostic::of_cluster(OF_CLUSTER.into(), None)]);
        fixture
    }

    fn set_cluster(&self, number: u8) {
        let id = format!("00000000-0000-0000-0000-{number:012}").parse().unwrap();
        self.fake.edit(|t| t.cluster.cluster_id = Some(id));
    }

    async fn run(&self, command: &[&str], set: impl FnOnce(&mut Output)) -> String {
        jaco_with(&self.fake, &[command, &[&self.stack.manifest()]].concat(), |out| {
            out.cache_directory = Some(self.stack.path("cache"));
            set(out);
        })
        .await
    }

    async fn apply(&self) -> String {
        self.run(&["apply"], |_| ()).await
    }
}

#[track_caller]
fn assert_shown(text: &str) {
    assert!(
        text.contains(LOCAL) && text.contains(OF_CLUSTER) && !text.contains("-v shows"),
        "{text}"
    );
}

#[tokio::test]
async fn a_warning_that_still_holds_is_counted_in_one_line() {
    let fixture = Fixture::new();
    assert_shown(&fixture.apply().await);
    fixture.stack.with(&format!("# Moves every line.\n{COMPOSE}"));
    let expected = format!("Applied revision: 5\n[stderr]\n{FOLDED}\nChanged deployment shop.\n");
    assert_eq!(fixture.apply().await, expected);
    assert_shown(&fixture.run(&["apply"], |out| out.verbose = true).await);
    assert_shown(&fixture.run(&["diff"], |_| ()).await);
    assert_shown(&fixture.run(&["apply", "--dry-run"], |_| ()).await);
    assert_shown(stdout(&fixture.run(&["apply", "-o", "json"], |_| ()).await));
    let file = fs::read_dir(fixture.stack.path("cache/warnings")).unwrap().next().unwrap();
    let stored = fs::read_to_string(file.unwrap().path()).unwrap();
    assert!(
        stored.lines().all(|line| line.parse::<jaco_model::model::Digest>().is_ok()),
        "{stored}"
    );
}

#[tokio::test]
async fn a_warning_about_data_is_never_folded() {
    let fixture = Fixture::new();
    fixture.fake.edit(|t| t.warnings.push(Diagnostic::of_data("not delivered".into(), None)));
    fixture.apply().await;
    let text = fixture.apply().await;
    assert!(text.contains(&format!("warning: not delivered\n{FOLDED}")), "{text}");
}

#[tokio::test]
async fn a_warning_is_shown_for_another_cluster_or_deployment_and_when_it_returns() {
    let fixture = Fixture::new();
    fixture.apply().await;
    fixture.set_cluster(2);
    assert_shown(&fixture.apply().await);
    fs::write(fixture.stack.manifest(), "deployment: blog\n").unwrap();
    assert_shown(&fixture.apply().await);
    let warnings = fixture.fake.edit(|t| std::mem::take(&mut t.warnings));
    fixture.apply().await;
    fixture.fake.edit(|t| t.warnings = warnings);
    let text = fixture.apply().await;
    assert!(text.contains(OF_CLUSTER) && text.contains("1 warning from an earlier"), "{text}");
}

#[tokio::test]
async fn only_a_successful_apply_that_prints_counts_as_shown() {
    let fixture = Fixture::new();
    fixture.run(&["diff"], |_| ()).await;
    fixture.run(&["apply"], |out| out.quiet = true).await;
    let hazard = Hazard::VolumeShared.to_warning("shared".into(), "rename it".into());
    fixture.fake.edit(|t| t.warnings.push(hazard));
    let refused = fixture.apply().await;
    assert!(refused.contains("[exit 1]") && refused.contains(LOCAL), "{refused}");
    fixture.fake.edit(|t| t.warnings.pop());
    assert_shown(&fixture.apply().await);
}

#[tokio::test]
async fn a_cache_that_cannot_be_written_is_no_error() {
    let fixture = Fixture::new();
    fs::write(fixture.stack.path("cache"), "a file instead of a directory").unwrap();
    for _ in 0..2 {
        let text = fixture.apply().await;
        assert_shown(&text);
        assert!(!text.contains("[exit"), "{text}");
    }
}
