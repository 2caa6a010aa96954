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
    let section = format!(
        "{}\n`{command}` on {};\n{}.\n",
        render_table(&results.samples),
        describe_machine(),
        results.peers.join(", ")
    );
    let page = replace_section(&page, name, &section)?;
    let advantages = read_advantages(&page);
    let chart = path.with_extension("svg");
    let mut losses = String::new();
    for Advantage { measure, peer, factor } in
        advantages.iter().filter(|a| a.factor < LOSS_THRESHOLD)
    {
        let _ = writeln!(losses, "- {measure}: {factor:.2} against {peer}");
    }
    fs::write(&chart, render_chart(&advantages)).map_err(file_error("write", &chart))?;
    fs::write(&path, replace_section(&page, "losses", &losses)?)
        .map_err(file_error("write", &path))?;
    Ok(section)
}

fn replace_section(page: &str, name: &str, text: &str) -> Result<String> {
    let start = format!("<!-- {name} -->");
    let end = format!("<!-- /{name} -->");
    let around = page.split_once(&start).zip(page.split_once(&end));
    let replaced =
        around.map(|((before, _), (_, after))| format!("{before}{start}\n\n{text}\n{end}{after}"));
    replaced.ok_or_else(|| TaskError::Check {
        what: format!("docs/performance.md lacks {start} or {end}"),
    })
}

fn describe_machine() -> String {
    let cpus = fs::read_to_string("/proc/cpuinfo").unwrap_or_default();
    let model =
        cpus.lines().find_map(|line| Some(line.strip_prefix("model name")?.split_once(": ")?.1));
    let kernel = fs::read_to_string("/proc/sys/kernel/osrelease").unwrap_or_default();
    let kernel: Vec<_> = kernel.split('.').take(2).collect();
    format!(
        "{} × {}, Linux {}",
        available_parallelism().map_or(1, usize::from),
        model.unwrap_or(std::env::consts::ARCH),
        kernel.join(".")
    )
}

/// Returns the median, followed by the range if there is more than one value.
fn summarize(values: &[f64]) -> String {
    let middle = median(values);
    let digits =
        if middle >= 100.0 || values.iter().all(|value| value.fract() == 0.0) { 0 } else { 2 };
    if values.len() == 1 {
        return format!("{middle:.digits$}");
    }

    let [low, high] = [f64::min, f64::max].map(|pick| values.iter().copied().fold(middle, pick));
    format!("{middle:.digits$} ({low:.digits$}–{high:.digits$})")
}

fn render_table(samples: &Samples) -> String {
    let is_repeated = |measure| samples.programs(measure)[0].1.len() > 1;
    let is_any_repeated = samples.measures().into_iter().any(is_repeated);
    let result = if is_any_repeated { "Median (range)" } else { "Single run" };

    let mut table =
        format!("| Measure | Program | {result} | JACO's advantage |\n|---|---|--:|--:|\n");
    for measure in samples.measures() {
        let programs = samples.programs(measure);
        let (Measure::Rate(title) | Measure::Cost(title)) = measure;
        let _ = writeln!(table, "| {title} | JACO | {} | |", summarize(programs[0].1));
        for (name, values) in &programs[1..] {
            let divide = |(own, other): (&f64, &f64)| {
                if matches!(measure, Measure::Rate(_)) { own / other } else { other / own }
            };
            let ratios: Vec<_> = programs[0].1.iter().zip(*values).map(divide).collect();
            let _ =
                writeln!(table, "| | {name} | {} | {} |", summarize(values), summarize(&ratios));
        }
    }
    table
}

fn read_advantages(page: &str) -> Vec<Advantage<'_>> {
    let mut all: Vec<Advantage<'_>> = Vec::new();
    for line in page.lines() {
        match line.split('|').map(str::trim).collect::<Vec<_>>()[..] {
            ["", measure, "JACO", _, "", ""] => {
                all.push(Advantage { measure, peer: "", factor: f64::INFINITY })
            }
            ["", "", peer, _, factor, ""] => {
                let factor = factor.split(' ').next().and_then(|median| median.parse::<f64>().ok());
                if let Some((last, factor)) =
                    all.last_mut().zip(factor).filter(|(last, factor)| *factor < last.factor)
                {
                    last.peer = peer;
                    last.factor = factor;
                }
            }
            _ => {}
        }
    }
    all.retain(|advantage| advantage.factor.is_finite());
    all
}

/// Draws each advantage as a bar on a logarithmic axis.
fn render_chart(advantages: &[Advantage<'_>]) -> String {
    let height = advantages.len() * 24 + 40;
    let axis = 560.0;
    let mut svg = format!(
        r##"<svg xmlns="http://www.w3.org/2000/svg" viewBox="0 0 880 {height}" font-family="sans-serif" font-size="13">
<rect width="880" height="{height}" fill="#fff"/><path d="M{axis} 4V{height}" stroke="#555"/>
<text x="552" y="18" text-anchor="end">JACO is behind</text><text x="568" y="18">JACO is ahead</text>
"##
    );
    for (y, Advantage { measure, peer, factor }) in (44..).step_by(24).zip(advantages) {
        let length = factor.log2().clamp(-3.0, 3.0) * 50.0;
        let colour = if *factor < 1.0 { "#d95f02" } else { "#1f78b4" };
        let _ = writeln!(
            svg,
            r#"<text x="8" y="{y}">{measure}</text><path d="M{axis} {}h{length:.0}" stroke="{colour}" stroke-width="16"/><text x="720" y="{y}">{factor:.2} × {peer}</text>"#,
            y - 4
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
