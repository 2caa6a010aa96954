//! Reads from the command line which scenarios run, and how often.

use std::num::{NonZeroUsize, ParseIntError};

/// The scenarios of one run.
#[derive(Debug)]
pub(crate) struct Selection {
    /// Parts of names. Without any, all scenarios run.
    filters: Vec<String>,
    runs: NonZeroUsize,
}

impl Selection {
    /// Reads parts of names and `--repeat=<times>`. Ignores other flags.
    pub(crate) fn parse(arguments: &[String]) -> Result<Self, ParseIntError> {
        let filters = arguments.iter().filter(|word| !word.starts_with('-')).cloned().collect();
        let runs = arguments.iter().find_map(|word| word.strip_prefix("--repeat="));
        Ok(Self { filters, runs: runs.map_or(Ok(NonZeroUsize::MIN), str::parse)? })
    }

    /// Counts the runs of the scenario with this name.
    pub(crate) fn count_runs(&self, name: &str) -> usize {
        let is_named = self.filters.iter().any(|filter| name.contains(filter));
        if is_named || self.filters.is_empty() { self.runs.get() } else { 0 }
    }

    /// Finds a filter that selects none of these scenarios, for example because of a typing error.
    pub(crate) fn find_unmatched(&self, names: &[&str]) -> Option<&str> {
        let mut filters = self.filters.iter().map(String::as_str);
        filters.find(|filter| !names.iter().any(|name| name.contains(filter)))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(line: &str) -> Result<Selection, ParseIntError> {
        Selection::parse(&line.split_whitespace().map(str::to_owned).collect::<Vec<_>>())
    }

    #[test]
    fn all_scenarios_run_once_by_default() {
        assert_eq!(parse("--nocapture").unwrap().count_runs("a_drain_loses_nothing"), 1);
    }

    #[test]
    fn only_named_scenarios_are_repeated() {
        let selection = parse("--repeat=20 drain week").unwrap();
        assert_eq!(selection.count_runs("a_drain_loses_nothing"), 20);
        assert_eq!(selection.count_runs("forty_manifests_run"), 0);
    }

    #[test]
    fn a_run_without_scenarios_cannot_be_asked_for() {
        assert!(parse("--repeat=0").is_err());
        let selection = parse("drain weak").unwrap();
        assert_eq!(selection.find_unmatched(&["a_drain", "a_week"]), Some("weak"));
    }
}
