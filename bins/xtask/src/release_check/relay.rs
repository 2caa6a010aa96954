//! Checks that the committed binaries of the relay, which run on users' engines, come from its source.

use std::{fs, path::Path, process::Command};

use crate::{
    error::{Result, TaskError, file_error},
    machine::{run, target, workspace},
    setup,
};

const DIRECTORY: &str = "bins/jaco/relay";
const ARCHITECTURES: &[&str] = &["x86_64", "aarch64"];
const TOOLS: &[setup::Program] = &[
    ("make", "make"),
    ("x86_64-linux-gnu-gcc", "gcc-x86-64-linux-gnu"),
    ("aarch64-linux-gnu-gcc", "gcc-aarch64-linux-gnu"),
];

pub(super) fn check() -> Result<()> {
    setup::install_all(TOOLS)?;
    let committed = workspace().join(DIRECTORY);
    let rebuilt = target().join("relay");
    let generated = rebuilt.join("generated");
    fs::create_dir_all(&generated).map_err(file_error("create", &generated))?;
    for name in ["Makefile", "relay.c"] {
        let source = committed.join(name);
        fs::copy(&source, rebuilt.join(name)).map_err(file_error("copy", &source))?;
    }
    run(Command::new("make").arg("--always-make").current_dir(&rebuilt))?;

    for architecture in ARCHITECTURES {
        let name = Path::new("generated").join(architecture);
        if read(&committed.join(&name))? != read(&rebuilt.join(&name))? {
            let what = format!(
                "{DIRECTORY}/{} differs from what relay.c compiles to; \
                 run `make -B` there with the compilers of Debian 12",
                name.display()
            );
            return Err(TaskError::Check { what });
        }
    }
    Ok(())
}

fn read(path: &Path) -> Result<Vec<u8>> {
    fs::read(path).map_err(file_error("read", path))
}
