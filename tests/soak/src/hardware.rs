//! Gives test hosts disks that lose unflushed data, and switches their power.

use jaco_harness::{FileSystem, LoopDisk, Machine, Result, Rig, in_parallel};

/// Each has its own disk, so that the frequent flushes of Raft or of Docker's layers do not hide
/// a missing one elsewhere.
const DIRECTORIES: [&str; 4] = ["state", "backups", "usr", "volumes"];

/// Unless its directory is a mount, the engine makes it one, and thereby hides the disk below it.
const ATTACH_VOLUMES: &str =
    "mount --bind docker docker; mkdir -p docker/volumes; mount --bind volumes docker/volumes";
/// Removing a mount point also unmounts it in the namespaces of the other hosts.
const DETACH_VOLUMES: &str = "rm -r docker/volumes";

pub(crate) struct Hardware<'a> {
    pub(crate) rig: &'a mut Rig,
    /// The disks of each host.
    disks: Vec<Vec<LoopDisk>>,
}

impl<'a> Hardware<'a> {
    pub(crate) fn install(rig: &'a mut Rig) -> Result<Self> {
        let mut disks = Vec::new();
        for index in 0..rig.hosts().len() {
            let format = [FileSystem::Ext4, FileSystem::Xfs][index % 2];
            let host = rig.host_mut(index);
            host.stop_engine()?;
            let create = |name| LoopDisk::create(&host.directory().join(name), format);
            disks.push(DIRECTORIES.into_iter().map(create).collect::<Result<_>>()?);
            Machine::from(&*host).run_script(ATTACH_VOLUMES)?;
        }
        rig.start_missing_engines()?;
        Ok(Self { rig, disks })
    }

    pub(crate) fn power_off(&mut self, hosts: &[usize]) -> Result<()> {
        // Nobody must hear of the errors that programs get before they are killed.
        in_parallel(hosts, |index| self.rig.host(*index).cut())?;
        in_parallel(hosts.iter().flat_map(|index| &self.disks[*index]), LoopDisk::cut)?;
        hosts.iter().try_for_each(|index| self.rig.host_mut(*index).power_off())
    }

    pub(crate) fn power_on(&mut self, hosts: &[usize]) -> Result<()> {
        in_parallel(hosts, |index| {
            let host = self.rig.host(*index);
            Machine::from(host).run_script(DETACH_VOLUMES)?;
            in_parallel(&self.disks[*index], LoopDisk::power_on)?;
            Machine::from(host).run_script(ATTACH_VOLUMES)?;
            host.heal()
        })?;
        self.rig.start_missing_engines()
    }
}
