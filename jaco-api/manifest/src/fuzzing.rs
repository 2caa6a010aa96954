//! Exposes private parsers to the fuzzer.

use std::{collections::BTreeMap, ops::Range};

use super::{
    Diagnostic, compose, dotenv, interpolate,
    report::{Mark, ProblemList},
    values, without_bom, yaml,
    yaml::YamlNode,
};
use jaco_model::model::Span;

/// Parses a YAML document. Returns it as JSON, with the problems.
pub fn yaml(name: &str, text: &str) -> (Option<String>, Vec<Diagnostic>) {
    let text = without_bom(text);
    let mut report = ProblemList::new(name, text);
    let tree = yaml::read(text, &mut report);
    (tree.map(|root| yaml::to_json(&root)), report.finish())
}

/// Parses a dotenv file. Returns its variables, or the invalid line with the problem.
pub fn dotenv(
    text: &str,
    outer: &BTreeMap<String, String>,
    raw: bool,
) -> Result<BTreeMap<String, Option<String>>, (usize, String)> {
    let around = dotenv::OuterVariables { above: outer, below: &BTreeMap::new() };
    let read = if raw {
        dotenv::read_raw(text, around)
    } else {
        dotenv::read(text, around).map(|content| content.entries)
    };
    let entries = read.map_err(|problem| (problem.line, problem.message))?;
    Ok(entries.into_iter().map(|(name, value)| (name, Some(value))).collect())
}

/// Replaces the variables of a text. Returns the result, or the invalid bytes with the problem.
pub fn interpolate(
    text: &str,
    variables: &BTreeMap<String, String>,
    most: usize,
) -> Result<String, (Range<usize>, String)> {
    interpolate::interpolate(text, variables, most)
        .map(|done| done.text)
        .map_err(|problem| (problem.start..problem.end, problem.message))
}

fn value<T>(text: &str, read: impl FnOnce(&YamlNode, &mut ProblemList<'_>) -> T) -> T {
    read(&YamlNode::text(Mark::default(), text), &mut ProblemList::new("value", text))
}

/// Parses a duration.
pub fn duration(text: &str) -> Option<Span> {
    value(text, values::duration)
}

/// Parses an amount of memory.
pub fn bytes(text: &str) -> Option<u64> {
    value(text, values::bytes)
}

/// Splits a command into words.
pub fn command(text: &str) -> Option<Vec<String>> {
    value(text, values::command)
}

/// Parses a range of ports. Returns the first and the last one.
pub fn ports(text: &str) -> Result<(u16, u16), String> {
    values::port_range(text).map(|range| (range.first, range.last))
}

/// Parses a placement constraint. Returns it in its normal form.
pub fn constraint(text: &str) -> Result<String, String> {
    compose::constraint(text)
}
