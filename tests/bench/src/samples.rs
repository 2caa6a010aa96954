//! Collects the results of a comparison.

/// What is measured.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Measure {
    /// More is better.
    Rate(&'static str),
    /// Less is better.
    Cost(&'static str),
}

/// The values of each measure and program. Values at the same position were measured one after the other.
#[derive(Debug, Default)]
pub struct Samples(Vec<(Measure, &'static str, Vec<f64>)>);

impl Samples {
    /// Adds a value.
    pub fn add(&mut self, measure: Measure, program: &'static str, value: f64) {
        match self.0.iter_mut().find(|(known, name, _)| (*known, *name) == (measure, program)) {
            Some((_, _, values)) => values.push(value),
            None => self.0.push((measure, program, vec![value])),
        }
    }

    /// Lists the measures in the order of their first values.
    #[must_use]
    pub fn measures(&self) -> Vec<Measure> {
        let is_first = |measure, name| self.programs(measure)[0].0 == name;
        let firsts = self.0.iter().filter(|(measure, name, _)| is_first(*measure, *name));
        firsts.map(|(measure, ..)| *measure).collect()
    }

    /// Lists the programs of a measure with their values, JACO first.
    #[must_use]
    pub fn programs(&self, measure: Measure) -> Vec<(&'static str, &[f64])> {
        let own = self.0.iter().filter(|(known, ..)| *known == measure);
        let mut programs: Vec<_> = own.map(|(_, name, values)| (*name, &values[..])).collect();
        programs.sort_by_key(|(name, _)| *name != "JACO");
        programs
    }
}

/// Returns the median.
///
/// # Panics
/// Panics if there are no values.
#[must_use]
pub fn median(values: &[f64]) -> f64 {
    let mut values = values.to_vec();
    values.sort_by(f64::total_cmp);
    f64::midpoint(values[(values.len() - 1) / 2], values[values.len() / 2])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_median_is_not_moved_by_an_outlier() {
        assert_eq!(median(&[9.0, 1.0, 2.0]).to_string(), "2");
        assert_eq!(median(&[9.0, 1.0, 2.0, 3.0]).to_string(), "2.5");
    }
}
