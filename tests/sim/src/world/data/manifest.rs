//! Generates the manifests of deployments with data, and resolves them like a client on a node or on another machine.

use std::cell::RefCell;

use jaco_client::Apply;
use jaco_manifest::{
    ClientPath, Diagnostic, FileProblem, Files, ManifestFile, PackProblem, ResolveOptions, Source,
    resolve_with,
};
use jaco_model::model::Digest;
use jaco_runtime::container::Container;

use crate::{
    scenario::{ClientMachine, DataService, DataSource, Deployment, Layout, SERVICES},
    world::{name, observer::service_of_replica},
};

/// The label with the sources and the version of a service.
const DEFINITION_LABEL: &str = "sim.definition";
/// The image that declares a volume at the target of [`DataSource::Anonymous`].
pub const IMAGE_WITH_VOLUME: &str = "database:2";

/// Returns the deployment and the definition of a container, if a [`Layout`] has described it.
#[must_use]
pub fn definition_of(container: &Container) -> Option<(Deployment, DataService)> {
    let (sources, version) = container.labels.get(DEFINITION_LABEL)?.split_once('-')?;
    let (deployment, service) = service_of_replica(container)?;
    let deployment = Deployment::WITH_DATA.into_iter().find(|d| d.name() == deployment)?;
    let index = SERVICES.iter().position(|name| *name == service)?;
    let sources = sources.parse().ok()?;
    let version = version.parse().ok()?;
    Some((deployment, DataService { index, sources, version }))
}

/// Resolves a layout on its client. Returns the request and the archive that the client must send first, if any.
///
/// # Errors
/// The problems for which the client refuses the manifest.
pub fn resolve(
    deployment: Deployment,
    layout: &Layout,
    options: &ResolveOptions,
) -> Result<(Apply, Option<Vec<u8>>), Vec<Diagnostic>> {
    let mut jaco = format!("deployment: {}\n", deployment.name());
    if let (Some(host), Some(first)) = (layout.host, layout.services().next()) {
        let service = first.name();
        let host = name(host);
        jaco +=
            &format!("services:\n  - {{ name: {service}, placement: hosts, hosts: [{host}] }}\n");
    }
    let jaco = Source { name: "jaco.yaml".to_owned(), text: jaco };
    let compose = Source { name: "compose.yml".to_owned(), text: compose(layout) };
    // Every kind of client has the compose file in another directory.
    let (place, has_data) = match layout.client {
        ClientMachine::Node(has_data) => (if has_data { "srv" } else { "checkout" }, has_data),
        ClientMachine::Remote(has_data) => ("laptop", has_data),
    };
    let directory = format!("/nonexistent/{place}/{}", deployment.name());
    resolve_in(directory, has_data, [jaco, compose], options)
}

/// Resolves a jaco.yaml and a compose file in a directory of their client, which may have `./data`.
pub fn resolve_in(
    directory: String,
    has_data: bool,
    [jaco, compose]: [Source; 2],
    options: &ResolveOptions,
) -> Result<(Apply, Option<Vec<u8>>), Vec<Diagnostic>> {
    let disk = ClientDisk { directory, has_data, packed: RefCell::default() };
    let resolved = resolve_with(&jaco, &compose, &disk, options)?;
    let apply = Apply {
        jaco: resolved.jaco,
        compose: resolved.compose,
        jaco_name: jaco.name,
        compose_name: compose.name,
        ..Apply::default()
    };
    Ok((apply, disk.packed.into_inner()))
}

fn compose(layout: &Layout) -> String {
    let services: String = layout.services().map(|s| service(s, layout)).collect();
    let declarations = [
        (DataSource::Data, "data: {}"),
        (DataSource::Logs, "logs: {}"),
        (DataSource::Common, "common: { name: common }"),
    ];
    let used =
        declarations.iter().filter(|(source, _)| layout.services().any(|s| s.mounts(*source)));
    let volumes: Vec<&str> = used.map(|(_, declaration)| *declaration).collect();
    format!("services:\n{services}volumes: {{ {} }}\n", volumes.join(", "))
}

fn service(service: DataService, layout: &Layout) -> String {
    let DataService { index, sources, version } = service;
    // Most versions stop slowly, so that a successor that does not wait overlaps with them.
    let command = match version % 3 {
        _ if layout.broken == Some(index) => "[sh, -c, \"exit 1\"]",
        0 => "[serve]",
        _ => "[sleep, infinity]",
    };
    let image_declares = service.leaves_volume_to_image();
    let image = match image_declares {
        true => IMAGE_WITH_VOLUME.to_owned(),
        false => format!("{}:1", service.repository()),
    };
    let mode = if service.writes() { "" } else { ":ro" };
    let mount = |source: DataSource| match source {
        DataSource::Anonymous => (!image_declares).then(|| source.target().to_owned()),
        _ => Some(format!("{}:{}{mode}", source.key(), source.target())),
    };
    let mounts: Vec<String> = service.mounted().filter_map(mount).collect();
    format!(
        "  {}:\n    image: \"{image}\"\n    command: {command}\n    stop_grace_period: 3s\n    \
         labels: {{ {DEFINITION_LABEL}: \"{sources}-{version}\" }}\n    volumes: {mounts:?}\n    \
         deploy: {{ update_config: {{ monitor: 1s, failure_action: rollback }} }}\n",
        service.name()
    )
}

/// The files of a client: the compose file, and possibly `./data` with one file.
struct ClientDisk {
    directory: String,
    has_data: bool,
    packed: RefCell<Option<Vec<u8>>>,
}

impl Files for ClientDisk {
    fn read(&self, _: &str) -> Result<String, FileProblem> {
        Err(FileProblem::NotFound)
    }
    fn look_at(&self, _: &str) -> ClientPath {
        if self.has_data { ClientPath::Directory } else { ClientPath::Missing }
    }
    fn pack(&self, _: &str, _: bool) -> Result<Digest, PackProblem> {
        if !self.has_data {
            return Err(PackProblem::Missing);
        }
        let archive = pack_directory().map_err(|e| PackProblem::Unreadable(e.to_string()))?;
        Ok(Digest::of(self.packed.borrow_mut().insert(archive)))
    }
    fn directory(&self, _: ManifestFile) -> Option<String> {
        Some(self.directory.clone())
    }
}

fn pack_directory() -> std::io::Result<Vec<u8>> {
    let mut archive = tar::Builder::new(Vec::new());
    for (path, kind) in [("./", tar::EntryType::Directory), ("seed", tar::EntryType::Regular)] {
        let mut header = tar::Header::new_gnu();
        header.set_entry_type(kind);
        header.set_mode(0o755);
        header.set_uid(0);
        header.set_gid(0);
        header.set_size(0);
        archive.append_data(&mut header, path, std::io::empty())?;
    }
    archive.into_inner()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scenario::{Event, Operation, Scenario};

    #[test]
    fn clients_accept_every_layout() {
        for (_, event) in (0..30).flat_map(|seed| Scenario::of(seed).events) {
            if let Event::Operate(Operation::ApplyLayout(deployment, layout), _) = event {
                let problems = resolve(deployment, &layout, &ResolveOptions::default()).err();
                assert!(problems.is_none(), "{problems:?}\n{}", compose(&layout));
            }
        }
    }
}
