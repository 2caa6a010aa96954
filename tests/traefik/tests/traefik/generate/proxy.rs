//! Generates the service that runs Traefik, with its static options.

use super::{dice::Dice, middlewares::ENTRY_POINT_GUARD};
use crate::label_set::{ComposeService, SettingScope};

/// The name of an entry point that only a private network reaches.
pub(super) const PRIVATE_ENTRY_POINT: &str = "internal";

/// What the author of the labels knows about Traefik.
#[derive(Default)]
pub(super) struct ProxyLayout {
    /// Traefik runs in another project.
    pub(super) is_outside: bool,
    pub(super) setting_scope: SettingScope,
    pub(super) http: &'static str,
    pub(super) https: Option<&'static str>,
    /// The entry point for HTTPS turns on TLS for its routers.
    pub(super) has_default_tls: bool,
    /// The entry point for HTTP redirects every request.
    pub(super) redirects_http: bool,
    pub(super) has_private_entry_point: bool,
    pub(super) has_entry_point_guard: bool,
    pub(super) has_constraints: bool,
    pub(super) exposes_by_default: bool,
}

impl ProxyLayout {
    /// Returns whether JACO can read Traefik's static options.
    pub(super) fn is_known(&self) -> bool {
        !self.is_outside || self.setting_scope == SettingScope::LabelsAndOptions
    }
}

struct ProxyBuilder<'a> {
    dice: &'a mut Dice,
    layout: ProxyLayout,
    service: ComposeService,
    /// The options in the form `name=value`.
    options: Vec<String>,
}

pub(super) fn generate_proxy(dice: &mut Dice) -> (ProxyLayout, ComposeService) {
    let mut layout = ProxyLayout { is_outside: dice.chance(50), ..ProxyLayout::default() };
    if layout.is_outside {
        layout.setting_scope = dice.weigh(&[
            (45, SettingScope::Nothing),
            (25, SettingScope::Labels),
            (30, SettingScope::LabelsAndOptions),
        ]);
    }
    let service = ComposeService::from_image("traefik:v3.7");
    let mut builder = ProxyBuilder { dice, layout, service, options: Vec::new() };

    builder.add_entry_points();
    builder.add_https_options();
    builder.add_provider();
    if builder.layout.is_known() {
        builder.add_restrictions();
        builder.add_harmless_options();
    }
    builder.write_options();
    (builder.layout, builder.service)
}

/// The way in which the host's ports lead to the entry points.
#[derive(Clone, Copy)]
enum Publication {
    SamePorts,
    UnprivilegedPorts,
    HostNetwork,
    PrivateHttp,
    PrivateHttps,
    PrivateHostAddress,
}

/// A rarer way to write a flag.
#[derive(Clone, Copy)]
enum FlagSpelling {
    /// A switch without `=true`.
    Bare,
    /// The value is the next word, which Traefik accepts only for some flags.
    TwoWords,
    OneDash,
    Repeated,
    /// A variable next to the flags, which Traefik ignores.
    Variable,
}

impl ProxyBuilder<'_> {
    fn add_entry_points(&mut self) {
        let known_only = u32::from(self.layout.is_known());
        let (http, https) = self.dice.weigh(&[
            (75, ("web", "websecure")),
            (17, ("http", "https")),
            (2, ("web", "web-secure")),
            (2, ("web", "web_secure")),
            (4 * known_only, ("plain", "secure")),
            (2 * known_only, ("Web", "WebSecure")),
            (2 * known_only, ("websecure", "web")),
        ]);

        // The setting says nothing about published ports.
        let inside_only = u32::from(!self.layout.is_outside);
        let publication = self.dice.weigh(&[
            (80, Publication::SamePorts),
            (6 * inside_only, Publication::UnprivilegedPorts),
            (4 * inside_only, Publication::HostNetwork),
            (2 * inside_only, Publication::PrivateHttp),
            (2 * inside_only, Publication::PrivateHttps),
            (2 * known_only, Publication::PrivateHostAddress),
        ]);
        let (addresses, mappings) = match publication {
            Publication::SamePorts => ([":80", ":443"], Some(["80:80", "443:443"])),
            Publication::UnprivilegedPorts => ([":8000", ":8443"], Some(["80:8000", "443:8443"])),
            Publication::HostNetwork => (["0.0.0.0:80", ":443/tcp"], None),
            Publication::PrivateHttp => ([":80", ":443"], Some(["127.0.0.1:80:80", "443:443"])),
            Publication::PrivateHttps => ([":80", ":443"], Some(["80:80", "10.0.0.5:443:443"])),
            Publication::PrivateHostAddress => ([":80", "192.168.1.5:443"], None),
        };
        if mappings.is_none() {
            self.service.network_mode = Some("host".to_owned());
        }

        self.layout.http = http;
        self.add_entry_point(http, addresses[0], mappings.map(|all| all[0]));
        if self.dice.chance(90) {
            self.layout.https = Some(https);
            self.add_entry_point(https, addresses[1], mappings.map(|all| all[1]));
        }

        self.layout.has_private_entry_point = self.dice.chance(7);
        if self.layout.has_private_entry_point {
            match mappings {
                Some(_) => {
                    self.add_entry_point(PRIVATE_ENTRY_POINT, ":8888", Some("10.0.0.5:8888:8888"));
                }
                None => self.add_entry_point(PRIVATE_ENTRY_POINT, "10.0.0.5:443", None),
            }
        }
    }

    fn add_entry_point(&mut self, name: &str, address: &str, mapping: Option<&str>) {
        self.options.push(format!("entrypoints.{name}.address={address}"));
        self.service.ports.extend(mapping.map(str::to_owned));
    }

    fn add_https_options(&mut self) {
        let Some(https) = self.layout.https else { return };
        self.layout.has_default_tls = self.dice.chance(55);
        if self.layout.has_default_tls {
            let tls = self.dice.pick(&["tls=true", "tls.certresolver=le"]);
            self.options.push(format!("entrypoints.{https}.http.{tls}"));
        }

        // JACO has to assume that an unknown Traefik can serve what it redirects.
        let may_redirect = self.layout.has_default_tls || self.layout.is_known();
        self.layout.redirects_http = may_redirect && self.dice.chance(45);
        if self.layout.redirects_http {
            let http = self.layout.http;
            self.options
                .push(format!("entrypoints.{http}.http.redirections.entrypoint.to={https}"));
        }
    }

    fn add_provider(&mut self) {
        self.options.push("providers.docker=true".to_owned());
        self.layout.exposes_by_default = self.dice.chance(25);
        if !self.layout.exposes_by_default {
            self.options.push("providers.docker.exposedByDefault=false".to_owned());
        }
    }

    /// Adds the options that hide or guard routers.
    fn add_restrictions(&mut self) {
        let mut entry_points = vec![self.layout.http];
        entry_points.extend(self.layout.https);
        if self.layout.has_private_entry_point {
            entry_points.push(PRIVATE_ENTRY_POINT);
        }

        if self.dice.chance(if self.layout.has_private_entry_point { 60 } else { 8 }) {
            let name = self.dice.pick(&entry_points);
            self.options.push(format!("entrypoints.{name}.asDefault=true"));
        }

        self.layout.has_entry_point_guard = self.dice.chance(10);
        if self.layout.has_entry_point_guard {
            let name = self.dice.pick(&entry_points);
            self.options
                .push(format!("entrypoints.{name}.http.middlewares={ENTRY_POINT_GUARD}@docker"));
        }

        self.layout.has_constraints = self.dice.chance(6);
        if self.layout.has_constraints {
            let constraint = self.dice.pick(&[
                "Label(`tier`,`public`)",
                "!Label(`tier`,`private`)",
                "LabelRegex(`tier`,`^pub`)",
            ]);
            self.options.push(format!("providers.docker.constraints={constraint}"));
        }

        if self.dice.chance(8) {
            let host = self.dice.pick(&[
                "{{ normalize .Name }}",
                "{{ .ContainerName }}",
                "{{ index .Labels \"com.docker.compose.service\" }}",
            ]);
            self.options.push(format!("providers.docker.defaultRule=Host(`{host}.example.com`)"));
        }
    }

    fn add_harmless_options(&mut self) {
        if self.dice.chance(40) {
            self.options.push("certificatesresolvers.le.acme.email=ops@example.com".to_owned());
            self.options.push("certificatesresolvers.le.acme.tlschallenge=true".to_owned());
        }
        if self.dice.chance(20) {
            self.options.push("log.level=INFO".to_owned());
            self.options.push("accesslog=true".to_owned());
        }
        if self.dice.chance(10) {
            self.options.push("api.dashboard=true".to_owned());
        }
    }

    /// Writes the options as flags or as variables.
    fn write_options(&mut self) {
        // A variable cannot contain these names.
        let needs_flags = self.layout.https.is_some_and(|name| name.contains(['-', '_']));
        if !self.layout.is_outside && !needs_flags && self.dice.chance(20) {
            for option in &self.options {
                let (name, value) = option.split_once('=').expect("an option with a value");
                self.service.environment.insert(to_variable(name), value.to_owned());
            }
            return;
        }

        self.service.command = self.options.iter().map(|option| format!("--{option}")).collect();
        if !self.layout.is_outside && self.dice.chance(12) {
            self.respell_flags();
        }
    }

    /// Uses a rarer feature of Traefik's parser for flags.
    fn respell_flags(&mut self) {
        let command = &mut self.service.command;
        let addresses = command.iter().take_while(|flag| flag.contains(".address=")).count();
        let position = self.dice.pick(&Vec::from_iter(addresses..command.len()));
        let flag = command[position].clone();
        let (name, value) = flag.split_once('=').expect("a flag with a value");
        // The test's own process has no such flags, so their values would be stray words.
        let is_dropped = ["--log", "--access", "--cert", "--providers.docker="]
            .iter()
            .any(|prefix| flag.starts_with(prefix));

        let spelling = self.dice.pick(&[
            FlagSpelling::Bare,
            FlagSpelling::TwoWords,
            FlagSpelling::OneDash,
            FlagSpelling::Repeated,
            FlagSpelling::Variable,
        ]);
        match spelling {
            FlagSpelling::Bare if value == "true" => command[position] = name.to_owned(),
            FlagSpelling::TwoWords if !is_dropped => {
                command.splice(position..=position, [name.to_owned(), value.to_owned()]);
            }
            FlagSpelling::OneDash => command[position] = flag[1..].to_owned(),
            FlagSpelling::Repeated if name.ends_with(".middlewares") => {
                command.push(format!("{name}=gzip@docker"))
            }
            FlagSpelling::Variable => {
                self.service.environment.insert(to_variable(&name[2..]), value.to_owned());
                command.remove(position);
            }
            _ => {}
        }
    }
}

fn to_variable(option: &str) -> String {
    format!("TRAEFIK_{}", option.replace('.', "_").to_ascii_uppercase())
}
