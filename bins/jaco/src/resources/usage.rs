//! Shows recorded usage with sparklines.

use std::collections::BTreeMap;

use jaco_api::model::{
    UsagePoint, UsageSeries,
    units::{bytes, number},
};

use crate::output::table::Table;

/// The width of a sparkline.
pub(crate) const POINTS: u32 = 12;

fn draw(series: &UsageSeries, read: fn(&UsagePoint) -> f32) -> String {
    let peak = series.points.iter().flatten().map(read).fold(f32::MIN_POSITIVE, f32::max);
    series
        .points
        .iter()
        .map(|point| {
            point.map_or('·', |point| {
                ['▁', '▂', '▃', '▄', '▅', '▆', '▇', '█']
                    [(read(&point) / peak * 7.0).round() as usize]
            })
        })
        .collect()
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
        let limits = [
            series.cpu_limit_millis.map(|millis| format!("{}%", millis / 10)),
            series.memory_limit_bytes.map(bytes),
        ];
        let if_recorded = |text| if series.points.is_empty() { String::new() } else { text };
        table.row(
            [
                name.clone(),
                if_recorded(format!("{:.1}%", mean.cpu * 100.0)),
                draw(series, |point| point.cpu),
                if_recorded(bytes(mean.memory as u64)),
                draw(series, |point| point.memory),
                Vec::from_iter(limits.into_iter().flatten()).join(", "),
                if_recorded(bytes((mean.received + mean.sent) as u64)),
                if_recorded(number(mean.requests)),
                if_recorded(number(mean.errors)),
                mean.latency()
                    .map(|seconds| format!("{} ms", number(seconds * 1000.0)))
                    .unwrap_or_default(),
            ]
            .map(Into::into),
        );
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
