//! What is wrong with a disk of a node that is otherwise ready.
//!
//! The state has only the sentences of this module, because the nodes of all versions read and
//! write them. They are therefore a stored format.

use std::fmt;

/// A disk that a node watches. Several of them may be the same device.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum NodeDisk {
    /// The disk of the data directory.
    Data,
    /// The disk of the container engine's images.
    Images,
    /// The disk of the container engine's volumes.
    Volumes,
}

impl NodeDisk {
    const ALL: [Self; 3] = [Self::Data, Self::Images, Self::Volumes];

    /// Returns its name in metrics and reports.
    #[must_use]
    pub const fn label(self) -> &'static str {
        match self {
            Self::Data => "data",
            Self::Images => "engine",
            Self::Volumes => "volumes",
        }
    }

    /// Returns the report that it is filling up.
    #[must_use]
    pub fn to_filling_report(self, used_share: f32) -> String {
        format!("{} {:.0}%", self.begin_filling_report(), used_share * 100.0)
    }

    /// Returns the disk that such a report is about.
    #[must_use]
    pub fn from_filling_report(report: &str) -> Option<Self> {
        Self::ALL.into_iter().find(|disk| report.starts_with(&disk.begin_filling_report()))
    }

    fn begin_filling_report(self) -> String {
        format!("the disk of its {} directory has reached", self.label())
    }
}

impl fmt::Display for NodeDisk {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        // The scheduler of 0.1.3 knows the last two by the words "container engine's disk".
        f.write_str(match self {
            Self::Data => "the disk of its data directory",
            Self::Images => "the container engine's disk",
            Self::Volumes => "the container engine's disk for volumes",
        })
    }
}

/// The reason why a disk accepts no writes, or soon will not.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum DiskFaultKind {
    /// Few bytes are free.
    Full,
    /// Few more files can be created.
    OutOfInodes,
    /// Its file system has been shut down or is read-only, usually after an I/O error.
    Failed,
}

impl DiskFaultKind {
    const ALL: [Self; 3] = [Self::Full, Self::OutOfInodes, Self::Failed];
}

/// A fault of one disk. Its text has no measurement, so that it does not change all the time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DiskFault {
    /// The disk.
    pub disk: NodeDisk,
    /// What is wrong with it.
    pub kind: DiskFaultKind,
}

impl DiskFault {
    /// Returns the reason that a ready node with this fault reports.
    #[must_use]
    pub fn to_reason(self) -> String {
        match self.disk {
            NodeDisk::Data => format!("it gets no new replicas: {self}"),
            NodeDisk::Images | NodeDisk::Volumes => {
                format!("it gets only replicas that fit nowhere else: {self}")
            }
        }
    }

    /// Returns the fault that a reason stands for. A later version may report other ones.
    #[must_use]
    pub fn from_reason(reason: &str) -> Option<Self> {
        let list_faults = |disk| DiskFaultKind::ALL.map(|kind| Self { disk, kind });
        NodeDisk::ALL.into_iter().flat_map(list_faults).find(|fault| fault.to_reason() == reason)
    }

    /// Returns whether the removal of unused images may end it.
    #[must_use]
    pub fn may_yield_to_pruning(self) -> bool {
        // A node names the volume disk only if the image disk has no fault.
        self.disk != NodeDisk::Volumes && self.kind != DiskFaultKind::Failed
    }
}

impl fmt::Display for DiskFault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let disk = self.disk;
        match self.kind {
            DiskFaultKind::Full if disk == NodeDisk::Data => write!(f, "{disk} is full"),
            DiskFaultKind::Full => write!(f, "less than 5% of {disk} is free"),
            DiskFaultKind::OutOfInodes => write!(f, "{disk} is running out of inodes (`df -i`)"),
            DiskFaultKind::Failed => write!(f, "{disk} is read-only or has failed (`dmesg`)"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_reasons_of_released_versions_are_read() {
        let of_images = "it gets only replicas that fit nowhere else: \
                         less than 5% of the container engine's disk is free";
        let of_data = "it gets no new replicas: the disk of its data directory is full";

        for (reason, disk) in [(of_images, NodeDisk::Images), (of_data, NodeDisk::Data)] {
            let fault = DiskFault { disk, kind: DiskFaultKind::Full };
            assert_eq!(DiskFault::from_reason(reason), Some(fault));
        }
        let report = "the disk of its engine directory has reached 91%";
        assert_eq!(NodeDisk::Images.to_filling_report(0.91), report);
    }

    #[test]
    fn every_fault_and_every_report_is_read_back() {
        for disk in NodeDisk::ALL {
            assert_eq!(NodeDisk::from_filling_report(&disk.to_filling_report(0.9)), Some(disk));

            for kind in DiskFaultKind::ALL {
                let fault = DiskFault { disk, kind };
                assert_eq!(DiskFault::from_reason(&fault.to_reason()), Some(fault));
            }
        }
        assert_eq!(DiskFault::from_reason("its disk is on fire"), None);
    }
}
