//! Tests that backups never go to a directory that the sandbox of the systemd unit discards or protects.

use std::{env, fs, os::unix::fs::symlink, process::Command};

use jaco_backup::RecoveryKey;
use jaco_engine::node::{MountTable, PathRestriction};
use rustix::mount::{MountFlags, mount_bind, mount_remount};

use super::*;

/// Specifies the directory of a test that runs in its own mount namespace.
const DIRECTORY_VARIABLE: &str = "JACO_TEST_SANDBOX_DIRECTORY";

#[test]
fn the_innermost_mount_restricts_a_path() {
    let mounts = MountTable::from_mountinfo(
        "1 0 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw\n\
         2 1 0:2 / /run rw,nosuid shared:2 master:5 - tmpfs tmpfs rw\n\
         3 2 8:17 / /run/media/usb\\040disk rw - ext4 /dev/sdb1 rw\n\
         4 1 0:3 / /tmp rw - tmpfs tmpfs rw\n\
         5 4 0:3 /systemd-private-1f-jaco.service-Ab/tmp /tmp rw - tmpfs tmpfs rw\n\
         6 1 8:1 /var/tmp/systemd-private-1f-jaco.service-Cd/tmp /var/tmp rw - ext4 /dev/sda1 rw\n\
         7 1 8:1 /etc /etc ro,relatime - ext4 /dev/sda1 rw\n\
         8 7 8:1 /etc/allowed /etc/allowed rw - ext4 /dev/sda1 rw,errors=remount-ro\n\
         9 1 0:4 / /scratch rw - tmpfs tmpfs rw\n\
         not a mount - at all\n",
    );
    for (path, expected) in [
        ("/tmp", Some(PathRestriction::PrivateTmp)),
        ("/var/tmp/backups", Some(PathRestriction::PrivateTmp)),
        ("/run/backups", Some(PathRestriction::Volatile)),
        ("/etc/backups", Some(PathRestriction::ReadOnly)),
        ("/etc/allowed/backups", None),
        ("/run/media/usb disk/backups", None),
        ("/scratch/backups", None),
        ("/var/tmpfiles", None),
    ] {
        assert_eq!(mounts.find_restriction(Path::new(path)), expected, "{path}");
    }
}

/// Runs again in its own mount namespace, where it creates the mounts of `PrivateTmp` and `ProtectHome`.
#[test]
fn a_backup_target_that_the_sandbox_discards_is_refused() {
    if let Some(dir) = env::var_os(DIRECTORY_VARIABLE) {
        return tokio::runtime::Runtime::new().unwrap().block_on(try_targets(Path::new(&dir)));
    }
    let probe = Command::new("unshare").args(["--mount", "true"]).output();
    if !probe.is_ok_and(|output| output.status.success()) {
        eprintln!("SKIPPED: a mount namespace needs root; the sandbox was not tested");
        return;
    }
    let dir = tempfile::tempdir().unwrap();
    let mut test = Command::new("unshare");
    test.args(["--mount", "--"]).arg(env::current_exe().unwrap());
    let name = "sandbox::a_backup_target_that_the_sandbox_discards_is_refused";
    test.args(["--exact", name, "--nocapture"]).env(DIRECTORY_VARIABLE, dir.path());
    let output = test.output().unwrap();
    assert!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    assert!(dir.path().join("backups").exists(), "the test has not run in the namespace");
}

async fn try_targets(dir: &Path) {
    let private = "systemd-private-1f-jaco.service-Ab/tmp";
    let tmp = "tmp";
    let home = "home";
    for directory in [private, tmp, home] {
        fs::create_dir_all(dir.join(directory)).unwrap();
    }
    symlink(tmp, dir.join("link")).unwrap();
    let node = start(dir, &Arc::new(FakeRuntime::new())).await;
    node.init(&"admin".parse().unwrap()).await.unwrap();
    let client = node.client();
    let set_target = async |path: &str| {
        client.set_setting("backup_target", &dir.join(path).display().to_string()).await
    };
    // An earlier version, or a node without the sandbox, accepts this target.
    set_target("tmp/jaco").await.unwrap();
    mount_bind(dir.join(private), dir.join(tmp)).unwrap();
    mount_bind(dir.join(home), dir.join(home)).unwrap();
    mount_remount(dir.join(home), MountFlags::BIND | MountFlags::RDONLY, "").unwrap();

    for (path, reason) in
        [("tmp/other", "PrivateTmp"), ("link/jaco", "PrivateTmp"), ("home/jaco", "read-only")]
    {
        let Err(Error::Api(error)) = set_target(path).await else { panic!("{path} was accepted") };
        assert_eq!(error.code, ErrorCode::ValidationFailed);
        assert!(error.message.contains(reason), "{error:?}");
        assert!(error.details["hint"].contains("/var/backups/jaco"), "{error:?}");
    }

    let key = RecoveryKey::generate().recipient().to_string();
    client.set_setting("recovery_key", &key).await.unwrap();
    client.set_setting("backup_schedule", "* * * * * *").await.unwrap();
    let status = eventually(&client, "the first attempt", |client| async move {
        let status = client.backup_schedule().await.unwrap();
        (status.last.is_some() || status.failure.is_some()).then_some(status)
    })
    .await;
    assert!(status.failure.as_ref().is_some_and(|text| text.contains("PrivateTmp")), "{status:?}");

    set_target("backups").await.unwrap();
    eventually(&client, "a backup", |c| async move { c.backup_schedule().await.unwrap().last })
        .await;
    node.shutdown().await.unwrap();
}
