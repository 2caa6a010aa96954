//! Decodes `jaco.yaml`. An unknown key is an error everywhere, and a value takes effect as its author
//! meant it or is reported.

mod combinations;
mod placeholder;
mod review;
mod role;
mod variables;

use std::collections::{BTreeMap, BTreeSet};

pub(super) use self::review::GUARDS;
use super::{
    Files, ResolveOptions, compose,
    copies::{self, CopyDraft},
    cron,
    fields::{Schema, Supported, accepted, planned},
    fold::{self, ProjectVariables},
    pages,
    preview::{self, PreviewDraft},
    report::{Mark, ProblemList, cut},
    route::{self, RouteDraft},
    updates::{UPDATES, UpdatesDraft},
    values,
    yaml::{self, YamlNode},
};
use jaco_model::model::{CronSchedule, DeploymentName, NodeName};

/// A decoded `jaco.yaml`.
#[derive(Default)]
pub(super) struct JacoDraft {
    pub(super) deployment: Option<DeploymentName>,
    /// The dotenv file with variables for the compose file. Only the client reads it.
    pub(super) environment: Option<(String, Mark)>,
    pub(super) services: Vec<OverrideDraft>,
    pub(super) routes: Vec<RouteDraft>,
    pub(super) volumes: Vec<CopyDraft>,
    /// The rules of the volumes that do not say whether they fail over.
    pub(super) failover: Option<CopyDraft>,
    pub(super) acme_off: bool,
    /// Email address of the ACME account for certificates.
    pub(super) acme_email: Option<String>,
    /// The position of `routes_from_labels: traefik`.
    pub(super) routes_from_labels: Option<Mark>,
    /// The paths of the maintenance page and the error pages, by name.
    pub(super) pages: BTreeMap<String, (String, Mark)>,
    pub(super) previews: PreviewDraft,
    pub(super) updates: UpdatesDraft,
    /// The variables of the project, if the client could read them.
    pub(super) variables: Option<ProjectVariables>,
    /// The file to send instead of the written one, if that has variables.
    pub(super) resolved_text: Option<String>,
}

impl JacoDraft {
    /// Lists the services that have a route.
    pub(super) fn list_routed_services(&self) -> BTreeSet<&str> {
        self.routes.iter().filter_map(|route| Some(route.service.as_ref()?.0.as_str())).collect()
    }

    /// Lists the services that it names, which enables them whatever their profiles are.
    pub(super) fn list_named_services(&self) -> BTreeSet<&str> {
        let listed =
            self.services.iter().filter_map(|service| Some(service.name.as_ref()?.0.as_str()));
        let auth = self
            .routes
            .iter()
            .filter_map(|route| route.options.auth.as_ref())
            .filter(|auth| auth.deployment.is_none());
        listed
            .chain(auth.map(|auth| auth.service.as_str()))
            .chain(self.list_routed_services())
            .collect()
    }
}

/// The entry of a service in `jaco.yaml`.
#[derive(Default)]
pub(super) struct OverrideDraft {
    pub(super) name: Option<(String, Mark)>,
    pub(super) replicas: Option<(u32, Mark)>,
    pub(super) placement: Option<(PlacementKind, Mark)>,
    pub(super) hosts: Option<(Vec<NodeName>, Mark)>,
    pub(super) constraints: Option<Vec<String>>,
    pub(super) networks: Option<Vec<(String, Mark)>>,
    pub(super) cron: Option<(CronSchedule, Mark)>,
    pub(super) watches_requests: Option<bool>,
}

/// A kind of placement.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum PlacementKind {
    Spread,
    Pack,
    Hosts,
    Global,
}

static JACO: Schema<JacoDraft> = Schema {
    what: "jaco.yaml",
    at: &[""],
    extensions: false,
    attributes: &[
        accepted(
            "deployment",
            "Name of the deployment, unique in the cluster: a DNS label of at most 40 characters. \
             Required.",
            |j, n, r| {
                let Some(text) = values::text(n, r) else { return };
                match DeploymentName::new(text) {
                    Ok(name) => j.deployment = Some(name),
                    Err(error) => r.error(n.mark, error.to_string()),
                }
            },
        ),
        accepted(
            "environment",
            "File of variables for this file and the compose file, relative to jaco.yaml. It takes \
             precedence over the shell. Default: the shell, then `.env` next to the compose file.",
            |j, n, r| {
                j.environment = values::some_text(n, r).map(|p| (p, n.mark));
            },
        ),
        accepted("services", "Additional options for services of the compose file.", |j, n, r| {
            values::items(n, r, |item, r| {
                let mut service = OverrideDraft::default();
                SERVICE.decode(item, &mut service, r);
                if service.name.is_none() && SERVICE.lacks(item, "name") {
                    r.error(item.mark, "the service has no `name`");
                }
                j.services.push(service);
            });
        }),
        accepted("routes", "HTTP routes from domains and paths to services.", |j, n, r| {
            values::items(n, r, |item, r| j.routes.push(route::route(item, r)));
        }),
        accepted(
            "routes_from_labels",
            "`traefik` turns Traefik's labels into routes, \
             for the services that have none under `routes`.",
            |j, n, r| j.routes_from_labels = values::one_of(n, &[("traefik", n.mark)], r),
        ),
        accepted(
            "maintenance_page",
            "HTML file that clients get during `jaco maintenance`, relative to jaco.yaml; \
             at most 64 KiB.",
            |j, n, r| pages::decode_path(j, jaco_model::model::MAINTENANCE_PAGE, n, r),
        ),
        accepted(
            "error_pages",
            "HTML files for the errors that the ingress reports, by status or as `default`; \
             at most 64 KiB each.",
            pages::decode_errors,
        ),
        accepted("previews", "Options for `jaco apply --preview`.", |j, n, r| {
            preview::PREVIEWS.decode(n, &mut j.previews, r)
        }),
        accepted(
            "volumes",
            "Copy options, by volume of the compose file, by relative directory, or by service \
             and path for an anonymous volume.",
            |j, n, r| {
                j.volumes = copies::decode(n, r).unwrap_or_default();
            },
        ),
        accepted(
            "failover",
            "`failover` for all volumes that do not set their own, including anonymous ones: \
             `{after, max_loss}`, `on` or `off` (default).",
            |j, n, r| j.failover = copies::decode_default(n, r),
        ),
        accepted(
            "updates",
            "Treatment of newer images: `notify`, `check`, `off`, a cron expression, or \
             `{schedule, timezone, min_age, except, include}`; default: the cluster's `updates`.",
            |j, n, r| j.updates.decode(n, r),
        ),
        accepted(
            "safety_point",
            "`true` takes a safety point whenever an apply changes an image, and `false` never. \
             Default: if it changes the image of a writer with scheduled backups or updates.",
            |j, n, r| j.updates.rules.safety_point = values::boolean(n, r),
        ),
        accepted(
            "acme",
            "`on` (default) obtains certificates for routes without `tls`; \
             `off` serves these routes over plain HTTP.",
            |j, n, r| {
                let words = [("on", false), ("off", true), ("true", false), ("false", true)];
                j.acme_off = values::one_of(n, &words, r).unwrap_or_default();
            },
        ),
        accepted(
            "acme_email",
            "Contact address that the CA receives for this deployment's certificates; \
             default: the cluster's address.",
            |j, n, r| j.acme_email = email(n, r),
        ),
    ],
};

static SERVICE: Schema<OverrideDraft> = Schema {
    what: "a service of jaco.yaml",
    at: &["services"],
    extensions: false,
    attributes: &[
        accepted(
            "name",
            "Name of the service in the compose file. \
             Listing a service here also activates its profile. Required.",
            |s, n, r| s.name = values::some_text(n, r).map(|t| (t, n.mark)),
        ),
        accepted(
            "replicas",
            "Number of replicas; overrides `deploy.replicas`. \
             With 0, nothing runs and all data is kept.",
            |s, n, r| s.replicas = compose::replicas(n, r),
        ),
        accepted(
            "watch_requests",
            "`false` lets an update succeed even if its replicas fail more requests than the old \
             ones.",
            |s, n, r| s.watches_requests = values::boolean(n, r),
        ),
        accepted(
            "placement",
            "Placement strategy: `spread` (evenly), `pack` (on few nodes), \
             `hosts` (only on the listed nodes) or `global` (one replica on each eligible node).",
            |s, n, r| {
                let words = [
                    ("spread", PlacementKind::Spread),
                    ("pack", PlacementKind::Pack),
                    ("hosts", PlacementKind::Hosts),
                    ("global", PlacementKind::Global),
                ];
                s.placement = values::one_of(n, &words, r).map(|p| (p, n.mark));
            },
        ),
        accepted("hosts", "Names of the nodes for `placement: hosts`.", |s, n, r| {
            s.hosts = Some((hosts(n, r), n.mark))
        }),
        accepted(
            "constraints",
            "Placement constraints. They replace `deploy.placement.constraints` in the \
             compose file.",
            |s, n, r| s.constraints = Some(compose::constraints(n, r)),
        ),
        accepted(
            "networks",
            "Networks of the service. They replace the service's networks in the compose file.",
            |s, n, r| {
                let mut out: Vec<(String, Mark)> = Vec::new();
                let mut names = BTreeSet::new();
                values::items(n, r, |item, r| {
                    let Some(name) = values::text(item, r) else { return };
                    if !names.insert(name.to_owned()) {
                        return r.error(item.mark, format!("`{}` is listed twice", cut(name)));
                    }
                    out.push((name.to_owned(), item.mark));
                });
                s.networks = Some(out);
            },
        ),
        accepted(
            "schedule",
            "Runs the service as a job on a schedule: a cron expression such as `0 3 * * *`, \
             or `{cron, timezone, concurrency, history, starting_deadline}`.",
            |s, n, r| s.cron = cron::schedule(n, r).map(|c| (c, n.mark)),
        ),
        planned("autoscale", "Automatic scaling: the range of replicas and the metric."),
    ],
};

/// Lists every key of `jaco.yaml`.
pub(super) fn describe() -> Vec<Supported> {
    let services = SERVICE.describe().chain(cron::describe());
    JACO.describe()
        .chain(services)
        .chain(route::describe())
        .chain(copies::describe())
        .chain(preview::PREVIEWS.describe())
        .chain(UPDATES.describe())
        .collect()
}

/// Reads the variables of the project, replaces them in `jaco.yaml` and decodes it. The problems of
/// `.env` go to the report of the compose file.
pub(super) fn resolve(
    mut root: YamlNode,
    files: &dyn Files,
    options: &ResolveOptions,
    report: &mut ProblemList<'_>,
    compose_report: &mut ProblemList<'_>,
) -> JacoDraft {
    // The variables depend on `deployment` and `environment`, which therefore have none.
    let mut project = JacoDraft::default();
    JACO.decode(&root, &mut project, &mut ProblemList::new("", ""));
    let is_readable =
        project.environment.as_ref().is_none_or(|(path, _)| !variables::has_reference(path));
    let mut known = None;
    if is_readable {
        known = fold::project_variables(&project, options, files, report, compose_report);
    }

    let has_variables = if options.preview.is_some() {
        let own = known.as_ref().and_then(|_| read_outside_preview(&project, files, options));
        variables::replace(&mut root, own.as_ref(), report)
    } else {
        variables::replace(&mut root, known.as_ref(), report)
    };

    let mut draft = JacoDraft { variables: known, ..decode(&root, report) };
    if has_variables {
        let text = yaml::to_json(&root);
        if text.len() > yaml::MAX_BYTES {
            report.error(root.mark, "with aliases and variables, the file is larger than 4 MiB");
        }
        draft.resolved_text = Some(text);
    }
    draft
}

/// Reads the variables without those that a preview adds. These derive from the routes, so a route
/// that used them would be renamed twice.
fn read_outside_preview(
    project: &JacoDraft,
    files: &dyn Files,
    options: &ResolveOptions,
) -> Option<ProjectVariables> {
    let mut options = options.clone();
    options.shell.retain(|name, _| !preview::is_preview_variable(name));
    let mut report = ProblemList::new("", "");
    fold::project_variables(project, &options, files, &mut report, &mut ProblemList::new("", ""))
}

/// Decodes a `jaco.yaml` whose variables are replaced, and reports all its problems.
pub(super) fn decode(root: &YamlNode, report: &mut ProblemList<'_>) -> JacoDraft {
    let mut draft = JacoDraft::default();
    if root.is_null() {
        let hint = "it needs at least `deployment: <name>`";
        report.error_hint(root.mark, "jaco.yaml is empty", hint);
        return draft;
    }
    JACO.decode(root, &mut draft, report);
    if JACO.lacks(root, "deployment") {
        let hint = "add `deployment: <name>`";
        report.error_hint(root.mark, "jaco.yaml has no `deployment`", hint);
    }

    review::review(root, report);
    if !report.failed() {
        combinations::review(root, &draft, report);
    }
    draft
}

fn hosts(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<NodeName> {
    let mut out: Vec<NodeName> = Vec::new();
    let mut names = BTreeSet::new();
    values::items(node, report, |item, report| {
        let Some(text) = values::text(item, report) else { return };
        match NodeName::new(text) {
            Ok(name) if !names.insert(name.clone()) => {
                report.error(item.mark, format!("the host `{name}` is listed twice"));
            }
            Ok(name) => out.push(name),
            Err(error) => report.error(item.mark, error.to_string()),
        }
    });
    out
}

/// Decodes an email address, which must not begin with `mailto:`.
fn email(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<String> {
    let text = values::text(node, report)?;
    if let Some(address) = text.strip_prefix("mailto:") {
        let message = format!("{} must be the address without `mailto:`", report.subject());
        report.error_hint(node.mark, message, format!("write `{}`", cut(address)));
        return None;
    }
    let label = |l: &str| {
        !l.is_empty()
            && l.bytes().all(|b| b.is_ascii_alphanumeric() || b == b'-')
            && !l.starts_with('-')
            && !l.ends_with('-')
    };
    let mailbox = |b: u8| b.is_ascii_alphanumeric() || b"!#$%&'*+-/=?^_`{|}~.".contains(&b);
    let fits = |(name, domain): (&str, &str)| {
        (1..=64).contains(&name.len())
            && name.bytes().all(mailbox)
            && name.split('.').all(|part| !part.is_empty())
            && domain.contains('.')
            && domain.split('.').all(label)
    };
    if text.len() > 254 || !text.split_once('@').is_some_and(fits) {
        return values::wrong(node, "an address such as ops@shop.example", report);
    }
    Some(text.to_owned())
}
