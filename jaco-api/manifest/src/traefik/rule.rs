//! Turns the rule of a router into the hosts and paths that it matches.

use super::{
    expression::{self, Expression, FunctionCall},
    options::Refusal,
};
use crate::report::cut;

const MAX_ALTERNATIVES: usize = 100;
/// The limit of a host or a path. Each is copied into up to [`MAX_ALTERNATIVES`] alternatives.
const MAX_ARGUMENT_BYTES: usize = 1024;

/// The patterns of `HostRegexp` that match every host. Those with braces are Traefik 2's.
const EVERY_HOST: [&str; 2] = [".+", ".*"];

/// The version of Traefik's syntax for rules.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum RuleSyntax {
    V2,
    V3,
}

impl RuleSyntax {
    pub(super) fn parse(text: &str) -> Result<Self, Refusal> {
        match text {
            "v2" => Ok(Self::V2),
            "v3" => Ok(Self::V3),
            _ => Err(format!("the syntax `{}` for rules is neither `v2` nor `v3`", cut(text))),
        }
    }
}

/// The paths that an alternative matches. Traefik compares characters, not segments.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct PathMatch {
    pub(super) text: String,
    pub(super) is_exact: bool,
}

impl PathMatch {
    pub(super) fn everything() -> Self {
        Self { text: "/".to_owned(), is_exact: false }
    }

    pub(super) fn exactly(path: &str) -> Self {
        Self { text: path.to_owned(), is_exact: true }
    }

    /// Returns whether it matches every path that another one matches.
    pub(super) fn covers(&self, other: &Self) -> bool {
        if self.is_exact { self == other } else { other.text.starts_with(&self.text) }
    }

    /// Returns the path without a final slash. A domain can have only one route for it.
    pub(super) fn key(&self) -> &str {
        self.text.trim_end_matches('/')
    }
}

/// One alternative of a rule.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct RuleMatch {
    /// A name, a wildcard such as `*.shop.example`, or `None` for every host.
    pub(super) host: Option<String>,
    pub(super) path: PathMatch,
}

impl RuleMatch {
    pub(super) fn everything() -> Self {
        Self { host: None, path: PathMatch::everything() }
    }

    /// Returns whether it applies to all requests for a host.
    pub(super) fn covers_host(&self, host: Option<&str>) -> bool {
        let Some(own) = self.host.as_deref() else { return true };
        let Some(host) = host else { return false };
        let parent = host.split_once('.').map(|(_, parent)| parent);
        own == host || (parent.is_some() && own.strip_prefix("*.") == parent)
    }
}

/// Returns the alternatives of a rule, or the reason why routes cannot express it. Without a
/// `syntax`, it accepts both.
pub(super) fn parse(rule: &str, syntax: Option<RuleSyntax>) -> Result<Vec<RuleMatch>, Refusal> {
    expression::parse(rule)
        .and_then(|expression| list_alternatives(&expression, syntax))
        .map_err(|reason| format!("its rule {reason}"))
}

fn list_alternatives(
    expression: &Expression,
    syntax: Option<RuleSyntax>,
) -> Result<Vec<RuleMatch>, Refusal> {
    match expression {
        Expression::Not(_) => Err("has a `!`, which routes cannot express".to_owned()),
        Expression::Call(call) => {
            check_count(call.arguments.len())?;
            if call.arguments.len() > 1 && syntax == Some(RuleSyntax::V3) {
                let name = cut(&call.name);
                return Err(format!("gives `{name}` several values, which Traefik 3 refuses"));
            }
            call.arguments.iter().map(|argument| read_matcher(call, argument)).collect()
        }
        Expression::Any(terms) => {
            let mut alternatives = Vec::new();
            for term in terms {
                alternatives.extend(list_alternatives(term, syntax)?);
                check_count(alternatives.len())?;
            }
            Ok(alternatives)
        }
        Expression::All(terms) => {
            let mut alternatives = vec![RuleMatch::everything()];
            for term in terms {
                alternatives = multiply(&alternatives, &list_alternatives(term, syntax)?)?;
            }
            Ok(alternatives)
        }
    }
}

fn check_count(alternatives: usize) -> Result<(), Refusal> {
    if alternatives > MAX_ALTERNATIVES {
        return Err(format!("has more than {MAX_ALTERNATIVES} alternatives"));
    }
    Ok(())
}

fn read_matcher(call: &FunctionCall, argument: &str) -> Result<RuleMatch, Refusal> {
    let name = cut(&call.name);
    if argument.len() > MAX_ARGUMENT_BYTES {
        return Err(format!("has a `{name}` of more than {MAX_ARGUMENT_BYTES} bytes"));
    }
    // An unset variable must not make a route for every domain.
    if argument.trim_matches('.').is_empty() {
        return Err(format!("has an empty `{name}`, perhaps because a variable is not set"));
    }

    let everything = RuleMatch::everything();
    let is_host = call.is("Host") || call.is("HostHeader") || call.is("HostSNI");
    let host = argument.strip_suffix('.').unwrap_or(argument).to_ascii_lowercase();
    if is_host && host != "*" {
        return Ok(RuleMatch { host: Some(host), ..everything });
    }
    if call.is("HostRegexp") && matches_every_host(argument) {
        return Ok(everything);
    }

    // The ingress would decode a `%`, and Traefik does not.
    let is_path = argument.starts_with('/') && !argument.contains('%');
    if is_path && (call.is("Path") || call.is("PathPrefix")) {
        let path = PathMatch { text: argument.to_owned(), is_exact: call.is("Path") };
        return Ok(RuleMatch { path, ..everything });
    }
    Err(format!("is not supported at `{name}({})`", cut(argument)))
}

fn matches_every_host(pattern: &str) -> bool {
    let group = pattern.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    let pattern = group.and_then(|group| group.split_once(':')).map_or(pattern, |(_, inner)| inner);
    EVERY_HOST.contains(&pattern.trim_start_matches('^').trim_end_matches('$'))
}

/// Returns the alternatives of `left && right`.
fn multiply(left: &[RuleMatch], right: &[RuleMatch]) -> Result<Vec<RuleMatch>, Refusal> {
    check_count(left.len() * right.len())?;

    let every_path = PathMatch::everything();
    let mut product = Vec::new();
    for a in left {
        for b in right {
            let has_two_hosts = a.host.is_some() && b.host.is_some();
            let has_two_paths = a.path != every_path && b.path != every_path;
            if has_two_hosts || has_two_paths {
                return Err("requires two hosts or two paths at the same time".to_owned());
            }

            let host = a.host.clone().or_else(|| b.host.clone());
            let path = if a.path == every_path { b.path.clone() } else { a.path.clone() };
            product.push(RuleMatch { host, path });
        }
    }
    Ok(product)
}
