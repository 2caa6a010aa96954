//! Shows recorded usage with sparklines.

use std::collections::BTreeMap;

use jaco_model::model::{
    UsagePoint, UsageSeries,
    units::{bytes, number},
};

use crate::output::table::Table;

/// The width of a sparkline.
pub(crate) const POINTS: u32 = 12;

const BARS: [char; 8] = ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█'];
/// Stands for a time without a measurement.
const GAP: char = '·';

/// Draws a sparkline whose highest bar is the peak of the series.
fn draw(series: &UsageSeries, read: fn(&UsagePoint) -> f32) -> String {
    // The peak is never zero, because it is a divisor.
    let peak = series.points.iter().flatten().map(read).fold(f32::MIN_POSITIVE, f32::max);
    let highest = (BARS.len() - 1) as f32;

    let draw_point = |point: &Option<UsagePoint>| match point {
        Some(point) => BARS[(read(point) / peak * highest).round() as usize],
        None => GAP,
    };
    series.points.iter().map(draw_point).collect()
}

fn format_limits(series: &UsageSeries) -> String {
    let mut limits = Vec::new();
    if let Some(millis) = series.cpu_limit_millis {
        limits.push(format!("{}%", millis / 10));
    }
    if let Some(limit) = series.memory_limit_bytes {
        limits.push(bytes(limit));
    }
    limits.join(", ")
}

/// Lists the means of nodes or services. 100% is one core.
pub(crate) fn build_table(heading: &str, rows: &BTreeMap<String, UsageSeries>) -> Table {
    let headers = [
        heading,
        "CPU",
        "CPU TREND",
        "MEMORY",
        "MEMORY TREND",
        "LIMITS",
        "NETWORK/S",
        "REQUESTS/S",
        "ERRORS/S",
        "LATENCY",
    ];
    let mut table = Table::new(&headers).with_optional(&[
        "NETWORK/S",
        "LATENCY",
        "ERRORS/S",
        "REQUESTS/S",
        "MEMORY TREND",
    ]);

    for (name, series) in rows {
        let mean = series.mean();
        let latency = mean.latency().map(|seconds| format!("{} ms", number(seconds * 1000.0)));
        let if_recorded = |text| if series.points.is_empty() { String::new() } else { text };

        let cells = [
            name.clone(),
            if_recorded(format!("{:.1}%", mean.cpu * 100.0)),
            draw(series, |point| point.cpu),
            if_recorded(bytes(mean.memory as u64)),
            draw(series, |point| point.memory),
            format_limits(series),
            if_recorded(bytes((mean.received + mean.sent) as u64)),
            if_recorded(number(mean.requests)),
            if_recorded(number(mean.errors)),
            latency.unwrap_or_default(),
        ];
        table.row(cells.map(Into::into));
    }
    table
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_sparkline_tells_a_gap_from_zero() {
        let mut series = UsageSeries::default();
        series.points =
            [None, Some(0.0), Some(3.0), Some(7.0)].map(|value| Some([value?; 7].into())).into();
        assert_eq!([draw(&series, |point| point.cpu), draw(&series, |_| 0.0)], ["·▁▄█", "·▁▁▁"]);
    }
}
