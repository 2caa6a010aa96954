//! Parses placement constraints in the syntax of Compose and Swarm: `node.labels.disk == ssd`.

use std::fmt;

pub use jaco_model::model::runs_on;
use jaco_model::model::{Node, canonical_architecture};

/// The property of a node that a constraint compares.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Subject<'a> {
    /// A label.
    Label(&'a str),
    /// The node's name.
    Hostname,
    /// The node's number.
    Id,
    /// Operating system of its engine.
    Os,
    /// Architecture of its engine.
    Arch,
}

/// A valid constraint.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Constraint<'a> {
    /// The property that it compares.
    pub subject: Subject<'a>,
    /// True for `==`, false for `!=`.
    pub equal: bool,
    /// The value it compares with.
    pub value: &'a str,
}

impl<'a> Constraint<'a> {
    /// Parses a constraint. Returns `None` if it is invalid.
    #[must_use]
    pub fn parse(text: &'a str) -> Option<Self> {
        let (left, equal, value) = match (text.split_once("=="), text.split_once("!=")) {
            (Some((left, value)), _) => (left, true, value),
            (None, Some((left, value))) => (left, false, value),
            (None, None) => return None,
        };
        let left = left.trim();
        let value = value.trim();
        let subject = match left {
            "node.hostname" => Subject::Hostname,
            "node.id" => Subject::Id,
            "node.platform.os" => Subject::Os,
            "node.platform.arch" => Subject::Arch,
            _ => Subject::Label(left.strip_prefix("node.labels.").filter(|l| !l.is_empty())?),
        };
        (!value.is_empty()).then_some(Self { subject, equal, value })
    }

    /// Returns whether a node satisfies the constraint. A missing label equals no value.
    #[must_use]
    pub fn holds(&self, node: &Node) -> bool {
        let (os, arch) = platform(&node.facts.platform);
        let same = match self.subject {
            Subject::Label(key) => node.labels.get(key).is_some_and(|v| v == self.value),
            Subject::Hostname => node.name == self.value,
            Subject::Id => self.value.parse() == Ok(node.id.0),
            Subject::Os => os.eq_ignore_ascii_case(self.value),
            Subject::Arch => canonical_architecture(arch) == canonical_architecture(self.value),
        };
        same == self.equal
    }
}

impl fmt::Display for Constraint<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.subject {
            Subject::Label(key) => write!(f, "node.labels.{key}"),
            Subject::Hostname => f.write_str("node.hostname"),
            Subject::Id => f.write_str("node.id"),
            Subject::Os => f.write_str("node.platform.os"),
            Subject::Arch => f.write_str("node.platform.arch"),
        }?;
        write!(f, " {} {}", if self.equal { "==" } else { "!=" }, self.value)
    }
}

/// Splits `linux/arm64/v8` into operating system and architecture.
fn platform(text: &str) -> (&str, &str) {
    let mut parts = text.split('/');
    (parts.next().unwrap_or_default(), parts.next().unwrap_or_default())
}
