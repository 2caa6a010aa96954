//! Builds a rig, a switch with several hosts, and removes it completely.

use std::{
    collections::BTreeSet,
    fs,
    net::Ipv4Addr,
    panic::resume_unwind,
    path::{Path, PathBuf},
    sync::{Mutex, PoisonError},
    thread,
};

use crate::{
    ApplicationImage, EngineRelease, HarnessError, Host, ImageStore, Result, Run,
    engine_release::releases_of_hosts,
    host::{self, HostRecord},
    process::alive,
    record::Record,
    run, switch,
};

/// The properties of a rig.
#[derive(Debug, Clone)]
pub struct RigOptions {
    /// The number of hosts, from 1 to 100.
    pub hosts: u8,
    /// The name: at most 8 lowercase letters and digits. By default, one that no other rig has.
    pub name: Option<String>,
    /// True if the rig must stay after this process, until `Rig::open(name)?.down()`.
    pub keep: bool,
    /// The engine of all hosts. By default, the last of three or more hosts runs the newest one, unless
    /// `JACO_RIG_ENGINE` names one.
    pub engine: Option<EngineRelease>,
    /// The image store of all engines. By default, the one that `JACO_RIG_IMAGES` names, or else Docker's own.
    pub images: Option<ImageStore>,
}

impl Default for RigOptions {
    fn default() -> Self {
        Self { hosts: 1, name: None, keep: false, engine: None, images: None }
    }
}

/// Several hosts with a switch. Dropping the rig removes everything, unless it is kept.
#[derive(Debug)]
pub struct Rig {
    record: Record,
    hosts: Vec<Host>,
    gone: bool,
}

impl Rig {
    /// Builds a rig and waits until all engines answer. First removes rigs whose owner has ended.
    ///
    /// # Errors
    /// The process is not root, a program is missing, or the kernel or an engine fails. Nothing is left behind.
    pub fn up(options: &RigOptions) -> Result<Self> {
        if !rustix::process::geteuid().is_root() {
            return Err(HarnessError::NotRoot);
        }
        Self::sweep()?;
        let record = reserve(options)?;
        if let Err(error) = switch::claim(&record.name, &record.directory()) {
            // Everything else with this name belongs to another rig.
            return record.remove_directory().and(Err(error));
        }
        let mut rig = Self { record, hosts: Vec::new(), gone: false };
        match rig.build() {
            Ok(()) => Ok(rig),
            // An incomplete rig is removed even if it should be kept.
            Err(error) => rig.remove().and(Err(error)),
        }
    }

    fn build(&mut self) -> Result<()> {
        let record = &self.record;
        let resolv = record.directory().join("resolv.conf");
        // DNS queries must not leave the machine.
        fs::write(&resolv, "nameserver 127.0.0.1\n")
            .map_err(HarnessError::file("write", &resolv))?;
        let switch = switch::name(&record.name);
        let gateway = format!("{}/24", self.gateway());
        run("ip", &["addr", "add", &gateway, "dev", &switch])?;
        run("ip", &["link", "set", &switch, "up"])?;
        for number in 1..=self.record.hosts {
            let mut host = Host::create(self.host_record(number))?;
            host.start_engine()?;
            if self.record.kept {
                host.detach();
            }
            self.hosts.push(host);
        }
        self.hosts.iter().try_for_each(Host::wait_for_engine)?;
        self.hosts.iter().try_for_each(Host::check_image_store)
    }

    fn host_record(&self, number: u8) -> HostRecord {
        let release = self.record.engines.get(usize::from(number - 1)).cloned();
        HostRecord {
            rig: self.record.name.clone(),
            number,
            address: Ipv4Addr::new(10, 97, self.record.block, 10 + number),
            gateway: self.gateway(),
            directory: self.record.directory().join(format!("n{number}")),
            resolv: self.record.directory().join("resolv.conf"),
            release: release.unwrap_or(EngineRelease::Installed),
            images: self.record.images,
        }
    }

    /// Returns the address at which all engines accept a registry without TLS.
    #[must_use]
    pub fn registry_address(&self) -> String {
        format!("{}:{}", self.gateway(), crate::registry::PORT)
    }

    /// Opens a kept rig.
    ///
    /// # Errors
    /// There is no rig with this name.
    pub fn open(name: &str) -> Result<Self> {
        let unknown = || HarnessError::UnknownRig { name: name.to_owned() };
        let record = Record::all().into_iter().find(|r| r.name == name).ok_or_else(unknown)?;
        let mut rig = Self { record, hosts: Vec::new(), gone: false };
        rig.hosts = (1..=rig.record.hosts).map(|n| Host::open(rig.host_record(n))).collect();
        Ok(rig)
    }

    /// Returns the names of the kept rigs.
    #[must_use]
    pub fn list() -> Vec<String> {
        Record::all().into_iter().filter(|record| record.kept).map(|record| record.name).collect()
    }

    /// Removes all rigs whose owner ended without removing them.
    ///
    /// # Errors
    /// Something cannot be removed.
    pub fn sweep() -> Result<()> {
        /// Several rigs may start at the same time. Each would try to remove the same ones, and fail where another was faster.
        static SWEEPING: Mutex<()> = Mutex::new(());
        let _sweeping = SWEEPING.lock().unwrap_or_else(PoisonError::into_inner);
        for record in Record::all() {
            if !record.kept && !alive(record.owner) {
                Self::open(&record.name)?.down()?;
            }
        }
        Ok(())
    }

    /// Returns the name.
    #[must_use]
    pub fn name(&self) -> &str {
        &self.record.name
    }

    /// Returns the directory with the logs, sockets and data of all hosts.
    #[must_use]
    pub fn directory(&self) -> PathBuf {
        self.record.directory()
    }

    /// Returns the address of this machine on the switch.
    #[must_use]
    pub fn gateway(&self) -> Ipv4Addr {
        Ipv4Addr::new(10, 97, self.record.block, 254)
    }

    /// Returns the name of the interface that all packets between hosts pass.
    pub(crate) fn switch(&self) -> String {
        switch::name(&self.record.name)
    }

    /// Returns a host by its index from 0.
    ///
    /// # Panics
    /// The rig has fewer hosts.
    #[must_use]
    pub fn host(&self, index: usize) -> &Host {
        &self.hosts[index]
    }

    /// Returns a host by its index from 0, to change it.
    ///
    /// # Panics
    /// The rig has fewer hosts.
    #[must_use]
    pub fn host_mut(&mut self, index: usize) -> &mut Host {
        &mut self.hosts[index]
    }

    /// Returns all hosts.
    #[must_use]
    pub fn hosts(&self) -> &[Host] {
        &self.hosts
    }

    /// Returns the version of each engine in the order of the hosts.
    ///
    /// # Errors
    /// An engine does not answer.
    pub fn engine_versions(&self) -> Result<Vec<String>> {
        self.hosts.iter().map(|host| host.engine().version()).collect()
    }

    /// Keeps the engines running after this process ends.
    pub(crate) fn detach(&mut self) {
        self.hosts.iter_mut().for_each(Host::detach);
    }

    /// Starts the engines that do not answer, and waits for all engines.
    ///
    /// # Errors
    /// An engine does not answer.
    pub fn start_missing_engines(&mut self) -> Result<()> {
        for host in &mut self.hosts {
            if host.engine().version().is_err() {
                host.start_engine()?;
            }
        }
        self.hosts.iter().try_for_each(Host::wait_for_engine)
    }

    /// Removes everything of a cluster from all hosts except files and images, and ends the faults of their networks.
    ///
    /// # Errors
    /// The state of the kernel cannot be removed, or an engine does not answer.
    pub fn clear(&mut self) -> Result<()> {
        in_parallel(&mut self.hosts, |host| {
            host.heal()?;
            host.remove_cluster_state()?;
            host.clear_engine()
        })
    }

    /// Loads an image into all engines.
    ///
    /// # Errors
    /// An engine refuses it.
    pub fn load_image(&self, tree: &Path, name: &str, changes: &[&str]) -> Result<()> {
        in_parallel(&self.hosts, |host| host.engine().import(tree, name, changes))
    }

    /// Loads application images into all engines, like [`Engine::load_applications`](crate::Engine::load_applications).
    ///
    /// # Errors
    /// The images cannot be built, or an engine rejects one.
    pub fn load_applications(&self, images: &[ApplicationImage]) -> Result<()> {
        in_parallel(&self.hosts, |host| host.engine().load_applications(images))
    }

    /// Removes everything: containers, engines, processes, control groups, namespaces, interfaces, mounts and files.
    ///
    /// # Errors
    /// The first thing that cannot be removed. Everything else is removed nevertheless.
    pub fn down(mut self) -> Result<()> {
        self.remove()
    }

    fn remove(&mut self) -> Result<()> {
        self.gone = true;
        self.hosts.clear();
        // A record can outlast its rig, and a rig in another directory can have taken the name since.
        if switch::find_other_owner(&self.record.name, &self.record.directory())?.is_some() {
            return self.record.remove_directory();
        }

        let records = (1..=self.record.hosts).map(|number| self.host_record(number));
        let outcome = in_parallel(records, |record| host::remove(&record));
        let outcome = outcome.and(host::remove_link(&self.switch()));
        outcome.and(self.record.remove_directory())
    }
}

impl Drop for Rig {
    fn drop(&mut self) {
        if !self.gone && !self.record.kept {
            // The next rig removes what is left, so that this does not hide the message of a panic.
            let _ = self.remove();
        }
    }
}

/// Runs `work` for all hosts at the same time.
///
/// # Errors
/// The first error of the work.
pub fn in_parallel<H: Send>(
    hosts: impl IntoIterator<Item = H>,
    work: impl Fn(H) -> Result<()> + Sync,
) -> Result<()> {
    let work = &work;
    thread::scope(|scope| {
        let start = |host| scope.spawn(move || work(host));
        let started: Vec<_> = hosts.into_iter().map(start).collect();
        let mut ended = started.into_iter().map(|thread| thread.join());
        ended.try_for_each(|outcome| outcome.unwrap_or_else(|panic| resume_unwind(panic)))
    })
}

/// Counts the rigs without a given name in this process. Also serialises the choice of names and address blocks.
static UNNAMED_RIGS: Mutex<u8> = Mutex::new(0);

/// Chooses an unused name and address block and writes the record.
fn reserve(options: &RigOptions) -> Result<Record> {
    let owner = rustix::process::getpid().as_raw_nonzero().get();
    let mut unnamed = UNNAMED_RIGS.lock().unwrap_or_else(PoisonError::into_inner);
    let name = options.name.clone().unwrap_or_else(|| {
        *unnamed = unnamed.wrapping_add(1);
        format!("jr{owner:x}{}", char::from(b'a' + *unnamed % 26))
    });
    if Record::all().iter().any(|record| record.name == name) {
        Rig::open(&name)?.down()?;
    }
    let used = used_blocks()?;
    let start = u8::try_from(owner.rem_euclid(250)).unwrap_or(0);
    let block = (0..250u8)
        .map(|n| start.wrapping_add(n) % 250)
        .find(|block| !used.contains(block))
        .ok_or(HarnessError::NoFreeBlock)?;
    let releases = match &options.engine {
        Some(engine) => vec![engine.clone()],
        None => EngineRelease::in_use()?,
    };
    let images = match options.images {
        Some(images) => images,
        None => ImageStore::chosen()?.unwrap_or(ImageStore::Classic),
    };
    let record = Record {
        name,
        hosts: options.hosts,
        block,
        owner,
        kept: options.keep,
        engines: releases_of_hosts(options.hosts, &releases),
        images,
    };
    record.write()?;
    Ok(record)
}

fn used_blocks() -> Result<BTreeSet<u8>> {
    let addresses = std::process::Command::new("ip").args(["-4", "-o", "addr"]).text()?;
    let words = addresses.split_whitespace().filter_map(|word| word.strip_prefix("10.97."));
    let mut used: BTreeSet<u8> =
        words.filter_map(|rest| rest.split('.').next()?.parse().ok()).collect();
    used.extend(Record::all().iter().map(|record| record.block));
    Ok(used)
}
