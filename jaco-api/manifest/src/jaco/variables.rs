//! Replaces the variables in `jaco.yaml`, on the client.
//!
//! The rules are stricter than the compose file's, in both directions. Passwords and their
//! hashes contain `$`, so only `${…}` and a value that is just `$NAME` refer to a variable. And an
//! empty value can turn a guard off, so a variable without a value is an error.

use std::collections::BTreeSet;

use jaco_model::model::PasswordScheme;

use super::{
    placeholder::{is_in_capitals, list_bare_names, read_sole_name},
    role::TextRole,
};
use crate::{
    fold::{ProjectVariables, warn_shell_differs},
    interpolate::{Variables, interpolate_braced},
    report::{Mark, ProblemList, cut},
    yaml::{self, MappingEntry, Scalar, Value, YamlNode},
};

/// Variables of which the empty ones count as not set.
struct FilledVariables<'a>(&'a ProjectVariables);

impl Variables for FilledVariables<'_> {
    fn value(&self, name: &str) -> Option<&str> {
        self.0.value(name).filter(|value| !value.trim().is_empty())
    }

    fn differs_in_shell(&self, name: &str) -> bool {
        self.0.differs_in_shell(name)
    }
}

/// The state while the variables of a file are replaced.
struct Replacement<'a> {
    /// `None` if the variables cannot be read, which was reported.
    known: Option<&'a ProjectVariables>,
    /// The number of bytes that the changed texts may still have.
    bytes_left: usize,
    has_changed: bool,
}

/// Replaces the variables in the keys and values of a file. Returns whether there were any.
pub(super) fn replace(
    root: &mut YamlNode,
    known: Option<&ProjectVariables>,
    report: &mut ProblemList<'_>,
) -> bool {
    let mut replacement = Replacement { known, bytes_left: yaml::MAX_BYTES, has_changed: false };
    replacement.visit(root, &[], report);
    replacement.has_changed
}

/// Returns whether a text refers to a variable, whichever variables are set.
pub(super) fn has_reference(text: &str) -> bool {
    text.contains("${") || read_sole_name(text).is_some_and(is_in_capitals)
}

impl Replacement<'_> {
    fn visit(&mut self, node: &mut YamlNode, keys: &[&str], report: &mut ProblemList<'_>) {
        match &mut node.value {
            Value::Scalar(scalar) => {
                if let Some(text) =
                    self.replace(&scalar.text, TextRole::of(keys), node.mark, report)
                {
                    *scalar = Scalar { text, plain: false };
                }
            }
            Value::List(items) => {
                for (index, item) in items.iter_mut().enumerate() {
                    report.item(index, |report| self.visit(item, keys, report));
                }
            }
            Value::Map(entries) => {
                self.replace_keys(entries, report);
                for MappingEntry { key, value, .. } in entries {
                    let keys = [keys, &[key.as_str()]].concat();
                    report.within(key, |report| self.visit(value, &keys, report));
                }
            }
        }
    }

    /// Replaces the variables in keys, such as the name of a user.
    fn replace_keys(&mut self, entries: &mut [MappingEntry], report: &mut ProblemList<'_>) {
        let mut seen = BTreeSet::new();
        for entry in entries {
            if let Some(key) = self.replace(&entry.key, TextRole::Setting, entry.mark, report) {
                entry.key = key;
            }
            if !seen.insert(entry.key.clone()) {
                report.error(entry.mark, format!("duplicate key `{}`", cut(&entry.key)));
            }
        }
    }

    /// Returns a text with its variables replaced, or `None` if it has none or they have a problem.
    fn replace(
        &mut self,
        text: &str,
        role: TextRole,
        mark: Mark,
        report: &mut ProblemList<'_>,
    ) -> Option<String> {
        if role == TextRole::Command || !text.contains('$') {
            return None;
        }

        let replaced = match self.known {
            _ if role == TextRole::Project => {
                if !has_reference(text) {
                    return None;
                }
                refuse_in_project(mark, report);
                None
            }
            Some(known) => {
                let is_set = |name: &str| known.value(name).is_some();
                let written = match read_sole_name(text) {
                    Some(name) if is_in_capitals(name) || is_set(name) => format!("${{{name}}}"),
                    _ => text.to_owned(),
                };
                if role == TextRole::Password {
                    refuse_bare_names(&written, known, mark, report);
                    refuse_incomplete(&written, known, mark, report);
                }
                if !written.contains("${") {
                    return None;
                }
                self.interpolate(&written, role, known, mark, report)
            }
            None => None,
        };

        // The text as it is written would only cause further errors.
        if replaced.is_none() {
            report.suppress(mark);
        }
        self.has_changed |= replaced.is_some();
        replaced
    }

    /// Replaces every `${…}` of a text. Reports a problem and then returns `None`.
    fn interpolate(
        &mut self,
        text: &str,
        role: TextRole,
        known: &ProjectVariables,
        mark: Mark,
        report: &mut ProblemList<'_>,
    ) -> Option<String> {
        let mut set_it = format!("set it in `{}` or in the shell", cut(known.file()));
        if role == TextRole::Password {
            set_it.push_str("; if this text is the password, write its hash from `htpasswd -nB`");
        }

        let done = match interpolate_braced(text, &FilledVariables(known), self.bytes_left) {
            Ok(done) => done,
            Err(problem) => {
                if problem.is_too_long {
                    self.bytes_left = 0;
                }
                match problem.hint.or(problem.missing.and(Some(set_it))) {
                    Some(hint) => report.error_hint(mark, problem.message, hint),
                    None => report.error(mark, problem.message),
                }
                return None;
            }
        };
        self.bytes_left = self.bytes_left.saturating_sub(done.text.len());

        if let Some(name) = done.unset.first() {
            let state = if known.value(name).is_some() { "empty" } else { "not set" };
            report.error_hint(mark, format!("the variable `{}` is {state}", cut(name)), set_it);
            return None;
        }
        if done.text.trim().is_empty() {
            let message = format!("{} is empty after its variables are replaced", report.subject());
            report.error_hint(mark, message, "give the variable a value, or remove the key");
            return None;
        }

        for name in &done.other_in_shell {
            warn_shell_differs(name, mark, known.file(), report);
        }
        Some(done.text)
    }
}

fn refuse_in_project(mark: Mark, report: &mut ProblemList<'_>) {
    let message = format!("{} cannot have variables: it is read before them", report.subject());
    let hint = "choose another deployment with `--project-name`, and other variables with \
                `--env-file`";
    report.error_hint(mark, message, hint);
}

/// Refuses a password such as `shop-$SECRET` if that variable is set.
fn refuse_bare_names(
    password: &str,
    known: &ProjectVariables,
    mark: Mark,
    report: &mut ProblemList<'_>,
) {
    // Shells set `_`, and a random password may well contain `$` and one more character.
    let is_variable = |name: &&str| name.len() > 1 && known.value(name).is_some();
    if PasswordScheme::from_hash(password).is_none()
        && let Some(name) = list_bare_names(password).find(is_variable)
    {
        let message = format!("`${name}` in the password of {} stays text", report.subject());
        report.error_hint(mark, message, format!("write `${{{name}}}` to use the variable"));
    }
}

/// Refuses a password whose variable has lost a part in its file. Without quotes, little more than
/// a `/` may be left of `$apr1$salt$digest/`.
fn refuse_incomplete(
    password: &str,
    known: &ProjectVariables,
    mark: Mark,
    report: &mut ProblemList<'_>,
) {
    let references = password.split("${").skip(1);
    let mut names = references.filter_map(|rest| rest.split(['}', ':', '-', '?', '+']).next());
    if let Some(name) = names.find(|name| known.is_incomplete(name)) {
        let message = format!("the value of `{name}` refers to a variable that is not set");
        let hint = format!("put it in single quotes in `{}`", cut(known.file()));
        report.error_hint(mark, message, hint);
    }
}
