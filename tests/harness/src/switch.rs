//! Creates the bridge that connects the hosts of a rig.
//!
//! Interfaces, namespaces and control groups are named after their rig, and these names hold for the whole machine. A
//! rig's record is seen only within its `JACO_RIG_DIR`. The bridge therefore says which directory the name belongs to.

use std::{
    fs, io,
    path::{Path, PathBuf},
};

use crate::{HarnessError, Result, run};

/// Returns the name of a rig's bridge.
pub(crate) fn name(rig: &str) -> String {
    format!("{rig}sw")
}

/// Creates the bridge for the rig in `directory`. Fails without changing anything if the name is taken.
pub(crate) fn claim(rig: &str, directory: &Path) -> Result<()> {
    if let Some(directory) = find_other_owner(rig, directory)? {
        return Err(HarnessError::RigNameTaken { name: rig.to_owned(), directory });
    }
    let bridge = name(rig);
    let owner = canonical(directory)?;
    run("ip", &["link", "add", &bridge, "type", "bridge"])?;
    run("ip", &["link", "set", &bridge, "alias", &owner.to_string_lossy()])?;
    Ok(())
}

/// Returns the directory of a running rig with this name, unless that is `directory`.
pub(crate) fn find_other_owner(rig: &str, directory: &Path) -> Result<Option<PathBuf>> {
    let path = Path::new("/sys/class/net").join(name(rig)).join("ifalias");
    let alias = match fs::read_to_string(&path) {
        Ok(alias) => alias,
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(HarnessError::file("read", path)(error)),
    };
    let owner = PathBuf::from(alias.trim_end());
    // Without its directory, nobody else could remove that rig.
    let is_other = owner.exists() && owner != canonical(directory)?;
    Ok(is_other.then_some(owner))
}

fn canonical(directory: &Path) -> Result<PathBuf> {
    directory.canonicalize().map_err(HarnessError::file("open", directory))
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::host::remove_link;

    #[test]
    fn a_name_belongs_to_the_first_directory_that_claims_it() {
        if !rustix::process::geteuid().is_root() {
            return;
        }
        let rig = format!("js{:x}", std::process::id());
        let first = tempfile::tempdir().unwrap();
        let second = tempfile::tempdir().unwrap();

        claim(&rig, first.path()).unwrap();
        let second_claim = claim(&rig, second.path());
        let seen_by_first = find_other_owner(&rig, &first.path().join("."));
        remove_link(&name(&rig)).unwrap();

        let Err(HarnessError::RigNameTaken { directory, .. }) = second_claim else {
            panic!("{second_claim:?}");
        };
        assert_eq!(directory, first.path().canonicalize().unwrap());
        assert_eq!(seen_by_first.unwrap(), None);
    }
}
