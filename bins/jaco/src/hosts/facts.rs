//! Decides whether a host can become a node. Pure.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;

/// Certificates are not valid on a host whose clock is far behind.
const MAX_CLOCK_SKEW_SECONDS: u64 = 60;
/// The default ports, with their keys in jacod.yaml. A node cannot work without the first three.
pub(super) const PORTS: [(u16, &str, &str); 5] = [
    (7000, "tcp", "listen_addr"),
    (7001, "tcp", "cluster_addr"),
    (51820, "udp", "wg_port"),
    (80, "tcp", "http_addr"),
    (443, "tcp", "https_addr"),
];

/// What a step has reported.
pub(crate) struct HostFacts(BTreeMap<String, String>);

impl HostFacts {
    /// Skips other lines, such as the greetings of a shell.
    pub(super) fn parse(output: &str) -> Self {
        let pairs = output.lines().filter_map(|line| line.strip_prefix("jaco.")?.split_once('='));
        Self(pairs.map(|(key, value)| (key.to_owned(), value.trim().to_owned())).collect())
    }

    pub(crate) fn get(&self, key: &str) -> &str {
        self.0.get(key).map_or("", String::as_str)
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        !self.get(key).is_empty()
    }

    pub(crate) fn decode<T: DeserializeOwned>(&self, key: &str) -> Option<T> {
        serde_json::from_str(self.get(key)).ok()
    }

    /// Returns whether jacod.yaml sets a key.
    pub(super) fn configures(&self, key: &str) -> bool {
        self.get("configured").split(' ').any(|set| set == key)
    }

    /// Returns the first problem and its remedy. `now` is in Unix seconds.
    pub(super) fn find_obstacle(&self, now: u64) -> Option<(String, String)> {
        let system = self.get("system");
        let kernel = self.get("kernel");
        let (engine, directory) = self.get("engine").split_once(' ').unwrap_or_default();
        let skew = self.get("time").parse().map_or(0, |time| now.abs_diff(time));
        let install = match self.get("native") {
            "deb" => {
                "run `apt update && apt install docker.io` there, or see https://docs.docker.com/engine/install"
            }
            _ => "see https://docs.docker.com/engine/install",
        };
        let (problem, hint) = if system.is_empty() {
            (
                "`uname` printed nothing".to_owned(),
                "check that the SSH user has a shell and may run commands",
            )
        } else if system != "Linux" || is_before(kernel, [5, 6]) {
            (format!("it runs {system} {kernel}"), "JACO needs Linux 5.6 or newer")
        } else if !self.has("docker") {
            ("Docker is not installed".to_owned(), install)
        } else if engine.is_empty() {
            (
                "Docker is not running".to_owned(),
                "start it, for example with `systemctl enable --now docker`",
            )
        } else if is_before(engine, [20, 10]) {
            (format!("Docker {engine} is older than 20.10"), install)
        } else if directory.starts_with("/var/snap/") {
            (
                "Docker is a snap, which cannot read the files that JACO mounts into containers"
                    .to_owned(),
                install,
            )
        } else if skew > MAX_CLOCK_SKEW_SECONDS {
            (
                format!("its clock differs from this machine's by {skew} seconds"),
                "enable NTP on both, for example with `timedatectl set-ntp true`",
            )
        } else {
            return self.find_used_port(&PORTS[..3]);
        };
        Some((problem, hint.to_owned()))
    }

    /// Describes the first of the ports that another program listens on, and the remedy.
    pub(super) fn find_used_port(&self, ports: &[(u16, &str, &str)]) -> Option<(String, String)> {
        let (port, protocol, key) =
            ports.iter().filter(|_| !self.has("status")).find(|(port, protocol, key)| {
                !self.configures(key) && self.get(protocol).contains(&format!(":{port:04X}"))
            })?;
        Some((
            format!("port {port}/{protocol} is in use"),
            format!(
                "stop the program that `ss -tulpn` shows, or set `{key}` in /etc/jaco/jacod.yaml"
            ),
        ))
    }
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
            HostFacts::parse(&format!("{good}\njaco.{change}"))
                .find_obstacle(1030)
                .map(|(problem, _)| problem)
        };
        for (change, expected) in [
            ("system=Darwin", "Darwin"),
            ("kernel=5.4.0-1", "5.4.0"),
            ("docker=", "not installed"),
            ("engine= ", "not running"),
            ("engine=19.03.8 /x", "older"),
            ("engine=28.1.1 /var/snap/docker/common", "snap"),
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
}
