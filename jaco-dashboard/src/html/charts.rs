//! Draws usage as SVG. Every graph also has its figures as text.

use std::{cmp::Reverse, time::Duration};

use jaco_client::{
    RevisionSummary,
    model::{Timestamp, UsageHistory, UsagePoint, UsageSeries, units},
};
use maud::{Markup, html};

/// The height of the coordinates. Their width is the number of steps.
const HEIGHT: f32 = 99.0;
/// The share of the height that the highest value takes.
const PEAK_HEIGHT_SHARE: f32 = 0.9;
/// The share of the width that the label of a revision needs.
const LABEL_WIDTH_PERCENT: f32 = 6.0;
/// A meter warns from this share of its capacity on.
const WARNING_PERCENT: f32 = 90.0;

/// A quantity that graphs show.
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
    /// The measures of the traffic through routes.
    pub(crate) const TRAFFIC: [Self; 3] = [Self::Requests, Self::Errors, Self::Latency];
    /// The measures of containers.
    pub(crate) const RESOURCES: [Self; 3] = [Self::Cpu, Self::Memory, Self::Network];

    fn label(self) -> &'static str {
        match self {
            Self::Requests => "Requests",
            Self::Errors => "Errors",
            Self::Latency => "Latency",
            Self::Cpu => "CPU",
            Self::Memory => "Memory",
            Self::Network => "Network",
        }
    }

    fn read(self, point: &UsagePoint) -> Option<f32> {
        match self {
            Self::Requests => Some(point.requests),
            Self::Errors => Some(point.errors),
            Self::Latency => point.latency(),
            Self::Cpu => Some(point.cpu),
            Self::Memory => Some(point.memory),
            Self::Network => Some(point.received + point.sent),
        }
    }

    fn format(self, value: f32) -> String {
        match self {
            Self::Requests | Self::Errors => format!("{}/s", units::number(value)),
            Self::Latency => format!("{} ms", units::number(value * 1000.0)),
            Self::Cpu => format!("{}%", units::number(value * 100.0)),
            Self::Memory => units::bytes(value as u64),
            Self::Network => format!("{}/s", units::bytes(value as u64)),
        }
    }

    /// Returns its values in a series. Without a series, the curve is empty.
    pub(crate) fn of(self, series: Option<&UsageSeries>) -> Curve {
        let points = series.map(|series| series.points.as_slice()).unwrap_or_default();
        let values: Vec<_> = points.iter().map(|point| self.read(point.as_ref()?)).collect();
        let peak = values.iter().flatten().copied().fold(0.0, f32::max);

        Curve { measure: self, values, peak, capacity: 0.0 }
    }
}

/// The values of one measure over time.
pub(crate) struct Curve {
    measure: Measure,
    /// A value for each step; absent if nothing was recorded.
    values: Vec<Option<f32>>,
    peak: f32,
    /// The top of the graph, unless the peak is higher. Zero if there is no limit.
    capacity: f32,
}

/// The part of a curve between two gaps, as the coordinates of an SVG path.
struct CurveSegment {
    first_step: usize,
    coordinates: String,
}

impl Curve {
    pub(crate) fn with_capacity(self, capacity: f32) -> Self {
        Self { capacity, ..self }
    }

    /// Returns the value of the last step, if it was recorded.
    pub(crate) fn last(&self) -> Option<f32> {
        self.values.last().copied().flatten()
    }

    /// Formats a value, as a share of the capacity if there is one.
    fn format(&self, value: f32) -> String {
        if self.capacity > 0.0 {
            format!("{:.0}%", value / self.capacity * 100.0)
        } else {
            self.measure.format(value)
        }
    }

    /// Shows the last value as text.
    pub(crate) fn figure(&self) -> Markup {
        html! {
            @if let Some(value) = self.last() { (self.format(value)) } @else { "–" }
        }
    }

    /// Splits the curve where nothing was recorded.
    fn list_segments(&self) -> Vec<CurveSegment> {
        // A curve of zeros must not divide by zero.
        let top = self.peak.max(self.capacity).max(f32::MIN_POSITIVE);

        let mut segments = Vec::new();
        let mut current: Option<CurveSegment> = None;
        for (step, value) in self.values.iter().enumerate() {
            let Some(value) = value else {
                segments.extend(current.take());
                continue;
            };

            // In SVG, y grows downwards.
            let y = HEIGHT * (1.0 - PEAK_HEIGHT_SHARE * value / top);
            let point = format!("{step} {y:.0}");
            match &mut current {
                Some(segment) => segment.coordinates.push_str(&format!(" {point}")),
                None => current = Some(CurveSegment { first_step: step, coordinates: point }),
            }
        }

        segments.extend(current);
        segments
    }

    /// Returns the path of the line. `h0` makes a single point visible.
    fn trace_line(&self) -> String {
        let segments = self.list_segments().into_iter();
        segments.map(|segment| format!("M{}h0", segment.coordinates)).collect()
    }

    /// Returns the path of the area below the line.
    fn trace_area(&self) -> String {
        let close = |CurveSegment { first_step, coordinates }| {
            format!("M{coordinates}h0V{HEIGHT}H{first_step}z")
        };
        self.list_segments().into_iter().map(close).collect()
    }

    /// Draws the line in front of a background.
    fn draw(&self, background: &Markup) -> Markup {
        let has_errors = self.measure == Measure::Errors && self.last() > Some(0.0);
        let class = if has_errors { Some("bad") } else { None };
        let width = self.values.len().max(2) - 1;

        html! {
            svg class=[class] viewBox={ "0 0 " (width) " " (HEIGHT) } preserveAspectRatio="none" {
                (background)
                path d=(self.trace_line()) {}
            }
        }
    }

    /// Draws a small graph for a table, with the last value.
    pub(crate) fn sparkline(&self) -> Markup {
        html! {
            @if self.peak > 0.0 { (self.draw(&html! {})) (self.figure()) } @else { "–" }
        }
    }

    /// Shows the last value as a bar, and as a share of the capacity.
    pub(crate) fn meter(&self) -> Markup {
        let Some(value) = self.last() else {
            return self.figure();
        };
        let percent = (100.0 * value / self.capacity).round();
        let label = self.measure.label();

        html! {
            progress.warn[percent >= WARNING_PERCENT] max="100" value=(percent)
                aria-label=(label) {}
            (percent) "%"
        }
    }

    /// Draws a graph with a vertical line for each of these revisions.
    pub(crate) fn chart(&self, history: &UsageHistory, revisions: &[RevisionSummary]) -> Markup {
        let length = history.step.to_std() * self.values.len() as u32;

        html! {
            figure.chart {
                figcaption { span { (self.measure.label()) } b { (self.figure()) } }
                @if self.values.iter().any(Option::is_some) {
                    div.plot {
                        (self.draw(&html! { path.area d=(self.trace_area()) {} }))
                        (draw_revisions(revisions, history.start, length))
                    }
                    small {
                        span { "last " (units::span(length)) }
                        span { "peak " (self.format(self.peak)) }
                    }
                } @else {
                    p.plot { "No data" }
                }
            }
        }
    }
}

/// Marks the revisions that were created within a graph's period.
fn draw_revisions(revisions: &[RevisionSummary], start: Timestamp, length: Duration) -> Markup {
    // Going from right to left gives the label to the newest of several close revisions.
    let mut shown: Vec<_> = revisions.iter().filter(|revision| revision.at > start).collect();
    shown.sort_by_key(|revision| Reverse(revision.number));

    let mut marks = Vec::new();
    let mut previous_percent = f32::MAX;
    for revision in shown {
        let percent = revision.at.since(start).div_duration_f32(length).min(1.0) * 100.0;
        let has_room = previous_percent - percent > LABEL_WIDTH_PERCENT;
        previous_percent = percent;

        let x = format!("{percent:.1}%");
        marks.push(html! {
            line x1=(x) x2=(x) y2="100%" {}
            @if has_room { text x=(x) y="-4" { "r" (revision.number) } }
        });
    }

    html! { svg { @for mark in marks { (mark) } } }
}

/// Adds up all services of a history.
pub(crate) fn sum_services(history: &UsageHistory) -> UsageSeries {
    let mut sum = UsageSeries::default();
    for series in history.services.values() {
        // Adding a series without steps would cut the sum to its length.
        if !series.points.is_empty() {
            sum.add_points(&series.points);
        }
    }
    sum
}

pub(crate) fn note_missing_nodes(history: &UsageHistory) -> Markup {
    if history.missing_nodes.is_empty() {
        return html! {};
    }

    let nodes = history.missing_nodes.join(", ");
    super::note(Some(format!("The graphs lack the share of {nodes}.")))
}
