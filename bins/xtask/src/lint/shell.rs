//! Runs shellcheck on every shell script, wherever it is.

use std::{fs, process::Command};

use crate::{
    error::{Result, file_error},
    machine::{run, workspace},
    sources::list_files,
};

/// The scripts that were written without shellcheck. Add none.
const UNCHECKED: &[&str] = &[
    "bins/xtask/src/compare/cases/binds/run.sh",
    "bins/xtask/src/compare/cases/configs/script.sh",
    "examples/stacks/no-loss/fetch-wal.sh",
    "examples/stacks/no-loss/init-db.sh",
    "examples/stacks/no-loss/receive-wal.sh",
    "examples/stacks/no-loss/start-db.sh",
    "jaco-engine/src/node/transfers/dumps/scripts/common.sh",
    "jaco-engine/src/node/transfers/dumps/scripts/mysql.sh",
    "jaco-engine/src/node/transfers/dumps/scripts/postgres.sh",
    "jaco-engine/src/node/transfers/dumps/scripts/redis.sh",
    "jaco-engine/src/node/transfers/dumps/scripts/sqlite.sh",
    "tests/e2e/ordinary/gateway/cgi-bin/wiki",
    "tests/e2e/week/queue/cgi-bin/next",
    "tests/e2e/week/shaky/shaky.sh",
    "tests/e2e/week/site/migrate.sh",
    "tests/e2e/week/site/web.sh",
    "tests/e2e/week/store/cgi-bin/add",
    "tests/e2e/week/store/start.sh",
    "tests/e2e/week/timed/report.sh",
    "tests/harness/src/application_image/build.sh",
    "tests/harness/src/application_image/postgres-entrypoint.sh",
    "tests/harness/src/application_image/redis-entrypoint.sh",
];

pub(super) fn check() -> Result<()> {
    run(Command::new("shellcheck").current_dir(workspace()).args(list_scripts()?))
}

/// Lists the scripts, relative to the workspace.
fn list_scripts() -> Result<Vec<String>> {
    let mut scripts = Vec::new();
    for name in list_files()? {
        let path = workspace().join(&name);
        let content = fs::read(&path).map_err(file_error("read", &path))?;
        if is_shell_script(&name, &content) && !UNCHECKED.contains(&name.as_str()) {
            scripts.push(name);
        }
    }
    Ok(scripts)
}

fn is_shell_script(name: &str, content: &[u8]) -> bool {
    let first_line = content.split(|byte| *byte == b'\n').next().unwrap_or_default();
    let is_shell = |word: &[u8]| matches!(word, b"sh" | b"bash" | b"dash" | b"openrc-run");
    let names_shell = first_line.split(|byte| b"/ ".contains(byte)).any(is_shell);
    name.ends_with(".sh")
        || name.ends_with(".bash")
        || first_line.starts_with(b"#!/") && names_shell
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_found_by_their_extension_or_their_first_line() {
        assert!(is_shell_script("new/steps.sh", b"echo"));
        assert!(is_shell_script(".ci/run", b"#!/usr/bin/env bash\necho"));
        assert!(is_shell_script("packaging/scripts/postinst", b"#!/bin/sh -e\n"));
        assert!(!is_shell_script("packaging/jacod.yaml", b"# Start it with sh\n"));
        assert!(!is_shell_script("tool", b"#!/usr/bin/python3\n# sh\n"));
    }
}
