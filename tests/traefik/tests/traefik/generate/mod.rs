//! Generates a set and its requests from a seed.
//!
//! Most sets are ordinary ones that JACO should translate. The unusual choices are rare enough that
//! a set seldom has several, because one refusal would hide the effect of the others.

mod dice;
mod middlewares;
mod mistakes;
mod proxy;
mod requests;
mod routers;
mod rules;

pub(crate) use self::requests::generate_requests;
use self::{dice::Dice, proxy::ProxyLayout, routers::Exposure};
use crate::label_set::{ComposeFile, ComposeService, LabelSet, PROXY};

const APPLICATIONS: [&str; 3] = ["web", "api", "admin"];

pub(crate) fn generate_set(seed: u64) -> LabelSet {
    let mut dice = Dice::from_seed(seed);
    let (layout, proxy) = proxy::generate_proxy(&mut dice);
    let habits = AuthorHabits {
        writes_enable: !layout.exposes_by_default || dice.chance(40),
        exposure: routers::choose_exposure(&mut dice, &layout),
    };
    let mut builder = SetBuilder { dice, layout, habits, file: ComposeFile::default() };
    builder.file.services.insert(PROXY.to_owned(), proxy);

    let count = builder.dice.weigh(&[(30, 1), (45, 2), (25, 3)]);
    for name in &APPLICATIONS[..count] {
        builder.add_application(name);
    }
    builder.add_proxy_labels();

    let SetBuilder { mut dice, layout, mut file, .. } = builder;
    let outside_proxy = if layout.is_outside { file.services.remove(PROXY) } else { None };
    if dice.chance(20) {
        mistakes::add_mistake(&mut dice, &mut file, &layout);
    }
    LabelSet { file, outside_proxy, setting_scope: layout.setting_scope }
}

/// The choices that most services of a file have in common.
struct AuthorHabits {
    writes_enable: bool,
    exposure: Exposure,
}

/// A set that is being generated. Its file contains Traefik even if that runs in another project.
struct SetBuilder {
    dice: Dice,
    layout: ProxyLayout,
    habits: AuthorHabits,
    file: ComposeFile,
}

impl SetBuilder {
    fn service(&mut self, name: &str) -> &mut ComposeService {
        self.file.services.get_mut(name).expect("the service was added")
    }

    fn add_application(&mut self, name: &str) {
        self.file.services.insert(name.to_owned(), ComposeService::from_image("example/app:1"));
        self.add_visibility(name);
        let balancer = self.add_port(name);

        let routers = self.dice.weigh(&[(4, 0), (84, 1), (12, 2)]);
        for number in 1..=routers {
            let router = if number == 1 { name.to_owned() } else { format!("{name}-{number}") };
            self.add_site(name, &router, balancer.as_deref());
        }
    }

    /// Adds the labels that decide whether Traefik reads the other labels.
    fn add_visibility(&mut self, name: &str) {
        // Without the label, only Traefik's options tell whether the service is hidden.
        let may_omit = self.layout.is_known() || self.layout.exposes_by_default;
        let omits_enable = may_omit && self.dice.chance(6);
        if self.dice.chance(3) {
            self.service(name).set_label("traefik.enable", "false");
        } else if self.habits.writes_enable && !omits_enable {
            self.service(name).set_label("traefik.enable", "true");
        }

        if self.layout.has_constraints && self.dice.chance(80) {
            let tier = self.dice.weigh(&[(60, "public"), (30, "private"), (10, "Public")]);
            self.service(name).set_label("tier", tier);
        }
        if self.dice.chance(15) {
            self.service(name).set_label("traefik.docker.network", "proxy");
        }
    }

    /// Gives a service its port. Returns the name of Traefik's service if labels define one.
    fn add_port(&mut self, name: &str) -> Option<String> {
        let image = self.dice.weigh(&[
            (70, "example/app:1"),
            (20, "example/node:1"),
            (7, "example/sync:1"),
            (3, "example/resolver:1"),
        ]);
        self.service(name).image = image.to_owned();

        let port = self.dice.pick(&["80", "3000", "8080", "9000"]);
        if self.dice.chance(70) {
            let balancer =
                if self.dice.chance(70) { name.to_owned() } else { format!("{name}-svc") };
            let label = format!("traefik.http.services.{balancer}.loadbalancer.server.port");
            self.service(name).set_label(label, port);
            return Some(balancer);
        }

        let position = self.file.services.len();
        let has_image_port = image != "example/app:1";
        if has_image_port && self.dice.chance(60) {
            return None;
        }
        if self.dice.chance(70) {
            self.service(name).expose.push(port.to_owned());
        } else {
            self.service(name).ports.push(format!("1808{position}:{port}"));
        }
        if self.dice.chance(20) {
            let second = self.dice.weigh(&[(80, "8888"), (20, "53/udp")]);
            self.service(name).expose.push(second.to_owned());
        }
        None
    }
}
