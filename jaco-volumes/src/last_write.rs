//! Finds out when trees were last written to.

use std::{
    path::Path,
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use crate::{
    error::Result,
    format::FileTime,
    walk::{Roots, TreeWalk},
    worker::Cancellation,
};

/// Returns the latest modification time in trees, or `None` if they are empty. Times after `now`
/// are left out, because a program has made them up. Temporary files go to `scratch`.
///
/// # Errors
/// Fails if a file cannot be read, or the work is cancelled.
#[doc(hidden)]
pub fn find_last_write(
    roots: Roots,
    scratch: &Path,
    now: SystemTime,
    cancellation: &Cancellation,
) -> Result<Option<SystemTime>> {
    let mut latest = None;
    for found in TreeWalk::new(roots, scratch) {
        cancellation.check()?;
        let entry = found?.entry;

        // Some file systems date a root anew when it moves, and only the first path of an inode has
        // its time.
        if entry.path.depth() == 0 || entry.link.is_some() {
            continue;
        }
        latest = latest.max(to_system_time(entry.modified).filter(|time| *time <= now));
    }
    Ok(latest)
}

/// Returns `None` for a time before 1970, or one that cannot be represented.
fn to_system_time(time: FileTime) -> Option<SystemTime> {
    let seconds = Duration::from_secs(time.seconds.try_into().ok()?);
    let nanoseconds = Duration::from_nanos(time.nanoseconds.try_into().ok()?);
    UNIX_EPOCH.checked_add(seconds + nanoseconds)
}
