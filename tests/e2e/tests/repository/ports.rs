//! Checks that tests reserve the ports of their servers.
//!
//! The text of a test does not show whether a port is still used after its socket was closed, for example by a stopped
//! server. So no test leaves the port of a listener to the system.

use std::fs;

use crate::source_text::{list_sources, workspace};

/// The folders and files that are not checked.
const UNCHECKED: &[&str] = &[
    // It has the examples below.
    "tests/e2e/tests/repository",
    // A published crate cannot depend on one for tests. This fake keeps its listener until the test ends.
    "jaco-backup/s3/src/testing.rs",
];

/// Returns true if a line of code lets the system choose the port of a server.
fn leaves_port_to_system(line: &str) -> bool {
    if line.trim_start().starts_with("//") {
        return false;
    }
    let has_port_0 = line.contains(":0\"") || line.contains(", 0)");
    line.contains("\"127.0.0.1:0\"") || (line.contains("TcpListener::bind(") && has_port_0)
}

#[test]
fn no_test_leaves_the_port_of_a_server_to_the_system() {
    let mut files = list_sources(workspace());
    files.retain(|file| !UNCHECKED.iter().any(|folder| file.starts_with(workspace().join(folder))));

    let mut found = Vec::new();
    for file in files {
        let text = fs::read_to_string(&file).expect("a readable source file");
        for (number, line) in (1..).zip(text.lines()) {
            if leaves_port_to_system(line) {
                found.push(format!("{}:{number}: {}", file.display(), line.trim()));
            }
        }
    }
    assert!(
        found.is_empty(),
        "use `jaco_test_machine::reserve_address()` instead of port 0:\n{}",
        found.join("\n")
    );
}

#[test]
fn servers_on_port_0_are_told_from_other_lines() {
    for (line, is_found) in [
        (r#"TcpListener::bind("[::1]:0")"#, true),
        ("TcpListener::bind((host, 0))", true),
        (r#"UdpSocket::bind("127.0.0.1:0")"#, true),
        (r#"config.metrics_addr = Some("127.0.0.1:0".parse()?);"#, true),
        ("TcpListener::bind(reserve_address())", false),
        ("let client = UdpSocket::bind((own, 0))?;", false),
        (r#"/// TcpListener::bind("127.0.0.1:0")"#, false),
    ] {
        assert_eq!(leaves_port_to_system(line), is_found, "{line}");
    }
}
