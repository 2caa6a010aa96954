//! Checks that this process has the capabilities that the network of the node needs.

use jaco_model::model::{Check, Finding};
use rustix::thread::{CapabilitySet, capabilities};

/// The required capabilities, each with its name and purpose.
const REQUIRED: [(CapabilitySet, &str); 2] = [
    (CapabilitySet::NET_ADMIN, "CAP_NET_ADMIN (rules, interfaces, routes)"),
    (CapabilitySet::NET_BIND_SERVICE, "CAP_NET_BIND_SERVICE (port 53 of the gateways)"),
];

/// Checks the capabilities of the calling thread. All threads of the daemon have the same ones.
pub(super) fn check(needed: bool) -> Finding {
    if !needed {
        return Finding::skipped(
            Check::Capability,
            "",
            "this node has neither a firewall nor a mesh",
        );
    }
    match capabilities(None) {
        Ok(sets) => judge(sets.effective),
        Err(error) => {
            let cause = format!("the capabilities of jacod cannot be read: {error}");
            Finding::failed(Check::Capability, "", cause, "check the log of the kernel (`dmesg`)")
        }
    }
}

fn judge(effective: CapabilitySet) -> Finding {
    let missing: Vec<_> = REQUIRED
        .iter()
        .filter(|(needed, _)| !effective.contains(*needed))
        .map(|(_, name)| *name)
        .collect();
    if missing.is_empty() {
        return Finding::ok(Check::Capability, "");
    }
    let cause = format!("jacod runs without {}", missing.join(" and "));
    let fix = "run it as root, or with the capabilities of the shipped systemd unit \
               (`systemctl cat jaco`)";
    Finding::failed(Check::Capability, "", cause, fix)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;

    #[test]
    fn what_is_missing_is_named() {
        assert_eq!(judge(CapabilitySet::all()).outcome, FindingOutcome::Ok);
        let judged = judge(CapabilitySet::NET_BIND_SERVICE | CapabilitySet::CHOWN);
        let FindingOutcome::Failed { cause, .. } = judged.outcome else { panic!("{judged:?}") };
        assert_eq!(cause, "jacod runs without CAP_NET_ADMIN (rules, interfaces, routes)");
        assert_eq!(
            check(false).outcome,
            FindingOutcome::Skipped { why: "this node has neither a firewall nor a mesh".into() }
        );
    }
}
