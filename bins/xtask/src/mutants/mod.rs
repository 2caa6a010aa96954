//! Implements `mutants`, which plants bugs in the code that guards data and access, and checks that
//! a test fails for each.
//!
//! `cargo mutants` chooses the bugs. It would build the tests once for each, which takes minutes in this
//! workspace. So they are all compiled into one build, and a variable switches one of them on.

mod hints;
mod hunt;
mod list;
mod notes;
mod ranking;
mod scope;
mod switches;
mod tree;
mod trial;

use std::{collections::BTreeSet, fs, sync::Mutex, thread::available_parallelism};

use clap::Args;

use self::{
    hints::read_hints,
    hunt::Hunt,
    list::{Mutant, list_mutants},
    notes::Notes,
    scope::Area,
    tree::MutatedTree,
};
use crate::{
    error::{Result, TaskError, file_error},
    machine::{cargo_home_has, has, target, workspace},
    programs::TESTS_PER_CORE,
    say,
};

/// The mutants that may survive, with the reasons.
const SURVIVORS: &str = "tests/surviving-mutants.txt";

#[derive(Args)]
pub(crate) struct Mutants {
    /// Continues the last run: skips the mutants that were caught, and tries further tests for the others.
    #[arg(long)]
    iterate: bool,
    /// CPU time for the tests of one mutant.
    #[arg(long, default_value = "2m", value_name = "DURATION")]
    budget: humantime::Duration,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Fate {
    Unviable,
    Caught,
    Explained,
    Missed,
}

impl Mutants {
    pub(crate) fn run(&self) -> Result<()> {
        if !has("cargo-mutants") && !cargo_home_has("cargo-mutants") {
            let what = "a tool is missing: run `cargo install --locked cargo-mutants`".to_owned();
            return Err(TaskError::Check { what });
        }
        let mutants = list_mutants()?;
        let explained = read_explained(&mutants)?;

        let tree = MutatedTree { root: target().join("mutants") };
        fs::create_dir_all(&tree.root).map_err(file_error("create", &tree.root))?;
        let path = tree.root.join("notes.jsonl");
        let mut notes = if self.iterate { Notes::resume(&path)? } else { Notes::start(&path)? };

        say::step("Building the tests with all mutants");
        let mut open = tree.mutate(&mutants, &mut notes)?;
        open.retain(|mutant| judge(mutant, &notes, &explained) == Fate::Missed);
        let tests = tree.build_tests()?;

        let hunt = Hunt {
            root: &tree.root,
            tests: &tests,
            hints: read_hints(&mutants, &tests)?,
            notes: Mutex::new(notes),
            jobs: TESTS_PER_CORE * available_parallelism().map_or(1, usize::from),
            budget: self.budget.into(),
        };
        hunt.measure_tests()?;
        hunt.try_mutants(&open)?;
        report(&mutants, &hunt.notes(), &explained)
    }
}

/// Reads the names of the mutants that may survive. Reasons are indented.
fn read_explained(mutants: &[Mutant]) -> Result<BTreeSet<String>> {
    let path = workspace().join(SURVIVORS);
    let text = fs::read_to_string(&path).map_err(file_error("read", &path))?;
    let names = text.lines().filter(|line| !line.is_empty() && !line.starts_with([' ', '#']));
    let names: BTreeSet<_> = names.map(str::to_owned).collect();

    match names.iter().find(|name| mutants.iter().all(|mutant| mutant.name != **name)) {
        Some(name) => Err(TaskError::Check { what: format!("{SURVIVORS} is outdated: {name}") }),
        None => Ok(names),
    }
}

fn judge(mutant: &Mutant, notes: &Notes, explained: &BTreeSet<String>) -> Fate {
    if notes.unviable.contains(&mutant.name) {
        Fate::Unviable
    } else if notes.catchers.contains_key(&mutant.name) {
        Fate::Caught
    } else if explained.contains(&mutant.name) {
        Fate::Explained
    } else {
        Fate::Missed
    }
}

fn report(mutants: &[Mutant], notes: &Notes, explained: &BTreeSet<String>) -> Result<()> {
    let select = |fate| mutants.iter().filter(move |m| judge(m, notes, explained) == fate);

    say::data("Area         Unviable   Caught Explained   Missed");
    for area in Area::ALL {
        let [unviable, caught, explained, missed] =
            [Fate::Unviable, Fate::Caught, Fate::Explained, Fate::Missed]
                .map(|fate| select(fate).filter(|mutant| mutant.area == area).count());
        say::data(&format!("{area:<12}{unviable:>9}{caught:>9}{explained:>10}{missed:>9}"));
    }

    match select(Fate::Missed).count() {
        0 => Ok(()),
        count => {
            let what = format!("{count} mutants were missed: add tests, or reasons to {SURVIVORS}");
            Err(TaskError::Check { what })
        }
    }
}
