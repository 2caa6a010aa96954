//! Finds the rights over its host that a container requires.
//!
//! A manifest cannot grant such rights. Its caller must have them: by the local socket or by a token with
//! `allow-privileged`.

use std::{collections::BTreeMap, fmt};

use jaco_model::model::{
    BindAllowlist, CgroupMode, ContainerSpec, DeploymentDefinition, DeviceRequest, IpcMode,
    MountSource, NetworkSpec, ServiceName, binds_host_directory, is_time_zone, network_address,
};

/// The service label that earlier versions required. It is accepted and has no effect.
pub(super) const LABEL: &str = "jaco.io/allow-privileged";

/// Capabilities that reach nothing outside the container: Docker's defaults, and five more. Any other one is a privilege.
const HARMLESS_CAPABILITIES: [&str; 19] = [
    "AUDIT_WRITE",
    "CHOWN",
    "DAC_OVERRIDE",
    "FOWNER",
    "FSETID",
    "IPC_LOCK",
    "IPC_OWNER",
    "KILL",
    "LEASE",
    "MKNOD",
    "NET_BIND_SERVICE",
    "NET_BROADCAST",
    "NET_RAW",
    "SETFCAP",
    "SETGID",
    "SETPCAP",
    "SETUID",
    "SYS_CHROOT",
    "SYS_NICE",
];

/// Options of the bridge driver that change the host's own network.
const HOST_NETWORK_OPTIONS: [&str; 4] = [
    "com.docker.network.bridge.default_bridge",
    "com.docker.network.bridge.trusted_host_interfaces",
    "com.docker.network.host_ipv4",
    "com.docker.network.host_ipv6",
];

/// Capabilities that allow escaping from a container.
const DANGEROUS_CAPABILITIES: [&str; 14] = [
    "ALL",
    "AUDIT_CONTROL",
    "BPF",
    "DAC_READ_SEARCH",
    "MAC_ADMIN",
    "MAC_OVERRIDE",
    "NET_ADMIN",
    "PERFMON",
    "SYSLOG",
    "SYS_ADMIN",
    "SYS_BOOT",
    "SYS_MODULE",
    "SYS_PTRACE",
    "SYS_RAWIO",
];

/// Sockets of container engines. Access to one of them gives control of the host.
const ENGINE_SOCKETS: [(&str, &str); 6] = [
    ("/var/run/docker.sock", "docker socket"),
    ("/run/docker.sock", "docker socket"),
    ("/run/containerd/containerd.sock", "containerd socket"),
    ("/var/run/containerd/containerd.sock", "containerd socket"),
    ("/run/podman/podman.sock", "podman socket"),
    ("/var/run/podman/podman.sock", "podman socket"),
];

/// Directories that contain such a socket, or are otherwise equivalent to root on the host.
const CRITICAL_DIRECTORIES: [&str; 6] = ["/", "/run", "/var", "/var/run", "/etc", "/root"];

/// Limit of the rights that a message lists.
const MAX_LISTED_RIGHTS: usize = 20;

/// The scope of a right, the most dangerous first.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum HostAccess {
    WholeHost,
    Namespace,
    Device,
    Isolation,
    Path,
    /// Settings and services of the host, outside the container.
    Setting,
}

/// A right over the host that services of a manifest require.
#[derive(Debug, Clone, PartialEq, Eq)]
#[non_exhaustive]
pub struct HostRight {
    /// The right in a few words, for example `docker socket`.
    pub right: String,
    /// The services that require it.
    pub services: Vec<ServiceName>,
    /// True if a running deployment that has it keeps it for every caller. Releases before 0.1.2 gave it to everybody.
    pub is_kept: bool,
    access: HostAccess,
}

impl HostRight {
    /// Returns a number that is lower for a more dangerous right.
    #[must_use]
    pub fn rank(&self) -> u8 {
        self.access as u8
    }
}

impl fmt::Display for HostRight {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let services: Vec<&str> = self.services.iter().map(ServiceName::as_str).collect();
        write!(f, "{} ({})", self.right, services.join(", "))
    }
}

/// Lists the rights that a manifest requires, the most dangerous first. Mounting a path that `allowed` covers
/// requires none.
#[must_use]
pub fn host_rights(document: &DeploymentDefinition, allowed: &BindAllowlist) -> Vec<HostRight> {
    let mut all: BTreeMap<(HostAccess, String), Vec<ServiceName>> = BTreeMap::new();
    for (name, (_, spec)) in &document.services {
        let networks =
            spec.networks.iter().filter_map(|joined| document.networks.get(&joined.network));
        for right in rights(spec, allowed).into_iter().chain(networks.flat_map(network_rights)) {
            let services = all.entry(right).or_default();
            if services.last() != Some(name) {
                services.push(name.clone());
            }
        }
    }
    let describe = |((access, right), services)| HostRight {
        right,
        services,
        is_kept: access == HostAccess::Setting,
        access,
    };
    all.into_iter().map(describe).collect()
}

/// Lists rights in one line, with the number of those that do not fit.
#[must_use]
pub fn name_rights(rights: &[HostRight]) -> String {
    let named: Vec<String> =
        rights.iter().take(MAX_LISTED_RIGHTS).map(HostRight::to_string).collect();
    match rights.len().saturating_sub(MAX_LISTED_RIGHTS) {
        0 => named.join(", "),
        more => format!("{} and {more} more", named.join(", ")),
    }
}

/// Returns whether a capability reaches beyond its container.
pub(super) fn is_dangerous(capability: &str) -> bool {
    !HARMLESS_CAPABILITIES.contains(&capability)
}

/// Returns true if each container has its own value of a kernel parameter. Any other one belongs to the host.
pub(super) fn is_own_sysctl(name: &str) -> bool {
    const OWN: [&str; 6] = [
        "kernel.msgmax",
        "kernel.msgmnb",
        "kernel.msgmni",
        "kernel.sem",
        "kernel.hostname",
        "kernel.domainname",
    ];
    // The kernel also accepts `/` as separator.
    let name = name.replace('/', ".");
    OWN.contains(&name.as_str())
        || ["net.", "fs.mqueue.", "kernel.shm"].iter().any(|prefix| name.starts_with(prefix))
}

/// Returns true if a security option removes rights instead of adding some.
pub(super) fn takes_rights_away(option: &str) -> bool {
    let (name, value) = option.split_once([':', '=']).unwrap_or((option, "true"));
    name.trim() == "no-new-privileges" && value.trim() != "false"
}

/// Lists the rights over its host that a container requires, the most dangerous first. Mounting a path that `allowed`
/// covers requires none.
///
/// If the list is not empty, only a caller with the right to privileged workloads may apply the manifest.
#[must_use]
pub fn privileges(spec: &ContainerSpec, allowed: &BindAllowlist) -> Vec<String> {
    let mut reasons = rights(spec, allowed);
    reasons.sort();
    reasons.dedup();
    reasons.into_iter().map(|(_, right)| right).collect()
}

fn rights(spec: &ContainerSpec, allowed: &BindAllowlist) -> Vec<(HostAccess, String)> {
    let mut out = Vec::new();
    if spec.privileged {
        out.push((HostAccess::WholeHost, "privileged".to_owned()));
    }
    let capabilities = spec.cap_add.iter().filter(|c| is_dangerous(c));
    out.extend(capabilities.map(|name| {
        let escapes = DANGEROUS_CAPABILITIES.contains(&name.as_str());
        (
            if escapes { HostAccess::WholeHost } else { HostAccess::Setting },
            format!("cap_add {name}"),
        )
    }));
    for (point, hooks) in [("post_start", &spec.post_start), ("pre_stop", &spec.pre_stop)] {
        if hooks.iter().any(|hook| hook.privileged) {
            out.push((HostAccess::WholeHost, format!("privileged {point}")));
        }
    }
    namespaces(spec, &mut out);
    devices(spec, &mut out);
    isolation(spec, &mut out);
    out.extend(host_settings(spec).into_iter().map(|right| (HostAccess::Setting, right)));
    for mount in &spec.mounts {
        match &mount.source {
            _ if mount.as_content().is_some() => {}
            MountSource::Bind { path, .. } if allowed.covers(path) || is_time_zone(path) => {}
            MountSource::Bind { path, .. } => out.push(path_right(path)),
            // The options of the local driver can name any device, including directories of the host.
            MountSource::Volume { driver_opts, .. } if !is_foreign(driver_opts) => {
                out.extend(driver_opts.get("device").map(|device| path_right(device)));
            }
            _ => {}
        }
    }
    out
}

/// Returns true if a mount is the socket of a container engine.
pub(super) fn reaches_engine(source: &MountSource) -> bool {
    matches!(
        source,
        MountSource::Bind { path, .. } if ENGINE_SOCKETS.iter().any(|(s, _)| s == path)
    )
}

fn path_right(path: &str) -> (HostAccess, String) {
    if path.is_empty() {
        return (HostAccess::Path, "an empty `device` in `driver_opts`".to_owned());
    }
    if let Some((_, socket)) = ENGINE_SOCKETS.iter().find(|(socket, _)| *socket == path) {
        return (HostAccess::WholeHost, (*socket).to_owned());
    }
    let grave = CRITICAL_DIRECTORIES.contains(&path);
    (if grave { HostAccess::WholeHost } else { HostAccess::Path }, path.to_owned())
}

/// Returns true if the options of a volume name a network file system or `tmpfs`. With the flag `bind`, the kernel
/// mounts a directory of the host regardless of the type.
fn is_foreign(options: &BTreeMap<String, String>) -> bool {
    let is_memory =
        options.get("type").is_some_and(|kind| kind.trim().eq_ignore_ascii_case("tmpfs"));
    network_address(options).is_some() || (is_memory && !binds_host_directory(options))
}

/// Adds the namespaces that the container shares with the host.
fn namespaces(spec: &ContainerSpec, out: &mut Vec<(HostAccess, String)>) {
    let shared = [
        ("network", spec.network_mode.as_deref() == Some("host")),
        ("pid", spec.pid.is_some()),
        ("ipc", spec.ipc == Some(IpcMode::Host)),
        ("uts", spec.uts.is_some()),
        ("userns", spec.userns.is_some()),
        ("cgroup", spec.cgroup == Some(CgroupMode::Host)),
    ];
    let shared = shared.iter().filter(|(_, host)| *host);
    out.extend(shared.map(|(name, _)| (HostAccess::Namespace, format!("host {name}"))));
}

/// Adds devices of the host. Devices that are requested by capability, such as GPUs, require no right: the
/// operator has installed a driver that provides them to containers.
fn devices(spec: &ContainerSpec, out: &mut Vec<(HostAccess, String)>) {
    let by_path = spec.devices.iter().map(|d| d.source.as_str());
    let by_name = spec.device_requests.iter().filter(|r| r.driver == DeviceRequest::CDI);
    let named = by_name.flat_map(|r| r.device_ids.iter().map(String::as_str));
    out.extend(by_path.chain(named).map(|device| (HostAccess::Device, device.to_owned())));
    let rules = spec.device_cgroup_rules.iter();
    out.extend(rules.map(|rule| (HostAccess::Device, format!("device_cgroup_rules {rule}"))));
}

/// Adds options that change the isolation of the container from its host.
fn isolation(spec: &ContainerSpec, out: &mut Vec<(HostAccess, String)>) {
    let options = spec.security_opt.iter().filter(|option| !takes_rights_away(option));
    out.extend(options.map(|option| {
        (HostAccess::Isolation, format!("security_opt {}", shorten_profile(option)))
    }));
    let parent = spec.cgroup_parent.iter().map(|parent| format!("cgroup_parent {parent}"));
    // The isolation of a runtime depends on the configuration of the engine, which is unknown here.
    let runtime = spec.runtime.iter().map(|runtime| format!("runtime {runtime}"));
    let sysctls = spec.sysctls.keys().filter(|name| !is_own_sysctl(name));
    let sysctls = sysctls.map(|name| format!("sysctls {name}"));
    out.extend(parent.chain(runtime).chain(sysctls).map(|right| (HostAccess::Isolation, right)));
}

/// Lists the keys of a container that act on its host's kernel or daemons.
fn host_settings(spec: &ContainerSpec) -> Vec<String> {
    let limits = &spec.resources;
    let set = [
        (spec.oom_score_adj < 0, "negative oom_score_adj"),
        (
            limits.oom_kill_disable && limits.memory_bytes == 0,
            "oom_kill_disable without a memory limit",
        ),
        (limits.cpu_rt_runtime_us != 0, "cpu_rt_runtime"),
    ];
    let mut found: Vec<String> =
        set.iter().filter(|(is, _)| *is).map(|(_, key)| (*key).to_owned()).collect();
    // OCI runtimes pass these on to systemd, or act on them as root.
    let is_for_runtime =
        |key: &&String| key.starts_with("org.systemd.") || key.starts_with("run.oci.");
    found.extend(
        spec.annotations.keys().filter(is_for_runtime).map(|key| format!("annotations {key}")),
    );
    // The engine opens the sockets and files that a log driver names.
    let options = spec.logging.iter().flat_map(|logging| &logging.options);
    let paths = options.filter(|(key, value)| {
        value.starts_with("unix://")
            || value.starts_with("unixgram://")
            || (value.starts_with('/') && (key.contains("-tls-") || key.ends_with("-capath")))
    });
    found.extend(paths.map(|(key, _)| format!("logging {key}")));
    // The meaning of a plugin's options is unknown here. Some name a directory of the host.
    found.extend(spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Volume { driver, driver_opts, .. }
            if !driver_opts.is_empty()
                && !matches!(driver.trim_end_matches(":latest"), "" | "local") =>
        {
            Some(format!("options of the volume driver {driver}"))
        }
        _ => None,
    }));
    found
}

/// Lists the rights that the containers of a network require.
fn network_rights(network: &NetworkSpec) -> impl Iterator<Item = (HostAccess, String)> {
    let label = network.has_host_access().then_some(NetworkSpec::HOST_ACCESS_LABEL);
    let options =
        HOST_NETWORK_OPTIONS.into_iter().filter(|key| network.driver_opts.contains_key(*key));
    label.into_iter().chain(options).map(|right| (HostAccess::Setting, right.to_owned()))
}

/// Replaces the content of a seccomp profile by its digest. Returns other options unchanged.
pub(super) fn shorten_profile(option: &str) -> String {
    if option.starts_with("seccomp={") {
        format!("seccomp profile {}", jaco_model::model::Digest::of(option.as_bytes()).short())
    } else {
        option.to_owned()
    }
}
