//! Draws usage as SVG. Every graph also has its figures as text.

use jaco_client::model::{Timestamp, UsageHistory, UsagePoint, UsageSeries, units};
use maud::{Markup, html};

/// The height of the coordinates. Their width is the number of steps.
const HEIGHT: f32 = 99.0;

#[derive(Clone, Copy, PartialEq)]
pub(crate) enum Measure {
    Requests,
    Errors,
    Latency,
    Cpu,
    Memory,
    Network,
}

impl Measure {
    fn label(self) -> &'static str {
        ["Requests", "Errors", "Latency", "CPU", "Memory", "Network"][self as usize]
    }

    fn read(self, point: &UsagePoint) -> Option<f32> {
        Some(match self {
            Self::Requests => point.requests,
            Self::Errors => point.errors,
            Self::Latency => point.latency()?,
            Self::Cpu => point.cpu,
            Self::Memory => point.memory,
            Self::Network => point.received + point.sent,
        })
    }

    pub(crate) fn format(self, value: f32) -> String {
        match self {
            Self::Requests | Self::Errors => format!("{}/s", units::number(value)),
            Self::Latency => format!("{} ms", units::number(value * 1000.0)),
            Self::Cpu => format!("{}%", units::number(value * 100.0)),
            Self::Memory => units::bytes(value as u64),
            Self::Network => format!("{}/s", units::bytes(value as u64)),
        }
    }

    pub(crate) fn of(self, series: Option<&UsageSeries>) -> Curve {
        let values: Vec<_> = series
            .iter()
            .flat_map(|series| &series.points)
            .map(|point| self.read(point.as_ref()?))
            .collect();
        Curve {
            measure: self,
            capacity: 0.0,
            peak: values.iter().flatten().copied().fold(0.0, f32::max),
            values,
        }
    }
}

pub(crate) struct Curve {
    measure: Measure,
    values: Vec<Option<f32>>,
    peak: f32,
    /// The top of the graph, unless the peak is higher.
    capacity: f32,
}

impl Curve {
    pub(crate) fn with_capacity(self, capacity: f32) -> Self {
        Self { capacity, ..self }
    }

    pub(crate) fn last(&self) -> Option<f32> {
        *self.values.last()?
    }

    /// Formats a value, as a share of the capacity if there is one.
    fn format(&self, value: f32) -> String {
        if self.capacity > 0.0 {
            format!("{:.0}%", value / self.capacity * 100.0)
        } else {
            self.measure.format(value)
        }
    }

    pub(crate) fn figure(&self) -> Markup {
        html! { (self.last().map_or("–".to_owned(), |value| self.format(value))) }
    }

    /// Returns a path that is interrupted where nothing was recorded.
    fn trace(&self, is_area: bool) -> String {
        let points: Vec<_> = self
            .values
            .iter()
            .enumerate()
            .map(|(x, value)| {
                Some((
                    x,
                    HEIGHT
                        * (1.0
                            - 0.9 * (*value)?
                                / self.peak.max(self.capacity).max(f32::MIN_POSITIVE)),
                ))
            })
            .collect();
        let runs = points.split(Option::is_none).filter_map(|run| {
            let line =
                Vec::from_iter(run.iter().flatten().map(|(x, y)| format!("{x} {y:.0}"))).join(" ");
            Some(format!(
                "M{line}h0{}",
                if is_area {
                    format!("V{HEIGHT}H{}z", (*run.first()?)?.0)
                } else {
                    run.first().map(|_| String::new())?
                }
            ))
        });
        runs.collect()
    }

    fn width(&self) -> usize {
        self.values.len().max(2) - 1
    }

    fn draw(&self, more: &Markup) -> Markup {
        let class = (self.measure == Measure::Errors && self.last() > Some(0.0)).then_some("bad");
        html! { svg class=[class] viewBox={ "0 0 " (self.width()) " " (HEIGHT) } preserveAspectRatio="none" { (more) path d=(self.trace(false)) {} } }
    }

    pub(crate) fn sparkline(&self) -> Markup {
        html! { @if self.peak > 0.0 { (self.draw(&html! {})) (self.figure()) } @else { "–" } }
    }

    pub(crate) fn meter(&self, capacity: f32) -> Markup {
        let Some(share) = self.last().map(|value| (100.0 * value / capacity).round()) else {
            return self.figure();
        };
        html! { progress.warn[share >= 90.0] max="100" value=(share) aria-label=(self.measure.label()) {} (share) "%" }
    }

    /// Draws a graph with a line for each of these revisions.
    pub(crate) fn chart(&self, history: &UsageHistory, revisions: &[(u64, Timestamp)]) -> Markup {
        let length = history.step.to_std() * self.values.len() as u32;
        let marks = revisions.iter().filter(|(_, at)| *at > history.start).map(|(number, at)| {
            (number, at.since(history.start).div_duration_f32(length).min(1.0) * 100.0)
        });
        let mut marks = Vec::from_iter(marks);
        let mut labelled = f32::MAX;
        marks.sort_by(|a, b| b.0.cmp(a.0));
        html! {
            figure.chart {
                figcaption { span { (self.measure.label()) } b { (self.figure()) } }
                @if self.values.iter().any(Option::is_some) {
                    div.plot {
                        (self.draw(&html! { path.area d=(self.trace(true)) {} }))
                        svg { @for (number, share) in marks {
                            @let x = format!("{share:.1}%");
                            line x1=(x) x2=(x) y2="100%" {}
                            @if std::mem::replace(&mut labelled, share) - share > 6.0 { text x=(x) y="-4" { "r" (number) } }
                        } }
                    }
                    small { span { "last " (units::span(length)) } span { "peak " (self.format(self.peak)) } }
                } @else { p.plot { "No data" } }
            }
        }
    }
}

/// Adds up all services of a history.
pub(crate) fn sum_services(history: &UsageHistory) -> UsageSeries {
    let mut sum = UsageSeries::default();
    history
        .services
        .values()
        .filter(|series| !series.points.is_empty())
        .for_each(|series| sum.add_points(&series.points));
    sum
}

pub(crate) fn note_missing_nodes(history: &UsageHistory) -> Markup {
    super::note(
        (!history.missing_nodes.is_empty())
            .then(|| format!("The graphs lack the share of {}.", history.missing_nodes.join(", "))),
    )
}
