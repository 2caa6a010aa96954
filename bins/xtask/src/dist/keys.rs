//! Creates the keys that sign releases, and signs with them. `minisign` does both, and asks for the passwords.

use std::{
    ffi::OsStr,
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt as _,
    path::{Path, PathBuf, absolute},
    process::Command,
};

use clap::Args;

use crate::{
    error::{Result, TaskError, file_error},
    machine::{has, line, workspace},
    say,
};

/// The two keys: the second one replaces the first, if that is lost or known to others.
const NAMES: [&str; 2] = ["release", "spare"];
/// The file with the public halves.
const PUBLIC_KEYS: &str = "packaging/release-keys.pub";

#[derive(Args)]
pub(crate) struct Keys {
    /// Directory for the secret halves, outside of the repository.
    #[arg(long, value_name = "DIR")]
    output: PathBuf,
}

impl Keys {
    /// Creates both keys, and prints the lines for the file with the public halves.
    pub(super) fn run(&self) -> Result<()> {
        let directory = &self.output;
        if is_in_repository(directory)? {
            let directory = directory.display();
            return Err(TaskError::Release(format!(
                "{directory} is in the repository: choose another directory for the secret keys"
            )));
        }
        let created = DirBuilder::new().recursive(true).mode(0o700).create(directory);
        created.map_err(file_error("create", directory))?;
        let mut lines = Vec::new();
        for name in NAMES {
            say::step(&format!("Creating the {name} key"));
            let file = |extension: &str| directory.join(format!("jaco-{name}.{extension}"));
            let secret = file("key");
            let public = file("pub");
            let [generate, with_secret, with_public] = ["-G", "-s", "-p"].map(OsStr::new);
            minisign(&[
                generate,
                with_secret,
                secret.as_os_str(),
                with_public,
                public.as_os_str(),
            ])?;
            let text = fs::read_to_string(&public).map_err(file_error("read", &public))?;
            lines.extend(text.lines().nth(1).map(str::to_owned));
        }
        say::note(&format!(
            "\nPut these lines into {PUBLIC_KEYS} and commit it, \
             and into /etc/jaco/release-keys.pub on existing hosts:\n"
        ));
        for line in lines.iter() {
            say::data(line);
        }
        Ok(())
    }
}

fn is_in_repository(directory: &Path) -> Result<bool> {
    let resolve = |path: &Path| path.canonicalize().map_err(file_error("find", path));
    let directory = absolute(directory).map_err(file_error("find", directory))?;
    // The rest does not exist yet.
    let existing = directory.ancestors().find(|path| path.exists()).unwrap_or(Path::new("/"));
    Ok(resolve(existing)?.starts_with(resolve(&workspace())?))
}

/// Signs a file. Writes the signature beside it.
pub(super) fn sign(file: &Path, key: &Path, comment: &str) -> Result<()> {
    let options = ["-S", "-H", "-t", comment, "-s"].map(OsStr::new);
    minisign(&[&options[..], &[key.as_os_str(), OsStr::new("-m"), file.as_os_str()]].concat())
}

fn minisign(arguments: &[&OsStr]) -> Result<()> {
    let program = "minisign";
    if !has(program) {
        return Err(TaskError::Release("minisign is missing: install its package".to_owned()));
    }
    let mut command = Command::new(program);
    command.args(arguments);
    let line = line(&command);
    say::note(&format!("$ {line}"));
    let status = command.status();
    let status =
        status.map_err(|source| TaskError::Start { program: program.to_owned(), source })?;
    if status.success() {
        Ok(())
    } else {
        Err(TaskError::Failed { line, status: status.to_string() })
    }
}
