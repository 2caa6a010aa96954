//! Decodes `updates` of `jaco.yaml`.

use std::collections::BTreeSet;

use jaco_model::model::{ServiceName, UpdatePolicy, UpdateRules, UpdateSettings};

use super::{
    cron,
    fields::{Schema, accepted},
    report::{Mark, ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};

/// The rules for the updates of a deployment.
#[derive(Default)]
pub(super) struct UpdatesDraft {
    /// The rules that all services share.
    pub(super) rules: UpdateRules,
    pub(super) listed: Vec<ListedService>,
}

/// A service under `include` or `except`.
pub(super) struct ListedService {
    pub(super) name: String,
    pub(super) mark: Mark,
    is_included: bool,
}

pub(super) static UPDATES: Schema<UpdatesDraft> = Schema {
    what: "the updates of jaco.yaml",
    at: &["updates"],
    extensions: false,
    attributes: &[
        accepted(
            "schedule",
            "Cron expression for installing newer images, or `notify`, `check` or `off`; \
             default: the cluster's `updates`.",
            decode_policy,
        ),
        accepted("timezone", "Time zone of the schedule, such as `Europe/Berlin`.", |d, n, r| {
            d.rules.timezone = cron::timezone(n, r);
        }),
        accepted(
            "min_age",
            "Time for which the cluster must have seen an image before the schedule installs it, \
             such as `3d`.",
            |d, n, r| {
                d.rules.min_age = values::duration(n, r);
                if d.rules.min_age > Some(UpdateSettings::MAX_DURATION) {
                    r.error(n.mark, "`min_age` must be at most a year");
                }
            },
        ),
        accepted("except", "Services that are updated only when you name them.", |d, n, r| {
            decode_services(d, false, n, r);
        }),
        accepted(
            "include",
            "Services to update although they would be left out, such as a database with the tag \
             `latest`.",
            |d, n, r| decode_services(d, true, n, r),
        ),
    ],
};

impl UpdatesDraft {
    /// Decodes the short or the long form.
    pub(super) fn decode(&mut self, node: &YamlNode, report: &mut ProblemList<'_>) {
        if !matches!(node.value, Value::Map(_)) {
            return decode_policy(self, node, report);
        }

        UPDATES.decode(node, self, report);
        if self.rules.policy.is_none_or(|policy| policy == UpdatePolicy::Schedule) {
            return;
        }
        for key in ["min_age", "timezone"] {
            if let Some(value) = node.get(key) {
                let message = format!("`{key}` has no effect without a cron expression");
                report.within(key, |report| report.warn(value.mark, message, None));
            }
        }
    }

    /// Returns the rules that a service stores.
    pub(super) fn to_rules(&self, service: &ServiceName) -> UpdateRules {
        let listed = self.listed.iter().find(|listed| listed.name == service.as_str());
        UpdateRules { include: listed.map(|entry| entry.is_included), ..self.rules.clone() }
    }
}

fn decode_policy(draft: &mut UpdatesDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let expected = "`notify`, `check`, `off` or a cron expression such as `0 4 * * sun`";
    let policy = node.as_text().and_then(UpdatePolicy::from_value);
    draft.rules.policy = policy.or_else(|| values::wrong(node, expected, report));
    if policy == Some(UpdatePolicy::Schedule) {
        draft.rules.schedule = cron::expression(node, report);
    }
}

fn decode_services(
    draft: &mut UpdatesDraft,
    is_included: bool,
    node: &YamlNode,
    report: &mut ProblemList<'_>,
) {
    let mut names: BTreeSet<_> = draft.listed.iter().map(|entry| entry.name.clone()).collect();
    values::items(node, report, |item, report| {
        let Some(name) = values::some_text(item, report) else { return };
        if names.insert(name.clone()) {
            draft.listed.push(ListedService { name, mark: item.mark, is_included });
        } else {
            report.error(item.mark, format!("`{}` is listed twice in `updates`", cut(&name)));
        }
    });
}
