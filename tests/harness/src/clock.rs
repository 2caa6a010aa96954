//! Shifts the clock of a daemon with the library in `clock.c`.
//!
//! Only the time of day is shifted. The monotonic clock stays right because setting the date does not change it.

use std::{
    ffi::OsStr,
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use crate::{HarnessError, Result, shell};

/// The seconds by which a clock is ahead. Negative values set it back.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Skew(pub i64);

/// Writes the file from which a daemon reads its shift.
pub(crate) fn set(skew: Skew, file: &Path) -> Result<()> {
    // Replaces the file atomically because the daemon may read it at any time.
    let new = file.with_extension("new");
    fs::write(&new, format!("{:+}\n", skew.0)).map_err(HarnessError::file("write", &new))?;
    fs::rename(&new, file).map_err(HarnessError::file("write", file))
}

/// Makes a program read its shift from the file, if the file exists.
pub(crate) fn apply_skew(command: &mut Command, file: &Path) -> Result<()> {
    if !file.exists() {
        return Ok(());
    }
    command.env("LD_PRELOAD", build_library(file)?).env("JACO_SKEW_FILE", file);
    Ok(())
}

/// Compiles the library beside the file with the shift, unless it is there already.
fn build_library(file: &Path) -> Result<PathBuf> {
    let library = file.with_extension("so");
    if library.exists() {
        return Ok(library);
    }

    let source = file.with_extension("c");
    fs::write(&source, include_str!("clock.c")).map_err(HarnessError::file("write", &source))?;
    let options = ["-shared", "-fPIC", "-o"].map(OsStr::new);
    shell::run("cc", &[&options[..], &[library.as_os_str(), source.as_os_str()]].concat())?;
    Ok(library)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_process_sees_the_shifted_time() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("skew");
        let now = std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
        set(Skew(-now.cast_signed()), &file).unwrap();

        let mut date = Command::new("date");
        apply_skew(date.args(["--utc", "+%F"]), &file).unwrap();

        assert_eq!(date.output().unwrap().stdout, b"1970-01-01\n");
    }

    #[test]
    fn a_skew_is_written_with_its_sign() {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("skew");
        for (skew, text) in [(Skew(30), "+30\n"), (Skew(-90), "-90\n"), (Skew(0), "+0\n")] {
            set(skew, &file).unwrap();
            assert_eq!(fs::read_to_string(&file).unwrap(), text);
        }
    }
}
