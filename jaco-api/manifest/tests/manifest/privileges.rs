//! Rights over hosts that manifests require, and the allowlist of host directories.

use jaco_manifest::{
    Diagnostic, ResolveOptions, check, host_rights, name_rights, privileges, render, resolve_with,
};
use jaco_model::model::BindAllowlist;

use crate::support::{Memory, NAME, compose, document, jaco, service};

fn web(attributes: &str) -> String {
    format!("services:\n  web:\n    image: a\n    {attributes}\n")
}

/// Returns the rights that a manifest requires in one line, for a cluster with this allowlist.
fn rights(compose_text: &str, allowed: &str) -> String {
    name_rights(&host_rights(&document(compose_text), &allowed.parse().unwrap()))
}

#[test]
fn a_path_that_the_list_covers_is_not_a_right() {
    let text = web(
        "volumes: ['/srv/data/a:/a', './conf:/b:ro', {type: bind, source: /srv/data, target: /c}]",
    );
    assert_eq!(rights(&text, ""), "/srv/app/conf (web), /srv/data (web), /srv/data/a (web)");
    assert_eq!(rights(&text, "/srv/data"), "/srv/app/conf (web)");
    assert_eq!(rights(&text, "/srv/dat,/srv/ap").matches("(web)").count(), 3);
    assert_eq!(rights(&text, "/srv/data,/srv/app"), "");
}

#[test]
fn sockets_and_what_belongs_to_the_system_stay_access_to_the_host() {
    for path in [
        "/",
        "/etc",
        "/etc/ssl/certs",
        "/proc",
        "/sys/fs/cgroup",
        "/dev/sda",
        "/run/docker.sock",
        "/var/run/docker.sock",
        "/var",
        "/var/lib/docker",
        "/var/lib/jaco",
        "/srv/docker.sock",
        "/srv/../etc",
        "/etc/localtime/../shadow",
        "/usr/share/zoneinfo/../../../etc",
    ] {
        let text = web(&format!("volumes: ['{path}:/a:ro']"));
        assert_ne!(rights(&text, "/srv,/var,/home"), "", "{path}");
    }
}

#[test]
fn the_gravest_right_comes_first_and_none_is_cut_off() {
    let text = "services:\n  b: {image: a, volumes: ['/opt/b:/b', '/var/run/docker.sock:/s'], devices: [/dev/ttyUSB0]}\n  a: {image: a, network_mode: host, cap_add: [SYS_ADMIN], volumes: ['/var/run/docker.sock:/s']}\n";
    let expected = "cap_add SYS_ADMIN (a), docker socket (a, b), host network (a), /dev/ttyUSB0 (b), /opt/b (b)";
    assert_eq!(rights(text, ""), expected);
    let paths: Vec<String> = (10..40).map(|n| format!("'/opt/{n}:/{n}'")).collect();
    let many = rights(&web(&format!("volumes: [{}]", paths.join(", "))), "");
    assert!(many.ends_with("/opt/29 (web) and 10 more"), "{many}");
}

#[test]
fn what_gives_nothing_away_is_not_a_right() {
    for attributes in [
        "security_opt: ['no-new-privileges:true']",
        "security_opt: [no-new-privileges]",
        "volumes: ['/etc/localtime:/etc/localtime:ro', '/etc/timezone:/etc/timezone']",
        "volumes: ['share:/a']\nvolumes: {share: {driver_opts: {type: nfs, o: 'addr=10.0.0.9,rw', device: ':/export'}}}",
        "volumes: ['share:/a']\nvolumes: {share: {driver_opts: {type: CIFS, o: 'username=u', device: //nas/media}}}",
        "volumes: ['share:/a']\nvolumes: {share: {driver_opts: {type: tmpfs, o: size=1m, device: tmpfs}}}",
    ] {
        assert_eq!(rights(&web(attributes), ""), "", "{attributes}");
    }
    for (attributes, right) in [
        ("security_opt: ['no-new-privileges:false']", "security_opt no-new-privileges:false"),
        (
            "volumes: ['d:/a']\nvolumes: {d: {driver_opts: {type: none, o: bind, device: /srv/a}}}",
            "/srv/a",
        ),
        (
            "volumes: ['d:/a']\nvolumes: {d: {driver_opts: {type: nfs, o: 'bind,rw', device: /srv/a}}}",
            "/srv/a",
        ),
        (
            "volumes: ['d:/a']\nvolumes: {d: {driver_opts: {type: ext4, device: /dev/sdb1}}}",
            "/dev/sdb1",
        ),
    ] {
        let (_, spec) = service(&web(attributes), "web");
        assert_eq!(privileges(&spec, &BindAllowlist::default()), [right], "{attributes}");
    }
}

#[test]
fn a_manifest_is_valid_whatever_it_asks_for_and_a_check_alone_says_what_that_is() {
    let text = web("privileged: true");
    let warnings = |checks_only| -> Vec<Diagnostic> {
        let mut options = ResolveOptions::default();
        options.checks_only = checks_only;
        let jaco = jaco(NAME);
        let compose_file = compose(&text);
        let resolved = resolve_with(&jaco, &compose_file, &Memory::default(), &options).unwrap();
        check(&jaco, &compose(&resolved.compose)).unwrap();
        resolved.warnings
    };
    assert_eq!(warnings(false), []);
    let reported = warnings(true);
    let [only] = &reported[..] else { panic!("{}", render(&reported, false)) };
    assert_eq!((only.line, &*only.message), (4, "this is access to the hosts: privileged (web)"));
    assert!(only.hint.as_ref().is_some_and(|hint| hint.contains("--allow-privileged")));
}

#[test]
fn the_label_of_earlier_versions_is_accepted() {
    let text = web("labels: {jaco.io/allow-privileged: 'true'}\n    volumes: ['/etc:/etc:ro']");
    assert_eq!(rights(&text, ""), "/etc (web)");
}

#[test]
fn settings_of_the_host_are_rights_and_their_harmless_neighbours_are_not() {
    for (keys, right) in [
        ("cap_add: [CAP_SYS_TIME, ipc_lock, SYS_NICE, NET_RAW]", "cap_add SYS_TIME"),
        ("cap_add: [SYS_RESOURCE]", "cap_add SYS_RESOURCE"),
        ("oom_score_adj: -1", "negative oom_score_adj"),
        ("oom_score_adj: 500, oom_kill_disable: true", "oom_kill_disable without a memory limit"),
        ("mem_limit: 1g, oom_kill_disable: true, cpu_rt_runtime: 1ms", "cpu_rt_runtime"),
        (
            "annotations: {org.systemd.property.ExecStartPre: x, team: b}",
            "annotations org.systemd.property.ExecStartPre",
        ),
        (
            "logging: {driver: syslog, options: {syslog-address: 'unix:///run/x', tag: /a}}",
            "logging syslog-address",
        ),
    ] {
        assert_eq!(
            rights(&format!("services: {{web: {{image: web, {keys}}}}}"), ""),
            format!("{right} (web)")
        );
    }
    let plugin = "services: {web: {image: web, volumes: ['d:/d']}}\nvolumes: {d: {driver: local-persist, driver_opts: {mountpoint: /etc}}}";
    assert_eq!(rights(plugin, ""), "options of the volume driver local-persist (web)");
}
