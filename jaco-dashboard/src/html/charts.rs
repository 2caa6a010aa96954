//! Draws usage as SVG. Every graph also has its figures as text.

use std::{cmp::Reverse, time::Duration};

use jaco_client::{
    RevisionSummary,
    model::{Timestamp, UsageHistory, UsagePoint, UsageSeries, units},
};
use maud::{Html, html};

use crate::visit::{Visit, link_to};

/// The height of the coordinates. Their width is the number of steps.
const HEIGHT: f32 = 99.0;

/// The share of the width that the label of a revision needs.
const LABEL_WIDTH_PERCENT: f32 = 10.0;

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
            Self::Latency => "Response time",
            Self::Cpu => "CPU",
            Self::Memory => "Memory",
            Self::Network => "Network",
        }
    }

    pub(crate) fn read(self, point: &UsagePoint) -> Option<f32> {
        match self {
            Self::Requests => Some(point.requests),
            Self::Errors => (point.requests > 0.0).then(|| point.errors / point.requests),
            Self::Latency => point.latency(),
            Self::Cpu => Some(point.cpu),
            Self::Memory => Some(point.memory),
            Self::Network => Some(point.received + point.sent),
        }
    }

    /// Returns the top of a graph: a round number, and not so small that noise looks like a disaster.
    fn choose_top(self, peak: f32) -> f32 {
        let least: f32 = match self {
            Self::Requests => 1.0,
            Self::Errors | Self::Cpu => 0.1,
            Self::Latency => 0.01,
            Self::Memory | Self::Network => return peak.max(2048.0).log2().ceil().exp2(),
        };
        let peak = peak.max(least);
        let magnitude = 10_f32.powf(peak.log10().floor());
        let mut tops = [1.0, 2.0, 4.0, 6.0, 10.0].into_iter().map(|factor| factor * magnitude);
        tops.find(|top| *top >= peak).unwrap_or(peak)
    }

    pub(crate) fn format(self, value: f32) -> String {
        match self {
            Self::Requests => format!("{}/s", format_number(value)),
            Self::Latency => format!("{} ms", format_number(value * 1000.0)),
            Self::Cpu | Self::Errors => format!("{}%", format_number(value * 100.0)),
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

    /// Returns the last value as a share of the capacity.
    pub(crate) fn last_share(&self) -> Option<f32> {
        self.last().filter(|_| self.capacity > 0.0).map(|value| value / self.capacity)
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
    pub(crate) fn figure(&self) -> Html {
        html! {
            @if let Some(value) = self.last() { (self.format(value)) } @else { "–" }
        }
    }

    fn top(&self) -> f32 {
        if self.capacity > 0.0 {
            self.capacity.max(self.peak)
        } else {
            self.measure.choose_top(self.peak)
        }
    }

    /// Splits the curve where nothing was recorded.
    fn list_segments(&self) -> Vec<CurveSegment> {
        let top = self.top();

        let mut segments = Vec::new();
        let mut current: Option<CurveSegment> = None;
        for (step, value) in self.values.iter().enumerate() {
            let Some(value) = value else {
                segments.extend(current.take());
                continue;
            };

            // In SVG, y grows downwards.
            let y = HEIGHT * (1.0 - value / top);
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

    /// Draws a graph with its axes. The script reads the values for its cursor from the attributes.
    pub(crate) fn chart(&self, frame: &ChartFrame<'_>) -> Html {
        let UsageHistory { start, step, .. } = *frame.history;
        let values = self.values.iter().map(|value| value.map(|number| self.format(number)));
        let values = Vec::from_iter(values.map(Option::unwrap_or_default)).join("|");
        let has_errors = self.measure == Measure::Errors && self.peak > 0.0;

        html! {
            figure.chart.bad[has_errors] data-start=(start.0) data-step=(step.0) {
                figcaption { span { (self.measure.label()) } b { (self.figure()) } }
                @if self.values.iter().any(Option::is_some) {
                    (self.draw_plot(frame, &values))
                } @else {
                    p.blank { "No data in this period" }
                }
            }
        }
    }

    fn draw_plot(&self, frame: &ChartFrame<'_>, values: &str) -> Html {
        let UsageHistory { start, step, .. } = *frame.history;
        let length = step.to_std() * self.values.len() as u32;
        let pattern = match length.as_secs() {
            0..600 => "%H:%M:%S",
            600..43_200 => "%H:%M",
            _ => "%a %H:%M",
        };
        let logs = frame.logs.map(|name| link_to("logs", name));
        let label = format!("{}, at most {}", self.measure.label(), self.format(self.peak));

        html! {
            div.y-axis {
                @for share in [1.0, 0.5] { span { (self.format(self.top() * share)) } }
                span { "0" }
            }
            a.plot href=[&logs] tabindex="0" data-values=(values) {
                span.spoken { (label) }
                // Each value is drawn in the middle of its step.
                svg viewBox={ "-0.5 0 " (self.values.len()) " " (HEIGHT) }
                    preserveAspectRatio="none"
                {
                    path.area d=(self.trace_area()) {}
                    path d=(self.trace_line()) {}
                }
                (frame.draw_incident(length))
                (draw_revisions(frame.revisions, start, length))
                span.cursor { span {} }
            }
            div.x-axis {
                @for half in 0..3 {
                    span { (frame.visit.format_time(start.after(length / 2 * half), pattern)) }
                }
            }
        }
    }
}

/// What the graphs in one row have in common.
pub(crate) struct ChartFrame<'a> {
    pub(crate) visit: &'a Visit,
    pub(crate) history: &'a UsageHistory,
    /// The revisions to mark.
    pub(crate) revisions: &'a [RevisionSummary],
    /// The deployment or service whose logs a click opens.
    pub(crate) logs: Option<&'a str>,
    /// The time to shade.
    pub(crate) incident: Option<[Timestamp; 2]>,
}

impl<'a> ChartFrame<'a> {
    pub(crate) fn new(visit: &'a Visit, history: &'a UsageHistory) -> Self {
        Self { visit, history, revisions: &[], logs: None, incident: None }
    }

    /// Draws a graph for each measure of a series.
    pub(crate) fn draw(&self, measures: &[Measure], series: Option<&UsageSeries>) -> Html {
        html! { div.charts { @for measure in measures { (measure.of(series).chart(self)) } } }
    }

    fn draw_incident(&self, length: Duration) -> Html {
        let Some(times) = self.incident else { return html! {} };
        let [left, right] = times.map(|at| locate_time(at, self.history.start, length));
        let width = format!("{:.1}%", (right - left).max(0.0));
        html! { svg { rect x=(format!("{left:.1}%")) width=(width) height="100%" {} } }
    }
}

/// Returns the position of a time in a graph, in percent.
fn locate_time(at: Timestamp, start: Timestamp, length: Duration) -> f32 {
    at.since(start).div_duration_f32(length).min(1.0) * 100.0
}

/// Marks the revisions that were created within a graph's period.
fn draw_revisions(revisions: &[RevisionSummary], start: Timestamp, length: Duration) -> Html {
    // Going from right to left gives the label to the newest of several close revisions.
    let mut shown: Vec<_> = revisions.iter().filter(|revision| revision.at > start).collect();
    shown.sort_by_key(|revision| Reverse(revision.number));

    let mut marks = Vec::new();
    let mut previous_percent = f32::MAX;
    for revision in shown {
        let percent = locate_time(revision.at, start, length);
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

pub(crate) fn note_missing_nodes(history: &UsageHistory) -> Html {
    if history.missing_nodes.is_empty() {
        return html! {};
    }

    let nodes = history.missing_nodes.join(", ");
    super::note(Some(format!("These figures exclude {nodes}, which did not respond.")))
}

fn format_number(value: f32) -> String {
    units::number(value).trim_end_matches(".0").to_owned()
}
