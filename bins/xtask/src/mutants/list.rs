//! Asks `cargo mutants` for the mutants in the scope.

use std::{
    collections::BTreeMap,
    fs,
    hash::{BuildHasher as _, BuildHasherDefault, DefaultHasher},
    ops::Range,
};

use regex::Regex;
use serde_json::Value;

use super::scope::Area;
use crate::{
    error::{Result, TaskError, file_error},
    machine::{cargo, workspace},
    programs::output,
};

/// A small change to a function.
#[derive(Debug, Clone)]
pub(super) struct Mutant {
    /// Its file and description. It has no line number, so it survives most edits.
    pub(super) name: String,
    pub(super) area: Area,
    pub(super) file: String,
    pub(super) line: usize,
    pub(super) function: String,
    /// The bytes of the function, with its attributes.
    pub(super) function_bytes: Range<usize>,
    pub(super) replaced_bytes: Range<usize>,
    pub(super) replacement: String,
}

impl Mutant {
    /// Returns the number that switches it on. It follows from the name, so that an edit of one file does not
    /// cause the others to be compiled again.
    pub(super) fn number(&self) -> u64 {
        BuildHasherDefault::<DefaultHasher>::default().hash_one(&self.name)
    }

    /// Returns the name under which a test notes that it has called the function.
    pub(super) fn site(&self) -> String {
        format!("{} {}", self.file, self.function)
    }
}

/// Lists the mutants. Those of constants are left out, because they cannot be switched.
pub(super) fn list_mutants() -> Result<Vec<Mutant>> {
    let mut scope = Vec::new();
    let mut command = cargo(&["mutants", "--workspace", "--list", "--json"]);
    for area in Area::ALL {
        for (path, functions) in area.list_code() {
            scope.push((area, *path, Regex::new(functions).expect("the scope has valid patterns")));
            let below = if path.ends_with('/') { "**" } else { "" };
            command.arg(format!("--file={path}{below}"));
        }
    }

    let unreadable = |what: String| TaskError::Check { what: format!("cargo mutants: {what}") };
    let listed: Vec<Value> = serde_json::from_str(&output(&mut command)?)
        .map_err(|error| unreadable(error.to_string()))?;

    let mut mutants = Vec::new();
    let mut namesakes = BTreeMap::new();
    for entry in &listed {
        let (Some(file), Some(function)) =
            (entry["file"].as_str(), entry["function"]["function_name"].as_str())
        else {
            continue;
        };
        let mut parts = scope.iter();
        let Some((area, ..)) =
            parts.find(|(_, path, names)| file.starts_with(path) && names.is_match(function))
        else {
            continue;
        };

        let path = workspace().join(file);
        let source = fs::read_to_string(&path).map_err(file_error("read", &path))?;
        let mut mutant = read_mutant(entry, &source, *area)
            .ok_or_else(|| unreadable(format!("cannot read {entry}")))?;

        let count = namesakes.entry(mutant.name.clone()).and_modify(|n| *n += 1).or_insert(1);
        if *count > 1 {
            mutant.name = format!("{} ({count})", mutant.name);
        }
        mutants.push(mutant);
    }

    require_whole_scope(&scope, &mutants)?;
    Ok(mutants)
}

/// Fails if code has been moved or renamed, and would no longer be mutated.
fn require_whole_scope(scope: &[(Area, &str, Regex)], mutants: &[Mutant]) -> Result<()> {
    for (_, path, names) in scope {
        if !mutants.iter().any(|m| m.file.starts_with(path) && names.is_match(&m.function)) {
            let what = format!("{path} has no mutants in `{names}`; correct mutants/scope.rs");
            return Err(TaskError::Check { what });
        }
    }
    Ok(())
}

fn read_mutant(entry: &Value, source: &str, area: Area) -> Option<Mutant> {
    let file = entry["file"].as_str()?;
    let (_place, description) = entry["name"].as_str()?.split_once(": ")?;

    let mut replaced_bytes = to_bytes(&entry["span"], source)?;
    // The span of a deleted field ends before its comma.
    if entry["genre"] == "StructField" && source[replaced_bytes.end..].starts_with(',') {
        replaced_bytes.end += 1;
    }

    Some(Mutant {
        name: format!("{file}: {description}"),
        area,
        file: file.to_owned(),
        line: usize::try_from(entry["span"]["start"]["line"].as_u64()?).ok()?,
        function: entry["function"]["function_name"].as_str()?.to_owned(),
        function_bytes: to_bytes(&entry["function"]["span"], source)?,
        replaced_bytes,
        replacement: entry["replacement"].as_str()?.to_owned(),
    })
}

/// Converts a span of lines and characters, which count from 1.
fn to_bytes(span: &Value, source: &str) -> Option<Range<usize>> {
    let to_offset = |position: &Value| {
        let index = |key: &str| usize::try_from(position[key].as_u64()?).ok()?.checked_sub(1);
        let start: usize = source.split_inclusive('\n').take(index("line")?).map(str::len).sum();
        let before = source[start..].chars().take(index("column")?);
        Some(start + before.map(char::len_utf8).sum::<usize>())
    };
    Some(to_offset(&span["start"])?..to_offset(&span["end"])?)
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn columns_count_characters() {
        let source = "// ä\nlet ö = a && b;\n";
        let span = json!({"start": {"line": 2, "column": 11}, "end": {"line": 2, "column": 13}});
        assert_eq!(&source[to_bytes(&span, source).unwrap()], "&&");
    }
}
