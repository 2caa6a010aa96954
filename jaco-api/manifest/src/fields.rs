//! Tables of attributes: the decoder, the documentation and the treatment of each key of a mapping.
//!
//! A key that is not in the table of its mapping is an error. The others are accepted, ignored with a warning,
//! refused with a reason and an alternative, or planned. No key is ignored silently.

use std::fmt;

use serde::Serialize;

use super::{
    report::{ProblemList, cut},
    suggest,
    yaml::{Value, YamlNode},
};
use jaco_model::error::ErrorCode;

/// One key of a mapping.
pub(super) struct Attribute<T: 'static> {
    name: &'static str,
    /// Its meaning and its forms, in one line.
    about: &'static str,
    support: Support<T>,
}

// Derived implementations would require `T: Clone` and `T: Copy`.
impl<T> Clone for Attribute<T> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<T> Copy for Attribute<T> {}
impl<T> Clone for Support<T> {
    fn clone(&self) -> Self {
        *self
    }
}
impl<T> Copy for Support<T> {}

/// The treatment of a key, with its decoder.
pub(super) enum Support<T: 'static> {
    /// Its value is decoded into `T`.
    Accepted(fn(&mut T, &YamlNode, &mut ProblemList<'_>)),
    /// It is ignored with a warning, for this reason.
    Ignored(&'static str),
    /// It is an error.
    Rejected { code: ErrorCode, reason: &'static str, instead: &'static str },
    /// It is part of the format and not implemented yet. Using it is an error.
    Planned,
}

/// Defines an attribute that is decoded.
pub(super) const fn accepted<T>(
    name: &'static str,
    about: &'static str,
    decode: fn(&mut T, &YamlNode, &mut ProblemList<'_>),
) -> Attribute<T> {
    Attribute { name, about, support: Support::Accepted(decode) }
}

/// Defines an attribute that is ignored with a warning.
pub(super) const fn ignored<T>(
    name: &'static str,
    about: &'static str,
    reason: &'static str,
) -> Attribute<T> {
    Attribute { name, about, support: Support::Ignored(reason) }
}

/// Defines an attribute that JACO cannot support.
pub(super) const fn rejected<T>(
    name: &'static str,
    about: &'static str,
    reason: &'static str,
    instead: &'static str,
) -> Attribute<T> {
    let code = ErrorCode::ValidationFailed;
    Attribute { name, about, support: Support::Rejected { code, reason, instead } }
}

/// Defines an attribute of an old compose format.
pub(super) const fn legacy<T>(
    name: &'static str,
    about: &'static str,
    instead: &'static str,
) -> Attribute<T> {
    let code = ErrorCode::LegacyComposeField;
    let reason = "belongs to an old compose format";
    Attribute { name, about, support: Support::Rejected { code, reason, instead } }
}

/// Defines an attribute that is not implemented yet.
pub(super) const fn planned<T>(name: &'static str, about: &'static str) -> Attribute<T> {
    Attribute { name, about, support: Support::Planned }
}

/// Counts the attributes of some groups.
pub(super) const fn count<T>(groups: &[&[Attribute<T>]]) -> usize {
    let mut count = 0;
    let mut at = 0;
    while at < groups.len() {
        count += groups[at].len();
        at += 1;
    }
    count
}

/// Joins groups of attributes into one table, for a mapping with too many keys for one file.
pub(super) const fn joined<T, const COUNT: usize>(
    groups: &[&[Attribute<T>]],
) -> [Attribute<T>; COUNT] {
    let mut out = [groups[0][0]; COUNT];
    let mut group = 0;
    let mut at = 0;
    let mut filled = 0;
    while group < groups.len() {
        if at == groups[group].len() {
            group = group + 1;
            at = 0;
            continue;
        }
        out[filled] = groups[group][at];
        at = at + 1;
        filled = filled + 1;
    }
    out
}

/// The schema of a mapping: its table of keys.
pub(super) struct Schema<T: 'static> {
    /// The name of the mapping with its article: "a service".
    pub(super) what: &'static str,
    /// The paths of such mappings, for example `services.*.deploy`. `*` is a name that the user chooses; the empty path
    /// is the top of the file.
    pub(super) at: &'static [&'static str],
    /// True if the mapping may have extension keys, which begin with `x-`.
    pub(super) extensions: bool,
    /// Its keys.
    pub(super) attributes: &'static [Attribute<T>],
}

/// The treatment of a key.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize)]
#[serde(rename_all = "snake_case", tag = "support")]
pub enum Treatment {
    /// It is accepted.
    Accepted,
    /// It is accepted with a warning and has no effect.
    Ignored {
        /// The reason.
        reason: &'static str,
    },
    /// It is an error.
    Refused {
        /// The reason.
        reason: &'static str,
        /// The alternative.
        instead: &'static str,
    },
    /// It is not implemented yet. Using it is an error.
    Planned,
}

impl fmt::Display for Treatment {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Accepted => f.write_str("accepted"),
            Self::Ignored { reason } => write!(f, "ignored: {reason}"),
            Self::Refused { reason, instead } => write!(f, "refused: {reason}; {instead}"),
            Self::Planned => f.write_str("not yet"),
        }
    }
}

/// The description of a key, for the documentation.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Supported {
    /// The name of its mapping with the article: "a service".
    pub of: &'static str,
    /// The paths of that mapping, for example `services.*.deploy`. `*` is a name that the user chooses; the empty path
    /// is the top of the file.
    pub at: &'static [&'static str],
    /// The key.
    pub name: &'static str,
    /// Its meaning and its forms.
    pub about: &'static str,
    /// Its treatment.
    pub support: Treatment,
}

impl Supported {
    /// Lists the full path of the key in every place where it is allowed.
    pub fn paths(&self) -> impl Iterator<Item = String> {
        self.at.iter().map(|at| match *at {
            "" => self.name.to_owned(),
            at => format!("{at}.{}", self.name),
        })
    }
}

impl<T> Support<T> {
    fn treatment(&self) -> Treatment {
        match *self {
            Self::Accepted(_) => Treatment::Accepted,
            Self::Ignored(reason) => Treatment::Ignored { reason },
            Self::Rejected { reason, instead, .. } => Treatment::Refused { reason, instead },
            Self::Planned => Treatment::Planned,
        }
    }
}

impl<T> Schema<T> {
    /// Lists the descriptions of all keys.
    pub(super) fn describe(&self) -> impl Iterator<Item = Supported> {
        self.attributes.iter().map(|a| Supported {
            of: self.what,
            at: self.at,
            name: a.name,
            about: a.about,
            support: a.support.treatment(),
        })
    }

    /// Decodes a mapping into `target`. A key with a null value counts as absent.
    pub(super) fn decode(&self, node: &YamlNode, target: &mut T, report: &mut ProblemList<'_>) {
        let Value::Map(entries) = &node.value else {
            let message = format!("{} must be a mapping, not {}", report.subject(), node.kind());
            return report.error(node.mark, message);
        };
        for entry in entries {
            let known = self.attributes.iter().find(|a| a.name == entry.key);
            if known.is_none() && self.is_extension(&entry.key) {
                continue;
            }
            report.within(&entry.key, |report| match known.map(|a| (a.name, &a.support)) {
                None => self.unknown(&entry.key, entry.mark, report),
                Some((_, Support::Accepted(_))) if entry.value.is_null() => {}
                Some((_, Support::Accepted(decode))) => decode(target, &entry.value, report),
                Some((name, Support::Ignored(reason))) => report.notice(entry.mark, name, reason),
                Some((name, Support::Rejected { code, reason, instead })) => {
                    let hint = Some((*instead).to_owned()).filter(|h| !h.is_empty());
                    report.coded(*code, entry.mark, format!("`{name}` {reason}"), hint);
                }
                Some((name, Support::Planned)) => {
                    report.error(entry.mark, format!("`{name}` is not supported yet"));
                }
            });
        }
    }

    /// Returns true if a key is an extension that must be ignored. If the mapping has keys that begin with
    /// `x-jaco-`, an unknown key with this prefix is an error, not an extension.
    fn is_extension(&self, key: &str) -> bool {
        let own = |key: &str| key.starts_with("x-jaco-");
        self.extensions
            && key.starts_with("x-")
            && !(own(key) && self.attributes.iter().any(|a| own(a.name)))
    }

    /// Returns true if a mapping lacks a key. Returns false if it has a similar unknown key, which is reported
    /// instead.
    pub(super) fn lacks(&self, node: &YamlNode, key: &str) -> bool {
        let Value::Map(entries) = &node.value else { return false };
        let unknown = |k: &str| self.attributes.iter().all(|a| a.name != k);
        let names = || self.attributes.iter().map(|a| a.name);
        // Few keys are similar to this one, and only those are compared with all names.
        let meant = |k: &str| {
            suggest::nearest(k, [key]).is_some()
                && unknown(k)
                && suggest::nearest(k, names()) == Some(key)
        };
        node.get(key).is_none_or(YamlNode::is_null) && !entries.iter().any(|e| meant(&e.key))
    }

    fn unknown(&self, key: &str, mark: super::report::Mark, report: &mut ProblemList<'_>) {
        let known = self.attributes.iter().map(|a| a.name);
        let hint = suggest::hint(report, key, &format!("the keys of {}", self.what), known);
        let message = format!("unknown key `{}` in {}", cut(key), self.what);
        match hint {
            Some(hint) => report.error_hint(mark, message, hint),
            None => report.error(mark, message),
        }
    }
}
