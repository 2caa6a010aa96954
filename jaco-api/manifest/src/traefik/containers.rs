//! Reads a service's labels as Traefik reads a container's: whether it is exposed,
//! and which routers, services and middlewares it defines or implies.

use std::collections::BTreeMap;

use jaco_model::model::ServiceName;

use super::{
    expression::Expression,
    objects::{self, ObjectKey, ObjectKind, ObjectOrigin, TraefikObject, TraefikProtocol},
    options::{Refusal, WrittenOption, is_listed, normalize_name, parse_switch},
    proxy::{LabelProvider, ProxySettings},
    vocabulary,
};
use crate::{compose::ServiceDraft, report::cut, suggest};

const ROOT: &str = "traefik.";

/// The labels that neither define an object nor change who reaches one.
const HARMLESS_LABELS: [&str; 9] = [
    "enable",
    "docker.allownonrunning",
    "docker.lbswarm",
    "docker.network",
    "swarm.lbswarm",
    "swarm.network",
    "tls.stores.*",
    // Traefik 2 ignores these two labels of Traefik 1.
    "backend",
    "port",
];

/// The labels by which people assign a container to one of several Traefiks.
const SELECTOR_LABELS: [&str; 2] = ["constraint-label", "tags"];

/// A service of the compose file as Traefik sees it.
pub(super) struct LabelledContainer<'a> {
    pub(super) name: &'a ServiceName,
    pub(super) draft: &'a ServiceDraft,
    project: &'a str,
    /// The name of its implied router and service, such as `web-shop`.
    pub(super) traefik_name: String,
}

/// What Traefik makes of a container.
pub(super) enum ContainerReading {
    /// It has no labels for Traefik.
    Unlabelled,
    /// Its labels or Traefik's options exclude it.
    Hidden,
    /// Its objects, including the implied ones.
    Exposed(Vec<TraefikObject>),
}

impl<'a> LabelledContainer<'a> {
    pub(super) fn new(
        name: &'a ServiceName,
        draft: &'a ServiceDraft,
        project: &'a str,
        settings: &ProxySettings,
    ) -> Self {
        let traefik_name = match settings.provider {
            Some(LabelProvider::Swarm) => normalize_name(&format!("{project}_{name}")),
            _ => normalize_name(&format!("{name}_{project}")),
        };
        Self { name, draft, project, traefik_name }
    }

    /// Returns the name that Compose gives its first container.
    pub(super) fn engine_name(&self) -> String {
        let numbered = || format!("{}-{}-1", self.project, self.name);
        self.draft.container_name.clone().unwrap_or_else(numbered)
    }

    /// Returns the value of any label, including those that Compose adds.
    pub(super) fn find_label(&self, key: &str) -> Option<&str> {
        match key {
            "com.docker.compose.service" => Some(self.name.as_str()),
            "com.docker.compose.project" | "com.docker.stack.namespace" => Some(self.project),
            _ => {
                let own = self.draft.spec.labels.get(key);
                own.or_else(|| self.draft.deploy.labels.get(key)).map(String::as_str)
            }
        }
    }

    /// Returns whether its label `traefik.enable` is true.
    pub(super) fn opts_in(&self) -> bool {
        self.find_switch().and_then(parse_switch) == Some(true)
    }

    fn find_switch(&self) -> Option<&str> {
        let mut labels = self.draft.spec.labels.iter().chain(&self.draft.deploy.labels);
        let (_, value) = labels.find(|(key, _)| key.eq_ignore_ascii_case("traefik.enable"))?;
        Some(value)
    }

    /// Reads its labels. `others_opt_in` says whether a service of the file has
    /// `traefik.enable=true`.
    pub(super) fn read(
        &self,
        settings: &ProxySettings,
        others_opt_in: bool,
    ) -> Result<ContainerReading, Refusal> {
        if !has_labels(self.draft) {
            return Ok(ContainerReading::Unlabelled);
        }
        if !self.is_exposed(settings, others_opt_in)? {
            return Ok(ContainerReading::Hidden);
        }

        let labels = self.list_labels(settings.provider)?;
        for label in &labels {
            check_label(label, settings)
                .map_err(|reason| format!("`{ROOT}{}` {reason}", cut(&label.key)))?;
        }

        let origin = ObjectOrigin::Labels(self.name.clone());
        let mut objects = objects::group(&labels, &origin);
        self.add_implied(&mut objects, &origin);
        Ok(ContainerReading::Exposed(objects))
    }

    fn is_exposed(&self, settings: &ProxySettings, others_opt_in: bool) -> Result<bool, Refusal> {
        let is_enabled = match (self.find_switch(), settings.is_exposed_by_default) {
            (Some(value), _) => parse_switch(value).ok_or_else(|| {
                format!("`traefik.enable` is `{}` instead of `true` or `false`", cut(value))
            })?,
            (None, Some(is_exposed)) => is_exposed,
            // The usual way to take a service off the internet is to remove that label.
            (None, None) if others_opt_in => {
                return Err("it lacks the `traefik.enable` that other services have, \
                            so Traefik may have hidden it"
                    .to_owned());
            }
            (None, None) => true,
        };

        match &settings.constraints {
            Some(constraints) if is_enabled => self.satisfies(constraints),
            _ => Ok(is_enabled),
        }
    }

    fn satisfies(&self, constraints: &Expression) -> Result<bool, Refusal> {
        let evaluate = |terms: &[Expression]| -> Result<Vec<bool>, Refusal> {
            terms.iter().map(|term| self.satisfies(term)).collect()
        };

        match constraints {
            Expression::Not(inner) => Ok(!self.satisfies(inner)?),
            Expression::All(terms) => Ok(!evaluate(terms)?.contains(&false)),
            Expression::Any(terms) => Ok(evaluate(terms)?.contains(&true)),
            Expression::Call(call) => match &call.arguments[..] {
                [key, value] if call.name == "Label" => {
                    Ok(self.find_label(key).unwrap_or("") == value)
                }
                _ => Err(format!(
                    "`{}` in Traefik's `constraints` is not supported",
                    cut(&call.name)
                )),
            },
        }
    }

    /// Lists its labels for Traefik without their root, in the order in which Traefik reads them.
    fn list_labels(&self, provider: Option<LabelProvider>) -> Result<Vec<WrittenOption>, Refusal> {
        let places = [
            (LabelProvider::Docker, &self.draft.spec.labels),
            (LabelProvider::Swarm, &self.draft.deploy.labels),
        ];

        let mut labels = BTreeMap::new();
        let mut values = BTreeMap::new();
        let mut unread = Vec::new();
        for (reader, written) in places {
            if let Some(key) = written.keys().find(|key| is_misspelt(key)) {
                return Err(format!("`{}` must begin with `{ROOT}`", cut(key)));
            }
            for (key, value) in written.iter().filter(|(key, _)| is_own(key)) {
                let Some(rest) = key.strip_prefix(ROOT) else {
                    return Err(format!("`{}` must begin with `{ROOT}` in lower case", cut(key)));
                };
                if *values.entry(rest.to_ascii_lowercase()).or_insert(value) != value {
                    return Err(format!("`{}` has two different values", cut(key)));
                }

                if provider.is_none_or(|provider| provider == reader) {
                    labels.insert(rest, value);
                } else {
                    unread.push(rest);
                }
            }
        }

        if let Some(provider) = provider
            && let Some(key) = unread.iter().find(|key| !labels.contains_key(*key))
        {
            return Err(format!(
                "Traefik's provider `{}` reads only `{}`, and `{ROOT}{}` is not among them",
                provider.name(),
                provider.attribute(),
                cut(key)
            ));
        }
        Ok(labels.into_iter().map(|(key, value)| WrittenOption::new(key, value)).collect())
    }

    /// Adds the services and the router that Traefik creates by itself, and gives routers without
    /// a `service` the container's only one.
    fn add_implied(&self, objects: &mut Vec<TraefikObject>, origin: &ObjectOrigin) {
        let has =
            |objects: &[TraefikObject], kind| objects.iter().any(|object| object.kind == kind);
        let http = TraefikProtocol::Http;
        let has_http = [ObjectKind::Router, ObjectKind::Service, ObjectKind::Middleware]
            .into_iter()
            .any(|kind| has(objects, kind(http)));
        if (has_http || objects.is_empty()) && !has(objects, ObjectKind::Router(http)) {
            objects.push(TraefikObject::new(ObjectKind::Router(http), &self.traefik_name, origin));
        }

        for protocol in [http, TraefikProtocol::Tcp] {
            let router = ObjectKind::Router(protocol);
            let service = ObjectKind::Service(protocol);
            if has(objects, router) && !has(objects, service) {
                objects.push(TraefikObject::new(service, &self.traefik_name, origin));
            }

            let mut services = objects.iter().filter(|object| object.kind == service);
            let (Some(only), None) = (services.next(), services.next()) else { continue };
            let only = only.name.clone();
            for own in objects.iter_mut().filter(|object| object.kind == router) {
                own.options.entry("service".to_owned()).or_insert_with(|| only.clone());
            }
        }
    }
}

/// Returns whether a service has any label for Traefik.
pub(super) fn has_labels(draft: &ServiceDraft) -> bool {
    draft.spec.labels.keys().chain(draft.deploy.labels.keys()).any(|key| is_own(key))
}

fn is_own(key: &str) -> bool {
    key.get(..ROOT.len()).is_some_and(|root| root.eq_ignore_ascii_case(ROOT))
}

/// Returns whether a label would be Traefik's, but for a typo in its first word.
fn is_misspelt(key: &str) -> bool {
    let Some((root, rest)) = key.split_once('.') else { return false };
    let section = rest.split('.').next().unwrap_or(rest).to_ascii_lowercase();
    let is_traefiks = matches!(section.as_str(), "http" | "tcp" | "enable");
    is_traefiks && !is_own(key) && suggest::nearest(root, ["traefik"]).is_some()
}

/// Checks that a label is understood or harmless. Traefik ignores some unknown ones, but their
/// author may have meant a guard.
fn check_label(label: &WrittenOption, settings: &ProxySettings) -> Result<(), Refusal> {
    if let Some(key) = ObjectKey::parse(&label.key) {
        return vocabulary::check_option(key.kind, &key.option, &label.value);
    }

    let key = label.key.to_ascii_lowercase();
    let is_constraint = |constraints| mentions(constraints, &format!("{ROOT}{}", label.key));
    if is_listed(&HARMLESS_LABELS, &key) || settings.constraints.as_ref().is_some_and(is_constraint)
    {
        return Ok(());
    }

    if is_listed(&SELECTOR_LABELS, &key) {
        // Known options of Traefik have decided already.
        if settings.provider.is_some() || label.value.contains("public") {
            return Ok(());
        }
        return Err("may choose a Traefik that is not public".to_owned());
    }
    if key.starts_with("frontend.") {
        return Err("is a label of Traefik 1".to_owned());
    }
    Err("is not a label of Traefik 2 or 3".to_owned())
}

fn mentions(constraints: &Expression, label: &str) -> bool {
    match constraints {
        Expression::Call(call) => call.arguments.first().is_some_and(|key| key == label),
        Expression::Not(inner) => mentions(inner, label),
        Expression::All(terms) | Expression::Any(terms) => {
            terms.iter().any(|term| mentions(term, label))
        }
    }
}
