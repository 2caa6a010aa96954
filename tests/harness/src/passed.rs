//! Remembers the checks that have passed, so that an interrupted run can continue.

use std::{env, fs, path::PathBuf, process::Command};

use crate::{HarnessError, Result};

const VARIABLE: &str = "JACO_PASSED_CHECKS";

/// A directory with a file for each check that has passed. The default remembers nothing.
#[derive(Debug, Clone, Default)]
pub struct PassedChecks(Option<PathBuf>);

impl PassedChecks {
    /// Uses a directory, which must belong to one version of the code.
    #[must_use]
    pub fn new(directory: PathBuf) -> Self {
        Self(Some(directory))
    }

    /// Uses the directory that a calling process has [handed down](Self::hand_down), if any.
    #[must_use]
    pub fn inherit() -> Self {
        Self(env::var_os(VARIABLE).map(PathBuf::from))
    }

    fn locate(&self, check: &str) -> Option<PathBuf> {
        Some(self.0.as_ref()?.join(check.replace('/', "-")))
    }

    /// Returns true if a check has passed.
    #[must_use]
    pub fn contains(&self, check: &str) -> bool {
        self.locate(check).is_some_and(|directory| directory.join("passed").exists())
    }

    /// Records that a check has passed.
    ///
    /// # Errors
    /// The directory cannot be written.
    pub fn insert(&self, check: &str) -> Result<()> {
        let Some(directory) = self.locate(check) else { return Ok(()) };
        fs::create_dir_all(&directory).map_err(HarnessError::file("create", &directory))?;
        fs::write(directory.join("passed"), "").map_err(HarnessError::file("write to", directory))
    }

    /// Gives a check's command its own directory in which to record the parts that pass.
    pub fn hand_down(&self, check: &str, command: &mut Command) {
        match self.locate(check) {
            Some(directory) => command.env(VARIABLE, directory),
            None => command.env_remove(VARIABLE),
        };
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_part_counts_neither_for_its_check_nor_for_another() {
        let directory = tempfile::tempdir().unwrap();
        let passed = PassedChecks::new(directory.path().into());
        let parts_of = |check| {
            let mut command = Command::new("true");
            passed.hand_down(check, &mut command);
            PassedChecks::new(command.get_envs().next().unwrap().1.unwrap().into())
        };

        parts_of("shipped").insert("drain").unwrap();
        assert!(parts_of("shipped").contains("drain"));
        assert!(!parts_of("upgrades").contains("drain"));
        assert!(!passed.contains("shipped"));
    }
}
