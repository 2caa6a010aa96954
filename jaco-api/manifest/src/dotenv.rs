//! Parses dotenv files as Compose does.
//!
//! Lines are `KEY=value`, `export KEY=value` or `KEY: value`. Text in single quotes is literal
//! except for `\'`, text in double quotes may have escapes, and both may span lines. A `#` after a
//! space begins a comment. Variables in unquoted and double-quoted values are replaced. `KEY`
//! without a value takes the value of the variable of this name, if there is one.
//! [`OuterVariables`] decides which value of a variable has precedence.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
};

use super::interpolate::{Variables, interpolate};

/// Limit of the size of a file.
pub(super) const MAX_BYTES: usize = 1 << 20;
/// Limit of the warnings about one file. Finding the position of each takes a pass over the file.
const MAX_WARNINGS: usize = 200;

/// The reason why a file could not be parsed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct DotenvError {
    /// Line in the file, from 1.
    pub(super) line: usize,
    /// The problem.
    pub(super) message: String,
}

/// The variables of a file.
pub(super) type Entries = BTreeMap<String, String>;

/// The variables from outside of the file.
#[derive(Clone, Copy)]
pub(super) struct OuterVariables<'a> {
    /// Variables with precedence over those of the file.
    pub(super) above: &'a dyn Variables,
    /// Values for variables that no earlier line of the file has set.
    pub(super) below: &'a dyn Variables,
}

/// The content of a parsed file.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct EnvFileContent {
    pub(super) entries: Entries,
    /// References to variables that probably do not have the intended value.
    pub(super) warnings: Vec<ReferenceWarning>,
    /// The names of the entries that refer to a variable that is not set.
    pub(super) incomplete: BTreeSet<String>,
}

/// A reference to a variable that probably does not have the intended value.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct ReferenceWarning {
    /// Line in the file, from 1.
    pub(super) line: usize,
    /// Column of the `$` in characters, from 1.
    pub(super) column: usize,
    /// The variable.
    pub(super) name: String,
    pub(super) reason: WarningReason,
}

/// The reason for a warning about a reference.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum WarningReason {
    /// The variable is not set, so the reference is replaced by nothing.
    Unset,
    /// The shell has another value, which is not used.
    OtherInShell,
    /// The file has another value, but that of the shell is used.
    ShellWins,
}

struct FileVariables<'a> {
    around: OuterVariables<'a>,
    file: &'a Entries,
}

impl Variables for FileVariables<'_> {
    fn value(&self, name: &str) -> Option<&str> {
        let file = || self.file.get(name).map(String::as_str);
        self.around.above.value(name).or_else(file).or_else(|| self.around.below.value(name))
    }

    fn differs_in_shell(&self, name: &str) -> bool {
        if let Some(value) = self.around.above.value(name) {
            let differs = self.file.get(name).is_some_and(|in_file| in_file != value);
            return self.around.above.differs_in_shell(name)
                || (differs && self.is_from_shell(name));
        }
        !self.file.contains_key(name) && self.around.below.differs_in_shell(name)
    }

    fn is_from_shell(&self, name: &str) -> bool {
        self.around.above.is_from_shell(name)
    }
}

/// Adds a name without a value: it takes the value of the variable of this name, if there is one.
fn insert_name(out: &mut Entries, name: &str, around: OuterVariables<'_>) {
    let below = || around.below.value(name).filter(|_| !out.contains_key(name));
    if let Some(value) = around.above.value(name).or_else(below) {
        let value = value.to_owned();
        out.insert(name.to_owned(), value);
    }
}

/// Returns the number of bytes that variables take in a resolved document.
pub(super) fn weigh(entries: &Entries) -> usize {
    entries.iter().map(|(name, value)| name.len() + value.len() + r#""": "", "#.len()).sum()
}

/// Parses a file.
pub(super) fn read(text: &str, around: OuterVariables<'_>) -> Result<EnvFileContent, DotenvError> {
    let text = &*normalize_text(text)?;
    let mut out = EnvFileContent::default();
    let mut rest = text;
    let mut left = MAX_BYTES;
    loop {
        rest = rest.trim_start();
        if rest.is_empty() {
            return Ok(out);
        }
        if rest.starts_with('#') {
            rest = after_line(rest);
            continue;
        }
        let start = rest;
        let fail = |message: String| DotenvError { line: line_of(text, start), message };
        let (name, value) = entry(rest).map_err(fail)?;
        let Some(value) = value else {
            rest = after_line(rest);
            insert_name(&mut out.entries, name, around);
            continue;
        };
        let (raw, tail, literal) = scalar(value).map_err(fail)?;
        rest = tail;
        let value = if literal {
            raw
        } else {
            let known = FileVariables { around, file: &out.entries };
            let done = interpolate(&raw, &known, left).map_err(|p| fail(p.message))?;
            if !done.unset.is_empty() {
                out.incomplete.insert(name.to_owned());
            }
            let unset = done.unset.into_iter().map(|name| (name, WarningReason::Unset));
            let other = done.other_in_shell.into_iter().map(|name| {
                if known.is_from_shell(&name) {
                    (name, WarningReason::ShellWins)
                } else {
                    (name, WarningReason::OtherInShell)
                }
            });
            let room = MAX_WARNINGS.saturating_sub(out.warnings.len());
            out.warnings.extend(unset.chain(other).take(room).map(|(name, reason)| {
                let (line, column) = place_of(text, value, &name);
                ReferenceWarning { line, column, name, reason }
            }));
            done.text
        };
        left = left.saturating_sub(value.len());
        out.entries.insert(name.to_owned(), value);
    }
}

/// Finds line and column of the first reference to a variable in `rest`, the end of `text`.
fn place_of(text: &str, rest: &str, name: &str) -> (usize, usize) {
    let refers = |at: &usize| {
        let after = &rest[at + 1..];
        let after = after.strip_prefix('{').unwrap_or(after).strip_prefix(name);
        let next = after.map(|after| after.bytes().next());
        next.is_some_and(|next| next.is_none_or(|b| b != b'_' && !b.is_ascii_alphanumeric()))
    };
    let at = rest.match_indices('$').map(|(at, _)| at).find(refers).unwrap_or(0);
    let before = &text[..text.len() - rest.len() + at];
    let line = before.rsplit('\n').next().unwrap_or_default();
    (before.matches('\n').count() + 1, line.chars().count() + 1)
}

/// Parses a file of format `raw`: lines `KEY=value` without quotes, escapes and variables.
pub(super) fn read_raw(text: &str, around: OuterVariables<'_>) -> Result<Entries, DotenvError> {
    let mut out = Entries::new();
    for (index, line) in normalize_text(text)?.lines().enumerate() {
        let line = line.trim_start();
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        let (name, value) = match line.split_once('=') {
            Some((name, value)) => (name, Some(value)),
            None => (line, None),
        };
        if name.is_empty() || name.contains(char::is_whitespace) {
            let message = format!("`{}` is not a valid variable name", super::report::cut(name));
            return Err(DotenvError { line: index + 1, message });
        }
        match value {
            Some(value) => drop(out.insert(name.to_owned(), value.to_owned())),
            None => insert_name(&mut out, name, around),
        }
    }
    Ok(out)
}

/// Removes a byte-order mark and converts all line ends to `\n`.
fn normalize_text(text: &str) -> Result<Cow<'_, str>, DotenvError> {
    if text.len() > MAX_BYTES {
        return Err(DotenvError { line: 1, message: "the file is larger than 1 MiB".to_owned() });
    }
    if text.contains('\0') {
        return Err(DotenvError { line: 1, message: "the file is not a text file".to_owned() });
    }
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    if !text.contains('\r') {
        Ok(text.into())
    } else if text.contains('\n') {
        Ok(text.replace("\r\n", "\n").into())
    } else {
        Ok(text.replace('\r', "\n").into())
    }
}

fn line_of(text: &str, rest: &str) -> usize {
    text[..text.len() - rest.len()].matches('\n').count() + 1
}

fn after_line(text: &str) -> &str {
    text.split_once('\n').map_or("", |(_, rest)| rest)
}

fn is_name(name: &str) -> bool {
    !name.is_empty() && name.chars().all(|c| c.is_alphanumeric() || "_.-[]".contains(c))
}

/// Returns true for white space within a line, including a no-break space.
fn is_space(c: char) -> bool {
    c.is_whitespace() && c != '\n'
}

/// Parses the name. Returns it with the text after `=` or `:`, if there is such a separator.
fn entry(text: &str) -> Result<(&str, Option<&str>), String> {
    let text = match text.strip_prefix("export") {
        Some(rest) if rest.starts_with(is_space) => rest.trim_start_matches(is_space),
        _ => text,
    };
    let end = text.find(['=', ':', '\n']).unwrap_or(text.len());
    let mut name = text[..end].trim_end();
    let separated = matches!(text.as_bytes().get(end), Some(b'=' | b':'));
    if !separated {
        name = name.split(" #").next().unwrap_or(name).trim_end();
    }
    if !is_name(name) {
        return Err(format!("`{}` is not a valid variable name", super::report::cut(name)));
    }
    Ok((name, separated.then(|| &text[end + 1..])))
}

/// Parses a value. Returns it with the rest of the text, and true if it is literal.
fn scalar(text: &str) -> Result<(String, &str, bool), String> {
    let given = text;
    let text = text.trim_start_matches(is_space);
    match text.chars().next() {
        Some('\'') => {
            let (value, rest) = single_quoted(&text[1..])?;
            Ok((value, tail(rest)?, true))
        }
        Some('"') => {
            let (value, rest) = double_quoted(&text[1..])?;
            Ok((value, tail(rest)?, false))
        }
        _ => {
            // A `#` directly after the `=` is part of the value.
            let (line, rest) = given.split_once('\n').unwrap_or((given, ""));
            let comment = line.match_indices('#').find(|(i, _)| line[..*i].ends_with([' ', '\t']));
            let value = comment.map_or(line, |(i, _)| &line[..i]);
            Ok((value.trim().to_owned(), rest, false))
        }
    }
}

/// Checks that only a comment follows a closing quote, and returns the text after this line.
fn tail(text: &str) -> Result<&str, String> {
    let (line, rest) = text.split_once('\n').unwrap_or((text, ""));
    let line = line.trim();
    if line.is_empty() || line.starts_with('#') {
        return Ok(rest);
    }
    Err(format!("`{}` follows the closing quote", super::report::cut(line)))
}

/// Parses text in single quotes, where `\'` is the only escape.
fn single_quoted(text: &str) -> Result<(String, &str), String> {
    let mut out = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '\'' => return Ok((out, &text[at + 1..])),
            '\\' => match chars.next() {
                Some((_, '\'')) => out.push('\''),
                Some((_, c)) => out.extend(['\\', c]),
                None => break,
            },
            c => out.push(c),
        }
    }
    Err("a single quote is not closed".to_owned())
}

fn double_quoted(text: &str) -> Result<(String, &str), String> {
    let mut out = String::new();
    let mut chars = text.char_indices();
    while let Some((at, c)) = chars.next() {
        match c {
            '"' => return Ok((out, &text[at + 1..])),
            '\\' => match chars.next().map(|(_, c)| c) {
                Some('n') => out.push('\n'),
                Some('r') => out.push('\r'),
                Some('t') => out.push('\t'),
                Some('a') => out.push('\x07'),
                Some('b') => out.push('\x08'),
                Some('f') => out.push('\x0c'),
                Some('v') => out.push('\x0b'),
                Some('0') => out.push(octal(&mut chars).ok_or(NUL)?),
                Some(c @ ('"' | '\\')) => out.push(c),
                // The replacement of variables, which follows, turns this into a single `$`.
                Some('$') => out.push_str("$$"),
                Some(c) => out.extend(['\\', c]),
                None => break,
            },
            c => out.push(c),
        }
    }
    Err("a double quote is not closed".to_owned())
}

/// The environment of a process cannot contain such a value.
const NUL: &str = "`\\0` is the character NUL, which no variable can contain";

/// Parses up to three octal digits after `\0`. Returns `None` for the character NUL.
fn octal(chars: &mut std::str::CharIndices<'_>) -> Option<char> {
    let mut code = 0;
    for _ in 0..3 {
        let next = chars.as_str().chars().next();
        let Some(digit) = next.and_then(|c| c.to_digit(8)).filter(|d| code * 8 + d < 256) else {
            break;
        };
        code = code * 8 + digit;
        chars.next();
    }
    char::from_u32(code).filter(|c| *c != '\0')
}

#[cfg(test)]
mod tests {
    use super::*;

    fn outer() -> BTreeMap<String, String> {
        BTreeMap::from([("HOST".to_owned(), "h1".to_owned())])
    }

    /// Parses a file; `above` has precedence over its lines.
    fn content(
        text: &str,
        above: &BTreeMap<String, String>,
    ) -> Result<EnvFileContent, DotenvError> {
        read(text, OuterVariables { above, below: &BTreeMap::new() })
    }

    fn value(text: &str) -> String {
        content(text, &outer()).unwrap().entries["A"].clone()
    }

    #[test]
    fn values_are_read_as_compose_reads_them() {
        for (text, expected) in [
            ("A=1", "1"),
            ("export A=1\r\n", "1"),
            ("A: 1", "1"),
            ("A = 1 ", "1"),
            ("A=a # comment", "a"),
            ("A=a#b", "a#b"),
            ("A=# no comment", "# no comment"),
            ("A= # comment", ""),
            ("A=#s3cret", "#s3cret"),
            ("A=\t#comment", ""),
            ("A='it\\'s' # c", "it's"),
            ("A='a\\nb\\\\'", "a\\nb\\\\"),
            ("A='two\n$lines'", "two\n$lines"),
            ("A=\"tab\\tbell\\a\\v\\f\\b\"", "tab\tbell\x07\x0b\x0c\x08"),
            ("A=\"\\033[1m \\07\"", "\x1b[1m \x07"),
            ("A=\"it\\'s \\x\"", "it\\'s \\x"),
            ("A=\"${HOST:-${NOPE:-x}} # c\"", "h1 # c"),
            ("A=\"a\\\\b\"", "a\\b"),
            ("A=plain \"quotes\" inside", "plain \"quotes\" inside"),
            ("export\tA=1", "1"),
            ("A='a $HOST # b' # c", "a $HOST # b"),
            ("A=\"a\\nb $HOST\"", "a\nb h1"),
            ("A=\"\\$HOST\"", "$HOST"),
            ("A=\"two\nlines\"", "two\nlines"),
            ("A=$HOST/${NOPE:-x}", "h1/x"),
            ("B=2\nA=$B", "2"),
            ("HOST=mine\nA=$HOST", "h1"),
            ("A=a=b:c", "a=b:c"),
            ("\u{feff}# c\n\nA=1", "1"),
            ("A=1\nA=2", "2"),
            ("A=$$x", "$x"),
            ("A=pa$ 5$", "pa$ 5$"),
            ("A\u{a0}=\u{a0}'1'\u{a0}\r\n", "1"),
            ("export\u{a0}A=1", "1"),
            ("A='two\r\nlines'\r\n", "two\nlines"),
            ("B=2\rA=1\r", "1"),
        ] {
            assert_eq!(value(text), expected, "{text:?}");
        }
        let out = content("A\nHOST\nC=\nD=1\nD\n1É.-[0]=x", &outer()).unwrap().entries;
        let expected = [("HOST", "h1"), ("C", ""), ("D", "1"), ("1É.-[0]", "x")];
        assert_eq!(out, expected.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
    }

    #[test]
    fn what_is_above_wins_and_what_is_below_fills_in() {
        let map = |name: &str, value: &str| Entries::from([(name.to_owned(), value.to_owned())]);
        let above = map("UP", "above");
        let below = map("DOWN", "below");
        let around = OuterVariables { above: &above, below: &below };
        let text = "UP=own\nA=$UP\nB=$DOWN\nDOWN=own\nC=$DOWN\nDOWN\nUP";
        let out = read(text, around).unwrap().entries;
        let expected =
            [("A", "above"), ("B", "below"), ("C", "own"), ("DOWN", "own"), ("UP", "above")];
        assert_eq!(out, expected.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
    }

    #[test]
    fn a_reference_that_gives_nothing_is_named_with_its_place() {
        let text =
            "\u{feff}# c\r\n\r\nPW=é$HOST$def9$def\r\nL=\"a\n ${def:+x}${def9}\"\nQ='$def9' $";
        let found = content(&text.replace("' $", "'"), &outer()).unwrap().warnings;
        let found: Vec<_> = found.iter().map(|d| (d.line, d.column, &*d.name, d.reason)).collect();
        let unset = WarningReason::Unset;
        assert_eq!(found, [(3, 15, "def", unset), (3, 10, "def9", unset), (5, 11, "def9", unset)]);
    }

    #[test]
    fn what_is_wrong_is_said_with_its_line() {
        for (text, line) in [
            ("A=1\nB='x", 2),
            ("A=\"x", 1),
            ("\n\na b=1", 3),
            ("=1", 1),
            ("A='x' y", 1),
            ("A=${", 1),
        ] {
            assert_eq!(content(text, &outer()).unwrap_err().line, line, "{text:?}");
        }
    }

    #[test]
    fn raw_files_are_taken_as_they_are() {
        let above = outer();
        let around = OuterVariables { above: &above, below: &Entries::new() };
        let out = read_raw("# c\n  A='$HOST' # x\r\n\nB\nHOST\nC= \nD+=1", around).unwrap();
        let expected = [("A", "'$HOST' # x"), ("HOST", "h1"), ("C", " "), ("D+", "1")];
        assert_eq!(out, expected.map(|(k, v)| (k.to_owned(), v.to_owned())).into());
        assert_eq!(read_raw("A=1\nB C=1", around).unwrap_err().line, 2);
    }
}
