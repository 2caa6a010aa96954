//! Decides whether the network checks of a node have passed. Pure.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::{Check, Finding, FindingOutcome, NodeName};

/// Returns the failed check that prevents the node from being ready, as text. `None` if the checks have passed.
///
/// All checks of the node itself must pass. Of the connections to other members, those to a majority of the
/// cluster must work: one unreachable member must not prevent other nodes from restarting. `peers` contains the
/// other members and whether each one is up. Members that are down do not count.
pub(crate) fn find_failure(
    findings: &[Finding],
    peers: &BTreeMap<NodeName, bool>,
) -> Option<String> {
    let peer = |finding: &Finding| {
        let between_nodes = matches!(finding.check, Check::Mesh | Check::Probe | Check::PathMtu);
        let name = NodeName::new(&finding.subject).ok().filter(|_| between_nodes)?;
        peers.get_key_value(&name).map(|(name, is_up)| (name, *is_up))
    };
    let failed = || findings.iter().filter(|finding| finding.is_failed());
    if let Some(own) = failed().find(|finding| peer(finding).is_none()) {
        return Some(describe_failure(own));
    }
    let members = 1 + peers.values().filter(|is_up| **is_up).count();
    let unreachable: BTreeSet<_> =
        failed().filter_map(peer).filter(|(_, is_up)| *is_up).map(|(name, _)| name).collect();
    if 2 * (members - unreachable.len()) > members {
        return None;
    }
    failed().find(|finding| peer(finding).is_some_and(|(_, is_up)| is_up)).map(describe_failure)
}

fn describe_failure(finding: &Finding) -> String {
    let FindingOutcome::Failed { cause, fix } = &finding.outcome else { return String::new() };
    let of = if finding.subject.is_empty() { "" } else { " of " };
    format!("{}{of}{}: {cause}; {fix}", finding.check.as_str(), finding.subject)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn peers(all: &[(&str, bool)]) -> BTreeMap<NodeName, bool> {
        all.iter().map(|(name, is_up)| (name.parse().unwrap(), *is_up)).collect()
    }

    fn failed(check: Check, subject: &str) -> Finding {
        Finding::failed(check, subject, "it is gone", "look for it")
    }

    #[test]
    fn everything_on_the_node_itself_must_hold() {
        let none = peers(&[]);
        let sound = [Finding::ok(Check::Rules, ""), Finding::skipped(Check::Names, "", "none")];
        assert_eq!(find_failure(&sound, &none), None);
        for (finding, expected) in [
            (failed(Check::Rules, ""), "rules: it is gone; look for it"),
            (failed(Check::Bridge, "a/default"), "bridge of a/default: it is gone; look for it"),
            (failed(Check::Mesh, "jaco0"), "mesh of jaco0: it is gone; look for it"),
            (failed(Check::Route, "b"), "route of b: it is gone; look for it"),
        ] {
            let found = [Finding::ok(Check::Kernel, ""), finding];
            let three = peers(&[("b", true), ("c", true)]);
            assert_eq!(find_failure(&found, &three).as_deref(), Some(expected));
        }
    }

    #[test]
    fn a_majority_of_those_that_live_must_be_reached() {
        let probe = |name| failed(Check::Probe, name);
        let mtu = |name| failed(Check::PathMtu, name);
        for (peers, findings, proved) in [
            (peers(&[("b", true)]), vec![probe("b")], false),
            (peers(&[("b", false)]), vec![probe("b")], true),
            (peers(&[("b", true), ("c", true)]), vec![probe("b")], true),
            (peers(&[("b", true), ("c", true)]), vec![probe("b"), mtu("b")], true),
            (peers(&[("b", true), ("c", true)]), vec![probe("b"), mtu("c")], false),
            (peers(&[("b", true), ("c", false)]), vec![probe("b")], false),
            (peers(&[("b", true), ("c", true), ("d", true)]), vec![probe("b"), mtu("c")], false),
        ] {
            let found = find_failure(&findings, &peers);
            assert_eq!(found.is_none(), proved, "{findings:?} of {peers:?}: {found:?}");
        }
    }
}
