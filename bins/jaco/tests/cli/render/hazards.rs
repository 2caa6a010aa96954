//! Tests how commands show hazards and warnings about data, and how `jaco apply` asks.

use std::io::Cursor;

use clap::Parser as _;
use jaco_cli::{cli::Cli, output::Output};
use jaco_client::{Diagnostic, Hazard, testing::FakeCluster};

use super::{apply::Stack, jaco, jaco_with, shop, stdout};

fn shop_with_hazards() -> FakeCluster {
    let fake = shop();
    fake.edit(|t| {
        t.warnings = vec![
            Hazard::VolumeShared.to_warning(
                "db would write to blog/data\u{1b}[2J".into(),
                "remove `name` from the volume".into(),
            ),
            Hazard::VolumeInUse.to_warning(
                "shop-db-1 still writes to shop_files".into(),
                "run `docker compose down`".into(),
            ),
        ];
    });
    fake
}

fn answering(answer: &'static str) -> impl FnOnce(&mut Output) {
    move |out| out.answers = Some(Box::new(Cursor::new(answer)))
}

fn allowed(fake: &FakeCluster) -> Vec<String> {
    fake.read(|t| t.last_apply.as_ref().unwrap().allow.clone())
}

fn count_applies(fake: &FakeCluster) -> usize {
    fake.calls().iter().filter(|call| call.starts_with("apply")).count()
}

#[tokio::test]
async fn an_apply_needs_every_hazard_allowed() {
    let fake = shop_with_hazards();
    let stack = Stack::new();
    let manifest = stack.manifest();
    insta::assert_snapshot!("refused", jaco(&fake, &["apply", &manifest]).await);
    let partly = jaco(&fake, &["apply", &manifest, "--allow", "volume-shared"]).await;
    assert!(partly.contains("[exit 1]") && partly.contains("`--allow volume-in-use`"), "{partly}");
    for options in [
        &["--allow", "volume-shared,volume-in-use"][..],
        &["--allow", "Volume-Shared", "--allow=volume-in-use"],
    ] {
        let text = jaco(&fake, &[&["apply", &manifest], options].concat()).await;
        assert!(text.starts_with("Applied revision") && !text.contains("hazard."), "{text}");
        assert_eq!(allowed(&fake), ["volume-shared", "volume-in-use"]);
    }
}

#[test]
fn the_help_explains_every_hazard_and_a_wrong_name_lists_them() {
    let error = |arguments: &[&str]| Cli::try_parse_from(arguments).unwrap_err().to_string();
    let help = error(&["jaco", "apply", "--help"]);
    let wrong = error(&["jaco", "apply", "--allow=all"]);
    for hazard in Hazard::ALL {
        assert!(help.contains(&format!("- {hazard}: ")), "{help}");
        assert!(wrong.contains(hazard.as_str()), "{wrong}");
    }
}

#[tokio::test]
async fn a_terminal_asks_and_applies_with_exactly_those_hazards() {
    let fake = shop_with_hazards();
    let stack = Stack::new();
    let text = jaco_with(&fake, &["apply", &stack.manifest()], answering("Yes\n")).await;
    insta::assert_snapshot!("confirmed", text);
    assert_eq!(allowed(&fake), ["volume-shared", "volume-in-use"]);
    assert_eq!(count_applies(&fake), 2);
}

#[tokio::test]
async fn every_answer_but_yes_declines() {
    for answer in ["\n", "n\n", "maybe\n", "", "y"] {
        let fake = shop_with_hazards();
        let stack = Stack::new();
        let text = jaco_with(&fake, &["apply", &stack.manifest()], answering(answer)).await;
        assert!(text.starts_with("[exit 1]"), "{text}");
        assert!(text.contains("confirmation_required: deployment shop was not changed"), "{text}");
        assert_eq!(count_applies(&fake), 1);
    }
}

#[tokio::test]
async fn nobody_is_asked_with_quiet_or_json() {
    let fake = shop_with_hazards();
    let stack = Stack::new();
    let json =
        jaco_with(&fake, &["apply", &stack.manifest(), "-o", "json"], answering("y\n")).await;
    let quiet = jaco_with(&fake, &["apply", &stack.manifest()], |out| {
        out.quiet = true;
        answering("y\n")(out);
    })
    .await;
    for text in [json, quiet] {
        assert!(text.contains("[exit 1]") && !text.contains("[y/N]"), "{text}");
    }
}

#[tokio::test]
async fn a_diff_shows_hazards_with_the_option_that_allows_them() {
    let fake = shop_with_hazards();
    let stack = Stack::new();
    let manifest = stack.manifest();
    let diff = jaco(&fake, &["diff", &manifest]).await;
    insta::assert_snapshot!("diff", diff);
    assert_eq!(jaco(&fake, &["apply", &manifest, "--dry-run"]).await, diff);
    let partly = jaco(&fake, &["apply", &manifest, "--dry-run", "--allow=volume-shared"]).await;
    assert!(partly.contains("needs `--allow volume-in-use`"), "{partly}");
    let json = jaco(&fake, &["diff", &manifest, "-o", "json"]).await;
    let json: serde_json::Value = serde_json::from_str(stdout(&json)).unwrap();
    assert_eq!(json["warnings"][0]["code"], "confirmation_required");
}

#[tokio::test]
async fn rollback_and_scale_print_warnings_about_data() {
    let fake = shop();
    fake.edit(|t| t.warnings = vec![Diagnostic::of_data("db writes to shop/data".into(), None)]);
    for command in [["rollback", "shop"], ["scale", "shop/db=2"]] {
        let text = jaco(&fake, &command).await;
        assert!(text.ends_with(")\n[stderr]\nwarning: db writes to shop/data\n"), "{text}");
    }
}
