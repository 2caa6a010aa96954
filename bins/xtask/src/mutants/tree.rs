//! Builds the tests in a copy of the workspace that has all mutants.

use std::{
    collections::{BTreeMap, BTreeSet},
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use serde_json::Value;

use super::{list::Mutant, notes::Notes, switches::SwitchedFile, trial::Test};
use crate::{
    error::{Result, TaskError},
    machine::{cargo, line, workspace},
    programs::output,
    say,
    sources::{read_sources, write_if_changed},
};

/// The test programs that run, by the names of their targets.
const LIBRARIES: &[&str] =
    &["jaco_control", "jaco_engine", "jaco_model", "jaco_runtime", "jaco_state", "jaco_volumes"];
const INTEGRATION_TESTS: &[&str] =
    &["control_plane", "nodes", "real_time", "runtime", "simulated", "volumes"];

/// The copy of the workspace. It has its own build directory, so no other build can get a mutant.
pub(super) struct MutatedTree {
    pub(super) root: PathBuf,
}

impl MutatedTree {
    /// Copies the sources, and adds switches. Returns the mutants that compile.
    pub(super) fn mutate<'a>(
        &self,
        mutants: &'a [Mutant],
        notes: &mut Notes,
    ) -> Result<Vec<&'a Mutant>> {
        // The sources are read once, so that they can be edited during a run.
        let sources = read_sources()?;
        loop {
            let is_viable = |mutant: &&Mutant| !notes.unviable.contains(&mutant.name);
            let viable: Vec<_> = mutants.iter().filter(is_viable).collect();
            let files = self.write_sources(&sources, &viable)?;

            say::note(&format!("Checking whether {} mutants compile", viable.len()));
            let errors = self.list_errors()?;
            if errors.is_empty() {
                return Ok(viable);
            }

            let blamed: BTreeSet<_> = errors.iter().filter_map(|e| blame(e, &files)).collect();
            if blamed.is_empty() {
                return Err(refuse_errors(&errors));
            }
            for mutant in viable.iter().filter(|mutant| blamed.contains(&mutant.number())) {
                notes.add_unviable(&mutant.name)?;
            }
        }
    }

    /// Builds the test programs, and lists their tests.
    pub(super) fn build_tests(&self) -> Result<Vec<Test>> {
        let mut build = self.cargo(&["test", "--no-run", "--lib"]);
        build.args(INTEGRATION_TESTS.iter().flat_map(|name| ["--test", name]));
        let Compilation { messages, errors } = compile(&mut build)?;
        if !errors.is_empty() {
            return Err(refuse_errors(&errors));
        }

        let mut tests = Vec::new();
        for message in &messages {
            let Some((target, program, package)) = read_test_program(message) else { continue };
            let listed = output(Command::new(program).args(["--list", "--format=terse"]))?;
            let names = listed.lines().filter_map(|line| line.strip_suffix(": test"));
            tests.extend(names.map(|name| Test::new(target, name, program, package)));
        }
        Ok(tests)
    }

    fn cargo(&self, arguments: &[&str]) -> Command {
        let mut command = cargo(arguments);
        command.arg("--workspace").current_dir(&self.root);
        command.env("CARGO_TARGET_DIR", self.root.join("target"));
        command.env("RUSTC_WRAPPER", workspace().join(".cargo/unoptimised-tests"));
        command
    }

    fn write_sources(
        &self,
        sources: &BTreeMap<String, Vec<u8>>,
        mutants: &[&Mutant],
    ) -> Result<BTreeMap<String, SwitchedFile>> {
        let mut switched = BTreeMap::new();
        for (name, content) in sources {
            let path = self.root.join(name);
            let own = Vec::from_iter(mutants.iter().copied().filter(|m| m.file == *name));
            if own.is_empty() {
                write_if_changed(&path, content)?;
                continue;
            }

            let file = SwitchedFile::new(&String::from_utf8_lossy(content), &own);
            write_if_changed(&path, file.text.as_bytes())?;
            switched.insert(name.clone(), file);
        }
        Ok(switched)
    }

    fn list_errors(&self) -> Result<Vec<Value>> {
        let mut check = self.cargo(&["check", "--lib", "--keep-going"]);
        // With any test, the libraries have the features that they have in all tests.
        Ok(compile(check.args(["--test", "volumes"]))?.errors)
    }
}

/// The messages of cargo. Warnings are not shown, because mutants cause thousands.
struct Compilation {
    messages: Vec<Value>,
    errors: Vec<Value>,
}

fn compile(cargo: &mut Command) -> Result<Compilation> {
    cargo.arg("--message-format=json").stdin(Stdio::null()).stderr(Stdio::inherit());
    let ended =
        cargo.output().map_err(|source| TaskError::Start { program: line(cargo), source })?;

    let text = String::from_utf8_lossy(&ended.stdout);
    let messages: Vec<Value> = text.lines().flat_map(serde_json::from_str).collect();
    let diagnostics = messages.iter().map(|message| &message["message"]);
    let errors: Vec<_> = diagnostics.filter(|found| found["level"] == "error").cloned().collect();

    if errors.is_empty() && !ended.status.success() {
        return Err(TaskError::Failed { line: line(cargo), status: ended.status.to_string() });
    }
    Ok(Compilation { messages, errors })
}

fn refuse_errors(errors: &[Value]) -> TaskError {
    let rendered: String = errors.iter().filter_map(|error| error["rendered"].as_str()).collect();
    TaskError::Check { what: format!("no mutant explains these errors:\n{rendered}") }
}

/// Returns the target, the program and the package, if this message is about one of our test programs.
fn read_test_program(message: &Value) -> Option<(&str, &Path, &Path)> {
    let target = message["target"]["name"].as_str()?;
    let program = Path::new(message["executable"].as_str()?);
    let package = Path::new(message["manifest_path"].as_str()?).parent()?;
    (LIBRARIES.contains(&target) || INTEGRATION_TESTS.contains(&target))
        .then_some((target, program, package))
}

/// Returns the mutant in which an error is.
fn blame(error: &Value, files: &BTreeMap<String, SwitchedFile>) -> Option<u64> {
    let mut span = error["spans"].as_array()?.iter().find(|span| span["is_primary"] == true)?;
    while span["expansion"].is_object() {
        span = &span["expansion"]["span"];
    }
    let byte = usize::try_from(span["byte_start"].as_u64()?).ok()?;
    files.get(span["file_name"].as_str()?)?.find_mutant(byte)
}
