//! Reports the problems of Traefik's labels, each at the service that has them.

use std::collections::BTreeSet;

use jaco_model::model::ServiceName;

use super::{
    objects::{ObjectKind, TraefikObject, TraefikProtocol},
    proxy::is_traefik,
};
use crate::{
    compose::ComposeDraft,
    report::{Mark, ProblemList, cut},
};

const WRITE_ROUTES: &str = "write the routes in jaco.yaml, without `routes_from_labels`";

pub(super) struct LabelReport<'r, 's> {
    compose: &'r ComposeDraft,
    report: &'r mut ProblemList<'s>,
    /// The routers that have an error or a warning. Each gets only one.
    reported: BTreeSet<(ObjectKind, String)>,
    /// The services whose routers have a warning that explains a missing route.
    explained: BTreeSet<ServiceName>,
    has_refused: bool,
}

impl<'r, 's> LabelReport<'r, 's> {
    pub(super) fn new(compose: &'r ComposeDraft, report: &'r mut ProblemList<'s>) -> Self {
        let reported = BTreeSet::new();
        Self { compose, report, reported, explained: BTreeSet::new(), has_refused: false }
    }

    pub(super) const fn has_refused(&self) -> bool {
        self.has_refused
    }

    fn at_labels<T>(
        &mut self,
        service: &ServiceName,
        say: impl FnOnce(Mark, &mut ProblemList<'_>) -> T,
    ) -> T {
        let mark = self.compose.services[service].labels_at;
        self.report.within(&format!("services.{service}.labels"), |report| say(mark, report))
    }

    fn at_service(&mut self, service: &ServiceName, say: impl FnOnce(Mark, &mut ProblemList<'_>)) {
        let mark = self.compose.services[service].mark;
        self.report.within(&format!("services.{service}"), |report| say(mark, report));
    }

    /// Reports problems at the labels that define a router.
    pub(super) fn at_router<T>(
        &mut self,
        router: &TraefikObject,
        say: impl FnOnce(Mark, &mut ProblemList<'_>) -> T,
    ) -> T {
        match router.origin.owner() {
            Some(owner) => self.at_labels(owner, say),
            None => say(Mark::default(), self.report),
        }
    }

    fn advise(&self, service: Option<&ServiceName>) -> String {
        match service.filter(|service| !is_traefik(&self.compose.services[*service])) {
            Some(own) => {
                format!("write the routes of `{own}` in jaco.yaml; its labels are then ignored")
            }
            None => format!("remove it from Traefik's configuration, or {WRITE_ROUTES}"),
        }
    }

    pub(super) fn refuse_all(&mut self, reason: &str) {
        self.has_refused = true;
        let message = format!("the labels cannot become routes: {reason}");
        self.report.error_hint(Mark::default(), message, WRITE_ROUTES);
    }

    pub(super) fn refuse_proxy(&mut self, proxy: &ServiceName, reason: &str) {
        self.has_refused = true;
        let message = format!("the ingress cannot replace `{proxy}`: {reason}");
        let hint = format!(
            "remove `{proxy}` and describe it in the cluster's setting `traefik_config`, \
             or {WRITE_ROUTES}"
        );
        self.at_service(proxy, |mark, report| report.error_hint(mark, message, hint));
    }

    pub(super) fn refuse_named_proxy(&mut self, proxy: &ServiceName) {
        self.report.error_hint(
            self.compose.services[proxy].mark,
            format!("`{proxy}` and the ingress would both serve the labels"),
            format!("remove `{proxy}` or `routes_from_labels` from jaco.yaml"),
        );
    }

    pub(super) fn refuse_labels(&mut self, service: &ServiceName, reason: &str) {
        self.has_refused = true;
        let message = format!("the labels of `{service}` cannot become routes: {reason}");
        let hint = self.advise(Some(service));
        self.at_labels(service, |mark, report| report.error_hint(mark, message, hint));
    }

    /// Refuses an HTTP router. Any other gets a warning, because no route takes its connections.
    pub(super) fn refuse_router(&mut self, router: &TraefikObject, reason: &str) {
        if !self.reported.insert((router.kind, router.name.clone())) {
            return;
        }

        let message = format!("the router `{}` cannot become a route: {reason}", cut(&router.name));
        if router.kind == ObjectKind::Router(TraefikProtocol::Http) {
            self.has_refused = true;
            let hint = self.advise(router.origin.owner());
            self.at_router(router, |mark, report| report.error_hint(mark, message, hint));
        } else {
            self.explained.extend(router.origin.owner().cloned());
            let hint = Some("publish its port with `ports`".to_owned());
            self.at_router(router, |mark, report| report.warn(mark, message, hint));
        }
    }

    pub(super) fn warn_about_router(&mut self, router: &TraefikObject, text: &str) {
        let message = format!("the router `{}` {text}", cut(&router.name));
        self.explained.extend(router.origin.owner().cloned());
        self.at_router(router, |mark, report| {
            report.once(message.clone(), mark, |report| report.warn(mark, message, None));
        });
    }

    pub(super) fn warn_about_proxy(&mut self, proxy: &ServiceName, text: &str) {
        let message = format!("`{proxy}`: {text}");
        self.at_service(proxy, |mark, report| report.warn(mark, message, None));
    }

    pub(super) fn warn_about_no_route(&mut self, service: &ServiceName) {
        if self.explained.contains(service) {
            return;
        }
        let message = format!("`{service}` has labels for Traefik, but gets no route");
        let hint = "give it a router with a `Host` in its rule, or `traefik.enable=false`";
        self.at_labels(service, |mark, report| report.warn(mark, message, Some(hint.to_owned())));
    }

    pub(super) fn warn_about_replaced_guard(&mut self, service: &ServiceName, middleware: &str) {
        let message = format!(
            "the routes of `{service}` in jaco.yaml have no guard, \
             and replace a router with the middleware `{}`",
            cut(middleware)
        );
        let hint = "if that protects it, add `basic_auth`, `auth` or `allow` to a route; \
                    otherwise remove the label";
        self.at_labels(service, |mark, report| report.warn(mark, message, Some(hint.to_owned())));
    }

    pub(super) fn warn_about_unlabelled(&mut self, service: &ServiceName) {
        let message = "Traefik's `defaultRule` gives no route to a service without labels";
        let hint = "add the label `traefik.enable`, with `true` for a route or `false` for none";
        self.at_service(service, |mark, report| {
            let cause = "traefik default rule".to_owned();
            report.once(cause, mark, |report| report.warn(mark, message, Some(hint.to_owned())));
        });
    }

    pub(super) fn warn_about_no_routers(&mut self) {
        let message = "no service has the labels of a router of Traefik 2 or 3";
        self.report.warn(Mark::default(), message, None);
    }

    pub(super) fn warn_about_unused(&mut self, service: &ServiceName, example: Option<&str>) {
        let message = "these Traefik labels route nothing, unless you run Traefik yourself";
        let mut hint = "add the line `routes_from_labels: traefik` to jaco.yaml".to_owned();
        if let Some(example) = example {
            hint.push_str(&format!(" to get routes such as `{example}`"));
        }
        self.at_labels(service, |mark, report| {
            let cause = "traefik labels".to_owned();
            report.once(cause, mark, |report| report.warn(mark, message, Some(hint)));
        });
    }

    pub(super) fn announce_left_out(&mut self, proxy: &ServiceName) {
        let message = format!("`{proxy}` is left out with its dashboard: the ingress replaces it");
        self.at_service(proxy, |mark, report| report.warn(mark, message, None));
    }
}
