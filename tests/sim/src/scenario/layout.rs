//! Defines which services of a deployment mount which data, and how a user changes that from one apply to the next.

use std::fmt;

use rand::{RngExt as _, rngs::StdRng};

use super::{Deployment, weighted};

/// The names of the services. Random layouts use the first `DRAWN_SERVICES`.
pub const SERVICES: [&str; 6] = ["db", "pg", "worker", "backup", "logger", "files"];
/// The number of services in random layouts.
const DRAWN_SERVICES: usize = 4;
/// The service with an image of its own.
const WORKER: usize = 2;
/// The service that mounts everything read-only.
const BACKUP: usize = 3;

/// The source of a mount, as a compose file has it.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum DataSource {
    /// The named volume `data`.
    Data,
    /// The named volume `logs`.
    Logs,
    /// A volume with a `name`, which is the same for all deployments.
    Common,
    /// The relative directory `./data`.
    Directory,
    /// An anonymous volume.
    Anonymous,
}

impl DataSource {
    /// All sources.
    pub const ALL: [Self; 5] =
        [Self::Data, Self::Logs, Self::Common, Self::Directory, Self::Anonymous];

    /// Returns the source as a compose file has it; empty for an anonymous volume.
    #[must_use]
    pub const fn key(self) -> &'static str {
        ["data", "logs", "common", "./data", ""][self as usize]
    }

    /// Returns the path at which containers mount it.
    #[must_use]
    pub const fn target(self) -> &'static str {
        ["/data", "/logs", "/common", "/directory", "/scratch"][self as usize]
    }

    pub(super) fn draw(rng: &mut StdRng) -> Self {
        Self::ALL[rng.random_range(0..Self::ALL.len())]
    }

    const fn bit(self) -> u8 {
        1 << self as u8
    }
}

/// The machine from which a manifest is applied.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ClientMachine {
    /// The node that gets the request. With `true`, it has `./data`.
    Node(bool),
    /// A machine outside the cluster. With `true`, it has `./data`.
    Remote(bool),
}

/// A service of a [`Layout`]. Its containers have this definition in a label.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataService {
    /// Its index in [`SERVICES`].
    pub index: usize,
    /// Its sources, as a set of bits.
    pub sources: u8,
    /// A change of this number replaces the container.
    pub version: u32,
}

impl DataService {
    /// Returns its name.
    #[must_use]
    pub const fn name(self) -> &'static str {
        SERVICES[self.index]
    }
    /// Returns the repository of its image.
    #[must_use]
    pub const fn repository(self) -> &'static str {
        if self.index == WORKER { "worker" } else { "database" }
    }
    /// Returns whether it may write to its mounts.
    #[must_use]
    pub const fn writes(self) -> bool {
        self.index != BACKUP
    }
    /// Returns whether it mounts a source.
    #[must_use]
    pub const fn mounts(self, source: DataSource) -> bool {
        self.sources & source.bit() != 0
    }
    /// Returns whether only its image declares its anonymous volume.
    #[must_use]
    pub const fn leaves_volume_to_image(self) -> bool {
        self.mounts(DataSource::Anonymous) && self.version % 4 >= 2
    }
    /// Returns the sources that it mounts.
    pub fn mounted(self) -> impl Iterator<Item = DataSource> {
        DataSource::ALL.into_iter().filter(move |source| self.mounts(*source))
    }
}

/// The parameters of an apply of a deployment with data.
#[derive(Clone, Copy, PartialEq, Eq)]
pub struct Layout {
    /// The sources of each service, as sets of bits. A service without sources is absent.
    sources: [u8; SERVICES.len()],
    /// The version of each service.
    versions: [u32; SERVICES.len()],
    /// The service that exits with an error, which causes an automatic rollback.
    pub broken: Option<usize>,
    /// The host to which the first service is pinned.
    pub host: Option<usize>,
    /// The machine that applies it.
    pub client: ClientMachine,
    /// True if the apply allows the hazard `volume-shared`.
    pub allows_sharing: bool,
}

impl Layout {
    /// Returns a layout in which each source has a service of its own, so that it can run wherever the data is.
    #[must_use]
    pub fn with_all_sources() -> Self {
        use DataSource::{Anonymous, Common, Data, Directory, Logs};
        Self {
            sources: [Anonymous, Anonymous, Data, Common, Logs, Directory].map(DataSource::bit),
            versions: [0; SERVICES.len()],
            broken: None,
            host: None,
            client: ClientMachine::Remote(false),
            allows_sharing: false,
        }
    }

    /// Returns the services.
    pub fn services(&self) -> impl Iterator<Item = DataService> {
        let service = |index: usize| DataService {
            index,
            sources: self.sources[index],
            version: self.versions[index],
        };
        (0..SERVICES.len()).map(service).filter(|service| service.sources != 0)
    }

    /// Returns the first layout of a deployment: one database.
    pub(super) fn draw(rng: &mut StdRng) -> Self {
        let mut sources = [0; SERVICES.len()];
        sources[0] = DataSource::draw(rng).bit() | DataSource::draw(rng).bit();
        Self { sources, ..Self::with_all_sources() }
    }

    /// Returns the layout of the next apply. `other` is the layout of the other deployment.
    pub(super) fn draw_next(mut self, rng: &mut StdRng, other: Self, hosts: usize) -> Self {
        let present: Vec<usize> = self.services().map(|service| service.index).collect();
        let one = present[rng.random_range(0..present.len())];
        let another = (one + rng.random_range(1..DRAWN_SERVICES)) % DRAWN_SERVICES;
        let previous = self.sources;
        match weighted(rng, &[(5, 0), (3, 1), (2, 2), (2, 3), (3, 4), (2, 5), (4, 6)]) {
            // Renames a service, or lets two services swap their data.
            0 => self.sources.swap(one, another),
            // Connects a service to another one's data, which also forms chains.
            1 => {
                let shared = self.sources[one] & DataSource::draw(rng).bit();
                let shared = if shared == 0 { self.sources[one] } else { shared };
                self.sources[another] = shared | DataSource::draw(rng).bit();
            }
            2 => self.sources[one] = 0,
            // Hands data over to a service that keeps its own.
            3 => {
                self.sources[another] |= self.sources[one];
                self.sources[one] = DataSource::draw(rng).bit() & !self.sources[another];
            }
            4 => self.sources[one] ^= DataSource::draw(rng).bit(),
            5 => self.sources = other.sources,
            _ => {}
        }
        self.remove_unsupported_mounts();
        if self.services().next().is_none() {
            self.sources = previous;
        }
        let fails = rng.random_bool(0.2);
        let was_broken = self.broken;
        self.broken = self.services().last().map(|service| service.index).filter(|_| fails);
        for (index, version) in self.versions.iter_mut().enumerate() {
            if rng.random_bool(0.3) || [was_broken, self.broken].contains(&Some(index)) {
                *version += 1;
            }
        }
        self.host = rng.random_bool(0.15).then(|| rng.random_range(0..hosts));
        self.client = match rng.random_bool(0.5) {
            true => ClientMachine::Node(rng.random_bool(0.5)),
            false => ClientMachine::Remote(rng.random_bool(0.5)),
        };
        self.allows_sharing = rng.random_bool(0.08);
        self
    }

    /// Leaves anonymous volumes to the services that have them in [`Self::with_all_sources`]. Removes a directory to which
    /// no service writes, because it would be a copy of the client's files instead of data.
    fn remove_unsupported_mounts(&mut self) {
        for sources in &mut self.sources[WORKER..] {
            *sources &= !DataSource::Anonymous.bit();
        }
        if !self.services().any(|s| s.writes() && s.mounts(DataSource::Directory)) {
            self.sources[BACKUP] &= !DataSource::Directory.bit();
        }
    }
}

impl fmt::Debug for Layout {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        for service in self.services() {
            let sources: Vec<_> = service.mounted().collect();
            let broken = if self.broken == Some(service.index) { " broken" } else { "" };
            write!(f, "{} v{}{broken} {sources:?}, ", service.name(), service.version)?;
        }
        self.host.iter().try_for_each(|host| write!(f, "on host {host}, "))?;
        let allows = if self.allows_sharing { ", allows sharing" } else { "" };
        write!(f, "from {:?}{allows}", self.client)
    }
}

/// Data by the name that a user has for it. The name must keep its token.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct DataName {
    /// The deployment; `None` for the volume that all deployments share.
    pub owner: Option<Deployment>,
    /// The source in the compose file.
    pub source: DataSource,
    /// The service, if the volume is anonymous.
    pub service: Option<&'static str>,
}

impl DataName {
    /// Returns the name of the data that a service of a deployment mounts from a source.
    #[must_use]
    pub fn new(deployment: Deployment, source: DataSource, service: &'static str) -> Self {
        Self {
            owner: (source != DataSource::Common).then_some(deployment),
            source,
            service: (source == DataSource::Anonymous).then_some(service),
        }
    }
}

impl fmt::Display for DataName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.owner.iter().try_for_each(|owner| write!(f, "{}/", owner.name()))?;
        match self.service {
            Some(service) => write!(f, "{service}:{}", self.source.target()),
            None => f.write_str(self.source.key()),
        }
    }
}
