//! Lets traffic of the mesh pass firewalld, whose table ignores what other tables have accepted.

use std::path::Path;

use super::program;

/// Puts the interface into the zone `trusted` until firewalld restarts, unless it already has a
/// zone. The table `inet jaco` still filters it.
pub(super) async fn trust(interface: &str) {
    if !Path::new("/run/firewalld").exists() {
        return;
    }

    // This is faster than firewall-cmd, and ignores a firewalld of another network namespace.
    let list = ["--terse", "list", "table", "inet", "firewalld"];
    let Ok(rules) = program::run(Path::new("nft"), &list, "").await else { return };
    let has_zone = String::from_utf8_lossy(&rules).contains(&format!("\"{interface}\""));
    if has_zone {
        return;
    }

    let add = ["--zone=trusted", "--add-interface", interface];
    match program::run(Path::new("firewall-cmd"), &add, "").await {
        Ok(_) => tracing::info!(interface, "added the mesh to firewalld's zone `trusted`"),
        Err(error) => tracing::warn!(%error, "cannot add the mesh to firewalld's zone `trusted`"),
    }
}
