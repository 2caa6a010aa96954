//! Counts in how many seeds each feature has met each fault.

use std::{collections::BTreeMap, fmt};

use strum::VariantArray as _;

use crate::{fault::FaultKind, feature::Feature};

/// Begins the line in which the process of a seed tells its pairs.
const PREFIX: &str = "pairs:";

/// Returns the line that tells the pairs of a seed.
pub fn write_line<'a>(pairs: impl IntoIterator<Item = &'a (Feature, &'static str)>) -> String {
    let words = pairs.into_iter().map(|(feature, fault)| format!(" {}/{fault}", feature.name()));
    format!("{PREFIX}{}", String::from_iter(words))
}

/// The number of seeds by pair.
#[derive(Debug, Default)]
pub struct PairTable(BTreeMap<String, u64>);

impl PairTable {
    /// Counts the pairs in the output of a seed, and returns its other lines.
    pub fn count<'a>(&mut self, output: &'a str) -> Vec<&'a str> {
        let mut others = Vec::new();
        for line in output.lines() {
            let Some(pairs) = line.strip_prefix(PREFIX) else {
                others.push(line);
                continue;
            };
            for pair in pairs.split_whitespace() {
                *self.0.entry(pair.to_owned()).or_default() += 1;
            }
        }
        others
    }
}

impl fmt::Display for PairTable {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:18}", "")?;
        for feature in Feature::VARIANTS {
            write!(f, " {:>5}", feature.name())?;
        }
        for fault in FaultKind::list_mixed() {
            write!(f, "\n{fault:18}")?;
            for feature in Feature::VARIANTS {
                let count = self.0.get(&format!("{}/{fault}", feature.name()));
                let width = feature.name().len().max(5);
                write!(f, " {:>width$}", count.unwrap_or(&0))?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_table_has_the_pairs_of_all_seeds_and_the_missing_ones() {
        let mut table = PairTable::default();
        let output = format!("seed 1: ok\n{}", write_line(&[(Feature::Edge, "PowerLoss")]));
        assert_eq!(table.count(&output), ["seed 1: ok"]);
        table.count(&output);

        let text = table.to_string();
        let row = text.lines().find(|row| row.starts_with("PowerLoss ")).unwrap();
        let cells = Vec::from_iter(row.split_whitespace());
        assert_eq!(cells[..4], ["PowerLoss", "0", "2", "0"]);
    }
}
