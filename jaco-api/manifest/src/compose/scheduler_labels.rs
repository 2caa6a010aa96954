//! Decodes labels for the scheduler: `jaco.io/singleton` and `jaco.io/reschedule-after`.
//!
//! They are allowed in `deploy.labels` and in `labels`. Containers do not get them, so changing one restarts
//! nothing.

use crate::{
    privilege,
    report::{Mark, ProblemList, cut},
    suggest, values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{Drill, Span};

const PREFIX: &str = "jaco.io/";
const SINGLETON: &str = "jaco.io/singleton";
const RESCHEDULE_AFTER: &str = "jaco.io/reschedule-after";
/// Read by the node's runtime agent from the labels of a container.
const RESTART_UNHEALTHY: &str = "jaco.io/restart-unhealthy";

/// The place of labels in the compose file.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum LabelPlace {
    /// `labels`: containers get them.
    Container,
    /// `deploy.labels`: containers do not get them.
    Service,
}

/// The labels of a service for the scheduler.
#[derive(Default)]
pub(crate) struct SchedulerLabels {
    /// True if two copies must never run at the same time.
    pub(crate) singleton: Option<(bool, Mark)>,
    /// Time after the loss of a node until its replicas are placed on other nodes.
    pub(crate) reschedule_after: Option<(Span, Mark)>,
}

/// Returns true if a label is for the scheduler, not for the container.
pub(crate) fn is_scheduler_label(label: &str) -> bool {
    [SINGLETON, RESCHEDULE_AFTER].contains(&label)
}

impl SchedulerLabels {
    /// Decodes the labels for the scheduler in a mapping or a list of `KEY=value`. Other problems of the labels are
    /// reported by their own decoder.
    pub(super) fn read(
        &mut self,
        labels: &YamlNode,
        place: LabelPlace,
        report: &mut ProblemList<'_>,
    ) {
        match &labels.value {
            Value::Map(entries) => {
                for entry in entries.iter().filter(|e| e.key.starts_with(PREFIX)) {
                    report.within(&entry.key, |report| {
                        self.take(&entry.key, entry.mark, &entry.value, place, report);
                    });
                }
            }
            Value::List(items) => {
                for (index, item) in items.iter().enumerate() {
                    let Some(text) = item.as_text().filter(|t| t.starts_with(PREFIX)) else {
                        continue;
                    };
                    let (key, value) = text.split_once('=').unwrap_or((text, ""));
                    let value = YamlNode::text(item.mark, value);
                    report.item(index, |report| {
                        report
                            .within(key, |report| self.take(key, item.mark, &value, place, report));
                    });
                }
            }
            Value::Scalar(_) => {}
        }
    }

    fn take(
        &mut self,
        key: &str,
        mark: Mark,
        value: &YamlNode,
        place: LabelPlace,
        report: &mut ProblemList<'_>,
    ) {
        match key {
            SINGLETON => {
                let given = values::boolean(value, report).map(|v| (v, value.mark));
                set_once(&mut self.singleton, given, key, report);
            }
            RESCHEDULE_AFTER => {
                let given = values::duration(value, report).map(|v| (v, value.mark));
                set_once(&mut self.reschedule_after, given, key, report);
            }
            privilege::LABEL => {}
            Drill::LABEL => drop(values::boolean(value, report)),
            RESTART_UNHEALTHY if place == LabelPlace::Container => {}
            RESTART_UNHEALTHY => {
                let message = format!("the label `{key}` has no effect here");
                report.warn(mark, message, Some("write it under `labels` of the service".into()));
            }
            _ => {
                let known = [SINGLETON, RESCHEDULE_AFTER, RESTART_UNHEALTHY, privilege::LABEL];
                let hint = suggest::hint(report, key, "the labels with a meaning", known);
                report.warn(mark, format!("the label `{}` has no meaning", cut(key)), hint);
            }
        }
    }
}

/// Stores a value. Reports it if another place sets a different one.
fn set_once<T: Copy + PartialEq>(
    held: &mut Option<(T, Mark)>,
    given: Option<(T, Mark)>,
    key: &str,
    report: &mut ProblemList<'_>,
) {
    let Some((value, mark)) = given else { return };
    if held.is_some_and(|(other, _)| other != value) {
        let message = format!("`{key}` is given twice with different values");
        return report.error_hint(mark, message, "keep the one in `deploy.labels`");
    }
    *held = Some((value, mark));
}
