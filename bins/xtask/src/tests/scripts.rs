//! Runs shellcheck on the scripts that run as root: on users' servers, in CI and on test hosts.

use std::{
    fs, io,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{
    error::{Result, TaskError},
    machine::{has, run, workspace},
    say,
};

/// The directories with such scripts. Those that run only inside test containers are left out.
const DIRECTORIES: &[&str] = &[
    ".cargo",
    ".ci",
    "bins/jaco/src",
    "bins/xtask/src/vm",
    "packaging",
    "tests/bench/src",
    "tests/e2e/tests/rig",
    "tests/harness/src/host",
    "tests/harness/src/machine",
    "tests/soak/src",
];

pub(super) fn check() -> Result<()> {
    if !has("shellcheck") {
        say::loud("SKIPPED checking the shell scripts: `cargo xtask setup`");
        return Ok(());
    }
    run(Command::new("shellcheck").current_dir(workspace()).args(list_scripts()?))
}

/// Lists the scripts, relative to the workspace.
fn list_scripts() -> Result<Vec<PathBuf>> {
    let mut scripts = Vec::new();
    for directory in DIRECTORIES {
        collect_scripts(Path::new(directory), &mut scripts).map_err(|source| TaskError::File {
            operation: "list",
            path: (*directory).to_owned(),
            source,
        })?;
    }
    scripts.sort();
    Ok(scripts)
}

fn collect_scripts(directory: &Path, scripts: &mut Vec<PathBuf>) -> io::Result<()> {
    for entry in fs::read_dir(workspace().join(directory))? {
        let entry = entry?;
        let path = directory.join(entry.file_name());
        if entry.file_type()?.is_dir() {
            collect_scripts(&path, scripts)?;
        } else if path.extension().is_some_and(|extension| extension == "sh")
            || fs::read(entry.path())?.starts_with(b"#!/")
        {
            scripts.push(path);
        }
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_found_by_their_extension_or_their_first_line() {
        let scripts = list_scripts().unwrap();
        for expected in [".ci/run", "bins/jaco/src/hosts/steps.sh", "packaging/scripts/postinst"] {
            assert!(scripts.contains(&expected.into()), "{expected}");
        }
        assert!(!scripts.contains(&"packaging/jacod.yaml".into()));
    }
}
