//! Adds the configuration files that Traefik's service mounts from this machine to the document.

use super::Folding;
use crate::{traefik, yaml::YamlNode};

impl Folding<'_> {
    pub(super) fn attach_traefik_files(&self, model: &mut YamlNode) {
        for mount in self.client_mounts(model) {
            let service = model.get_mut("services").and_then(|all| all.get_mut(&mount.service));
            if let Some(service) = service.filter(|service| runs_traefik(service)) {
                traefik::attach_mount(service, &mount.path, &mount.target, self.files);
            }
        }
    }
}

fn runs_traefik(service: &YamlNode) -> bool {
    let image = service.get("image").and_then(YamlNode::as_text).unwrap_or_default();

    // A command is a text or a list.
    let commands = ["entrypoint", "command"].into_iter().filter_map(|key| service.get(key));
    let texts = commands.flat_map(|command| command.items().iter().chain([command]));
    traefik::runs_traefik(
        image,
        texts.filter_map(YamlNode::as_text).flat_map(str::split_whitespace),
    )
}
