//! Finds out how the Traefik that serves the labels is configured: by its own service if that is
//! in the compose file, or else by the cluster's setting `traefik_config`.

mod entry_points;
mod files;
mod settings;
mod sources;

use jaco_model::model::{ServiceName, image_repository};

pub(crate) use self::files::attach_mount;
pub(super) use self::{
    entry_points::{EntryPoint, WebPort},
    settings::{LabelProvider, ProxySettings, is_harmless},
};
use self::{files::ProxyFiles, sources::StartOptions};
use super::{
    objects::{self, ObjectOrigin, ObjectProvider, TraefikObject},
    options::{Refusal, WrittenOption, parse_file},
    rule::RuleSyntax,
    shared::SharedConfig,
};
use crate::{
    compose::{ComposeDraft, ServiceDraft},
    report::cut,
    yaml::YamlNode,
};

/// The images that lead to a Traefik without `ports`. They often have an access control of their
/// own.
const TUNNEL_IMAGES: [&str; 7] =
    ["cloudflared", "gluetun", "netbird", "newt", "ngrok", "tailscale", "wireguard"];

/// Returns whether a service with this image and these words in its command runs Traefik.
pub(crate) fn runs_traefik<'w>(image: &str, mut words: impl Iterator<Item = &'w str>) -> bool {
    // An image that is built for the project has another name.
    let is_flag = |word: &str| {
        let word = word.to_ascii_lowercase();
        word.starts_with("--providers.docker") || word.starts_with("--entrypoints.")
    };
    image_repository(image) == "traefik" || words.any(is_flag)
}

/// Returns whether a service runs Traefik.
pub(crate) fn is_traefik(draft: &ServiceDraft) -> bool {
    runs_traefik(&draft.spec.image, sources::list_words(draft).into_iter())
}

/// The configuration of the Traefik that serves the labels.
pub(super) struct ProxyConfig {
    pub(super) settings: ProxySettings,
    /// The namespace of the objects to which its entry points refer.
    pub(super) provider: ObjectProvider,
    /// The objects in its files.
    pub(super) objects: Vec<TraefikObject>,
    /// The assumptions of which the user should know.
    pub(super) warnings: Vec<String>,
}

impl ProxyConfig {
    /// Returns the configuration of a Traefik in another project.
    pub(super) fn from_setting(shared: Option<&SharedConfig>) -> Result<Self, Refusal> {
        let options = shared.map_or(&[][..], |shared| &shared.start_options);
        Ok(Self {
            settings: ProxySettings::read(options, None)?,
            provider: ObjectProvider::Setting,
            objects: Vec::new(),
            warnings: Vec::new(),
        })
    }

    /// Reads the configuration of Traefik's service. `root` is the resolved compose document.
    pub(super) fn from_service(
        name: &ServiceName,
        compose: &ComposeDraft,
        root: &YamlNode,
        shared: Option<&SharedConfig>,
    ) -> Result<Self, Refusal> {
        let proxy = &compose.services[name];
        let node = root.get("services").and_then(|services| services.get(name.as_str()));
        let files = ProxyFiles::new(node, proxy, compose);
        let mut warnings = Vec::new();

        let mut provider = ObjectProvider::Labels;
        let mut options = match sources::find(proxy, &files)? {
            StartOptions::Read(options) => options,
            StartOptions::Unreadable(reason) => {
                let options = shared.map(|shared| shared.start_options.clone());
                let options = options.filter(|options| !options.is_empty());
                warnings.push(describe_replacement(&reason));
                provider = ObjectProvider::Setting;
                options.ok_or(reason)?
            }
        };
        // Such a Traefik would serve no labels, so its image must contain a configuration.
        if options.iter().all(is_harmless) && !options.iter().any(|o| o.section() == "providers") {
            return Self::from_setting(shared);
        }
        if !options.iter().any(|option| option.section() == "entrypoints") {
            options.push(WrittenOption::new("entrypoints.http.address", ":80"));
        }

        let mut settings = ProxySettings::read(&options, Some(proxy))?;
        settings.rule_syntax = settings.rule_syntax.or_else(|| find_syntax(&proxy.spec.image));
        warnings.extend(review_ports(proxy, compose)?);

        let origin = ObjectOrigin::File(name.clone());
        let mut objects = Vec::new();
        for path in &settings.dynamic_paths {
            let Some(texts) = files.open_all(path) else {
                let reason = sources::describe_unreadable(path);
                warnings.push(describe_replacement(&reason));
                shared.ok_or(reason)?;
                continue;
            };
            for (path, text) in texts {
                let options = parse_file(text)
                    .map_err(|reason| format!("its file `{}` is invalid: {reason}", cut(path)))?;
                objects.extend(objects::group(&options, &origin));
            }
        }
        Ok(Self { settings, provider, objects, warnings })
    }
}

fn describe_replacement(reason: &str) -> String {
    format!("{reason}, so the cluster's setting `traefik_config` stands in for it")
}

/// Checks that a Traefik without `ports` can be taken as public. Returns a warning if it is.
fn review_ports(proxy: &ServiceDraft, compose: &ComposeDraft) -> Result<Option<String>, Refusal> {
    if !entry_points::publishes_nothing(proxy) || proxy.spec.network_mode.is_some() {
        return Ok(None);
    }

    let is_tunnel =
        |draft: &ServiceDraft| TUNNEL_IMAGES.contains(&image_repository(&draft.spec.image));
    if let Some((tunnel, _)) = compose.services.iter().find(|(_, draft)| is_tunnel(draft)) {
        return Err(format!("it publishes no port, so only `{tunnel}` may have reached it"));
    }
    Ok(Some("it publishes no port, but its routers for ports 80 and 443 become public".to_owned()))
}

/// Returns the syntax of rules that goes with the tag of Traefik's image, if that has a version.
fn find_syntax(image: &str) -> Option<RuleSyntax> {
    let name = image.split('@').next()?.rsplit('/').next()?;
    let (_, tag) = name.split_once(':')?;
    match tag.trim_start_matches('v').split(['.', '-']).next()? {
        "2" => Some(RuleSyntax::V2),
        "3" => Some(RuleSyntax::V3),
        _ => None,
    }
}
