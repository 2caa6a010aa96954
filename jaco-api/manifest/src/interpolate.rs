//! Replaces variables in texts: `$V ${V} ${V:-d} ${V-d} ${V:?m} ${V?m} ${V:+a} ${V+a} $$`, also nested. Any other
//! `$` stays as it is.
//!
//! The module `fold` applies this to every value of a compose file, exactly once, on the client. The module `jaco`
//! does the same for `jaco.yaml`, with braces only.

use std::collections::BTreeSet;

/// Limit of the nesting of defaults.
const MAX_DEPTH: usize = 32;

/// A source of variables.
pub(super) trait Variables {
    /// Returns the value of a variable, or `None` if it is not set.
    fn value(&self, name: &str) -> Option<&str>;

    /// Returns true if the shell has a different value, which is not used.
    fn differs_in_shell(&self, _name: &str) -> bool {
        false
    }

    /// Returns true if the value comes from the shell.
    fn is_from_shell(&self, _name: &str) -> bool {
        false
    }
}

impl Variables for std::collections::BTreeMap<String, String> {
    fn value(&self, name: &str) -> Option<&str> {
        self.get(name).map(String::as_str)
    }
}

/// The reason why variables of a text could not be replaced.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct InterpolationError {
    /// First byte of the invalid part of the text.
    pub(super) start: usize,
    /// The byte after it.
    pub(super) end: usize,
    /// The problem.
    pub(super) message: String,
    /// A suggestion to fix it.
    pub(super) hint: Option<String>,
    /// The required variable, if the problem is that it is missing.
    pub(super) missing: Option<String>,
    /// True if the problem is the length of the result.
    pub(super) is_too_long: bool,
}

/// The result of replacing variables.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Interpolated {
    pub(super) text: String,
    /// Variables that are not set and were replaced by nothing.
    pub(super) unset: BTreeSet<String>,
    /// Used variables that have a different value in the shell.
    pub(super) other_in_shell: BTreeSet<String>,
}

struct Scan<'t, 'v> {
    text: &'t str,
    at: usize,
    variables: &'v dyn Variables,
    most: usize,
    /// True if a `$` outside of `${…}` is text.
    needs_braces: bool,
    out: Interpolated,
}

/// Replaces the variables of `text`. The result may have up to `most` bytes.
pub(super) fn interpolate(
    text: &str,
    variables: &dyn Variables,
    most: usize,
) -> Result<Interpolated, InterpolationError> {
    Scan::new(text, variables, most).run()
}

/// Does the same as [`interpolate`], but only for `${…}`. Any other `$` is text, and `$${` stands
/// for `${`.
pub(super) fn interpolate_braced(
    text: &str,
    variables: &dyn Variables,
    most: usize,
) -> Result<Interpolated, InterpolationError> {
    Scan { needs_braces: true, ..Scan::new(text, variables, most) }.run()
}

/// Returns true if a byte may be part of a name, or begin it if `first` is set.
fn in_name(byte: u8, first: bool) -> bool {
    byte == b'_' || byte.is_ascii_alphabetic() || (!first && byte.is_ascii_digit())
}

impl<'t, 'v> Scan<'t, 'v> {
    fn new(text: &'t str, variables: &'v dyn Variables, most: usize) -> Self {
        Self { text, at: 0, variables, most, needs_braces: false, out: Interpolated::default() }
    }

    fn run(mut self) -> Result<Interpolated, InterpolationError> {
        self.out.text = self.until(None, 0, true)?;
        Ok(self.out)
    }

    fn peek(&self) -> Option<u8> {
        self.text.as_bytes().get(self.at).copied()
    }

    fn problem<T>(
        &self,
        start: usize,
        message: impl Into<String>,
    ) -> Result<T, InterpolationError> {
        let end = self.at.max(start + 1).min(self.text.len().max(start + 1));
        let hint = "write `$$` for a literal dollar sign".to_owned();
        let message = message.into();
        let hint = Some(hint);
        Err(InterpolationError { start, end, message, hint, missing: None, is_too_long: false })
    }

    /// Reads text up to the end, or up to the `}` that closes a default. A default that is not `used` is only
    /// skipped: variables there need not be set.
    fn until(
        &mut self,
        close: Option<usize>,
        depth: usize,
        used: bool,
    ) -> Result<String, InterpolationError> {
        let mut out = String::new();
        loop {
            let rest = &self.text[self.at..];
            let stop = rest.find(|c| c == '$' || (close.is_some() && c == '}'));
            let plain = &rest[..stop.unwrap_or(rest.len())];
            out.push_str(plain);
            self.at += plain.len();
            match (self.peek(), close) {
                (None, None) => return Ok(out),
                (None, Some(start)) => return self.problem(start, "`${` is not closed by `}`"),
                (Some(b'}'), Some(_)) => return Ok(out),
                _ => out.push_str(&self.variable(depth, used)?),
            }
            self.check_length(&out)?;
        }
    }

    fn check_length(&self, text: &str) -> Result<(), InterpolationError> {
        if text.len() <= self.most {
            return Ok(());
        }
        let problem = self.problem(0, "the values of the variables are too long in total");
        problem.map_err(|problem| InterpolationError { hint: None, is_too_long: true, ..problem })
    }

    /// Copies the value of a variable, unless it exceeds the limit.
    fn copy(&self, value: &str) -> Result<String, InterpolationError> {
        self.check_length(value)?;
        Ok(value.to_owned())
    }

    /// Reads a variable, at its dollar sign.
    fn variable(&mut self, depth: usize, used: bool) -> Result<String, InterpolationError> {
        let start = self.at;
        self.at += 1;
        let rest = &self.text[self.at..];
        if self.needs_braces && depth == 0 && !rest.starts_with('{') && !rest.starts_with("${") {
            return Ok("$".to_owned());
        }

        match self.peek() {
            Some(b'$') => {
                self.at += 1;
                Ok("$".to_owned())
            }
            Some(b'{') => {
                self.at += 1;
                self.braced(start, depth, used)
            }
            Some(b) if in_name(b, true) => {
                let name = self.name();
                self.plain(&name, used)
            }
            _ => Ok("$".to_owned()),
        }
    }

    fn name(&mut self) -> String {
        let start = self.at;
        while self.peek().is_some_and(|b| in_name(b, self.at == start)) {
            self.at += 1;
        }
        self.text[start..self.at].to_owned()
    }

    /// Returns the value of a variable, or `None` in a default that is not `used`.
    fn value(&mut self, name: &str, used: bool) -> Option<&'v str> {
        let value = self.variables.value(name).filter(|_| used)?;
        if self.variables.differs_in_shell(name) {
            self.out.other_in_shell.insert(name.to_owned());
        }
        Some(value)
    }

    fn plain(&mut self, name: &str, used: bool) -> Result<String, InterpolationError> {
        let value = self.value(name, used);
        if value.is_none() && used {
            self.out.unset.insert(name.to_owned());
        }
        self.copy(value.unwrap_or_default())
    }

    /// Reads a variable in braces, after `${`.
    fn braced(
        &mut self,
        start: usize,
        depth: usize,
        used: bool,
    ) -> Result<String, InterpolationError> {
        if depth >= MAX_DEPTH {
            return self.problem(start, "defaults are nested too deep");
        }
        let name = self.name();
        if name.is_empty() {
            return self.problem(start, "`${` is not followed by a name");
        }
        let colon = self.peek() == Some(b':');
        self.at += usize::from(colon);
        let operator = self.peek();
        if operator == Some(b'}') && !colon {
            self.at += 1;
            return self.plain(&name, used);
        }
        let value = self.value(&name, used);
        // After a colon, an empty value counts as unset.
        let set = value.is_some_and(|v| !colon || !v.is_empty());
        let value = value.unwrap_or_default();
        match operator {
            Some(b'-' | b'+' | b'?') => self.at += 1,
            None => return self.problem(start, "`${` is not closed by `}`"),
            _ => {
                self.at += self.text[self.at..].chars().next().map_or(0, char::len_utf8);
                let message = format!("unknown operator after `${{{name}`");
                let mut problem = self.problem::<String>(start, message);
                if let Err(p) = &mut problem {
                    p.hint = Some(format!(
                        "a default is written `${{{name}:-default}}`; \
                         the operators are :- - :? ? :+ +"
                    ));
                }
                return problem;
            }
        }
        let wants_rest = match operator {
            Some(b'+') => set,
            _ => !set,
        };
        let rest = self.until(Some(start), depth + 1, used && wants_rest)?;
        self.at += 1;
        match operator {
            Some(b'-') if !set => Ok(rest),
            Some(b'+') => Ok(if set { rest } else { String::new() }),
            _ if set || !used => self.copy(value),
            _ => self.required(start, &name, &rest, colon),
        }
    }

    fn required<T>(
        &self,
        start: usize,
        name: &str,
        reason: &str,
        colon: bool,
    ) -> Result<T, InterpolationError> {
        let state = if colon { "not set or empty" } else { "not set" };
        // Messages must be on one line.
        let reason = reason.replace(char::is_control, " ");
        let message = if reason.is_empty() {
            format!("the required variable `{name}` is {state}")
        } else {
            format!("the required variable `{name}` is {state}: {reason}")
        };
        let missing = Some(name.to_owned());
        Err(InterpolationError {
            start,
            end: self.at,
            message,
            hint: None,
            missing,
            is_too_long: false,
        })
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use super::*;

    fn run(text: &str) -> Result<String, InterpolationError> {
        let variables = BTreeMap::from([
            ("A".to_owned(), "one".to_owned()),
            ("EMPTY".to_owned(), String::new()),
            ("DOLLAR".to_owned(), "$A".to_owned()),
        ]);
        interpolate(text, &variables, 1 << 20).map(|i| i.text)
    }

    #[test]
    fn every_operator_of_compose() {
        for (text, expected) in [
            ("$A ${A}!", "one one!"),
            ("$A_b|${EMPTY}|$NOPE|", "|||"),
            ("${A:-x} ${A-x} ${EMPTY:-x} ${EMPTY-x} ${NOPE:-x} ${NOPE-x}", "one one x  x x"),
            ("${A:+x} ${A+x} ${EMPTY:+x} ${EMPTY+x} ${NOPE:+x} ${NOPE+x}", "x x  x  "),
            ("${A:?m} ${A?m} ${EMPTY?m}", "one one "),
            ("${NOPE:-${EMPTY:-${A}}}", "one"),
            ("${NOPE:-a$$b}", "a$b"),
            ("$$A $${A} $$$A", "$A ${A} $one"),
            ("${DOLLAR}", "$A"),
            ("${NOPE-}", ""),
            ("${A:-${NOPE:?unused}}", "one"),
            ("ünï ${A} ${NOPE:-ö}", "ünï one ö"),
            ("} {", "} {"),
            ("${NOPE:-a b:c/d?e}", "a b:c/d?e"),
            ("${NOPE:-${NOPE2:-x}}/${EMPTY:-${NOPE-y}}", "x/y"),
            ("${A:+${A}-${NOPE:-z}}", "one-z"),
            ("${NOPE:-$A}$$${A}", "one$one"),
            ("psql -U $$USER -d $${DB:-x}", "psql -U $USER -d ${DB:-x}"),
            ("${a_1:-l}${_:-u}", "lu"),
            ("5$ $1 a$/b $(date) $é $", "5$ $1 a$/b $(date) $é $"),
            ("${NOPE:-5$}$", "5$$"),
        ] {
            assert_eq!(run(text).as_deref(), Ok(expected), "{text}");
        }
    }

    #[test]
    fn what_is_wrong_is_said_with_its_place() {
        for (text, start, message) in [
            ("a ${NOPE:?set it}", 2, "the required variable `NOPE` is not set or empty: set it"),
            ("${NOPE?a\nb}", 0, "the required variable `NOPE` is not set: a b"),
            ("${NOPE?}", 0, "the required variable `NOPE` is not set"),
            ("x ${A", 2, "`${` is not closed by `}`"),
            ("${NOPE:-a", 0, "`${` is not closed by `}`"),
            ("${}", 0, "`${` is not followed by a name"),
            ("${1A}", 0, "`${` is not followed by a name"),
            ("${A!x}", 0, "unknown operator after `${A`"),
            ("${A:}", 0, "unknown operator after `${A`"),
            ("${A:", 0, "`${` is not closed by `}`"),
        ] {
            let problem = run(text).unwrap_err();
            assert_eq!((problem.start, problem.message.as_str()), (start, message), "{text}");
        }
        assert!(run(&"${A:-".repeat(40)).is_err());
    }

    #[test]
    fn unset_variables_are_named_once_and_only_where_they_count() {
        let variables = BTreeMap::<String, String>::new();
        let out = interpolate("$X ${X} ${Y:-${Z}} ${W:+${V}}", &variables, 100).unwrap();
        assert_eq!(out.unset.into_iter().collect::<Vec<_>>(), ["X", "Z"]);
    }

    #[test]
    fn variables_that_differ_in_the_shell_are_named_only_where_they_are_used() {
        struct Both(BTreeMap<String, String>);
        impl Variables for Both {
            fn value(&self, name: &str) -> Option<&str> {
                self.0.value(name)
            }
            fn differs_in_shell(&self, name: &str) -> bool {
                name != "SAME"
            }
        }
        let set = ["A", "B", "C", "D", "SAME"].map(|name| (name.to_owned(), "x".to_owned()));
        let text = "$SAME $A ${B:-$C} ${NOPE:+$D} ${NOPE}";
        let out = interpolate(text, &Both(set.into()), 100).unwrap();
        assert_eq!(out.other_in_shell.into_iter().collect::<Vec<_>>(), ["A", "B"]);
    }

    #[test]
    fn the_result_is_bounded() {
        let variables = BTreeMap::from([("A".to_owned(), "x".repeat(1000))]);
        assert!(interpolate(&"$A".repeat(100), &variables, 5000).is_err());
    }
}
