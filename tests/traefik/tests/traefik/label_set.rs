//! The input of a comparison: a compose file, and the Traefik that serves it.
//!
//! This module reads compose files without JACO's parser, so that a fault of that parser cannot
//! reach both sides.

use std::{collections::BTreeMap, fmt};

use serde::{Deserialize, Serialize};
use serde_json::json;

/// The name of the Compose project and of the deployment.
pub(crate) const PROJECT: &str = "shop";
/// The name of the service that runs Traefik.
pub(crate) const PROXY: &str = "traefik";
/// A variable that has no value.
pub(crate) const UNSET_VARIABLE: &str = "${UNSET}";

/// The images that expose ports. Other images expose none.
const IMAGE_PORTS: [(&str, &[&str]); 4] = [
    ("example/node:1", &["3000/tcp"]),
    ("example/sync:1", &["8080/tcp", "9000/tcp"]),
    ("example/resolver:1", &["53/udp", "8080/tcp"]),
    ("traefik:v3.7", &["80/tcp"]),
];

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub(crate) struct ComposeService {
    pub(crate) image: String,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) command: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) environment: BTreeMap<String, String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) network_mode: Option<String>,
    /// Mappings of the form `[address:]published:target`.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) ports: Vec<String>,
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub(crate) expose: Vec<String>,
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) labels: BTreeMap<String, String>,
}

impl ComposeService {
    pub(crate) fn from_image(image: &str) -> Self {
        Self { image: image.to_owned(), ..Self::default() }
    }

    pub(crate) fn set_label(&mut self, name: impl Into<String>, value: impl Into<String>) {
        self.labels.insert(name.into(), value.into());
    }

    /// Lists the ports that its image exposes, such as `80/tcp`.
    pub(crate) fn list_image_ports(&self) -> &'static [&'static str] {
        let found = IMAGE_PORTS.iter().find(|(image, _)| *image == self.image);
        found.map_or(&[], |(_, ports)| ports)
    }

    /// Lists the ports of its container in the same form.
    pub(crate) fn list_container_ports(&self) -> Vec<String> {
        let mut ports = self.list_image_ports().to_vec();
        ports.extend(self.expose.iter().map(String::as_str));
        ports.extend(self.ports.iter().filter_map(|mapping| mapping.rsplit(':').next()));

        let with_protocol =
            |port: &str| if port.contains('/') { port.to_owned() } else { format!("{port}/tcp") };
        ports.into_iter().map(with_protocol).collect()
    }
}

#[derive(Clone, Default, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct ComposeFile {
    pub(crate) services: BTreeMap<String, ComposeService>,
}

/// What the cluster's setting `traefik_config` says about a Traefik in another project.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(crate) enum SettingScope {
    #[default]
    Nothing,
    Labels,
    LabelsAndOptions,
}

#[derive(Clone)]
pub(crate) struct LabelSet {
    pub(crate) file: ComposeFile,
    /// Traefik, if it runs in another project. JACO sees only the setting.
    pub(crate) outside_proxy: Option<ComposeService>,
    pub(crate) setting_scope: SettingScope,
}

impl LabelSet {
    /// Reads a compose file that contains Traefik.
    pub(crate) fn from_yaml(compose: &str) -> Self {
        let file = serde_saphyr::from_str(compose).expect("a valid compose file");
        Self { file, outside_proxy: None, setting_scope: SettingScope::Nothing }
    }

    /// Adds the service of another project that runs Traefik.
    pub(crate) fn with_outside_proxy(self, service: &str) -> Self {
        let proxy = serde_saphyr::from_str(service).expect("a valid service");
        Self { outside_proxy: Some(proxy), ..self }
    }

    pub(crate) fn proxy(&self) -> &ComposeService {
        self.outside_proxy.as_ref().unwrap_or_else(|| &self.file.services[PROXY])
    }

    pub(crate) fn render_compose(&self) -> String {
        serde_saphyr::to_string(&self.file).expect("strings can be serialized")
    }

    /// Returns the cluster's setting `traefik_config`.
    pub(crate) fn render_setting(&self) -> Option<String> {
        let proxy = self.outside_proxy.as_ref()?;
        let mut setting = json!({"labels": proxy.labels});
        match self.setting_scope {
            SettingScope::Nothing => return None,
            SettingScope::Labels => {}
            SettingScope::LabelsAndOptions => {
                for flag in &proxy.command {
                    let option = flag.trim_start_matches('-').split_once('=');
                    let (name, value) = option.expect("a flag with a value");
                    setting[name] = value.into();
                }
            }
        }
        Some(serde_saphyr::to_string(&setting).expect("strings can be serialized"))
    }
}

impl fmt::Display for LabelSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.render_compose())?;
        if let Some(proxy) = &self.outside_proxy {
            let service = serde_saphyr::to_string(proxy).map_err(|_| fmt::Error)?;
            write_comment(f, "Traefik in another project", &service)?;
        }
        if let Some(setting) = self.render_setting() {
            write_comment(f, "The setting traefik_config", &setting)?;
        }
        Ok(())
    }
}

fn write_comment(f: &mut fmt::Formatter<'_>, title: &str, yaml: &str) -> fmt::Result {
    writeln!(f, "# {title}:")?;
    for line in yaml.lines() {
        writeln!(f, "#   {line}")?;
    }
    Ok(())
}

/// Returns a value of a compose file as its container gets it.
pub(crate) fn interpolate(value: &str) -> String {
    value.replace(UNSET_VARIABLE, "").replace("$$", "$")
}
