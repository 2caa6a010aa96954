//! Tests the setup of hosts against a script that stands for `ssh`. The rig tests it on real hosts.

use std::{fs, os::unix::fs::PermissionsExt as _};

use super::laptop::Laptop;

/// Logs each step as `HOST STEP ARGUMENTS`, and prints the file `HOST.STEP` as its report.
const SSH: &str = r#"
for word; do host=$last; last=$word; done
case $last in
*'id -u') echo 0 ;;
*base64*)
    call=$(head -n 2 | base64 -d | tail -n 1)
    echo "$host $call" >>steps
    cat "$host.${call%% *}" 2>/dev/null || true
    ;;
*) exit 255 ;;
esac
"#;
const DEBIAN: &str = "jaco.system=Linux\njaco.kernel=6.12.0\njaco.architecture=x86_64\n\
                      jaco.native=deb\njaco.manager=systemd\njaco.distribution=debian\n\
                      jaco.glibc=2.36\n";
const PACKAGE: &str = "--package jaco_9.0.0_amd64.deb";

fn write_program(laptop: &Laptop, name: &str, script: &str) {
    let path = laptop.directory.path().join(name);
    fs::write(&path, format!("#!/bin/sh\n{script}\n")).unwrap();
    fs::set_permissions(path, fs::Permissions::from_mode(0o755)).unwrap();
}

/// Returns a laptop with a package that needs this glibc, and two hosts without Docker.
fn create_laptop(glibc: &str) -> Laptop {
    let laptop = Laptop::new();
    write_program(&laptop, "ssh", SSH);
    laptop.write("one.inspect", DEBIAN);
    laptop.write("two.inspect", DEBIAN);

    let control = format!("Depends: libc6 (>= {glibc}), nftables\n");
    let mut header = tar::Header::new_gnu();
    header.set_size(control.len() as u64);
    let mut archive = tar::Builder::new(Vec::new());
    archive.append_data(&mut header, "control", control.as_bytes()).unwrap();
    let archive = archive.into_inner().unwrap();
    let start = format!("!<arch>\n{:48}{:<10}`\n", "control.tar", archive.len());
    let path = laptop.directory.path().join("shop/jaco_9.0.0_amd64.deb");
    fs::write(path, [start.into_bytes(), archive].concat()).unwrap();
    laptop
}

/// Lists the steps that have run and that change a host.
fn list_changes(laptop: &Laptop) -> Vec<String> {
    let steps = fs::read_to_string(laptop.directory.path().join("shop/steps")).unwrap();
    let changes = steps.lines().filter(|step| !step.contains("inspect") && !step.contains("probe"));
    changes.map(str::to_owned).collect()
}

#[tokio::test]
async fn a_failed_login_shows_what_the_host_has_printed() {
    let laptop = create_laptop("2.34");
    // Older versions of cloud-init report success.
    for code in [142, 0] {
        let script = format!("echo 'Please login as the user \"ubuntu\"'; exit {code}");
        write_program(&laptop, "ssh", &script);
        let text = laptop.check("jaco cluster init root@one", 1, "the user \"ubuntu\"").await;
        assert!(text.contains("cannot log in") && !text.contains("ssh-add"), "{text}");
    }
}

#[tokio::test]
async fn docker_is_installed_only_with_consent() {
    let laptop = create_laptop("2.34");
    let add = format!("jaco node add root@one root@two {PACKAGE}");
    let text = laptop.check(&add, 1, "--install-docker").await;
    assert!(text.contains("one: Docker is not installed; two: Docker is not installed"), "{text}");
    assert_eq!(list_changes(&laptop), [""; 0]);

    // The script starts no daemon, so the command ends there.
    laptop.check(&format!("{add} --install-docker"), 1, "installing docker.io").await;
    let expected = ["one install_docker apt-get docker.io", "one start_docker"];
    assert_eq!(list_changes(&laptop)[..2], expected);
}

#[tokio::test]
async fn no_host_is_changed_if_one_is_unsuitable() {
    let laptop = create_laptop("2.36");
    let add = format!("jaco node add root@one root@two {PACKAGE} --install-docker");
    for (finding, expected) in [
        ("jaco.glibc=2.35", "it has glibc 2.35, but jaco_9.0.0_amd64.deb needs glibc 2.36"),
        ("jaco.distribution=almalinux rhel centos fedora", "dnf install -y docker-ce"),
    ] {
        laptop.write("two.inspect", &format!("{DEBIAN}{finding}"));
        laptop.check(&add, 1, expected).await;
        assert_eq!(list_changes(&laptop), [""; 0]);
    }
}

#[tokio::test]
async fn a_read_only_data_directory_is_named_before_any_change() {
    let laptop = create_laptop("2.34");
    laptop.write("one.inspect", &format!("{DEBIAN}jaco.data_root=/home/docker"));
    laptop.check(&format!("jaco cluster init root@one {PACKAGE}"), 1, "ReadWritePaths").await;
    assert_eq!(list_changes(&laptop), [""; 0]);
}

#[tokio::test]
async fn the_program_docker_is_installed_too_where_it_has_a_package_of_its_own() {
    let laptop = Laptop::new();
    laptop.write("steps.sh", include_str!("../../../src/hosts/steps.sh"));
    for manager in ["apt-get", "dnf"] {
        let script =
            r#"case $* in *list*) [ "$SPLIT" ] ;; *install*) echo "$*." >installed ;; esac"#;
        write_program(&laptop, manager, script);
    }
    write_program(&laptop, "apt-cache", r#"[ "$SPLIT" ] && echo 'Package: docker-cli'"#);

    for (call, split, expected) in [
        ("apt-get docker.io", "yes", " docker.io docker-cli."),
        ("apt-get docker.io", "", " docker.io."),
        ("dnf moby-engine", "yes", " moby-engine docker-cli."),
        ("dnf moby-engine", "", " moby-engine."),
    ] {
        let install = format!("export SPLIT={split}; install_docker {call}; cat installed");
        laptop.check(&format!(". ./steps.sh; lock() {{ :; }}; {install}"), 0, expected).await;
    }
}
