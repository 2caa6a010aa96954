//! Decodes `update_config`, `rollback_config` and `restart_policy` of `deploy`.

use super::deploy::MAX_REPLICAS;
use crate::{
    fields::{Schema, accepted, ignored},
    report::{Mark, ProblemList},
    values,
    yaml::YamlNode,
};
use jaco_model::model::{FailureAction, RestartCondition, Span, UpdateOrder};

#[derive(Default)]
pub(crate) struct UpdateDraft {
    pub(crate) parallelism: Option<u32>,
    pub(crate) delay: Option<Span>,
    pub(crate) order: Option<(UpdateOrder, Mark)>,
    pub(crate) monitor: Option<Span>,
    pub(crate) max_failure_permille: Option<u32>,
    pub(crate) failure_action: Option<FailureAction>,
}

#[derive(Default)]
pub(crate) struct RestartDraft {
    pub(crate) condition: Option<(RestartCondition, Mark)>,
    pub(crate) max_attempts: Option<u32>,
    pub(crate) delay: Option<Span>,
}

pub(super) static UPDATE: Schema<UpdateDraft> = Schema {
    what: "`update_config`",
    at: &["services.*.deploy.update_config"],
    extensions: true,
    attributes: &[
        accepted(
            "parallelism",
            "Number of replicas to replace at a time; default 1, 0 means all.",
            |u, n, r| u.parallelism = values::count(n, MAX_REPLICAS, r),
        ),
        accepted("delay", "Pause between two steps, such as `10s`; default none.", |u, n, r| {
            u.delay = values::duration(n, r)
        }),
        accepted(
            "monitor",
            "How long a new replica must stay healthy, such as `30s`; default 0. \
             Without a health check, only the first new replica is watched, by default for 10s.",
            |u, n, r| u.monitor = values::duration(n, r),
        ),
        accepted(
            "max_failure_ratio",
            "Fraction of replicas that may fail, from 0 to 1; default 0.",
            max_failure_ratio,
        ),
        accepted(
            "order",
            "`start-first` (default) or `stop-first`. Services that write to a volume or host \
             path, singletons and services that are never restarted default to `stop-first`.",
            order,
        ),
        accepted(
            "failure_action",
            "Action if too many replicas fail: `rollback` (default), `pause` or `continue`.",
            |u, n, r| {
                let words = [
                    ("rollback", FailureAction::Rollback),
                    ("pause", FailureAction::Pause),
                    ("continue", FailureAction::Continue),
                ];
                u.failure_action = values::one_of(n, &words, r);
            },
        ),
    ],
};

pub(super) static ROLLBACK: Schema<UpdateDraft> = Schema {
    what: "`rollback_config`",
    at: &["services.*.deploy.rollback_config"],
    extensions: true,
    attributes: &[
        accepted(
            "parallelism",
            "Number of replicas to replace at a time; default 1, 0 means all.",
            |u, n, r| u.parallelism = values::count(n, MAX_REPLICAS, r),
        ),
        accepted("delay", "Pause between two steps, such as `10s`; default none.", |u, n, r| {
            u.delay = values::duration(n, r);
        }),
        accepted(
            "monitor",
            "How long a restored replica must stay healthy, such as `30s`; default 0.",
            |u, n, r| u.monitor = values::duration(n, r),
        ),
        accepted(
            "max_failure_ratio",
            "Fraction of replicas that may fail during a rollback, from 0 to 1; default 0.",
            max_failure_ratio,
        ),
        accepted("order", "Must be the same as `order` in `update_config`.", order),
        accepted(
            "failure_action",
            "Action if too many replicas fail: `pause` (default) or `continue` the rollback. \
             Here, `rollback` means `pause`.",
            |u, n, r| {
                // Files often share one mapping between `update_config` and `rollback_config`.
                let words = [
                    ("pause", FailureAction::Pause),
                    ("continue", FailureAction::Continue),
                    ("rollback", FailureAction::Pause),
                ];
                u.failure_action = values::one_of(n, &words, r);
            },
        ),
    ],
};

pub(super) static RESTART: Schema<RestartDraft> = Schema {
    what: "`restart_policy`",
    at: &["services.*.deploy.restart_policy"],
    extensions: true,
    attributes: &[
        accepted(
            "condition",
            "`any` (default; also `always`, `unless-stopped`), `on-failure` or `none` (also `no`). \
             With the last two, a successful exit means `completed`.",
            |p, n, r| {
                let words = [
                    ("any", RestartCondition::Any),
                    ("on-failure", RestartCondition::OnFailure),
                    ("none", RestartCondition::None),
                    ("always", RestartCondition::Any),
                    ("unless-stopped", RestartCondition::Any),
                    ("no", RestartCondition::None),
                ];
                p.condition = values::one_of(n, &words, r).map(|c| (c, n.mark));
            },
        ),
        accepted(
            "delay",
            "Delay before the first restart, such as `5s`; doubles with every failure, \
             up to a minute. Default 1s.",
            |p, n, r| p.delay = values::duration(n, r),
        ),
        accepted(
            "max_attempts",
            "Maximum number of consecutive restarts after failures; 0 (default) means no limit.",
            |p, n, r| p.max_attempts = values::count(n, 1_000_000, r),
        ),
        ignored(
            "window",
            "Time after which a restart counts as successful.",
            "a restart counts as successful after 10 s of healthy running",
        ),
    ],
};

fn max_failure_ratio(draft: &mut UpdateDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let ratio = values::thousandths(node, 1000, report);
    draft.max_failure_permille = ratio.and_then(|r| u32::try_from(r).ok());
}

fn order(draft: &mut UpdateDraft, node: &YamlNode, report: &mut ProblemList<'_>) {
    let words = [("start-first", UpdateOrder::StartFirst), ("stop-first", UpdateOrder::StopFirst)];
    draft.order = values::one_of(node, &words, report).map(|order| (order, node.mark));
}
