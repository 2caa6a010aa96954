//! Tests the script that moves a provider's floating IP. Files stand in for the provider.

use std::{fs, os::unix::fs::PermissionsExt as _};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::Timeout;

use super::{
    assert_refused, find_free_address, set_floating_address, wait_for_holder, wait_for_problem,
};

const SCRIPT: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
[ -e token ] || { echo "the token has expired" >&2; exit 1; }
[ "$1" = check ] || printf %s "$3" > "$2"
"#;

pub(crate) fn a_script_moves_the_floating_address_of_a_provider(fleet: &mut Fleet) -> Outcome {
    let provider = fleet.scratch()?;
    let script = provider.join("hook");
    fs::write(&script, SCRIPT)?;
    fs::set_permissions(&script, fs::Permissions::from_mode(0o755))?;
    fleet.form_with(&format!("floating_address_hook: {}\n", script.display()))?;

    let address = find_free_address(fleet);
    let read_route = || fs::read_to_string(provider.join(address.to_string())).unwrap_or_default();
    assert_refused(fleet, "floating_address", &address.to_string(), "the token has expired")?;
    fs::write(provider.join("token"), "")?;
    set_floating_address(fleet)?;
    let first = wait_for_holder(fleet, address)?;
    assert_eq!(read_route(), fleet.cluster().node(first).name());

    // The provider refuses the failover for a while.
    fs::remove_file(provider.join("token"))?;
    fleet.cluster_mut().node_mut(first).kill()?;
    wait_for_problem(fleet, (first + 1) % 3, "the token has expired")?;
    fs::write(provider.join("token"), "")?;

    let second = fleet.cluster().until(Timeout::LONG, "another route", || {
        fleet.cluster().place(&read_route()).filter(|host| *host != first).ok_or_else(read_route)
    })?;
    assert_eq!(wait_for_holder(fleet, address)?, second);
    Ok(())
}
