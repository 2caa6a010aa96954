//! Lists everything outside its own containers that a manifest refers to.
//!
//! The patterns here name every field, so that a new one does not compile until it is classified.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt,
};

use jaco_model::model::{
    ContainerSpec, DeploymentDefinition, Digest, FileId, MountSource, NetworkSpec, RegistryPath,
    ResourceKind, ResourceName, RouteDefinition, ServiceDefinition, ServiceName, TlsMode,
    network_address,
};
use jaco_state::state::State;

/// Something that a manifest can name.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Resource {
    /// A volume by its name in the engine. A service that writes to it uses it with both values of `writes`.
    Volume { name: String, writes: bool },
    /// A share of a network file system, by its address.
    Share(String),
    /// A network of several deployments, the domain of a route, an imported certificate, or an authentication service.
    Claim(ResourceName),
    /// An image of no registry, by its name without the tag.
    Image(String),
    /// A string that engines also try as the beginning of an image's ID.
    ImageId(String),
    /// A file or directory that a client has sent.
    SentFile(Digest),
    /// A secret or config of the cluster.
    File(FileId),
    /// Access to the hosts. A lower rank is more dangerous. See [`jaco_manifest::HostRight::is_kept`].
    Privilege { rank: u8, name: String, is_kept: bool },
    /// A published port.
    Port(u16),
}

impl Resource {
    /// Returns the entry of `shared_resources` that shares it, if it can be shared.
    pub(super) fn to_name(&self) -> Option<ResourceName> {
        match self {
            Self::Volume { name, .. } | Self::Share(name) => {
                Some(ResourceName::new(ResourceKind::Volume, name))
            }
            Self::Claim(name) => Some(name.clone()),
            Self::Image(name) | Self::ImageId(name) => {
                Some(ResourceName::new(ResourceKind::Image, name))
            }
            Self::SentFile(_) | Self::File(_) | Self::Privilege { .. } | Self::Port(_) => None,
        }
    }
}

impl fmt::Display for Resource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Volume { name, .. } | Self::Share(name) => write!(f, "volume {name}"),
            Self::Claim(ResourceName { kind, name }) => write!(f, "{} {name}", kind.as_str()),
            Self::Image(name) | Self::ImageId(name) => write!(f, "image {name}"),
            Self::SentFile(digest) => write!(f, "manifest file {}", digest.short()),
            Self::File(id) => write!(f, "{} {}", id.kind, id.name),
            Self::Privilege { name, .. } => f.write_str(name),
            Self::Port(port) => write!(f, "port {port}"),
        }
    }
}

/// Lists the resources of a manifest, each with the services that use it.
pub(super) fn list_resources(
    state: &State,
    document: &DeploymentDefinition,
) -> BTreeMap<Resource, BTreeSet<ServiceName>> {
    // The mounts repeat all that the volumes declare.
    let DeploymentDefinition {
        deployment: _,
        services,
        networks,
        volumes: _,
        routes,
        acme_email: _,
    } = document;
    let mut found: BTreeMap<Resource, BTreeSet<ServiceName>> = BTreeMap::new();
    let mut add = |resource, service: &ServiceName| {
        found.entry(resource).or_default().insert(service.clone());
    };
    for (service, (schedule, container)) in services {
        let joined = schedule.networks.iter().filter_map(|key| networks.get(key));
        let private = joined
            .clone()
            .filter_map(NetworkSpec::joined_network)
            .map(|(owner, network)| format!("{owner}/{network}"));
        let claims =
            joined.filter_map(NetworkSpec::shared_name).map(|name| name.to_string()).chain(private);
        let claims = claims.map(|name| claim(ResourceKind::Network, name.as_str()));
        for resource in claims.chain(list_in_schedule(schedule)).chain(list_in_container(container))
        {
            add(resource, service);
        }
    }
    for RouteDefinition { domain, service, tls, options, .. } in routes {
        if let Some(auth) = &options.auth
            && let Some(owner) = &auth.deployment
        {
            add(claim(ResourceKind::Auth, &format!("{owner}/{}", auth.service)), service);
        }
        add(claim(ResourceKind::Domain, domain), service);
        match tls {
            TlsMode::Imported(name) => add(claim(ResourceKind::Certificate, name), service),
            // A certificate that was imported for the domain takes the place of an issued one.
            TlsMode::Auto => add(claim(ResourceKind::Certificate, domain), service),
            TlsMode::Off => {}
        }
    }
    for right in jaco_manifest::host_rights(document, &state.settings().bind_allowlist) {
        let privilege =
            Resource::Privilege { rank: right.rank(), name: right.right, is_kept: right.is_kept };
        for service in &right.services {
            add(privilege.clone(), service);
        }
    }
    found
}

fn claim(kind: ResourceKind, name: &str) -> Resource {
    Resource::Claim(ResourceName::new(kind, name))
}

fn list_in_schedule(schedule: &ServiceDefinition) -> impl Iterator<Item = Resource> {
    // Names all fields, so that a new one must be considered here.
    let ServiceDefinition {
        files,
        ports,
        initial_contents,
        mounted_contents,
        // The container and the networks of the manifest have these references.
        image: _,
        volumes: _,
        networks: _,
        networks_beside: _,
        storage: _,
        // The first deployment that publishes such a port owns it, and the others get a warning.
        bound_ports: _,
        // These concern only the deployment itself.
        replicas: _,
        placement: _,
        constraints: _,
        max_replicas_per_node: _,
        mode: _,
        restart: _,
        update: _,
        rollback: _,
        depends_on: _,
        stateful: _,
        endpoint: _,
        platform: _,
        singleton: _,
        reschedule_after: _,
        spread_over: _,
        reserved_cpu_millis: _,
        reserved_memory_bytes: _,
        cron: _,
        beside: _,
        labels: _,
        copy_policies: _,
        sealed_dumps: _,
        anonymous_policies: _,
        ignores_requests: _,
        updates: _,
        pages: _,
        image_platforms: _,
        nodes_with_path: _,
        unreadable: _,
    } = schedule;

    let ports = ports.iter().filter_map(|port| port.published).map(Resource::Port);
    let files = files.iter().cloned().map(Resource::File);
    // A node delivers files to a volume even if the container mounts it read-only.
    let filled = initial_contents
        .keys()
        .map(|name| Resource::Volume { name: name.to_string(), writes: true });
    let sent =
        mounted_contents.iter().chain(initial_contents.values()).copied().map(Resource::SentFile);
    ports.chain(files).chain(filled).chain(sent)
}

fn list_in_container(container: &ContainerSpec) -> Vec<Resource> {
    #[rustfmt::skip]
    let ContainerSpec {
        image, mounts,
        // The schedule has these references.
        files: _, networks: _,
        // `jaco_manifest::host_rights` examines these.
        annotations: _, network_mode: _, post_start: _, pre_stop: _, resources: _, cap_add: _,
        sysctls: _, privileged: _, security_opt: _, devices: _, device_cgroup_rules: _,
        device_requests: _, pid: _, ipc: _, uts: _, userns: _, cgroup: _, cgroup_parent: _,
        runtime: _, oom_score_adj: _, logging: _,
        // These concern only the deployment itself.
        pull_policy: _, platform: _, command: _, entrypoint: _, environment: _, user: _,
        group_add: _, working_dir: _, hostname: _, domainname: _, labels: _, expose: _,
        extra_hosts: _, dns: _, dns_search: _, dns_opt: _, healthcheck: _, stop_signal: _,
        stop_grace_period: _, cap_drop: _, ulimits: _, shm_size_bytes: _, read_only: _, init: _,
        tty: _, stdin_open: _, storage_opt: _, beside: _, references: _,
    } = container;
    let mut found = Vec::from_iter(read_image(image));
    for mount in mounts {
        match &mount.source {
            MountSource::Volume { name, driver_opts, .. } if !name.is_empty() => {
                found.push(Resource::Volume { name: name.clone(), writes: false });
                found.push(Resource::Volume { name: name.clone(), writes: !mount.read_only });
                found.extend(network_address(driver_opts).map(Resource::Share));
            }
            MountSource::Image { name, .. } => found.extend(read_image(name)),
            // Any other path is a host privilege.
            MountSource::Bind { .. } => found.extend(mount.as_content().map(Resource::SentFile)),
            MountSource::Volume { .. } | MountSource::Tmpfs { .. } => {}
        }
    }
    found
}

/// Returns the resource that an image reference names. Images of registries are none: their registries decide.
fn read_image(reference: &str) -> Option<Resource> {
    let digits = reference.strip_prefix("sha256:").unwrap_or(reference);
    if digits.bytes().all(|byte| byte.is_ascii_hexdigit()) {
        return Some(Resource::ImageId(reference.to_owned()));
    }
    let repository = RegistryPath::of_image(reference);
    let name = repository.path().strip_prefix("library/")?;
    (repository == RegistryPath::of_image(name)).then(|| Resource::Image(name.to_owned()))
}
