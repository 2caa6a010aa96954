//! Implements `jaco validate`, which checks a manifest like the daemon but without a cluster.

use std::path::PathBuf;

use clap::{Args, ValueHint};
use jaco_client::{Manifest, TraefikConfig};
use jaco_manifest::{Explanation, ManifestFile, Resolved, explain};
use jaco_model::model::{
    BindAllowlist, DeploymentDefinition, MountSource, NetworkSpec, Password, RouteDefinition,
};

use crate::{
    cli::Format,
    error::Error,
    output::{Output, Printable},
    project::{ManifestArgs, ProjectArgs},
};

/// The arguments of `jaco validate`.
#[derive(Debug, Args)]
pub struct ValidateArgs {
    #[command(flatten)]
    #[allow(missing_docs)]
    pub manifest: ManifestArgs,
    /// Path to jaco.yaml (an alternative to the PATH argument).
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, conflicts_with = "manifest")]
    pub jaco: Option<PathBuf>,
    /// Also print the merged compose file in long form, like `docker compose config`. It has the names
    /// and paths of Docker Compose; the volumes, ports and routes of an apply follow on standard error.
    #[arg(long, conflicts_with_all = ["schema", "explain"])]
    pub print: bool,
    /// Host paths that any deployment may mount, like the bind_allowlist cluster setting (default:
    /// none).
    #[arg(long, value_name = "PATHS")]
    pub bind_allowlist: Option<BindAllowlist>,
    /// A YAML file of Traefik that defines entry points or middlewares for the labels, like the
    /// traefik_config cluster setting (repeatable).
    #[arg(long, value_name = "FILE", value_hint = ValueHint::FilePath)]
    pub traefik_config: Vec<PathBuf>,
    /// Print the JSON Schema of jaco.yaml for use in editors, and exit.
    #[arg(long)]
    pub schema: bool,
    /// Explain a manifest key and how JACO handles it, and exit.
    #[arg(
        long,
        value_name = "FIELD",
        conflicts_with_all = ["manifest", "jaco", "compose", "schema"]
    )]
    pub explain: Option<String>,
}

/// Checks the manifest and shows all problems, or explains an attribute.
///
/// # Errors
/// When there is a problem, or the attribute does not exist.
pub fn run(args: &ValidateArgs, project: &ProjectArgs, out: &mut Output) -> Result<(), Error> {
    if let Some(field) = &args.explain {
        let found = explain(field)?;
        return out
            .result(&found, |out| out.text(&Printable::from_lines(&format_explanations(&found))));
    }
    if args.schema {
        return out.text(&Printable::from_lines(&jaco_manifest::schema()));
    }
    let path = args.jaco.clone().or_else(|| args.manifest.manifest.clone());
    let mut manifest =
        ManifestArgs { manifest: path, ..args.manifest.clone() }.read(project, out)?;
    manifest.set_traefik_config(&TraefikConfig::read(&args.traefik_config)?);
    if !args.traefik_config.is_empty() && !manifest.translates_labels() {
        out.warn("--traefik-config has no effect, because this manifest translates no labels");
    }

    let allowed = args.bind_allowlist.clone().unwrap_or_default();
    if args.print {
        // The merged document is printed even if it is invalid, because it helps to find the mistake.
        let document = manifest.normalize()?;
        match out.format {
            Format::Json => out.result(&document, |_| Ok(()))?,
            Format::Table | Format::Wide | Format::Yaml => out.yaml(&document)?,
        }
        // Standard output has its document, so problems must go to standard error in every format.
        out.format = Format::Table;
        let resolved = manifest.check(&allowed)?;
        out.warnings(&resolved.warnings);
        for line in describe_plan(&resolved.document).iter() {
            out.say(line);
        }
        warn_about_apply(&manifest, &resolved, out);
        return Ok(());
    }
    let resolved = manifest.check(&allowed)?;
    if out.format == Format::Table {
        out.warnings(&resolved.warnings);
    }
    let name = &resolved.document.deployment;
    out.result(&resolved.warnings, |out| out.line(&format!("{name} is valid")))?;
    out.flush()?;
    if out.format == Format::Table {
        warn_about_apply(&manifest, &resolved, out);
    }
    Ok(())
}

/// Warns if a valid manifest would not run.
fn warn_about_apply(manifest: &Manifest, resolved: &Resolved, out: &Output) {
    if let Some(problem) = manifest.find_unsendable(resolved).first() {
        out.warn(&format!("a first apply from this machine would fail: {}", problem.message));
    }
    if resolved.document.services.is_empty() {
        out.warn(super::apply::NO_SERVICES);
    }
}

/// Lists what a first apply from outside the cluster creates, where that differs from Compose.
fn describe_plan(document: &DeploymentDefinition) -> Vec<String> {
    let mut lines = vec!["A first apply from a machine that is not a node uses:".to_owned()];
    lines.extend(document.networks.keys().map(|key| {
        format!("  network {key}: {}", NetworkSpec::engine_name(&document.deployment, key))
    }));
    for (name, (schedule, container)) in &document.services {
        lines.extend(container.mounts.iter().filter_map(|mount| {
            let source = match &mount.source {
                _ if mount.as_content().is_some() => "a copy from this machine".to_owned(),
                MountSource::Volume { name, .. } if !name.is_empty() => {
                    format!("the volume {name}")
                }
                MountSource::Bind { path, .. } => format!("{path} of its node"),
                _ => return None,
            };
            Some(format!("  mount {name}:{}: {source}", mount.target))
        }));
        lines.extend(schedule.ports.iter().filter_map(|port| {
            Some(format!("  port {}/{}: {name}:{}", port.published?, port.protocol, port.target))
        }));
        lines.extend(
            schedule
                .bound_ports
                .iter()
                .map(|port| format!("  port {port}: {name}:{}", port.target)),
        );
    }
    for route in &document.routes {
        lines.push(describe_route(route));
    }
    lines
}

fn describe_route(route: &RouteDefinition<Password>) -> String {
    let service = &route.service;
    let mut target = match (route.options.port_from_image, route.port) {
        (false, port) => format!("{service}:{port}"),
        (true, 0) => format!("{service}, at the lowest port that its image exposes"),
        (true, port) => format!("{service}:{port}, or a lower port that its image exposes"),
    };
    // The route's own port then gets only plain HTTP.
    if let Some(to) = &route.options.passthrough {
        let plain = if to.redirects_http { String::new() } else { format!(", HTTP to {target}") };
        target = format!("TLS to {}:{}{plain}", to.service, to.port);
    }

    let has_slash = route.options.literal_path.as_ref().is_some_and(|path| path.ends_with('/'));
    let slash = if has_slash { "/" } else { "" };
    format!("  route {}{slash}: {target} (guards: {})", route.url(), route.describe_guards())
}

/// Formats explanations for people, separated by blank lines.
fn format_explanations(all: &[Explanation]) -> String {
    let one = |e: &Explanation| {
        let file = match e.file {
            ManifestFile::Jaco => "jaco.yaml",
            ManifestFile::Compose => "compose file",
        };
        let mut text = format!("{} ({file})\n  {}\n  {}\n", e.path, e.about, e.treatment);
        if !e.keys.is_empty() {
            text.push_str(&format!("  keys: {}\n", e.keys.join(", ")));
        }
        text
    };
    all.iter().map(one).collect::<Vec<_>>().join("\n")
}

#[cfg(test)]
mod tests {
    use jaco_model::model::{TlsMode, TlsPassthrough};

    use super::*;

    #[test]
    fn a_route_is_shown_with_its_guards_and_the_origin_of_its_port() {
        let mut route = RouteDefinition::new("shop.example", "/api", "web".parse().unwrap(), 8080);
        route.options.literal_path = Some("/api/".to_owned());
        route.options.basic_auth.insert("ann".to_owned(), Password("hunter2".to_owned()));
        assert_eq!(
            describe_route(&route),
            "  route https://shop.example/api/: web:8080 (guards: HTTPS; basic_auth ann)"
        );

        route.options.port_from_image = true;
        assert!(describe_route(&route).contains("web:8080, or a lower port that its image"));
        route.port = 0;
        assert!(describe_route(&route).contains("web, at the lowest port that its image"));
    }

    #[test]
    fn a_passthrough_is_shown_with_both_of_its_targets() {
        let describe = |redirects_http| {
            let mut route = RouteDefinition::new("mail.example", "/", "web".parse().unwrap(), 80);
            let service = "proxy".parse().unwrap();
            route.options.passthrough =
                Some(TlsPassthrough { service, port: 443, proxy_protocol: None, redirects_http });
            describe_route(&route.with_tls(TlsMode::Off))
        };

        assert_eq!(
            describe(true),
            "  route https://mail.example: TLS to proxy:443 (guards: HTTPS only)"
        );
        assert_eq!(
            describe(false),
            "  route https://mail.example: TLS to proxy:443, HTTP to web:80 (guards: HTTPS is optional)"
        );
    }
}
