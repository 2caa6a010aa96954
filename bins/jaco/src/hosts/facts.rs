//! Decides whether a host can become a node. Pure.

use std::{collections::BTreeMap, fmt, net::IpAddr, path::Path};

use jaco_model::model::ClusterStatus;
use serde::de::DeserializeOwned;

use super::{
    docker::{DockerSetup, DockerSource},
    glibc::parse_glibc,
};

/// Certificates are not valid on a host whose clock is far behind.
const MAX_CLOCK_SKEW_SECONDS: u64 = 60;

/// The directories that the systemd unit makes read-only for the daemon.
const READ_ONLY_DIRECTORIES: [&str; 5] = ["/home", "/root", "/usr", "/boot", "/etc"];

/// A port on which the daemon listens by default.
#[derive(Clone, Copy)]
pub(super) struct DefaultPort {
    number: u16,
    transport: Transport,
    /// The key in jacod.yaml that changes it.
    key: &'static str,
}

#[derive(Clone, Copy)]
enum Transport {
    Tcp,
    Udp,
}

impl fmt::Display for DefaultPort {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.transport {
            Transport::Tcp => write!(f, "{}/tcp", self.number),
            Transport::Udp => write!(f, "{}/udp", self.number),
        }
    }
}

/// A node cannot work without these ports.
const CLUSTER_PORTS: [DefaultPort; 3] = [
    DefaultPort { number: 7000, transport: Transport::Tcp, key: "listen_addr" },
    DefaultPort { number: 7001, transport: Transport::Tcp, key: "cluster_addr" },
    DefaultPort { number: 51820, transport: Transport::Udp, key: "wg_port" },
];
const INGRESS_PORTS: [DefaultPort; 2] = [
    DefaultPort { number: 80, transport: Transport::Tcp, key: "http_addr" },
    DefaultPort { number: 443, transport: Transport::Tcp, key: "https_addr" },
];

/// The lines `jaco.KEY=VALUE` that a step has printed.
pub(crate) struct StepReport(BTreeMap<String, String>);

impl StepReport {
    /// Skips other lines, such as the greetings of a shell.
    pub(super) fn parse(output: &str) -> Self {
        let pairs = output.lines().filter_map(|line| line.strip_prefix("jaco.")?.split_once('='));
        Self(pairs.map(|(key, value)| (key.to_owned(), value.trim().to_owned())).collect())
    }

    /// Returns a value, unless it is empty. A step reports an empty value if its command has
    /// failed.
    fn find(&self, key: &str) -> Option<String> {
        self.0.get(key).filter(|value| !value.is_empty()).cloned()
    }

    pub(super) fn list_words(&self, key: &str) -> Vec<String> {
        let Some(value) = self.0.get(key) else { return Vec::new() };
        value.split_whitespace().map(str::to_owned).collect()
    }

    /// Returns a value in JSON, unless it is missing or has another shape.
    pub(crate) fn decode<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.0.get(key)?).ok()
    }
}

/// A Docker engine that responds.
struct EngineFacts {
    version: String,
    data_directory: String,
}

/// The addresses of a host.
pub(super) struct HostAddresses {
    /// The addresses of its interfaces, without loopback and the bridges of containers.
    pub(super) assigned: Vec<IpAddr>,
    /// The value of `advertise_addr`. Behind NAT, no interface has it.
    configured: Option<IpAddr>,
}

impl HostAddresses {
    pub(super) fn from_report(report: &StepReport) -> Self {
        let words = report.list_words("addresses");
        Self {
            assigned: words.iter().filter_map(|address| address.parse().ok()).collect(),
            configured: report.find("advertised").and_then(|address| address.parse().ok()),
        }
    }

    pub(super) fn contains(&self, address: IpAddr) -> bool {
        self.assigned.contains(&address) || self.configured == Some(address)
    }
}

/// The C library of a host.
#[derive(Clone, Copy)]
enum HostLibc {
    /// With its minor version: 34 stands for 2.34.
    Glibc(u32),
    Musl,
    Unknown,
}

/// A problem of a host, and its remedy.
pub(super) struct HostObstacle {
    pub(super) problem: String,
    pub(super) hint: String,
}

impl HostObstacle {
    fn new(problem: impl Into<String>, hint: impl Into<String>) -> Self {
        Self { problem: problem.into(), hint: hint.into() }
    }
}

/// The findings of the step `inspect`.
pub(crate) struct HostFacts {
    system: Option<String>,
    kernel: String,
    /// As `uname -m` prints it.
    pub(super) architecture: String,
    /// The format of the host's package manager.
    pub(super) native_format: Option<String>,
    /// The format in which JACO is installed.
    pub(super) installed_format: Option<String>,
    /// The checksum of the package that an earlier run has installed.
    pub(super) installed_checksum: Option<String>,
    pub(super) has_service_manager: bool,
    has_systemd: bool,
    /// The name of the active firewall.
    pub(super) firewall: Option<String>,
    libc: HostLibc,
    docker_source: DockerSource,
    has_docker: bool,
    /// True if the program `docker` is Podman's stand-in.
    has_podman: bool,
    engine: Option<EngineFacts>,
    /// The data directory that an engine will have when it starts.
    planned_data_directory: Option<String>,
    /// The paths that the operator has made writable in the daemon's unit.
    writable_paths: Vec<String>,
    pub(super) addresses: HostAddresses,
    tcp_ports: Vec<u16>,
    udp_ports: Vec<u16>,
    /// The keys that jacod.yaml sets.
    configured_keys: Vec<String>,
    /// The address from which the host reaches the node that the step was given.
    pub(super) source_address: Option<IpAddr>,
    pub(super) has_cluster_data: bool,
    /// True if the host has created a cluster whose secrets no client has taken yet.
    pub(crate) has_unclaimed_secrets: bool,
    pub(super) is_daemon_running: bool,
    /// Absent if the daemon does not run, or if its status cannot be read.
    pub(crate) status: Option<ClusterStatus>,
    /// In Unix seconds.
    time: Option<u64>,
}

impl HostFacts {
    pub(super) fn from_report(report: &StepReport) -> Self {
        let engine = report.find("engine").and_then(|line| {
            let (version, directory) = line.split_once(' ')?;
            Some(EngineFacts { version: version.to_owned(), data_directory: directory.to_owned() })
        });
        let libc = match report.find("glibc").and_then(|version| parse_glibc(&version)) {
            Some(minor) => HostLibc::Glibc(minor),
            None if report.find("musl").is_some() => HostLibc::Musl,
            None => HostLibc::Unknown,
        };

        Self {
            system: report.find("system"),
            kernel: report.find("kernel").unwrap_or_default(),
            architecture: report.find("architecture").unwrap_or_default(),
            native_format: report.find("native"),
            installed_format: report.find("installed"),
            installed_checksum: report.find("package"),
            has_service_manager: report.find("manager").is_some(),
            has_systemd: report.find("manager").is_some_and(|name| name == "systemd"),
            firewall: report.find("firewall"),
            libc,
            docker_source: DockerSource::from_distribution(&report.list_words("distribution")),
            has_docker: report.find("docker").is_some(),
            has_podman: report.find("podman").is_some(),
            engine,
            planned_data_directory: report.find("data_root"),
            writable_paths: report.list_words("writable"),
            addresses: HostAddresses::from_report(report),
            tcp_ports: parse_ports(&report.list_words("tcp")),
            udp_ports: parse_ports(&report.list_words("udp")),
            configured_keys: report.list_words("configured"),
            source_address: report.find("source").and_then(|address| address.parse().ok()),
            has_cluster_data: report.find("member").is_some(),
            has_unclaimed_secrets: report.find("unclaimed").is_some(),
            is_daemon_running: report.find("status").is_some(),
            status: report.decode("status"),
            time: report.find("time").and_then(|time| time.parse().ok()),
        }
    }

    /// Returns whether jacod.yaml sets a key.
    pub(super) fn configures(&self, key: &str) -> bool {
        self.configured_keys.iter().any(|configured| configured == key)
    }

    /// Lists the default ports that jacod.yaml does not change.
    pub(super) fn list_default_ports(&self) -> Vec<DefaultPort> {
        let ports = CLUSTER_PORTS.into_iter().chain(INGRESS_PORTS);
        ports.filter(|port| !self.configures(port.key)).collect()
    }

    /// Returns the first reason why the host cannot become a node. `now` is in Unix seconds.
    pub(super) fn find_obstacle(&self, now: u64) -> Option<HostObstacle> {
        self.find_system_obstacle()
            .or_else(|| self.find_engine_obstacle())
            .or_else(|| self.find_clock_obstacle(now))
            .or_else(|| self.find_used_port(&CLUSTER_PORTS))
    }

    fn find_system_obstacle(&self) -> Option<HostObstacle> {
        let Some(system) = &self.system else {
            return Some(HostObstacle::new(
                "`uname` printed nothing",
                "check that the SSH user has a shell and may run commands",
            ));
        };

        if system != "Linux" || is_before(&self.kernel, [5, 6]) {
            let problem = format!("it runs {system} {}", self.kernel);
            return Some(HostObstacle::new(problem, "JACO needs Linux 5.6 or newer"));
        }
        None
    }

    /// Returns the work with which the setup can give the host a running engine, if it has none.
    pub(super) fn plan_docker_setup(&self) -> Option<DockerSetup> {
        if self.engine.is_some() {
            return None;
        }
        match self.docker_source {
            DockerSource::Distribution(package) if !self.has_docker => {
                Some(DockerSetup::Install(package))
            }
            _ if self.has_docker && self.has_service_manager => Some(DockerSetup::Start),
            _ => None,
        }
    }

    /// Describes a problem with the engine that the setup cannot solve.
    pub(super) fn find_engine_obstacle(&self) -> Option<HostObstacle> {
        let install = self.docker_source.describe_installation();

        let Some(engine) = &self.engine else {
            if self.has_podman {
                return Some(HostObstacle::new(
                    "the program `docker` is Podman, which JACO does not support",
                    format!("remove the package podman-docker; {install}"),
                ));
            }
            if self.plan_docker_setup().is_some() {
                return None;
            }
            if !self.has_docker {
                return Some(HostObstacle::new("Docker is not installed", install));
            }
            return Some(HostObstacle::new("Docker is not running", "start it there"));
        };

        if is_before(&engine.version, [20, 10]) {
            let problem = format!("Docker {} is older than 20.10", engine.version);
            return Some(HostObstacle::new(
                problem,
                format!("upgrade it, or remove it; {install}"),
            ));
        }
        if engine.data_directory.starts_with("/var/snap/") {
            return Some(HostObstacle::new(
                "Docker is a snap, which cannot read the files that JACO mounts into containers",
                format!("save its data, and run `snap remove docker` there; {install}"),
            ));
        }
        None
    }

    /// Describes the host's C library if programs that need glibc 2.`needed` do not run with it.
    pub(super) fn find_libc_obstacle(&self, package: &str, needed: u32) -> Option<HostObstacle> {
        let found = match self.libc {
            HostLibc::Glibc(minor) if minor < needed => format!("glibc 2.{minor}"),
            HostLibc::Musl => "musl".to_owned(),
            HostLibc::Glibc(_) | HostLibc::Unknown => return None,
        };
        Some(HostObstacle::new(
            format!("it has {found}, but {package} needs glibc 2.{needed} or newer"),
            format!(
                "build static packages, which run everywhere: install musl-gcc (musl-tools on \
                 Debian and Ubuntu), and run `rustup target add {}-unknown-linux-musl` and \
                 `cargo xtask dist`",
                self.architecture
            ),
        ))
    }

    /// Describes the engine's directory if the daemon cannot write to it.
    pub(super) fn find_read_only_volumes(&self) -> Option<HostObstacle> {
        let directory = match &self.engine {
            Some(engine) => &engine.data_directory,
            None => self.planned_data_directory.as_ref()?,
        };
        let volumes = Path::new(directory).join("volumes");
        let is_read_only = READ_ONLY_DIRECTORIES.iter().any(|parent| volumes.starts_with(parent));
        // systemd ignores a path with a leading `-` if it is missing.
        let is_exempt = self
            .writable_paths
            .iter()
            .any(|parent| volumes.starts_with(parent.trim_start_matches('-')));
        if !self.has_systemd || !is_read_only || is_exempt {
            return None;
        }

        Some(HostObstacle::new(
            format!("Docker keeps its volumes in {directory}, which is read-only for the daemon"),
            "to back up or move volumes, add it to `ReadWritePaths` with `systemctl edit jaco`, \
             and restart the daemon",
        ))
    }

    fn find_clock_obstacle(&self, now: u64) -> Option<HostObstacle> {
        let skew = now.abs_diff(self.time?);
        if skew <= MAX_CLOCK_SKEW_SECONDS {
            return None;
        }
        Some(HostObstacle::new(
            format!("its clock differs from this machine's by {skew} seconds"),
            "enable NTP on both, for example with `timedatectl set-ntp true`",
        ))
    }

    /// Describes the first of the ports that the daemon needs and another process listens on.
    pub(super) fn find_used_port(&self, ports: &[DefaultPort]) -> Option<HostObstacle> {
        // A running daemon listens on them itself.
        if self.is_daemon_running {
            return None;
        }

        let port = ports.iter().find(|port| !self.configures(port.key) && self.is_in_use(port))?;
        Some(HostObstacle::new(
            format!("port {port} is in use"),
            format!(
                "stop the program that `ss -tulpn` shows, or set `{}` in /etc/jaco/jacod.yaml",
                port.key
            ),
        ))
    }

    fn is_in_use(&self, port: &DefaultPort) -> bool {
        match port.transport {
            Transport::Tcp => self.tcp_ports.contains(&port.number),
            Transport::Udp => self.udp_ports.contains(&port.number),
        }
    }
}

/// Returns the ports of sockets as `/proc/net` lists them, such as `00000000:1B58`.
fn parse_ports(sockets: &[String]) -> Vec<u16> {
    let ports = sockets.iter().filter_map(|socket| socket.split_once(':'));
    ports.filter_map(|(_, port)| u16::from_str_radix(port, 16).ok()).collect()
}

/// Returns false for a version without numbers, such as a development build.
fn is_before(version: &str, minimum: [u32; 2]) -> bool {
    let numbers: Vec<u32> =
        version.split(['.', '-', '+']).map_while(|part| part.parse().ok()).collect();
    numbers.first_chunk().is_some_and(|found| *found < minimum)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_obstacle_is_named() {
        let good = "Welcome!\r\njaco.system=Linux\r\njaco.kernel=5.10.0-28\njaco.docker=/bin/docker\njaco.engine=20.10.24+dfsg1 /var/lib/docker\njaco.time=1000";
        let judge = |change: &str| {
            let report = StepReport::parse(&format!("{good}\njaco.{change}"));
            HostFacts::from_report(&report).find_obstacle(1030).map(|obstacle| obstacle.problem)
        };
        for (change, expected) in [
            ("system=Darwin", "Darwin"),
            ("kernel=5.4.0-1", "5.4.0"),
            ("docker=\njaco.engine=", "not installed"),
            ("engine= ", "not running"),
            ("engine=19.03.8 /x", "older"),
            ("engine=28.1.1 /var/snap/docker/common", "snap"),
            ("engine= \njaco.podman=yes\njaco.manager=systemd", "Podman"),
            ("engine=\njaco.docker=\njaco.distribution=rocky rhel", "not installed"),
            ("time=900", "130 seconds"),
            ("tcp=00000000:0016 00000000:1B59", "7001/tcp"),
            ("udp=00000000:CA6C", "51820/udp"),
        ] {
            assert!(judge(change).is_some_and(|problem| problem.contains(expected)), "{change}");
        }
        for change in [
            "tcp=00000000:0050",
            "udp=00000000:CA6C\njaco.configured=mesh wg_port",
            "tcp=00000000:1B58\njaco.status={}",
        ] {
            assert_eq!(judge(change), None, "{change}");
        }
    }

    #[test]
    fn docker_is_installed_or_started_only_where_it_is_missing() {
        let plan = |report: &str| {
            let report = format!("jaco.distribution=debian\njaco.manager=systemd\n{report}");
            let facts = HostFacts::from_report(&StepReport::parse(&report));
            assert!(facts.find_engine_obstacle().is_none(), "{report}");
            facts.plan_docker_setup()
        };
        assert!(matches!(plan(""), Some(DockerSetup::Install(_))));
        assert_eq!(plan("jaco.docker=/bin/docker"), Some(DockerSetup::Start));
        assert_eq!(plan("jaco.docker=/bin/docker\njaco.engine=28.1.1 /var/lib/docker"), None);
    }

    #[test]
    fn a_c_library_is_refused_only_if_it_certainly_does_not_fit() {
        for (report, is_refused) in [
            ("jaco.glibc=2.9", true),
            ("jaco.glibc=2.38", true),
            ("jaco.glibc=2.39", false),
            ("jaco.glibc=2.41.9000", false),
            ("jaco.musl=yes", true),
            ("", false),
        ] {
            let facts = HostFacts::from_report(&StepReport::parse(report));
            assert_eq!(facts.find_libc_obstacle("jaco.deb", 39).is_some(), is_refused, "{report}");
        }
    }

    #[test]
    fn the_data_directory_is_judged_before_docker_runs_and_with_the_exceptions_of_the_unit() {
        for (writable, is_named) in
            [("", true), ("/home/other", true), ("/srv -/home/docker", false), ("/home", false)]
        {
            let report = format!(
                "jaco.manager=systemd\njaco.data_root=/home/docker\njaco.writable={writable}"
            );
            let facts = HostFacts::from_report(&StepReport::parse(&report));
            assert_eq!(facts.find_read_only_volumes().is_some(), is_named, "{writable}");
        }
    }

    #[test]
    fn volumes_that_the_unit_makes_read_only_are_named() {
        for (manager, directory, is_named) in [
            ("systemd", "/home/docker", true),
            ("systemd", "/root/my docker", true),
            ("systemd", "/homes/docker", false),
            ("systemd", "/var/lib/docker", false),
            ("openrc", "/home/docker", false),
        ] {
            let report = format!("jaco.manager={manager}\njaco.engine=28.1.1 {directory}");
            let found =
                HostFacts::from_report(&StepReport::parse(&report)).find_read_only_volumes();
            let problem = found.map(|obstacle| obstacle.problem).unwrap_or_default();
            assert_eq!(problem.contains(directory), is_named, "{manager} {directory}");
        }
    }
}
