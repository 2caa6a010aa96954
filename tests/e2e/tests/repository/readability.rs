//! Checks the layout of product code where rustfmt and clippy do not.

use crate::source_text::{shipped_sources, workspace};

/// The `max_width` of rustfmt.toml.
const MAX_COLUMNS: usize = 100;

/// Lists the lines of product code that break a rule. The rule gets the text from the start of a
/// line to the end of its file.
fn find_violations(is_violation: fn(&str) -> bool) -> Vec<String> {
    let sources = shipped_sources(workspace());
    assert!(sources.len() > 500, "found only {} files of product code", sources.len());

    let mut violations = Vec::new();
    for (path, text) in &sources {
        let mut offset = 0;
        for (index, line) in text.split_inclusive('\n').enumerate() {
            if is_violation(&text[offset..]) {
                violations.push(format!("{}:{}: {}", path.display(), index + 1, line.trim()));
            }
            offset += line.len();
        }
    }
    violations
}

/// Returns whether the first line is code that exceeds the width. Comments do not stop rustfmt.
fn starts_with_long_line(text: &str) -> bool {
    let line = text.lines().next().unwrap_or_default();
    line.chars().count() > MAX_COLUMNS && !line.trim_start().starts_with("//")
}

/// Returns the text after a tuple or an array of several elements, if the text begins with one.
fn skip_elements(text: &str) -> Option<&str> {
    if !text.starts_with(['(', '[']) {
        return None;
    }

    let mut depth = 0;
    let mut has_comma = false;
    let mut is_in_string = false;
    let mut characters = text.chars();
    while let Some(character) = characters.next() {
        match character {
            '\\' => {
                characters.next();
            }
            '"' => is_in_string = !is_in_string,
            _ if is_in_string => {}
            '(' | '[' | '{' => depth += 1,
            ')' | ']' | '}' => depth -= 1,
            ',' if depth == 1 => has_comma = true,
            _ => {}
        }
        if depth == 0 {
            return has_comma.then_some(characters.as_str());
        }
    }
    None
}

/// Returns whether the first statement packs values only to unpack them again. A `let … else` that
/// matches several values is no such statement.
fn starts_with_packed_binding(text: &str) -> bool {
    let statement = text.trim_start_matches(' ');
    let pattern = statement.strip_prefix("let ").unwrap_or(statement);
    let Some(after_pattern) = skip_elements(pattern) else { return false };

    let Some((annotation, value)) = after_pattern.split_once('=') else { return false };
    let is_type = annotation.starts_with(": ") && !annotation.contains('\n');
    if annotation != " " && !is_type {
        return false;
    }
    skip_elements(value.trim_start()).is_some_and(|rest| rest.starts_with(';'))
}

#[test]
fn no_line_of_product_code_is_too_long_for_rustfmt() {
    let violations = find_violations(starts_with_long_line);
    assert!(
        violations.is_empty(),
        "rustfmt does not format a statement with a line over {MAX_COLUMNS} columns; \
         continue long strings with `\\`, and break macro calls at their commas:\n{}",
        violations.join("\n")
    );
}

#[test]
fn product_code_binds_one_value_per_statement() {
    let violations = find_violations(starts_with_packed_binding);
    assert!(violations.is_empty(), "write a statement for each value:\n{}", violations.join("\n"));
}

#[test]
fn long_lines_are_recognised() {
    assert!(starts_with_long_line(&"x".repeat(101)));
    assert!(!starts_with_long_line(&format!("{}\nx", "…".repeat(100))));
    assert!(!starts_with_long_line(&format!("    // {}", "x".repeat(101))));
}

#[test]
fn packed_bindings_are_recognised() {
    for (statement, is_packed) in [
        ("let (a, b) = (x, y);", true),
        ("    let (mut a, b): (u8, _) =\n        (f(1, 2), \")\");", true),
        ("(self.a, self.b) = (x, y);", true),
        ("let [a, b] = [x, y];", true),
        ("let (a, b) = split(x, y);", false),
        ("let (a, b) = (1..9).find(is_pair)?;", false),
        ("let (Some(a), Some(b)) = (x, y) else { return };", false),
        ("(a, b) => (x, y),", false),
        ("let pair = (x, y);", false),
        ("(a, b): (u8, u8),\n) {\n    let pair = (a, b);", false),
    ] {
        assert_eq!(starts_with_packed_binding(statement), is_packed, "{statement}");
    }
}
