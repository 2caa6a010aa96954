//! Decides how a host gets Docker. Pure.
//!
//! JACO installs only from the repositories that the host already trusts. It never adds one.

const MANUAL: &str = "https://docs.docker.com/engine/install";

/// The way in which a distribution provides Docker.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DockerSource {
    /// Its own repositories have a package.
    Distribution(DockerPackage),
    /// Only Docker's own rpm repository has one, in this directory. On these systems, the package
    /// `docker` is Podman.
    Vendor(&'static str),
    Unknown,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct DockerPackage {
    pub(super) manager: &'static str,
    pub(super) name: &'static str,
}

/// The work that gives a host a running engine.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DockerSetup {
    Install(DockerPackage),
    Start,
}

impl DockerSource {
    /// Chooses by `ID` and then `ID_LIKE` of os-release, which lists the closest relative first.
    pub(super) fn from_distribution(ids: &[String]) -> Self {
        let package = |manager, name| Self::Distribution(DockerPackage { manager, name });

        for (position, id) in ids.iter().enumerate() {
            return match id.as_str() {
                "debian" | "ubuntu" => package("apt-get", "docker.io"),
                // Amazon Linux 2 has no dnf, and 2023 accepts both names.
                "amzn" => package("yum", "docker"),
                // Most systems that are like Fedora do not have its repositories.
                "fedora" if position == 0 => package("dnf", "moby-engine"),
                "suse" | "opensuse" => package("zypper", "docker"),
                "alpine" => package("apk", "docker"),
                "rhel" if position == 0 => Self::Vendor("rhel"),
                "rhel" | "centos" | "ol" => Self::Vendor("centos"),
                _ => continue,
            };
        }
        Self::Unknown
    }

    /// Tells the operator how to install Docker on a host that has none.
    pub(super) fn describe_installation(self) -> String {
        match self {
            Self::Distribution(package) => format!(
                "repeat the command with --install-docker to install {}, or see {MANUAL}",
                package.name
            ),
            Self::Vendor(directory) => format!(
                "this distribution has no Docker, so install it from Docker's repository there: \
                 `curl -fsSLo /etc/yum.repos.d/docker-ce.repo \
                 https://download.docker.com/linux/{directory}/docker-ce.repo && \
                 dnf install -y docker-ce && systemctl enable --now docker`"
            ),
            Self::Unknown => format!("install Docker as {MANUAL} describes"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_distribution_gets_its_package_or_a_way_out() {
        for (ids, expected) in [
            ("debian", "install docker.io"),
            ("linuxmint ubuntu debian", "install docker.io"),
            ("fedora", "install moby-engine"),
            ("amzn fedora", "install docker,"),
            ("amzn centos rhel fedora", "install docker,"),
            ("opensuse-leap suse opensuse", "install docker,"),
            ("almalinux rhel centos fedora", "linux/centos/docker-ce.repo"),
            ("rocky rhel centos fedora", "linux/centos/docker-ce.repo"),
            ("ol fedora", "linux/centos/docker-ce.repo"),
            ("rhel fedora", "linux/rhel/docker-ce.repo"),
            ("other fedora", "install Docker as"),
            ("", "install Docker as"),
        ] {
            let words: Vec<_> = ids.split_whitespace().map(str::to_owned).collect();
            let advice = DockerSource::from_distribution(&words).describe_installation();
            assert!(advice.contains(expected), "{ids}: {advice}");
        }
    }
}
