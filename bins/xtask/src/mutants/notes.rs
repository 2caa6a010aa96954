//! Keeps what a run has found out, for `--iterate`.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs,
    io::Write as _,
    path::{Path, PathBuf},
    time::Duration,
};

use serde_json::{Value, json};

use super::trial::Trial;
use crate::error::{Result, file_error};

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
            notes.learn(&note);
        }
        Ok(notes)
    }

    pub(super) fn add_unviable(&mut self, mutant: &str) -> Result<()> {
        self.add(&json!({"kind": "unviable", "mutant": mutant}))
    }

    pub(super) fn add_baseline(&mut self, test: &str, trial: &Trial) -> Result<()> {
        self.add(&json!({
            "kind": "baseline",
            "test": test,
            "passed": trial.has_passed,
            "seconds": trial.duration.as_secs_f64(),
            "processor_seconds": trial.processor_time.as_secs_f64(),
            "calls": trial.calls,
        }))
    }

    pub(super) fn add_trial(&mut self, mutant: &str, test: &str, is_caught: bool) -> Result<()> {
        let kind = if is_caught { "caught" } else { "missed" };
        self.add(&json!({"kind": kind, "mutant": mutant, "test": test}))
    }

    fn add(&mut self, note: &Value) -> Result<()> {
        self.learn(note);
        let file = fs::File::options().append(true).open(&self.path);
        let written = file.and_then(|mut file| file.write_all(format!("{note}\n").as_bytes()));
        written.map_err(file_error("write", &self.path))
    }

    fn learn(&mut self, note: &Value) {
        let text = |value: &Value| value.as_str().unwrap_or_default().to_owned();
        let time = |value: &Value| Duration::from_secs_f64(value.as_f64().unwrap_or_default());
        let mutant = text(&note["mutant"]);
        let test = text(&note["test"]);

        match note["kind"].as_str() {
            Some("unviable") => {
                self.unviable.insert(mutant);
            }
            Some("caught") => {
                self.catchers.insert(mutant, test);
            }
            Some("missed") => {
                self.missed_by.entry(mutant).or_default().insert(test);
            }
            Some("baseline") => {
                let trial = Trial {
                    has_passed: note["passed"] == true,
                    duration: time(&note["seconds"]),
                    processor_time: time(&note["processor_seconds"]),
                    calls: note["calls"].as_array().into_iter().flatten().map(text).collect(),
                };
                self.baselines.insert(test, trial);
            }
            _ => {}
        }
    }
}
