//! Keeps a daemon responsive while the hosts saturate the CPU that they share.

use std::{fs, path::Path};

use super::Host;
use crate::{HarnessError, Result};

impl Host {
    /// Moves a process into a control group of its own, which weighs as much as all containers of
    /// its host. Under systemd, a service usually weighs as much as one container.
    ///
    /// The kernel divides a saturated CPU among groups. The containers of each host are one group,
    /// while all daemons and engines share the test's group by default.
    ///
    /// # Errors
    /// The group cannot be created, or the process has ended.
    pub fn give_cpu_share(&self, pid: i32) -> Result<()> {
        // Only version 1 of control groups has a hierarchy for each controller.
        let root = Path::new("/sys/fs/cgroup");
        let version_1 = root.join("cpu");
        let hierarchy = if version_1.exists() { &version_1 } else { root };

        let group = hierarchy.join(self.record.service_cgroup());
        fs::create_dir_all(&group).map_err(HarnessError::file("create", &group))?;
        let members = group.join("cgroup.procs");
        fs::write(&members, pid.to_string()).map_err(HarnessError::file("write", &members))
    }
}
