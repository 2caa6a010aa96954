//! Decodes `depends_on` and `links` of a service.

use std::collections::BTreeMap;

use super::{ServiceDraft, named};
use crate::{
    fields::{Schema, accepted},
    report::{Mark, ProblemList},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{DependencyCondition, ServiceName};

/// A dependency on another service.
pub(crate) struct DependencyDraft {
    pub(crate) mark: Mark,
    pub(crate) service: String,
    pub(crate) condition: DependencyCondition,
    /// False if the other service may be missing.
    pub(crate) required: bool,
}

/// An alias for another service.
pub(crate) struct LinkDraft {
    pub(crate) mark: Mark,
    pub(crate) service: String,
    pub(crate) alias: Option<String>,
}

pub(super) static LONG: Schema<DependencyDraft> = Schema {
    what: "a dependency",
    at: &["services.*.depends_on.*"],
    extensions: true,
    attributes: &[
        accepted(
            "condition",
            "Condition: `service_started` (default), \
             `service_healthy` or `service_completed_successfully`.",
            |d, n, r| {
                let words = [
                    ("service_started", DependencyCondition::Started),
                    ("service_healthy", DependencyCondition::Healthy),
                    ("service_completed_successfully", DependencyCondition::Completed),
                ];
                d.condition = values::one_of(n, &words, r).unwrap_or(d.condition);
            },
        ),
        accepted(
            "required",
            "`false` allows the other service to be missing; default `true`.",
            |d, n, r| d.required = values::boolean(n, r).unwrap_or(true),
        ),
        accepted(
            "restart",
            "Has no effect: a service is not restarted when its dependency is replaced.",
            |_, n, r| {
                if values::boolean(n, r) == Some(true) {
                    let reason = "a service is not restarted when another one is replaced";
                    r.notice(n.mark, "depends_on.restart", reason);
                }
            },
        ),
    ],
};

/// Decodes `depends_on`: names, or names with conditions.
pub(super) fn decode(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<DependencyDraft> {
    let mut out = Vec::new();
    let draft = |mark, service: &str| DependencyDraft {
        mark,
        service: service.to_owned(),
        condition: DependencyCondition::Started,
        required: true,
    };
    if let Value::List(_) = node.value {
        values::items(node, report, |item, report| {
            out.extend(values::text(item, report).map(|name| draft(item.mark, name)));
        });
    } else {
        named(node, report, |key, mark, value, report| {
            let mut dependency = draft(mark, key);
            if !value.is_null() {
                LONG.decode(value, &mut dependency, report);
            }
            out.push(dependency);
        });
    }
    out
}

/// Decodes `links`: `service` or `service:alias`.
pub(super) fn links(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<LinkDraft> {
    let mut out = Vec::new();
    values::items(node, report, |item, report| {
        let Some(text) = values::text(item, report) else { return };
        let (service, alias) = text.split_once(':').map_or((text, None), |(s, a)| (s, Some(a)));
        if alias == Some("") {
            return report.error(item.mark, "the alias after `:` is missing");
        }
        let alias = alias.filter(|a| *a != service).map(str::to_owned);
        out.push(LinkDraft { mark: item.mark, service: service.to_owned(), alias });
    });
    values::at_most(&mut out, 256, node, report);
    out
}

/// Replaces the containers of `external_links` by their services, and warns about other projects' containers.
pub(super) fn find_external_links(
    services: &mut BTreeMap<ServiceName, ServiceDraft>,
    report: &mut ProblemList<'_>,
) {
    let names = services.iter().flat_map(|(name, draft)| {
        draft
            .container_name
            .iter()
            .cloned()
            .chain([name.to_string()])
            .map(|known| (known, name.to_string()))
    });
    let known: BTreeMap<String, String> = names.collect();
    for (name, draft) in services {
        for link in &mut draft.external_links {
            match known.get(&link.service) {
                Some(service) => link.service.clone_from(service),
                None => report.within(&format!("services.{name}.external_links"), |report| {
                    report.notice(
                        link.mark,
                        "external_links",
                        "on a shared network, the services of other deployments have their own \
                         names and `aliases`",
                    );
                }),
            }
        }
    }
}
