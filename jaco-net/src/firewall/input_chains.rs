//! Names the chains of other programs that may drop packets to this host.
//!
//! Input is the output of `nft -j list chains`. Their rules are not evaluated, so the result is only a suspicion.

use std::path::Path;

use serde_json::Value;

use super::{program, render::TABLE};

/// A chain of another program that filters packets to this host.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct InputChain {
    /// Its family, table and name, as `nft` expects them: `inet filter input`.
    pub(crate) path: String,
    /// True if its policy drops packets.
    pub(crate) drops: bool,
}

/// Returns the most suspicious chains; none if `nft` cannot list them.
pub(crate) async fn suspicious_input_chains() -> Vec<InputChain> {
    match program::run(Path::new("nft"), &["-j", "list", "chains"], "").await {
        Ok(json) => select(&json),
        Err(error) => {
            tracing::debug!(%error, "cannot list the chains of other firewalls");
            Vec::new()
        }
    }
}

/// Selects those that drop by their policy, or else all. Those of `iptables` come last, because accept rules stand at
/// their top.
fn select(json: &[u8]) -> Vec<InputChain> {
    let root: Value = serde_json::from_slice(json).unwrap_or_default();
    let objects = root.get("nftables").and_then(Value::as_array).into_iter().flatten();
    let ranked = objects.filter_map(|object| {
        let text = |key: &str| object.get("chain")?.get(key)?.as_str();
        let family = text("family")?;
        let table = text("table")?;
        let name = text("name")?;
        let is_candidate =
            text("hook")? == "input" && matches!(family, "inet" | "ip") && table != TABLE;
        let drops = text("policy") == Some("drop");
        let is_iptables = (family, table, name) == ("ip", "filter", "INPUT");
        let chain = InputChain { path: format!("{family} {table} {name}"), drops };
        is_candidate.then_some(((is_iptables, !drops), chain))
    });
    let ranked: Vec<_> = ranked.collect();
    let best = ranked.iter().map(|(rank, _)| *rank).min();
    let chains = ranked.into_iter().filter(|(rank, _)| Some(*rank) == best);
    chains.map(|(_, chain)| chain).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    fn selected(chains: &[(&str, &str, &str, &str, &str)]) -> Vec<String> {
        let chain = |(family, table, name, hook, policy): &(&str, &str, &str, &str, &str)| {
            let names = format!(
                r#""family": "{family}", "table": "{table}", "name": "{name}", "handle": 1"#
            );
            let hook =
                format!(r#""type": "filter", "hook": "{hook}", "prio": 0, "policy": "{policy}""#);
            format!(r#"{{"chain": {{{names}, {hook}}}}}"#)
        };
        let chains: Vec<_> = chains.iter().map(chain).collect();
        let ordinary = r#"{"chain": {"family": "inet", "table": "filter", "name": "ssh"}}"#;
        let json = format!(
            r#"{{"nftables": [{{"metainfo": {{"version": "1.0.6"}}}}, {ordinary}, {}]}}"#,
            chains.join(", ")
        );
        let selected = select(json.as_bytes()).into_iter();
        selected.map(|chain| format!("{} {}", chain.path, chain.drops)).collect()
    }

    #[test]
    fn who_drops_by_policy_is_suspected_first_and_iptables_last() {
        let ours = ("inet", "jaco", "input", "input", "accept");
        let closed = ("inet", "filter", "input", "input", "drop");
        let forward = ("inet", "filter", "forward", "forward", "drop");
        let firewalld = ("inet", "firewalld", "filter_INPUT", "input", "accept");
        let iptables = ("ip", "filter", "INPUT", "input", "drop");
        assert_eq!(
            selected(&[ours, iptables, firewalld, closed, forward]),
            ["inet filter input true"]
        );
        assert_eq!(selected(&[iptables, firewalld]), ["inet firewalld filter_INPUT false"]);
        assert_eq!(selected(&[ours, iptables]), ["ip filter INPUT true"]);
        assert!(selected(&[ours, forward]).is_empty());
        assert!(select(b"no JSON").is_empty());
    }
}
