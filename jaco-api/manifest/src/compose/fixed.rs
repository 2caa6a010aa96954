//! Checks that no value depends on a fixed address of a service, because the cluster assigns other addresses.

use std::collections::BTreeMap;

use super::ComposeDraft;
use crate::{
    report::ProblemList,
    yaml::{Value, YamlNode},
};

/// Reports values of services that contain a fixed address from the file. No container has that address.
pub(super) fn check_values(draft: &ComposeDraft, root: &YamlNode, report: &mut ProblemList<'_>) {
    let attachments = draft.services.iter().flat_map(|(name, service)| {
        service.networks.iter().flatten().map(move |attachment| (name.as_str(), attachment))
    });
    let fixed: BTreeMap<&str, &str> = attachments
        .flat_map(|(name, a)| a.fixed.iter().map(move |(address, _)| (address.as_str(), name)))
        .collect();
    let Some(Value::Map(services)) = root.get("services").map(|n| &n.value) else { return };
    if fixed.is_empty() {
        return;
    }
    for service in services {
        let Value::Map(attributes) = &service.value.value else { continue };
        for attribute in attributes.iter().filter(|a| a.key != "networks") {
            let path = format!("services.{}.{}", service.key, attribute.key);
            report.within(&path, |report| refuse(&attribute.value, &fixed, report));
        }
    }
}

fn refuse(node: &YamlNode, fixed: &BTreeMap<&str, &str>, report: &mut ProblemList<'_>) {
    match &node.value {
        Value::List(items) => {
            for item in items.iter() {
                refuse(item, fixed, report);
            }
        }
        Value::Map(entries) => {
            for e in entries.iter() {
                refuse(&e.value, fixed, report);
            }
        }
        Value::Scalar(scalar) => {
            let Some((address, service)) =
                addresses(&scalar.text).find_map(|a| fixed.get_key_value(a))
            else {
                return;
            };
            report.once(format!("fixed address {address}"), node.mark, |report| {
                let message = format!(
                    "`{service}` does not get the fixed address {address}: \
                     addresses are assigned by the cluster"
                );
                let hint = format!("write its name, `{service}`; it resolves without `dns`");
                report.error_hint(node.mark, message, hint);
            });
        }
    }
}

/// Lists all parts of a text that can be an IPv4 or IPv6 address.
fn addresses(text: &str) -> impl Iterator<Item = &str> {
    let v4 = text.split(|c: char| !c.is_ascii_digit() && c != '.').map(|t| t.trim_matches('.'));
    let v6 = text.split(|c: char| !c.is_ascii_hexdigit() && c != ':');
    v4.chain(v6).filter(|token| !token.is_empty())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn addresses_are_found_whole_within_other_texts() {
        let holds = |text: &str, address: &str| addresses(text).any(|found| found == address);
        assert!(holds("172.28.0.10#53;1.1.1.1", "172.28.0.10"));
        assert!(holds("dns:172.28.0.10", "172.28.0.10"));
        assert!(holds("http://[fd00::10]/", "fd00::10"));
        assert!(!holds("172.28.0.100", "172.28.0.10"));
        assert!(!holds("10.172.28.0.10", "172.28.0.10"));
    }
}
