//! Writes results between the markers in `docs/performance.md`, and derives its chart and its list of losses from its tables.

use std::{fmt::Write as _, fs, thread::available_parallelism};

use jaco_bench::{Measure, Samples, median};

use super::comparisons::Results;
use crate::{
    error::{Result, TaskError, file_error},
    machine::workspace,
};

/// A smaller difference is within the noise.
const LOSS_THRESHOLD: f64 = 0.95;

/// JACO's advantage over the best other program in one measure.
#[derive(Debug, PartialEq)]
struct Advantage<'a> {
    measure: &'a str,
    peer: &'a str,
    factor: f64,
}

/// Replaces the results of one comparison, and returns them as text.
pub(super) fn update(name: &str, command: &str, results: &Results) -> Result<String> {
    let path = workspace().join("docs/performance.md");
    let page = fs::read_to_string(&path).map_err(file_error("read", &path))?;
    let table = render_table(&results.samples);
    let machine = describe_machine();
    let peers = results.peers.join(", ");
    let section = format!("{table}\n`{command}` on {machine};\n{peers}.\n");
    let page = replace_section(&page, name, &section)?;

    // The page has the results of all comparisons, also of those that did not run now.
    let advantages = read_advantages(&page);
    let chart = path.with_extension("svg");
    fs::write(&chart, render_chart(&advantages)).map_err(file_error("write", &chart))?;

    let page = replace_section(&page, "losses", &render_losses(&advantages))?;
    fs::write(&path, page).map_err(file_error("write", &path))?;
    Ok(section)
}

/// Replaces the text between the two markers with this name.
fn replace_section(page: &str, name: &str, text: &str) -> Result<String> {
    let start = format!("<!-- {name} -->");
    let end = format!("<!-- /{name} -->");
    let missing =
        || TaskError::Check { what: format!("docs/performance.md lacks {start} or {end}") };

    let (before, _) = page.split_once(&start).ok_or_else(missing)?;
    let (_, after) = page.split_once(&end).ok_or_else(missing)?;
    Ok(format!("{before}{start}\n\n{text}\n{end}{after}"))
}

/// Names the processors and the kernel, as far as this machine tells them.
fn describe_machine() -> String {
    let count = available_parallelism().map_or(1, usize::from);
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model = cpus.lines().find_map(|line| {
        let (_, model) = line.strip_prefix("model name")?.split_once(": ")?;
        Some(model)
    });
    let model = model.unwrap_or(std::env::consts::ARCH);

    let release = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let major_and_minor: Vec<_> = release.split('.').take(2).collect();
    format!("{count} × {model}, Linux {}", major_and_minor.join("."))
}

/// Returns the median, followed by the range if there is more than one value.
fn summarize(values: &[f64]) -> String {
    let middle = median(values);
    let are_whole = values.iter().all(|value| value.fract() == 0.0);
    let digits = if middle >= 100.0 || are_whole { 0 } else { 2 };
    if values.len() == 1 {
        return format!("{middle:.digits$}");
    }

    let low = values.iter().copied().fold(middle, f64::min);
    let high = values.iter().copied().fold(middle, f64::max);
    format!("{middle:.digits$} ({low:.digits$}–{high:.digits$})")
}

/// Formats a row for JACO in each measure, and below it a row for each other program.
pub(super) fn render_table(samples: &Samples) -> String {
    let is_repeated = |measure| samples.programs(measure)[0].1.len() > 1;
    let is_any_repeated = samples.measures().into_iter().any(is_repeated);
    let result = if is_any_repeated { "Median (range)" } else { "Single run" };

    let mut table =
        format!("| Measure | Program | {result} | JACO's advantage |\n|---|---|--:|--:|\n");
    for measure in samples.measures() {
        let (Measure::Rate(title) | Measure::Cost(title)) = measure;
        let programs = samples.programs(measure);
        // JACO is the first program, unless it was left out.
        let (first, own_values) = programs[0];
        let _ = writeln!(table, "| {title} | {first} | {} | |", summarize(own_values));

        // A factor above 1 is an advantage: a higher rate, or a lower cost.
        let factor = |(ours, other): (&f64, &f64)| match measure {
            Measure::Rate(_) => ours / other,
            Measure::Cost(_) => other / ours,
        };
        for (name, values) in &programs[1..] {
            let factors: Vec<_> = own_values.iter().zip(*values).map(factor).collect();
            let _ =
                writeln!(table, "| | {name} | {} | {} |", summarize(values), summarize(&factors));
        }
    }
    table
}

/// Reads the tables that [`render_table`] has written. Leaves out measures without another program.
fn read_advantages(page: &str) -> Vec<Advantage<'_>> {
    let mut all: Vec<Advantage<'_>> = Vec::new();
    for line in page.lines() {
        let cells: Vec<_> = line.split('|').map(str::trim).collect();
        match cells[..] {
            ["", measure, "JACO", _, "", ""] => {
                all.push(Advantage { measure, peer: "", factor: f64::INFINITY });
            }
            ["", "", peer, _, factors, ""] => {
                let (median, _range) = factors.split_once(' ').unwrap_or((factors, ""));
                // The best other program is the one over which JACO has the smallest advantage.
                if let Ok(factor) = median.parse::<f64>()
                    && let Some(smallest) = all.last_mut()
                    && factor < smallest.factor
                {
                    smallest.peer = peer;
                    smallest.factor = factor;
                }
            }
            _ => {}
        }
    }
    all.retain(|advantage| advantage.factor.is_finite());
    all
}

/// Lists the measures in which another program is better.
fn render_losses(advantages: &[Advantage<'_>]) -> String {
    let mut losses = String::new();
    for Advantage { measure, peer, factor } in advantages {
        if *factor < LOSS_THRESHOLD {
            let _ = writeln!(losses, "- {measure}: {factor:.2} against {peer}");
        }
    }
    losses
}

/// Draws each advantage as a bar on a logarithmic axis.
fn render_chart(advantages: &[Advantage<'_>]) -> String {
    let height = advantages.len() * 24 + 40;
    let axis = 560.0;
    let mut svg = format!(
        "<svg xmlns=\"http://www.w3.org/2000/svg\" viewBox=\"0 0 880 {height}\" \
         font-family=\"sans-serif\" font-size=\"13\">\n\
         <rect width=\"880\" height=\"{height}\" fill=\"#fff\"/>\
         <path d=\"M{axis} 4V{height}\" stroke=\"#555\"/>\n\
         <text x=\"552\" y=\"18\" text-anchor=\"end\">JACO is behind</text>\
         <text x=\"568\" y=\"18\">JACO is ahead</text>\n"
    );

    for (baseline, Advantage { measure, peer, factor }) in (44..).step_by(24).zip(advantages) {
        let middle = baseline - 4;
        // A bar ends at a factor of 8, so that it stays clear of the texts.
        let length = factor.log2().clamp(-3.0, 3.0) * 50.0;
        let colour = if *factor < 1.0 { "#d95f02" } else { "#1f78b4" };
        let _ = writeln!(
            svg,
            "<text x=\"8\" y=\"{baseline}\">{measure}</text>\
             <path d=\"M{axis} {middle}h{length:.0}\" stroke=\"{colour}\" stroke-width=\"16\"/>\
             <text x=\"720\" y=\"{baseline}\">{factor:.2} × {peer}</text>"
        );
    }
    svg + "</svg>\n"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_measure_is_compared_with_its_best_peer() {
        let mut samples = Samples::default();
        for (program, value) in [("a", 1.0), ("JACO", 2.0), ("b", 8.0)] {
            samples.add(Measure::Rate("requests"), program, value);
            samples.add(Measure::Cost("seconds"), program, value);
        }
        let page =
            replace_section("<!-- x -->old<!-- /x -->", "x", &render_table(&samples)).unwrap();
        let expected = [
            Advantage { measure: "requests", peer: "b", factor: 0.25 },
            Advantage { measure: "seconds", peer: "a", factor: 0.5 },
        ];
        assert_eq!(read_advantages(&page), expected);
    }

    #[test]
    fn only_repeated_measurements_have_a_median_and_a_range() {
        let mut samples = Samples::default();
        samples.add(Measure::Cost("seconds"), "JACO", 2.0);
        let single = render_table(&samples);
        assert!(single.contains("| Single run |"), "{single}");
        assert!(single.contains("| JACO | 2 |"), "{single}");

        samples.add(Measure::Cost("seconds"), "JACO", 3.0);
        samples.add(Measure::Cost("seconds"), "JACO", 7.0);
        let repeated = render_table(&samples);
        assert!(repeated.contains("| Median (range) |"), "{repeated}");
        assert!(repeated.contains("| JACO | 3 (2–7) |"), "{repeated}");
    }
}
