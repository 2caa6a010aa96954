//! Tests whole upgrades of a host, without root.

mod fixture;

use std::{fs, os::unix::fs::symlink, time::Duration};

use jaco_model::{error::ErrorCode, model::UpgradeOutcome};

use super::{
    UpgradeError,
    run::HostUpgradeOptions,
    state::{IfBusy, StoredUpgradeRecord},
};
use fixture::{NEW, OLD, TestHost, Version};

fn back(host: &TestHost) -> HostUpgradeOptions {
    HostUpgradeOptions { source: None, ..host.options() }
}

/// Runs an upgrade that must end with the old version. Returns the line about it, and its code.
async fn refused(host: &TestHost, options: HostUpgradeOptions) -> (String, Option<ErrorCode>) {
    let failure = host.upgrade(options).await.unwrap_err();
    assert_eq!(host.installed_version(), OLD);
    assert_eq!(host.host.ready_version().as_deref(), Some(OLD));
    assert!(host.host.runs_installed_program());
    assert_eq!(host.state().held_version().unwrap(), None);
    (failure.record.upgrade.message, failure.cause.code())
}

#[tokio::test]
async fn a_release_replaces_both_programs() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let record = host.upgrade(host.options()).await.unwrap();
    assert_eq!(record.upgrade.message, "jaco 0.1.1 runs now, instead of 0.1.0");
    assert_eq!(
        (host.installed_version(), host.host.ready_version()),
        (NEW.into(), Some(NEW.into()))
    );
    assert_eq!(host.state().record(), Some(record.clone()));
    assert_eq!((record.held, record.user.as_deref()), (false, Some("alice")));
    assert_eq!(host.state().held_version().unwrap(), None);

    let again = host.upgrade(host.options()).await.unwrap();
    assert_eq!(again.upgrade.message, "jaco 0.1.1 runs already");
    host.release(Version::new("0.1.2"));
    host.upgrade(host.options()).await.unwrap();
    let record = host.upgrade(back(&host)).await.unwrap();
    assert_eq!(record.upgrade.message, "jaco 0.1.1 runs now, instead of 0.1.2");
    assert_eq!(host.installed_version(), NEW);
    host.upgrade(back(&host)).await.unwrap();
    assert_eq!(host.installed_version(), OLD);
}

#[tokio::test]
async fn a_way_back_has_time_until_a_daemon_that_hangs_has_ended() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    host.upgrade(host.options()).await.unwrap();
    // The former version has only 50 ms to become ready, and each look takes 5 ms.
    host.host.hang(30);
    host.upgrade(back(&host)).await.unwrap();
    assert_eq!(host.host.ready_version().as_deref(), Some(OLD));
}

#[tokio::test]
async fn a_check_changes_nothing() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let before = host.files();
    let options = HostUpgradeOptions { check: true, ..host.options() };
    let record = host.upgrade(options.clone()).await.unwrap();
    assert_eq!(record.upgrade.message, "jaco 0.1.0 runs, and 0.1.1 can replace it");
    host.damage("SHA256SUMS");
    host.upgrade(options).await.unwrap_err();
    assert_eq!((host.files(), host.state().record()), (before, None));
}

#[tokio::test]
async fn a_release_that_is_not_signed_is_refused() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let before = host.files();
    let verification = Some(ErrorCode::UpgradeVerificationFailed);
    host.damage("jaco.tar.gz");
    let (line, code) = refused(&host, host.options()).await;
    assert!(line.starts_with("jaco 0.1.0 still runs: ") && line.contains("checksum"), "{line}");
    assert_eq!(code, verification);
    host.damage("SHA256SUMS");
    let (line, code) = refused(&host, host.options()).await;
    assert!(line.contains("trusted release key"), "{line}");
    assert_eq!(code, verification);
    host.sign("");
    assert!(refused(&host, host.options()).await.0.contains("does not list"));
    fs::write(host.path("keys"), "# none\n").unwrap();
    assert!(refused(&host, host.options()).await.0.contains("release key"));
    assert_eq!(host.files(), before);
    let record = host.state().record().unwrap();
    assert_eq!(record.upgrade.outcome, UpgradeOutcome::Refused);
    assert!(record.upgrade.finished_at.is_some());
}

#[tokio::test]
async fn a_node_that_is_not_ready_stays_as_it_is() {
    let old = Version { daemon: Some("echo 0.1.0 no leader"), ..Version::new(OLD) };
    let host = TestHost::new(old, Version::new(NEW));
    let failure = host.upgrade(host.options()).await.unwrap_err();
    let expected = "jaco 0.1.0 still runs: the node must be ready first: no leader";
    assert_eq!(failure.record.upgrade.message, expected);
    assert_eq!(host.installed_version(), OLD);
}

#[tokio::test]
async fn a_version_that_fails_a_check_is_refused() {
    let new = Version::new(NEW);
    let broken = |answer| Version { answer: Some(answer), ..new };
    let host = TestHost::new(Version::new(OLD), new);
    let before = host.files();
    for (version, expected) in [
        (broken("echo broken >&2; exit 3"), "broken"),
        (broken("exit 3"), "exit status: 3"),
        (broken("echo jacod 0.9.9"), "a different version"),
        (Version { check_config: "echo 'Error: no key `x`' >&2; exit 1", ..new }, "no key `x`"),
        (Version { check_data: "echo 'Error: format 2' >&2; exit 1", ..new }, "format 2"),
        (Version::new("0.0.9"), "older"),
    ] {
        host.release(version);
        let (line, _) = refused(&host, host.options()).await;
        assert!(line.contains(expected), "{line}");
    }
    assert_eq!(host.files(), before);
}

#[tokio::test]
async fn a_program_that_hangs_is_given_up() {
    let new = Version { answer: Some("exec sleep 60"), ..Version::new(NEW) };
    let mut host = TestHost::new(Version::new(OLD), new);
    host.answer_timeout = Duration::from_millis(500);
    let (line, _) = refused(&host, host.options()).await;
    assert!(line.contains("does not answer"), "{line}");
}

#[tokio::test]
async fn the_old_version_returns_if_the_new_one_does_not_become_ready() {
    let new = Version::new(NEW);
    for (daemon, expected) in [
        ("exit 1", "exited"),
        ("echo hangs", "nobody listens"),
        // Only its `--version` is right.
        ("echo 0.1.0", "was started has version 0.1.0"),
        ("echo 0.1.1 its network is being checked", "its network is being checked"),
        ("echo 0.1.1 alone", "does not know the cluster"),
    ] {
        let host = TestHost::new(Version::new(OLD), Version { daemon: Some(daemon), ..new });
        let (line, code) = refused(&host, host.options()).await;
        assert!(line.starts_with("jaco 0.1.0 runs again") && line.contains(expected), "{line}");
        assert_eq!(code, Some(ErrorCode::UpgradeFailed));
        let record = host.state().record().unwrap();
        assert_eq!(record.upgrade.outcome, UpgradeOutcome::Reverted);
        assert!(host.upgrade(back(&host)).await.is_err(), "there is no version before");
        // The next release has another chance.
        host.release(new);
        host.upgrade(host.options()).await.unwrap();
        assert_eq!(host.installed_version(), NEW);
    }
}

#[tokio::test]
async fn a_hold_lasts_until_the_node_is_back_at_the_held_version() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let held = HostUpgradeOptions { hold: true, user: None, ..host.options() };
    assert!(host.upgrade(held).await.unwrap().held);
    assert_eq!(host.state().held_version().unwrap().as_deref(), Some(OLD));
    // An upgrade by hand in between does not end the hold of the cluster.
    host.release(Version::new("0.1.2"));
    assert!(host.upgrade(host.options()).await.unwrap().held);
    assert_eq!(host.state().held_version().unwrap().as_deref(), Some(OLD));
    host.upgrade(back(&host)).await.unwrap();
    host.release(Version::new(OLD));
    let options = HostUpgradeOptions { allow_downgrade: true, ..host.options() };
    host.upgrade(options).await.unwrap();
    assert_eq!(
        (host.installed_version(), host.host.ready_version()),
        (OLD.into(), Some(OLD.into()))
    );
    assert_eq!(host.state().held_version().unwrap(), None, "it is back at the held version");
}

#[tokio::test]
async fn a_hold_that_cannot_be_read_is_not_replaced() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let held = HostUpgradeOptions { hold: true, user: None, ..host.options() };
    host.upgrade(held).await.unwrap();
    host.state().hold(Some("damaged")).unwrap();

    host.release(Version::new("0.1.2"));
    let failure = host.upgrade(host.options()).await.unwrap_err();
    assert!(failure.record.upgrade.message.contains("held-version"), "{failure:?}");
    assert!(failure.record.held, "the daemon would end the hold otherwise");
    assert_eq!(host.installed_version(), NEW);
}

#[tokio::test]
async fn an_interrupted_way_back_leaves_the_node_held() {
    let mut host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let held = HostUpgradeOptions { hold: true, user: None, ..host.options() };
    host.upgrade(held).await.unwrap();
    // The second step is the record, which says that the hold will end.
    assert!(host.kill_upgrade(back(&host), 1).await);
    assert!(!host.state().record().unwrap().held);
    host.release(Version::new("0.1.2"));
    assert!(host.upgrade(host.options()).await.unwrap().held);
    assert_eq!(host.state().held_version().unwrap().as_deref(), Some(OLD));
}

/// Checks a host after its upgrade was killed: it runs one version after a reboot, and the command continues.
async fn continue_after_kill(host: &TestHost, step: usize, reboots: bool) -> StoredUpgradeRecord {
    let installed = host.installed_version();
    assert!([OLD, NEW].contains(&installed.as_str()), "{installed} after step {step}");
    if reboots {
        host.host.start();
        assert_eq!(host.host.ready_version(), Some(installed), "after step {step}");
    }
    let record = host.upgrade(host.options()).await.unwrap();
    assert_eq!(host.installed_version(), NEW, "after step {step}");
    assert_eq!(host.host.ready_version().as_deref(), Some(NEW), "after step {step}");
    assert!(host.host.runs_installed_program(), "after step {step}");
    assert_eq!(host.state().held_version().unwrap(), None, "after step {step}");
    record
}

#[tokio::test]
async fn a_request_of_the_cluster_waits_for_another_upgrade() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let lock = host.state().lock(IfBusy::Fail).await.unwrap();
    let failure = host.upgrade(host.options()).await.unwrap_err();
    assert!(matches!(failure.cause, UpgradeError::Busy), "{}", failure.cause);
    let requested = HostUpgradeOptions { hold: true, user: None, ..host.options() };
    let (record, ()) = tokio::join!(host.upgrade(requested), async { drop(lock) });
    assert_eq!(record.unwrap().upgrade.outcome, UpgradeOutcome::Succeeded);
}

#[tokio::test]
async fn nothing_is_replaced_if_the_record_cannot_be_written() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let before = host.files();
    // A file cannot replace a directory.
    fs::create_dir_all(host.path("data/upgrade/record.json")).unwrap();
    let (line, _) = refused(&host, host.options()).await;
    assert!(line.starts_with("jaco 0.1.0 still runs: cannot write"), "{line}");
    assert_eq!(host.files(), before);
}

#[tokio::test]
async fn files_that_a_killed_upgrade_has_not_finished_are_never_used() {
    let host = TestHost::new(Version::new(OLD), Version::new(NEW));
    let versions = host.path("usr/lib/jaco/versions");
    for unfinished in [".new", ".copy"] {
        fs::create_dir_all(versions.join(unfinished)).unwrap();
        fs::write(versions.join(unfinished).join("jacod"), "#!/bin").unwrap();
    }
    for link in ["usr/lib/jaco/.current.new", "usr/bin/.jacod.new"] {
        symlink("nowhere", host.path(link)).unwrap();
    }
    host.upgrade(host.options()).await.unwrap();
    assert_eq!(
        (host.installed_version(), host.host.ready_version()),
        (NEW.into(), Some(NEW.into()))
    );
    let mut left: Vec<_> =
        fs::read_dir(versions).unwrap().map(|entry| entry.unwrap().file_name()).collect();
    left.sort();
    assert_eq!(left, [OLD, NEW]);
}

#[tokio::test]
async fn a_host_is_whole_after_a_kill_at_any_step() {
    for reboots in [false, true] {
        let mut step = 0;
        loop {
            let mut host = TestHost::new(Version::new(OLD), Version::new(NEW));
            if !host.kill_upgrade(host.options(), step).await {
                break;
            }
            let record = continue_after_kill(&host, step, reboots).await;
            assert!(record.upgrade.message.starts_with("jaco 0.1.1 runs"), "{record:?}");
            step += 1;
        }
        assert!(step > 10, "only {step} steps");
    }
}

#[tokio::test]
async fn a_host_is_whole_after_a_kill_while_the_old_version_returns() {
    let broken = Version { daemon: Some("exit 1"), ..Version::new(NEW) };
    for reboots in [false, true] {
        let mut step = 0;
        loop {
            let mut host = TestHost::new(Version::new(OLD), broken);
            if !host.kill_upgrade(host.options(), step).await {
                break;
            }
            if reboots {
                host.host.start();
            }
            if host.installed_version() == NEW || host.host.ready_version().is_none() {
                // The new daemon does not run, so the way back must not need it.
                host.upgrade(back(&host)).await.unwrap();
            }
            assert_eq!(host.host.ready_version().as_deref(), Some(OLD), "after step {step}");
            assert_eq!(host.installed_version(), OLD, "after step {step}");
            step += 1;
        }
        assert!(step > 10, "only {step} steps");
    }
}

#[tokio::test]
async fn a_way_back_continues_after_a_kill_at_any_step() {
    for reboots in [false, true] {
        let mut step = 0;
        loop {
            let mut host = TestHost::new(Version::new(OLD), Version::new(NEW));
            host.upgrade(host.options()).await.unwrap();
            if !host.kill_upgrade(back(&host), step).await {
                break;
            }
            if reboots {
                host.host.start();
            }
            let last = host.state().record().unwrap().upgrade;
            let has_ended = last.url.is_none() && last.outcome == UpgradeOutcome::Succeeded;
            if !has_ended {
                host.upgrade(back(&host)).await.unwrap();
            }
            assert_eq!(host.host.ready_version().as_deref(), Some(OLD), "after step {step}");
            assert_eq!(host.installed_version(), OLD, "after step {step}");
            step += 1;
        }
        assert!(step > 5, "only {step} steps");
    }
}
