//! Compares the observations of both sides and formats them.

use std::fmt::Write as _;

use super::observe::has_failed_probe;

/// A behaviour with the observations of both sides.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ComparedBehaviour {
    /// The name of the case.
    pub(super) case: String,
    pub(super) title: String,
    /// The decision in the manual that explains the difference.
    pub(super) reason: Option<String>,
    pub(super) compose: String,
    pub(super) jaco: String,
}

/// The result of comparing a behaviour.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum ComparisonResult {
    Same,
    /// They differ, and the manual gives the reason.
    Decided,
    Differs,
    /// A probe failed on each side, so the observations prove nothing.
    NotCompared,
}

impl ComparedBehaviour {
    pub(super) fn verdict(&self) -> ComparisonResult {
        if has_failed_probe(&self.compose) && has_failed_probe(&self.jaco) {
            return ComparisonResult::NotCompared;
        }
        match (self.compose == self.jaco, &self.reason) {
            (true, _) => ComparisonResult::Same,
            (false, Some(_)) => ComparisonResult::Decided,
            (false, None) => ComparisonResult::Differs,
        }
    }

    /// Formats both observations in full, for a terminal.
    pub(super) fn render(&self) -> String {
        let indent = |text: &str| {
            let mut indented = String::new();
            for line in text.lines() {
                let _ = writeln!(indented, "    | {line}");
            }
            indented
        };
        let label = match self.verdict() {
            ComparisonResult::Same => return format!("same     {}: {}", self.case, self.title),
            ComparisonResult::Decided => "decided ",
            ComparisonResult::Differs => "DIFFERS ",
            ComparisonResult::NotCompared => "ERROR   ",
        };
        let reason = match &self.reason {
            Some(reason) => format!("\n  {reason}"),
            None => String::new(),
        };
        format!(
            "{label} {}: {}{reason}\n  Compose\n{}  JACO\n{}",
            self.case,
            self.title,
            indent(&self.compose),
            indent(&self.jaco),
        )
    }
}

/// The versions of the compared programs.
#[derive(Debug, Clone)]
pub(super) struct ComparedVersions {
    pub(super) compose: String,
    pub(super) engine: String,
}

/// Formats the page of the manual.
pub(super) fn render_page(versions: &ComparedVersions, all: &[ComparedBehaviour]) -> String {
    let ComparedVersions { compose, engine } = versions;
    let select = |verdict: ComparisonResult| -> Vec<&ComparedBehaviour> {
        all.iter().filter(|row| row.verdict() == verdict).collect()
    };
    let same = select(ComparisonResult::Same);
    let decided = select(ComparisonResult::Decided);
    let unexplained = select(ComparisonResult::Differs);
    let failed = select(ComparisonResult::NotCompared);
    let mut page = format!(
        "# Comparison with Docker Compose\n\n\
         This page shows what containers and users see when the same compose files run under \
         Docker Compose {compose} and under JACO, both on Docker Engine {engine}.\n\
         `cargo xtask compare compose --write` generates it from the cases in \
         `bins/xtask/src/compare/cases`.\n\n\
         Of {} behaviours, {} are the same, {} differ for a stated reason, \
         {} differ without a reason, and {} could not be compared.\n",
        all.len(),
        same.len(),
        decided.len(),
        unexplained.len(),
        failed.len(),
    );
    // Differences come first because readers look for them.
    page.push_str(&render_differences(&[unexplained, decided].concat()));
    page.push_str(&render_failed(&failed));
    page.push_str(&render_same(&same));
    page
}

/// Formats the section of behaviours that differ.
fn render_differences(rows: &[&ComparedBehaviour]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut section = String::from(
        "\n## Differences\n\n\
         The table shows only the lines of output that differ. \
         `failed` marks a probe that ended with an error.\n\n\
         | behaviour | Compose | JACO | reason |\n|---|---|---|---|\n",
    );
    for row in rows {
        let title = row.title.replace('|', "\\|");
        let (compose, jaco) = differing_cells(&row.compose, &row.jaco);
        let reason = row.reason.as_deref().unwrap_or("**Unexplained**");
        // Writing to a string cannot fail.
        let _ = writeln!(section, "| {title} | {compose} | {jaco} | {reason} |");
    }
    section
}

/// Formats the section of behaviours whose probes failed on both sides.
fn render_failed(rows: &[&ComparedBehaviour]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut section = String::from(
        "\n## Not compared\n\n\
         These probes failed under both tools, so they show neither a match nor a difference.\n\n\
         | behaviour | Compose | JACO |\n|---|---|---|\n",
    );
    for row in rows {
        let title = row.title.replace('|', "\\|");
        let _ = writeln!(section, "| {title} | {} | {} |", cell(&row.compose), cell(&row.jaco));
    }
    section
}

/// Formats the section of behaviours that are the same, with one line for each case.
fn render_same(rows: &[&ComparedBehaviour]) -> String {
    if rows.is_empty() {
        return String::new();
    }
    let mut section = String::from(
        "\n## Same behaviour\n\n\
         Both tools gave the same output for these behaviours, which are grouped by case.\n\n",
    );
    for case in rows.chunk_by(|a, b| a.case == b.case) {
        let titles: Vec<&str> = case.iter().map(|row| row.title.as_str()).collect();
        let _ = writeln!(section, "- **{}**: {}", case[0].case, titles.join(" · "));
    }
    section
}

/// Maximum length of the text in a cell.
const MAX_CELL_CHARS: usize = 90;

/// Returns the cells with the lines that only one side has. If only the order differs, returns all lines.
fn differing_cells(compose: &str, jaco: &str) -> (String, String) {
    let only = |one: &str, other: &str| {
        let other: Vec<&str> = other.lines().collect();
        let lines: Vec<&str> = one.lines().filter(|line| !other.contains(line)).collect();
        lines.join("\n")
    };
    match (only(compose, jaco), only(jaco, compose)) {
        (a, b) if a.is_empty() && b.is_empty() => (cell(compose), cell(jaco)),
        (a, b) => (cell(&a), cell(&b)),
    }
}

/// Formats a text as code for a table: on one line, shortened.
fn cell(text: &str) -> String {
    let line = text.lines().map(str::trim).filter(|line| !line.is_empty());
    let line = line.collect::<Vec<_>>().join("; ");
    if line.is_empty() {
        return "nothing".to_owned();
    }
    let short: String = line.chars().take(MAX_CELL_CHARS).collect();
    let more = if short.len() < line.len() { " …" } else { "" };
    // In a table, backticks would end the code and bars the cell.
    format!("`{}{more}`", short.trim_end().replace('`', "'").replace('|', "\\|"))
}

#[cfg(test)]
mod unit_tests {
    use super::*;
    use crate::compare::observe::mark_failed;

    fn row(title: &str, compose: &str, jaco: &str, reason: Option<&str>) -> ComparedBehaviour {
        ComparedBehaviour {
            case: "a-case".to_owned(),
            title: title.to_owned(),
            reason: reason.map(str::to_owned),
            compose: compose.to_owned(),
            jaco: jaco.to_owned(),
        }
    }

    #[test]
    fn only_an_unexplained_difference_counts_as_one() {
        assert_eq!(row("a", "1", "1", None).verdict(), ComparisonResult::Same);
        assert_eq!(row("a", "1", "1", Some("why")).verdict(), ComparisonResult::Same);
        assert_eq!(row("a", "1", "2", Some("why")).verdict(), ComparisonResult::Decided);
        assert_eq!(row("a", "1", "2", None).verdict(), ComparisonResult::Differs);
    }

    #[test]
    fn a_probe_that_fails_under_both_tools_is_an_error() {
        let stopped = mark_failed("not running");
        let missing = mark_failed("no container");
        assert_eq!(row("a", &stopped, &stopped, None).verdict(), ComparisonResult::NotCompared);
        let explained = row("a", &stopped, &missing, Some("why"));
        assert_eq!(explained.verdict(), ComparisonResult::NotCompared);
        assert!(explained.render().starts_with("ERROR    a-case: a\n"));
    }

    #[test]
    fn a_probe_that_fails_under_one_tool_is_a_difference() {
        assert_eq!(row("a", "1", &mark_failed("1"), None).verdict(), ComparisonResult::Differs);
    }

    #[test]
    fn a_step_that_fails_under_both_tools_is_the_same_behaviour() {
        let seen = "the step failed\nnever started";
        assert_eq!(row("a", seen, seen, None).verdict(), ComparisonResult::Same);
    }

    #[test]
    fn a_difference_is_shown_with_both_sides_in_full() {
        let shown = row("user", "1000\n2000", "0", None).render();
        assert_eq!(
            shown,
            "DIFFERS  a-case: user\n  Compose\n    | 1000\n    | 2000\n  JACO\n    | 0\n"
        );
    }

    #[test]
    fn the_page_begins_with_what_differs_and_shows_the_lines_that_do() {
        let rows = [
            row("same one", "a", "a", None),
            row("broken one", &mark_failed("a|b"), &mark_failed("a|b"), None),
            row("another", "b", "b", None),
            row("other one", "x\n1\ny", "x\n2\ny", None),
            row("decided one", "1", "", Some("see there")),
        ];
        let versions = ComparedVersions { compose: "2.40".to_owned(), engine: "28".to_owned() };
        let page = render_page(&versions, &rows);
        let lines: Vec<&str> = page.lines().filter(|line| line.contains(" one ")).collect();
        let expected = [
            "| other one | `1` | `2` | **Unexplained** |",
            "| decided one | `1` | nothing | see there |",
            "| broken one | `a\\|b; failed` | `a\\|b; failed` |",
            "- **a-case**: same one · another",
        ];
        assert_eq!(lines, expected);
        let counts = "Of 5 behaviours, 2 are the same, 1 differ for a stated reason, \
                      1 differ without a reason, and 1 could not be compared.";
        assert!(page.contains(counts));
    }

    #[test]
    fn a_long_text_is_cut() {
        let cell = cell(&"ä".repeat(200));
        assert_eq!(cell.chars().count(), MAX_CELL_CHARS + 4);
    }
}
