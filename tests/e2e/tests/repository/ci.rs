//! Checks the script that runs the tests on a clean machine.

use std::{env, fs, os::unix::fs::PermissionsExt as _, path::Path, process::Command};

#[test]
fn a_target_directory_of_the_caller_is_never_emptied() {
    let scratch = tempfile::tempdir().unwrap();
    let target = scratch.path().join("target");
    fs::create_dir(&target).unwrap();
    fs::write(target.join("other-project"), "").unwrap();

    // The disk is almost full, and the script ends at its first call of cargo.
    for (tool, body) in [("df", "echo 1"), ("cargo", "exit 7")] {
        let path = scratch.path().join(tool);
        fs::write(&path, format!("#!/bin/sh\n{body}\n")).unwrap();
        fs::set_permissions(&path, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let output = Command::new(Path::new(env!("CARGO_MANIFEST_DIR")).join("../../.ci/run"))
        .env("PATH", format!("{}:{}", scratch.path().display(), env::var("PATH").unwrap()))
        .env("CARGO_TARGET_DIR", &target)
        .output()
        .unwrap();

    let messages = String::from_utf8_lossy(&output.stderr);
    assert_eq!(output.status.code(), Some(7), "{messages}");
    assert!(messages.contains("GiB free: if the disk fills up"), "{messages}");
    assert!(target.join("other-project").exists());
}
