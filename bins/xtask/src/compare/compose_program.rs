//! Finds a current Docker Compose: the installed one, or the newest Debian package, unpacked into its own directory.

use std::{
    env,
    ffi::OsString,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use jaco_harness::{EngineRelease, Run};

use crate::{
    debian::unpack_packages,
    error::{Result, TaskError},
    machine::target,
    say,
};

/// Earlier versions lack keys of the current Compose specification.
const OLDEST_VERSION: (u32, u32) = (2, 30);
/// The package of Docker Compose.
const PACKAGE: &str = "docker-compose";

/// The command that runs Docker Compose, and its version.
#[derive(Debug, Clone)]
pub(crate) struct ComposeProgram {
    words: Vec<OsString>,
    pub(crate) version: String,
}

impl ComposeProgram {
    /// Returns the program that `COMPOSE_BIN` names, an installed one that is new enough, or a downloaded one.
    pub(crate) fn find() -> Result<Self> {
        if let Some(named) = env::var_os("COMPOSE_BIN") {
            let what = format!("{} does not print its version", named.to_string_lossy());
            return Self::with_version(vec![named]).ok_or(TaskError::Check { what });
        }
        let installed = [vec!["docker-compose".into()], vec!["docker".into(), "compose".into()]];
        let new = |program: &Self| is_new_enough(&program.version);
        if let Some(program) = installed.into_iter().filter_map(Self::with_version).find(new) {
            return Ok(program);
        }
        let unpacked = target().join("compose/root");
        if let Some(program) = Self::unpacked_at(&unpacked) {
            return Ok(program);
        }
        say::step("Fetching Docker Compose: the one on this machine is missing or too old");
        unpack_packages(EngineRelease::NEWEST_SUITE, &[PACKAGE], &unpacked)?;
        Self::unpacked_at(&unpacked).filter(new).ok_or_else(|| TaskError::Check {
            what: format!(
                "{} of this machine's mirror has no Docker Compose {}.{}: name one in COMPOSE_BIN",
                EngineRelease::NEWEST_SUITE,
                OLDEST_VERSION.0,
                OLDEST_VERSION.1
            ),
        })
    }

    fn with_version(words: Vec<OsString>) -> Option<Self> {
        let program = Self { words, version: String::new() };
        let version = program.command().args(["version", "--short"]).text().ok()?;
        Some(Self { version: version.trim().trim_start_matches('v').to_owned(), ..program })
    }

    /// Returns the unpacked program. It runs with the loader of its own C library because the installed one
    /// may be older.
    fn unpacked_at(root: &Path) -> Option<Self> {
        let libraries = fs::read_dir(root.join("usr/lib")).ok()?.flatten().map(|e| e.path());
        let libraries = libraries.into_iter().find(|path| path.join("libc.so.6").exists())?;
        let files = fs::read_dir(&libraries).ok()?.flatten().map(|entry| entry.path());
        let is_loader = |path: &PathBuf| {
            path.file_name().is_some_and(|name| name.to_string_lossy().starts_with("ld-linux"))
        };
        let loader = files.into_iter().find(is_loader)?;
        let program = root.join("usr/libexec/docker/cli-plugins/docker-compose");
        let words = [loader, "--library-path".into(), libraries, program];
        Self::with_version(words.map(PathBuf::into_os_string).to_vec())
    }

    /// Returns a command to which arguments can be added.
    pub(crate) fn command(&self) -> Command {
        let mut command = Command::new(&self.words[0]);
        command.args(&self.words[1..]);
        command
    }
}

fn is_new_enough(version: &str) -> bool {
    let mut numbers = version.split('.').map_while(|part| part.parse::<u32>().ok());
    let version = (numbers.next().unwrap_or(0), numbers.next().unwrap_or(0));
    version >= OLDEST_VERSION
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn versions_are_compared_as_numbers() {
        for (version, expected) in
            [("2.30.0", true), ("2.40.3-3", true), ("2.9.1", false), ("1.29.2", false), ("", false)]
        {
            assert_eq!(is_new_enough(version), expected, "{version}");
        }
        assert!(is_new_enough("5.0.1"));
    }
}
