//! Reads what the driver has to know about an engine and its host. Pure.

use std::path::PathBuf;

use bollard::models::SystemInfo;

/// Socket of a containerd that is a service of its own, not a child of the engine.
const CONTAINERD_SOCKET: &str = "/run/containerd/containerd.sock";
/// Configuration file of such a containerd, which may be missing.
pub(super) const CONTAINERD_CONFIG: &str = "/etc/containerd/config.toml";
/// Directory of such a containerd, unless its configuration names another one.
const CONTAINERD_DIRECTORY: &str = "/var/lib/containerd";

/// Size and configuration of an engine.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct EngineConfig {
    /// Processors that it can use.
    pub(super) cpus: u32,
    /// Memory that it can use, in bytes.
    pub(super) memory_bytes: u64,
    /// True when containers can read files of the host only if these have an SELinux label.
    pub(super) needs_file_labels: bool,
    /// The log driver of containers that do not name one. Empty when the engine does not say.
    pub(super) log_driver: String,
    /// True when containers keep running while the engine restarts.
    pub(super) live_restore: bool,
    /// True when the engine drops packets from other nodes to the containers of a network in its default gateway mode.
    pub(super) protects_networks: bool,
    /// True when the engine adds the layers that it has to an image that it loads.
    pub(super) completes_images: bool,
    /// True when the engine keeps its images in containerd.
    pub(super) has_containerd_images: bool,
    /// Features that do not work, because the engine is separated from its host.
    pub(super) limitation: Option<&'static str>,
    /// Directories of the engine's host that images take space in.
    pub(super) image_directories: Vec<PathBuf>,
    /// Directory of the local volumes. It is in the engine's own, but may be a mount or a link.
    pub(super) volume_directory: Option<PathBuf>,
}

impl EngineConfig {
    /// `containerd` is the text of [`CONTAINERD_CONFIG`].
    pub(super) fn from_info(info: &SystemInfo, containerd: &str) -> Self {
        let has = |name| has_security_option(info, name);
        let limitation = if has("rootless") {
            Some("the engine is rootless: this node cannot reach the networks of its containers")
        } else if info.docker_root_dir.as_ref().is_some_and(|root| root.starts_with("/var/snap/")) {
            Some(
                "the engine is a snap, which cannot read the files that JACO mounts: \
                 install Docker from a package",
            )
        } else if has("userns") {
            Some(
                "the engine uses `userns-remap`: \
                 containers cannot read secrets that belong to one user",
            )
        } else {
            None
        };
        Self {
            cpus: info.ncpu.and_then(|n| n.try_into().ok()).unwrap_or_default(),
            memory_bytes: info.mem_total.and_then(|n| n.try_into().ok()).unwrap_or_default(),
            needs_file_labels: has("selinux"),
            log_driver: info.logging_driver.clone().unwrap_or_default(),
            live_restore: info.live_restore_enabled.unwrap_or_default(),
            protects_networks: uses_nftables(info),
            completes_images: info.driver_status.is_some() && !has_containerd_images(info),
            has_containerd_images: has_containerd_images(info),
            limitation,
            image_directories: image_directories(info, containerd),
            volume_directory: info
                .docker_root_dir
                .as_ref()
                .map(|root| PathBuf::from(root).join("volumes")),
        }
    }
}

/// Returns true when the engine makes its firewall rules with nftables. With iptables, the node accepts the packets first.
fn uses_nftables(info: &SystemInfo) -> bool {
    let backend = info.firewall_backend.as_ref().and_then(|backend| backend.driver.as_deref());
    backend.is_some_and(|driver| driver.starts_with("nftables"))
}

/// Returns the engine's own directory and, if the engine keeps images in a containerd with another one, also that.
fn image_directories(info: &SystemInfo, containerd: &str) -> Vec<PathBuf> {
    let address = info.containerd.as_ref().and_then(|containerd| containerd.address.as_deref());
    let is_elsewhere = has_containerd_images(info) && address == Some(CONTAINERD_SOCKET);
    let elsewhere = is_elsewhere.then(|| PathBuf::from(containerd_directory(containerd)));
    info.docker_root_dir.iter().map(PathBuf::from).chain(elsewhere).collect()
}

/// Returns the directory in which containerd stores everything. In its configuration, keys that belong to no table come first.
fn containerd_directory(config: &str) -> &str {
    let lines = config.lines().map(str::trim).take_while(|line| !line.starts_with('['));
    let mut roots = lines.filter_map(|line| {
        let value = line.strip_prefix("root")?.trim_start().strip_prefix('=')?.trim_start();
        let quote = value.chars().next().filter(|quote| matches!(quote, '"' | '\''))?;
        value[1..].split(quote).next().filter(|root| !root.is_empty())
    });
    roots.next().unwrap_or(CONTAINERD_DIRECTORY)
}

/// Returns true when the engine keeps its images in containerd.
fn has_containerd_images(info: &SystemInfo) -> bool {
    let mut values = info.driver_status.iter().flatten().filter_map(|row| row.get(1));
    values.any(|value| value.starts_with("io.containerd.snapshotter."))
}

/// Returns true when the engine lists an option such as `name=seccomp,profile=builtin`.
fn has_security_option(info: &SystemInfo, name: &str) -> bool {
    let mut parts = info.security_options.iter().flatten().flat_map(|option| option.split(','));
    parts.any(|part| part.strip_prefix("name=") == Some(name))
}

#[cfg(test)]
mod tests {
    use bollard::models::ContainerdInfo;

    use super::*;

    #[test]
    fn images_may_be_in_the_directory_of_another_program() {
        let directories = |snapshotter: bool, address: &str| {
            let row = |key: &str, value: &str| vec![key.to_owned(), value.to_owned()];
            let status = match snapshotter {
                true => row("driver-type", "io.containerd.snapshotter.v1"),
                false => row("Backing Filesystem", "extfs"),
            };
            let containerd = ContainerdInfo { address: Some(address.to_owned()), namespaces: None };
            let info = SystemInfo {
                docker_root_dir: Some("/var/lib/docker".to_owned()),
                driver_status: Some(vec![status]),
                containerd: Some(containerd),
                ..SystemInfo::default()
            };
            image_directories(&info, "")
        };
        let own = PathBuf::from("/var/lib/docker");
        assert_eq!(directories(false, CONTAINERD_SOCKET), std::slice::from_ref(&own));
        assert_eq!(
            directories(true, "/run/docker/containerd/containerd.sock"),
            std::slice::from_ref(&own)
        );
        let both = [own, PathBuf::from(CONTAINERD_DIRECTORY)];
        assert_eq!(directories(true, CONTAINERD_SOCKET), both);
        assert!(image_directories(&SystemInfo::default(), "").is_empty());
    }

    #[test]
    fn containerd_may_have_another_directory() {
        for (config, expected) in [
            ("", CONTAINERD_DIRECTORY),
            (
                "version = 3\nroot = '/data/containerd'\nstate = '/run/containerd'\n",
                "/data/containerd",
            ),
            ("root=\"/data\" # moved\n", "/data"),
            ("root = ''\n[plugins.x]\nroot = '/y'\n", CONTAINERD_DIRECTORY),
            ("#root = '/x'\nroots = '/y'\n", CONTAINERD_DIRECTORY),
        ] {
            assert_eq!(containerd_directory(config), expected, "{config}");
        }
    }

    #[test]
    fn an_engine_with_live_restore_keeps_its_containers() {
        for (live_restore_enabled, expected) in
            [(None, false), (Some(false), false), (Some(true), true)]
        {
            let info = SystemInfo { live_restore_enabled, ..SystemInfo::default() };
            assert_eq!(EngineConfig::from_info(&info, "").live_restore, expected);
        }
    }

    #[test]
    fn an_engine_says_what_separates_it_from_its_host() {
        let config = |options: &[&str]| {
            let info = SystemInfo {
                security_options: Some(options.iter().map(|option| (*option).to_owned()).collect()),
                logging_driver: Some("journald".to_owned()),
                ..SystemInfo::default()
            };
            EngineConfig::from_info(&info, "")
        };
        let plain = config(&["name=apparmor", "name=seccomp,profile=builtin", "name=cgroupns"]);
        let expected = EngineConfig { log_driver: "journald".to_owned(), ..Default::default() };
        assert_eq!(plain, expected);
        let snap = SystemInfo {
            docker_root_dir: Some("/var/snap/docker/common/var-lib-docker".to_owned()),
            ..SystemInfo::default()
        };
        assert!(
            EngineConfig::from_info(&snap, "").limitation.is_some_and(|text| text.contains("snap"))
        );
        assert!(config(&["name=seccomp,profile=builtin", "name=selinux"]).needs_file_labels);
        for (option, expected) in [("name=rootless", "rootless"), ("name=userns", "userns-remap")] {
            assert!(config(&[option]).limitation.is_some_and(|text| text.contains(expected)));
        }
    }
}
