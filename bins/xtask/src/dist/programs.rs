//! The programs that a release contains.

use std::{fs, path::Path};

use memchr::memmem;

use super::architecture::Architecture;
use crate::error::{Result, TaskError, file_error};

pub(super) struct Programs {
    pub(super) jaco: Vec<u8>,
    pub(super) jacod: Vec<u8>,
    pub(super) architecture: Architecture,
    /// The oldest glibc with which the programs run, such as 34 for 2.34. `None` for static programs.
    pub(super) needed_glibc: Option<u32>,
}

impl Programs {
    pub(super) fn read(directory: &Path) -> Result<Self> {
        let read = |name: &str| {
            let path = directory.join(name);
            let program = fs::read(&path).map_err(file_error("read", &path))?;
            let architecture = Architecture::of_program(&program).ok_or_else(|| {
                TaskError::Release(format!(
                    "{} is not a program for x86_64 or aarch64",
                    path.display()
                ))
            })?;
            Ok::<_, TaskError>((program, architecture))
        };
        let (jaco, architecture) = read("jaco")?;
        let (jacod, other) = read("jacod")?;
        if architecture != other {
            let directory = directory.display();
            return Err(TaskError::Release(format!(
                "jaco and jacod in {directory} are for different processors"
            )));
        }
        let needed_glibc = needed_glibc(&jaco).max(needed_glibc(&jacod));
        Ok(Self { jaco, jacod, architecture, needed_glibc })
    }

    /// Returns what the C library of a system must be, in the words of people.
    pub(super) fn describe_libc(&self) -> String {
        match self.needed_glibc {
            Some(minor) => format!("the programs need glibc 2.{minor} or newer"),
            None => "the programs are static: they run with every C library".to_owned(),
        }
    }
}

/// Finds the newest version of glibc whose symbols a program uses. Their versions are in its table of strings.
fn needed_glibc(program: &[u8]) -> Option<u32> {
    const PREFIX: &[u8] = b"GLIBC_2.";
    let versions = memmem::find_iter(program, PREFIX).map(|at| &program[at + PREFIX.len()..]);
    let minor = |text: &[u8]| {
        let digits = text.iter().take_while(|byte| byte.is_ascii_digit()).take(3);
        digits.fold(0, |number, digit| number * 10 + u32::from(digit - b'0'))
    };
    versions.map(minor).max()
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn the_newest_symbol_decides_which_glibc_is_needed() {
        let program = b"\x7fELF\0GLIBC_2.2.5\0GLIBC_2.34\0GLIBC_2.17\0GLIBC_2.";
        assert_eq!(needed_glibc(program), Some(34));
        assert_eq!(needed_glibc(b"\x7fELF static"), None);
    }
}
