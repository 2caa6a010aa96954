//! Reads which tests are known to check a function. The ranking alone would reach them too late.

use std::fs;

use super::{list::Mutant, trial::Test};
use crate::{
    error::{Result, TaskError, file_error},
    machine::workspace,
};

const PATH: &str = "tests/mutant-hints.txt";

/// Says that a test checks the mutants with this string in their names.
pub(super) struct Hint<'a> {
    part_of_name: String,
    pub(super) test: &'a Test,
}

impl Hint<'_> {
    pub(super) fn applies_to(&self, mutant: &Mutant) -> bool {
        mutant.name.contains(&self.part_of_name)
    }
}

/// Reads the hints. Fails if one names no mutant or no test.
pub(super) fn read_hints<'a>(mutants: &[Mutant], tests: &'a [Test]) -> Result<Vec<Hint<'a>>> {
    let path = workspace().join(PATH);
    let text = fs::read_to_string(&path).map_err(file_error("read", &path))?;

    let parse = |line: &str| {
        let (part_of_name, test_name) = line.split_once(' ')?;
        let test = tests.iter().find(|test| test.id.ends_with(test_name.trim()))?;
        let hint = Hint { part_of_name: part_of_name.to_owned(), test };
        mutants.iter().any(|mutant| hint.applies_to(mutant)).then_some(hint)
    };
    let refuse = |line| TaskError::Check { what: format!("{PATH} is outdated: {line}") };

    let lines = text.lines().filter(|line| !line.is_empty() && !line.starts_with('#'));
    lines.map(|line| parse(line).ok_or_else(|| refuse(line))).collect()
}
