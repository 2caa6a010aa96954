//! Installs, upgrades and removes the package with `rpm`, in a root directory of its own.
//!
//! Its scripts run there. They reach no service of this machine: a stand-in takes the place of `systemctl`.

use std::{collections::BTreeMap, ffi::OsStr, fs, path::Path, process::Command};

use jaco_harness::{Run as _, busybox_image_with};

use super::{
    check::expect,
    description::{NAME, Scripts},
    programs::Programs,
    release::Release,
    rpm_package,
    tree::{FileKind, FileTree, InstalledFile},
};
use crate::error::{Result, file_error};

/// Takes the place of the programs that scripts of the package call, and writes down the calls that change something. The
/// daemon has the state that is in a file, and the group exists once it was created.
const STAND_IN: &str = r#"#!/bin/sh
call="${0##*/} $*"
case $call in
'systemctl show '*) ;;
'systemctl is-active '*) cat /state ;;
'getent group '*) grep -qs '^groupadd ' /calls ;;
'getent passwd '*) grep -qs '^useradd ' /calls ;;
*) echo "$call" >>/calls ;;
esac
"#;
const REPLACED_PROGRAMS: [&str; 4] = ["getent", "groupadd", "systemctl", "useradd"];
/// The other programs that the scripts run.
const BUSYBOX_PROGRAMS: [&str; 8] = ["cat", "cp", "dirname", "grep", "mv", "sed", "sh", "timeout"];
/// The calls of an installation, of an upgrade while the daemon runs, and of a removal.
const EXPECTED_CALLS: &str = "\
groupadd --system jaco
useradd --system --home-dir /nonexistent --shell /bin/false jaco-git
systemctl daemon-reload
systemctl daemon-reload
systemctl restart jaco.service
systemctl daemon-reload
systemctl stop jaco.service
systemctl --quiet disable jaco.service
systemctl daemon-reload
";
const SETTINGS: &str = "etc/jaco/jacod.yaml";
const OWN_SETTINGS: &str = "node_name: node-a\n";
const DATA: &str = "var/lib/jaco/node/member.json";
/// The unit that `install.sh` writes.
const OTHER_UNIT: &str = "etc/systemd/system/jaco.service";
/// This machine need not have what the package requires, and packages are not signed.
const INSTALL: [&str; 3] = ["--upgrade", "--nodeps", "--nosignature"];

/// Checks a package of a release candidate. `directory` must not exist.
pub(super) fn run(
    package: &Path,
    programs: &Programs,
    release: &Release,
    directory: &Path,
) -> Result<()> {
    let root = directory.join("root");
    create_root(directory, &root)?;
    let read = |path: &str| {
        let path = root.join(path);
        fs::read_to_string(&path).map_err(file_error("read", &path))
    };
    write(&root.join("state"), "inactive\n")?;
    rpm(&root, &INSTALL, package)?;
    rpm(&root, &["--verify", "--nodeps"], NAME)?;
    let recommended = rpm(&root, &["--query", "--recommends"], NAME)?;
    expect(recommended.contains("(moby-engine or docker-ce)"), || {
        format!("rpm knows only these recommended packages: {recommended:?}")
    })?;

    write(&root.join("state"), "active\n")?;
    write(&root.join(SETTINGS), OWN_SETTINGS)?;
    write(&root.join(DATA), "{}\n")?;
    let next = directory.join("next.rpm");
    write(&next, build_next(programs, release, &read("usr/lib/jaco/service")?)?)?;
    let printed = rpm(&root, &INSTALL, &next)?;
    expect(printed.contains("the daemon was restarted: jacod 1.2.3"), || {
        format!("an upgrade with rpm prints {printed:?}")
    })?;
    expect(read(SETTINGS)? == OWN_SETTINGS, || format!("an upgrade with rpm replaces {SETTINGS}"))?;

    let printed = rpm(&root, &["--erase"], NAME)?;
    expect(printed.contains("Containers go on running"), || {
        format!("a removal with rpm prints {printed:?}")
    })?;
    expect(root.join(DATA).exists(), || format!("a removal with rpm deletes {DATA}"))?;
    let calls = read("calls")?;
    expect(calls == EXPECTED_CALLS, || format!("rpm leads to these calls:\n{calls}"))?;

    rpm(&root, &INSTALL, &next)?;
    write(&root.join(SETTINGS), OWN_SETTINGS)?;
    write(&root.join(OTHER_UNIT), "[Service]\nExecStart=/usr/local/bin/jacod\n")?;
    rpm(&root, &["--erase"], NAME)?;
    expect(read(SETTINGS).is_ok_and(|settings| settings == OWN_SETTINGS), || {
        format!("a removal with rpm takes {SETTINGS} from another installation")
    })
}

/// Runs `rpm` with a package, or the name of an installed one, in a root directory.
fn rpm(root: &Path, action: &[&str], package: impl AsRef<OsStr>) -> Result<String> {
    let mut command = Command::new("rpm");
    // By default, the place of the database depends on the system and the user.
    command.arg("--root").arg(root).args(["--dbpath", "/var/lib/rpm"]);
    Ok(command.args(action).arg(package).text()?)
}

/// Creates a system that has only what the scripts need.
fn create_root(directory: &Path, root: &Path) -> Result<()> {
    // The scripts look for this directory to find out if systemd runs.
    for path in ["dev", "etc/systemd/system", "run/systemd/system", "var/lib/jaco/node"] {
        let path = root.join(path);
        fs::create_dir_all(&path).map_err(file_error("create", &path))?;
    }
    let path = |name: &str| format!("/bin/{name}");
    let files = REPLACED_PROGRAMS.map(|name| (path(name), STAND_IN.to_owned()));
    let links = BUSYBOX_PROGRAMS.map(|name| (path(name), "busybox".to_owned()));
    let image = busybox_image_with(directory, &BTreeMap::from(files), &BTreeMap::from(links))?;
    Command::new("tar").arg("-xf").arg(image).arg("-C").arg(root).text()?;
    Ok(())
}

/// Builds a package of the release itself, with other settings and a program that runs here.
fn build_next(programs: &Programs, release: &Release, service: &str) -> Result<Vec<u8>> {
    let file = |path: &str, kind, text: &str| (path.to_owned(), InstalledFile::new(kind, text));
    let tree = FileTree::from([
        file("usr/bin/jacod", FileKind::Program, "#!/bin/sh\necho jacod 1.2.3\n"),
        file("usr/lib/jaco/service", FileKind::Program, service),
        file(SETTINGS, FileKind::Configuration, "# settings of the next version\n"),
    ]);
    let next = Release { version: "1.2.3".to_owned(), ..release.clone() };
    rpm_package::build(&tree, programs, &Scripts::read()?, &next)
}

fn write(path: &Path, content: impl AsRef<[u8]>) -> Result<()> {
    fs::write(path, content).map_err(file_error("write", path))
}
