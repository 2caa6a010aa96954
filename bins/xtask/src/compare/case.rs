//! Reads a case: a directory with a compose file, its other files, and `case.txt`.

use std::{
    fs,
    path::{Path, PathBuf},
    time::Duration,
};

use super::script::{Behaviour, Instruction, UserAction, parse_script};
use crate::error::{Result, file_error};

/// A directory with a compose file and the script that runs it.
#[derive(Debug)]
pub(super) struct Case {
    pub(super) name: String,
    pub(super) instructions: Vec<Instruction>,
    directory: PathBuf,
}

impl Case {
    /// Reads all cases in a directory, sorted by name.
    pub(super) fn read_all(directory: &Path) -> Result<Vec<Self>> {
        let entries = fs::read_dir(directory).map_err(file_error("list", directory))?;
        let mut directories: Vec<PathBuf> = entries.flatten().map(|entry| entry.path()).collect();
        directories.sort();
        directories.into_iter().map(Self::read).collect()
    }

    fn read(directory: PathBuf) -> Result<Self> {
        let path = directory.join("case.txt");
        let text = fs::read_to_string(&path).map_err(file_error("read", &path))?;
        let instructions = parse_script(&path.display().to_string(), &text)?;
        let name = directory.file_name().unwrap_or_default().to_string_lossy().into_owned();
        Ok(Self { name, instructions, directory })
    }

    /// Returns the behaviours in the order in which they are observed.
    pub(super) fn behaviours(&self) -> impl Iterator<Item = &Behaviour> {
        self.instructions.iter().filter_map(|instruction| match instruction {
            Instruction::Observe(behaviour) => Some(behaviour),
            Instruction::Step(_) => None,
        })
    }

    /// Returns true if the name or the title of a behaviour contains `part`.
    pub(super) fn is_named(&self, part: &str) -> bool {
        self.name.contains(part) || self.behaviours().any(|it| it.title.contains(part))
    }

    /// Returns the total time of the script's `wait` steps.
    pub(super) fn waiting_time(&self) -> Duration {
        let waits = self.instructions.iter().map(|instruction| match instruction {
            Instruction::Step(UserAction::Wait(time)) => *time,
            _ => Duration::ZERO,
        });
        waits.sum()
    }

    /// Copies the files, so that a run can change them.
    pub(super) fn copy_to(&self, directory: &Path) -> Result<()> {
        copy_directory(&self.directory, directory)
    }
}

fn copy_directory(from: &Path, to: &Path) -> Result<()> {
    fs::create_dir_all(to).map_err(file_error("create", to))?;
    for entry in fs::read_dir(from).map_err(file_error("list", from))?.flatten() {
        let path = entry.path();
        let target = to.join(entry.file_name());
        if path.is_dir() {
            copy_directory(&path, &target)?;
        } else {
            fs::copy(&path, target).map_err(file_error("copy", &path))?;
        }
    }
    Ok(())
}

#[cfg(test)]
mod unit_tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;
    use crate::{compare::CASES, machine::workspace};

    #[test]
    fn every_case_can_be_read_and_observes_something() {
        let cases = Case::read_all(&workspace().join(CASES)).unwrap();
        let mut titles = BTreeSet::new();
        for case in &cases {
            assert!(case.behaviours().next().is_some(), "{}", case.name);
            for behaviour in case.behaviours() {
                let title = &behaviour.title;
                assert!(!behaviour.probes.is_empty(), "{}: {title}", case.name);
                assert!(titles.insert(title.clone()), "{title:?} is there twice");
            }
        }
    }

    /// Cases run at the same time on one host, so they need different ports.
    #[test]
    fn no_two_cases_publish_a_port() {
        let mut owners = BTreeMap::new();
        for case in Case::read_all(&workspace().join(CASES)).unwrap() {
            let text = fs::read_to_string(case.directory.join("compose.yml")).unwrap_or_default();
            let words = text.split(|c: char| !c.is_ascii_digit());
            for port in words.filter(|word| word.len() == 5 && word.starts_with("18")) {
                let owner = owners.entry(port.to_owned()).or_insert_with(|| case.name.clone());
                assert_eq!(*owner, case.name, "both publish {port}");
            }
        }
    }
}
