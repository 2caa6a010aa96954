//! Keeps what a run has found out, for `--iterate`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Write as _,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Serialize};

use super::trial::Trial;
use crate::error::{Result, file_error};

/// One finding.
#[derive(Serialize, Deserialize)]
#[serde(tag = "kind", rename_all = "snake_case")]
enum Note {
    Unviable { mutant: String },
    Baseline { test: String, trial: Trial },
    Caught { mutant: String, test: String },
    Missed { mutant: String, test: String },
}

/// The findings. Their file has a line of JSON for each, so a run can be interrupted at any time.
#[derive(Default)]
pub(super) struct Notes {
    path: PathBuf,
    /// The names of the mutants that do not compile.
    pub(super) unviable: BTreeSet<String>,
    /// The run without a mutant, by test.
    pub(super) baselines: BTreeMap<String, Trial>,
    /// The test that fails, by mutant.
    pub(super) catchers: BTreeMap<String, String>,
    /// The tests that pass, by mutant.
    pub(super) missed_by: BTreeMap<String, BTreeSet<String>>,
}

impl Notes {
    pub(super) fn start(path: &Path) -> Result<Self> {
        fs::write(path, "").map_err(file_error("write", path))?;
        Ok(Self { path: path.to_owned(), ..Self::default() })
    }

    pub(super) fn resume(path: &Path) -> Result<Self> {
        let text = fs::read_to_string(path).map_err(file_error("read", path))?;
        let mut notes = Self { path: path.to_owned(), ..Self::default() };
        // An interrupted run may have torn a line. What that line said is found out again.
        for note in text.lines().filter_map(|line| serde_json::from_str(line).ok()) {
            notes.learn(note);
        }
        Ok(notes)
    }

    pub(super) fn add_unviable(&mut self, mutant: &str) -> Result<()> {
        self.add(Note::Unviable { mutant: mutant.to_owned() })
    }

    pub(super) fn add_baseline(&mut self, test: &str, trial: Trial) -> Result<()> {
        self.add(Note::Baseline { test: test.to_owned(), trial })
    }

    pub(super) fn add_trial(&mut self, mutant: &str, test: &str, is_caught: bool) -> Result<()> {
        let mutant = mutant.to_owned();
        let test = test.to_owned();
        if is_caught {
            self.add(Note::Caught { mutant, test })
        } else {
            self.add(Note::Missed { mutant, test })
        }
    }

    fn add(&mut self, note: Note) -> Result<()> {
        let line = serde_json::to_string(&note).expect("a note has no map") + "\n";
        self.learn(note);

        let file = fs::File::options().append(true).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(line.as_bytes()));
        written.map_err(file_error("write", &self.path))
    }

    fn learn(&mut self, note: Note) {
        match note {
            Note::Unviable { mutant } => {
                self.unviable.insert(mutant);
            }
            Note::Baseline { test, trial } => {
                self.baselines.insert(test, trial);
            }
            Note::Caught { mutant, test } => {
                self.catchers.insert(mutant, test);
            }
            Note::Missed { mutant, test } => {
                self.missed_by.entry(mutant).or_default().insert(test);
            }
        }
    }
}
