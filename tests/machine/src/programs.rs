//! Writes programs that a test runs.

use std::{path::Path, process::Command};

/// Writes an executable script.
///
/// The kernel refuses to run a file that a process has open for writing. A child that another test starts at the same
/// moment inherits all open files until it runs its own program. So this process never opens the file: a shell writes it.
///
/// # Panics
/// Panics if the file cannot be written.
pub fn write_program(path: &Path, script: &str) {
    let mut shell = Command::new("/bin/sh");
    shell.args(["-c", r#"printf %s "$1" >"$0" && chmod 755 "$0""#]).arg(path).arg(script);
    let status = shell.status().expect("a shell starts");
    assert!(status.success(), "cannot write {}", path.display());
}
