//! Decodes the access rules of a route: client addresses, and users with passwords.

use std::{
    collections::{BTreeMap, BTreeSet},
    net::IpAddr,
};

use ipnet::{IpNet, Ipv4Net};

use crate::{
    report::{ProblemList, cut},
    values,
    yaml::{Value, YamlNode},
};
use jaco_model::model::{Password, PasswordScheme};

/// Limit of the entries in a list of addresses.
const MAX_BLOCKS: usize = 1000;
/// Limit of the users of a route.
const MAX_USERS: usize = 1000;
/// Limit of the length of a user name or password.
const MAX_CHARS: usize = 255;

/// Prefixes of the hashes that the ingress cannot check.
const UNKNOWN_HASHES: [&str; 13] = [
    "$1$", "$2$", "$2x$", "$5$", "$6$", "$7$", "$y$", "$argon2", "$pbkdf2", "$scrypt", "{CRYPT}",
    "{PLAIN}", "{SSHA}",
];

/// Decodes an address or block of addresses, or a list of them.
pub(super) fn blocks(node: &YamlNode, report: &mut ProblemList<'_>) -> Vec<IpNet> {
    let mut blocks = Vec::new();
    let mut seen = BTreeSet::new();
    let mut one = |item: &YamlNode, report: &mut ProblemList<'_>| {
        let Some(block) = block(item, report) else { return };
        if !seen.insert(block) {
            return report.error(item.mark, format!("`{block}` is listed twice"));
        }
        blocks.push(block);
    };
    match &node.value {
        Value::List(items) if items.is_empty() => {
            // An empty list could mean all clients or none, so it is an error.
            let message = format!("{} is empty", report.subject());
            report.error_hint(node.mark, message, "remove it, or add addresses");
        }
        Value::List(_) => values::items(node, report, one),
        _ => one(node, report),
    }
    values::at_most(&mut blocks, MAX_BLOCKS, node, report);
    blocks
}

fn block(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<IpNet> {
    let text = values::text(node, report)?.trim();
    if let Ok(address) = text.parse::<IpAddr>() {
        return Some(address.to_canonical().into());
    }
    match text.parse::<IpNet>().map(canonical) {
        Ok(block) if block == block.trunc() => Some(block),
        Ok(block) => {
            let message = format!("`{block}` is not a valid CIDR range: its address has host bits");
            let hint = format!("write `{}`, or `{}` alone", block.trunc(), block.addr());
            report.error_hint(node.mark, message, hint);
            None
        }
        Err(_) => values::wrong(node, "an address or a CIDR range such as 10.0.0.0/8", report),
    }
}

/// Converts a block of IPv4-mapped IPv6 addresses to IPv4, because the ingress compares clients by IPv4 address.
fn canonical(block: IpNet) -> IpNet {
    let IpNet::V6(v6) = block else { return block };
    let mapped = v6.addr().to_ipv4_mapped().zip(v6.prefix_len().checked_sub(96));
    let v4 = mapped.and_then(|(address, length)| Ipv4Net::new(address, length).ok());
    v4.map_or(block, IpNet::V4)
}

/// Decodes users with their passwords. No message contains a password.
pub(super) fn users(node: &YamlNode, report: &mut ProblemList<'_>) -> BTreeMap<String, Password> {
    let mut users = BTreeMap::new();
    let Value::Map(entries) = &node.value else {
        let message = format!("{} must be a mapping, not {}", report.subject(), node.kind());
        report.error_hint(node.mark, message, "write `{<name>: <password>}`");
        return users;
    };
    if entries.is_empty() {
        let message = format!("{} has no users", report.subject());
        report.error_hint(node.mark, message, "remove it to allow all clients");
    }
    if entries.len() > MAX_USERS {
        let message = format!("{} has more than {MAX_USERS} users", report.subject());
        report.error(node.mark, message);
        return users;
    }
    for entry in entries {
        report.within(&entry.key, |report| {
            let user = &entry.key;
            if user.is_empty() || user.len() > MAX_CHARS || user.chars().any(char::is_control) {
                let message =
                    format!("a user name has 1 to {MAX_CHARS} characters, no control characters");
                return report.error(entry.mark, message);
            }
            if user.contains(':') {
                let message = format!("a user name cannot contain a colon: `{}`", cut(user));
                return report.error(entry.mark, message);
            }
            if let Some(password) = password(&entry.value, report) {
                users.insert(user.clone(), password);
            }
        });
    }
    users
}

fn password(node: &YamlNode, report: &mut ProblemList<'_>) -> Option<Password> {
    if node.is_null() || node.as_text() == Some("") {
        let message = format!("{} has no password", report.subject());
        report.error(node.mark, message);
        return None;
    }
    let text = values::text(node, report)?;
    if text.len() > MAX_CHARS || text.chars().any(char::is_control) {
        let message = format!(
            "the password of {} has at most {MAX_CHARS} characters and no control characters",
            report.subject()
        );
        report.error(node.mark, message);
        return None;
    }
    if let Some(hint) = explain_copied_hash(text) {
        let message = format!("the password of {} is not a plain hash", report.subject());
        report.error_hint(node.mark, message, hint);
        return None;
    }
    if is_unusable_hash(text) {
        let message =
            format!("the password of {} is an incomplete or unsupported hash", report.subject());
        let hint =
            "create one with `htpasswd -nB` and a cost up to 14, or write the password itself";
        report.error_hint(node.mark, message, hint);
        return None;
    }
    Some(Password(text.to_owned()))
}

/// Recognizes a hash in the form that another file needs, which would itself become the password.
fn explain_copied_hash(text: &str) -> Option<&'static str> {
    let is_hash = |text: &str| PasswordScheme::from_hash(&text.replace("$$", "$")).is_some();
    if text.starts_with("$$") && is_hash(text) {
        return Some("write each `$` once; only a compose file doubles it");
    }
    let (_, after_user) = text.split_once(':')?;
    is_hash(after_user).then_some("remove the user name and the `:` that `htpasswd` prints")
}

fn is_unusable_hash(text: &str) -> bool {
    let parts: Vec<&str> = text.split('$').skip(2).collect();
    match (PasswordScheme::from_hash(text), &parts[..]) {
        (None, _) => UNKNOWN_HASHES.iter().any(|prefix| text.starts_with(prefix)),
        (Some(PasswordScheme::Bcrypt), [cost, rest]) => {
            !matches!(cost.parse(), Ok(4..=14_u8)) || rest.len() != 53
        }
        (Some(PasswordScheme::Apr1), [salt, digest]) => salt.len() > 8 || digest.len() != 22,
        (Some(PasswordScheme::Sha1), _) => text.len() != 33,
        _ => true,
    }
}
