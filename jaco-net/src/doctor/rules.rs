//! Checks that the kernel has the desired firewall rules. Pure.

use jaco_model::model::{Check, Finding};

use super::{error_chain, join_first};
use crate::{Loaded, NetError, Ruleset};

const FIX: &str =
    "the repair loads the rules again; if they change again, find the program with `nft monitor`";

/// Compares every rule and element.
pub(super) fn judge(desired: &Ruleset, read: Result<Option<Loaded>, NetError>) -> Finding {
    let loaded = match read {
        Ok(Some(loaded)) => loaded,
        Ok(None) => {
            let cause =
                "the table inet jaco is not loaded: deployments are not isolated on this node";
            return Finding::failed(Check::Rules, "", cause, FIX);
        }
        Err(error) => {
            let fix = "install nftables, and run jacod with CAP_NET_ADMIN; \
                       `nft list table inet jaco` shows the loaded rules";
            return Finding::failed(Check::Rules, "", error_chain(&error), fix);
        }
    };
    if loaded.is(desired) {
        return Finding::ok(Check::Rules, "");
    }
    Finding::failed(Check::Rules, "", join_first(loaded.drift(desired)), FIX)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::FindingOutcome;

    use super::*;

    #[test]
    fn what_differs_is_the_cause() {
        let desired =
            Ruleset { pools: ["10.244.0.0/14".parse().unwrap()].into(), ..Ruleset::default() };
        let judged = |read| match judge(&desired, read).outcome {
            FindingOutcome::Failed { cause, .. } => cause,
            other => format!("{other:?}"),
        };
        assert_eq!(judged(Ok(Some(Loaded::exactly(desired.clone())))), "Ok");
        assert!(judged(Ok(None)).contains("not loaded"));
        let differences = (1..=6).map(|n| format!("rule {n} is missing")).collect();
        let torn = Loaded { ruleset: desired.clone(), differences };
        let cause = judged(Ok(Some(torn)));
        assert!(
            cause.starts_with("rule 1 is missing; ") && cause.ends_with("; and 2 more"),
            "{cause}"
        );
        let source = Box::new(std::io::Error::other("nft: not found"));
        let cause = judged(Err(NetError::Unavailable { facility: "nftables", source }));
        assert!(cause.contains("nftables") && cause.contains("not found"), "{cause}");
    }
}
