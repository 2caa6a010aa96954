//! Collects the problems of a manifest file and of the files that it includes.
//!
//! In: problems with a mark, which is a position in one of the files. Out: [`Diagnostic`]s with file, line, path and
//! source line. The number and size of diagnostics are limited, so that a malicious file cannot cause a huge
//! response.

use std::{
    borrow::Cow,
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
};

use super::{Diagnostic, DiagnosticTopic, Severity, unused::EntryUsage, yaml::name_false_space};
use jaco_model::error::ErrorCode;

/// Limit of the problems in a report.
const MAX_PROBLEMS: usize = 200;
/// Limit of the length of a source line that is quoted.
const MAX_LINE_BYTES: usize = 240;
/// Limit of the ports in all ranges of a file.
const MAX_PORTS: u32 = 20_000;

/// A position in a file.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Mark {
    /// Line, from 1.
    pub(super) line: u32,
    /// Column in characters, from 1.
    pub(super) column: u32,
    /// Characters on that line; at least 1.
    pub(super) length: u32,
    /// First byte.
    pub(super) start: u32,
    /// Byte after the last.
    pub(super) end: u32,
    /// The index of the file in the report: 0 is the main file, the others are those that it includes.
    pub(super) file: u16,
}

/// A file with its text.
struct SourceText<'s> {
    name: Cow<'s, str>,
    text: Cow<'s, str>,
    /// The offsets at which its lines begin.
    lines: Vec<u32>,
}

/// A mistake that occurs in several places and is reported once.
struct Cause {
    /// The index of its diagnostic.
    index: usize,
    /// The position of its diagnostic.
    mark: Mark,
    /// Files and lines of the other places.
    places: Vec<(u16, u32)>,
}

/// The problems of a file, and of the files that it includes, so far.
pub(super) struct ProblemList<'s> {
    name: &'s str,
    texts: Vec<SourceText<'s>>,
    partial: bool,
    path: String,
    /// Offset of the last part of the path. It is stored because a key may contain dots.
    part: usize,
    found: Vec<Diagnostic>,
    left_out: usize,
    notices: BTreeMap<&'static str, (usize, u32)>,
    causes: BTreeMap<String, Cause>,
    ports_left: u32,
    suppressed: BTreeSet<(u16, u32)>,
    /// Messages by position. A value that is used twice is reported once.
    reported: BTreeSet<(Mark, String)>,
    /// The likely reason of any error about a value, by its file and its first byte.
    reasons: BTreeMap<(u16, u32), String>,
    usage: EntryUsage,
    /// The unused entries that have an error.
    failed_entries: BTreeSet<String>,
}

impl<'s> SourceText<'s> {
    fn new(name: impl Into<Cow<'s, str>>, text: impl Into<Cow<'s, str>>) -> Self {
        let text = text.into();
        let mut lines = vec![0];
        let bytes = text.as_bytes();
        for (i, byte) in bytes.iter().enumerate() {
            let ends = *byte == b'\n' || (*byte == b'\r' && bytes.get(i + 1) != Some(&b'\n'));
            if ends {
                lines.push(u32::try_from(i + 1).unwrap_or(u32::MAX));
            }
        }
        Self { name: name.into(), text, lines }
    }
}

impl<'s> ProblemList<'s> {
    pub(super) fn new(name: &'s str, text: &'s str) -> Self {
        Self {
            name,
            texts: vec![SourceText::new(name, text)],
            partial: false,
            path: String::new(),
            part: 0,
            found: Vec::new(),
            left_out: 0,
            notices: BTreeMap::new(),
            causes: BTreeMap::new(),
            ports_left: MAX_PORTS,
            suppressed: BTreeSet::new(),
            reported: BTreeSet::new(),
            reasons: BTreeMap::new(),
            usage: EntryUsage::default(),
            failed_entries: BTreeSet::new(),
        }
    }

    /// Returns the name of the main file.
    pub(super) fn file(&self) -> &'s str {
        self.name
    }

    /// Adds a file and returns its index for marks.
    pub(super) fn add_file(&mut self, name: String, text: String) -> u16 {
        let index = u16::try_from(self.texts.len()).unwrap_or(u16::MAX);
        self.texts.push(SourceText::new(name, text));
        index
    }

    /// Returns the name of the file of a mark.
    pub(super) fn file_of(&self, mark: Mark) -> &str {
        self.texts.get(usize::from(mark.file)).map_or(self.name, |t| &t.name)
    }

    /// Records that an included file could not be read. Undefined names may be defined there, so they are not
    /// reported.
    pub(super) fn mark_incomplete(&mut self) {
        self.partial = true;
    }

    /// Returns true if all included files were read.
    pub(super) fn is_complete(&self) -> bool {
        !self.partial
    }

    /// Sets the entries that nothing uses. From now on they get no warnings, because they do not
    /// run. Each gets its first error, even if others share it, so that all can be left out at once.
    pub(super) fn set_usage(&mut self, usage: &EntryUsage) {
        let errors = self.found.iter().filter(|problem| problem.severity == Severity::Error);
        let failed = errors.filter_map(|error| usage.find_unused(&error.path));
        self.failed_entries = failed.map(str::to_owned).collect();
        self.usage = usage.clone();
    }

    /// Returns whether a path belongs to an entry that nothing uses.
    pub(super) fn is_unused(&self, path: &str) -> bool {
        self.usage.find_unused(path).is_some()
    }

    /// Sets a reason that is added to every error about a value.
    pub(super) fn explain_errors(&mut self, mark: Mark, reason: String) {
        self.reasons.insert((mark.file, mark.start), reason);
    }

    /// Returns the text of a mark; empty if it is outside of the file.
    pub(super) fn slice(&self, mark: Mark) -> &str {
        let text = self.texts.get(usize::from(mark.file)).map_or("", |t| &*t.text);
        text.get(mark.start as usize..mark.end as usize).unwrap_or("")
    }

    /// Creates a mark for a range of bytes of a file.
    pub(super) fn mark_at(&self, file: u16, start: usize, end: usize) -> Mark {
        let Some(SourceText { text, lines, .. }) = self.texts.get(usize::from(file)) else {
            return Mark::default();
        };
        let index = lines.partition_point(|l| *l as usize <= start).max(1) - 1;
        let from = lines[index] as usize;
        let column = text.get(from..start).map_or(0, |s| s.chars().count());
        let length = text.get(start..end).map_or(1, |s| s.chars().count());
        let narrow = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        Mark {
            line: narrow(index + 1),
            column: narrow(column + 1),
            length: narrow(length.max(1)),
            start: narrow(start),
            end: narrow(end),
            file,
        }
    }

    /// Runs `f` with `key` added to the path.
    pub(super) fn within<R>(&mut self, key: &str, f: impl FnOnce(&mut Self) -> R) -> R {
        let length = self.path.len();
        let part = self.part;
        if !self.path.is_empty() {
            self.path.push('.');
        }
        self.part = self.path.len();
        self.path.push_str(key);
        let result = f(self);
        self.path.truncate(length);
        self.part = part;
        result
    }

    /// Runs `f` with an empty path, for problems in another file or of a whole file.
    pub(super) fn at_root<R>(&mut self, f: impl FnOnce(&mut Self) -> R) -> R {
        let path = std::mem::take(&mut self.path);
        let part = std::mem::take(&mut self.part);
        let result = f(self);
        self.path = path;
        self.part = part;
        result
    }

    /// Runs `f` with `[index]` added to the path.
    pub(super) fn item<R>(&mut self, index: usize, f: impl FnOnce(&mut Self) -> R) -> R {
        let length = self.path.len();
        let _ = write!(self.path, "[{index}]");
        let result = f(self);
        self.path.truncate(length);
        result
    }

    /// Returns the current path, for example `services.web.ports[0]`.
    pub(super) fn path(&self) -> &str {
        &self.path
    }

    /// Returns the last part of the path in backticks, as the subject of messages.
    pub(super) fn subject(&self) -> String {
        match self.path.get(self.part..) {
            Some("") | None => "the document".to_owned(),
            Some(last) => format!("`{}`", cut(last)),
        }
    }

    /// Reports an error.
    pub(super) fn error(&mut self, mark: Mark, message: impl Into<String>) {
        self.add(Severity::Error, ErrorCode::ValidationFailed, mark, message.into(), None);
    }

    /// Reports an error with a hint.
    pub(super) fn error_hint(
        &mut self,
        mark: Mark,
        message: impl Into<String>,
        hint: impl Into<String>,
    ) {
        let hint = Some(hint.into());
        self.add(Severity::Error, ErrorCode::ValidationFailed, mark, message.into(), hint);
    }

    /// Reports an error with its own code. The default hint is that of the code.
    pub(super) fn coded(
        &mut self,
        code: ErrorCode,
        mark: Mark,
        message: impl Into<String>,
        hint: Option<String>,
    ) {
        let hint = hint.or_else(|| Some(code.hint().to_owned()).filter(|h| !h.is_empty()));
        self.add(Severity::Error, code, mark, message.into(), hint);
    }

    /// Reports a warning about something that is accepted but probably not intended.
    pub(super) fn warn(&mut self, mark: Mark, message: impl Into<String>, hint: Option<String>) {
        self.add(Severity::Warning, ErrorCode::ValidationFailed, mark, message.into(), hint);
    }

    /// Reports a warning that programs act on.
    pub(super) fn warn_about(
        &mut self,
        topic: DiagnosticTopic,
        mark: Mark,
        message: String,
        hint: Option<String>,
    ) {
        let index = self.found.len();
        self.warn(mark, message, hint);
        // The warning is left out if it repeats another, or if the list is full.
        if let Some(warning) = self.found.get_mut(index) {
            warning.topic = Some(topic);
        }
    }

    /// Reports a warning about the manifest as a whole, which has no position.
    pub(super) fn warn_in_general(&mut self, message: String, hint: Option<String>) {
        if !self.full() {
            self.found.push(Diagnostic::of_cluster(message, hint));
        }
    }

    /// Reports an attribute without effect as a warning, once per file, with the number of further places.
    pub(super) fn notice(&mut self, mark: Mark, attribute: &'static str, reason: &str) {
        if self.is_unused(&self.path) {
            return;
        }
        if !self.full() && !self.reported.insert((mark, attribute.to_owned())) {
            return;
        }
        if let Some((index, count)) = self.notices.get_mut(attribute) {
            *count += 1;
            let index = *index;
            let count = *count;
            let places = if count == 1 { "place" } else { "places" };
            self.found[index].message =
                format!("`{attribute}` has no effect, here and in {count} more {places}: {reason}");
            return;
        }
        let index = self.found.len();
        self.warn(mark, format!("`{attribute}` has no effect: {reason}"), None);
        if self.found.len() > index {
            self.notices.insert(attribute, (index, 0));
        }
    }

    /// Calls `say` to report a mistake, unless the same `cause` was reported before. Then only the line is added to the
    /// earlier message.
    pub(super) fn once(&mut self, cause: String, mark: Mark, say: impl FnOnce(&mut Self)) {
        if self.is_unused(&self.path) {
            return say(self);
        }
        if let Some(known) = self.causes.get_mut(&cause) {
            // A file that several services use has the same mistake each time.
            if known.mark != mark {
                known.places.push((mark.file, mark.line.max(1)));
            }
            return;
        }
        let index = self.found.len();
        say(self);
        if self.found.len() > index {
            self.causes.insert(cause, Cause { index, mark, places: Vec::new() });
        }
    }

    /// Adds the other places to the messages about repeated mistakes.
    fn append_places(&mut self) {
        for (_, Cause { index, mark, places }) in std::mem::take(&mut self.causes) {
            let file = mark.file;
            let here = places.iter().filter(|(of, _)| *of == file).map(|(_, line)| *line);
            let mut again: Vec<String> = Vec::from_iter(list_other_lines(here.collect()));
            // One place in another file is sufficient.
            let elsewhere = places.iter().find(|(of, _)| *of != file);
            let elsewhere = elsewhere.and_then(|(of, line)| {
                Some(format!("also at {}:{line}", self.texts.get(usize::from(*of))?.name))
            });
            again.extend(elsewhere);
            if !again.is_empty()
                && let Some(diagnostic) = self.found.get_mut(index)
            {
                diagnostic.message.push_str(&format!(" ({})", again.join(", ")));
            }
        }
    }

    /// Counts ports of ranges. Returns false if the file has more than the limit.
    pub(super) fn take_ports(&mut self, count: u32) -> bool {
        let enough = count <= self.ports_left;
        self.ports_left = self.ports_left.saturating_sub(count);
        enough
    }

    /// Suppresses further problems of a value, because they are consequences of one that was reported.
    pub(super) fn suppress(&mut self, mark: Mark) {
        self.suppressed.insert((mark.file, mark.start));
    }

    /// Returns true if the limit is reached. Further problems are only counted, so callers can skip expensive messages.
    pub(super) fn full(&self) -> bool {
        self.found.len() >= MAX_PROBLEMS
    }

    /// Returns true if there is an error.
    pub(super) fn failed(&self) -> bool {
        self.found.iter().any(|d| d.severity == Severity::Error)
    }

    /// Returns all problems, ordered by position.
    pub(super) fn finish(mut self) -> Vec<Diagnostic> {
        self.append_places();
        // The main file comes first, then the others in the order in which they were read.
        let places: BTreeMap<&str, usize> =
            self.texts.iter().enumerate().rev().map(|(i, t)| (&*t.name, i)).collect();
        self.found.sort_by(|a, b| {
            let key = |d: &Diagnostic| (places.get(d.file.as_str()).copied(), d.line, d.column);
            (key(a), a.severity, &a.message).cmp(&(key(b), b.severity, &b.message))
        });
        self.found.dedup();
        if self.left_out > 0
            && let Some(last) = self.found.last().cloned()
        {
            let message = format!("{} more problems are not shown", self.left_out);
            self.found.push(Diagnostic {
                message,
                hint: None,
                path: String::new(),
                topic: None,
                ..last
            });
        }
        self.found
    }

    /// Records a problem, and returns whether it is news.
    fn admit(&mut self, severity: Severity, mark: Mark, message: &str) -> bool {
        if let Some(entry) = self.usage.find_unused(&self.path) {
            return severity == Severity::Error && self.failed_entries.insert(entry.to_owned());
        }
        if self.suppressed.contains(&(mark.file, mark.start)) {
            return false;
        }
        self.full() || self.reported.insert((mark, message.to_owned()))
    }

    fn add(
        &mut self,
        severity: Severity,
        code: ErrorCode,
        mark: Mark,
        mut message: String,
        hint: Option<String>,
    ) {
        if !self.admit(severity, mark, &message) {
            return;
        }
        if severity == Severity::Error
            && let Some(reason) = self.reasons.get(&(mark.file, mark.start))
        {
            let _ = write!(message, "; {reason}");
        }
        if self.found.len() >= MAX_PROBLEMS {
            // An error replaces a warning, because errors decide about the validity of the manifest.
            let spare = (severity == Severity::Error)
                .then(|| self.found.iter().rposition(|d| d.severity == Severity::Warning))
                .flatten();
            self.left_out += 1;
            let Some(index) = spare else { return };
            self.append_places();
            self.found.remove(index);
            self.notices.clear();
        }
        self.found.push(Diagnostic {
            severity,
            code,
            file: self.file_of(mark).to_owned(),
            line: mark.line.max(1),
            column: mark.column.max(1),
            length: mark.length.max(1),
            source: self.line(mark),
            path: self.path.clone(),
            message,
            hint,
            topic: None,
        });
    }

    /// Returns the line of a mark; empty if it is too long to quote.
    pub(super) fn line(&self, mark: Mark) -> String {
        let Some(SourceText { text, lines, .. }) = self.texts.get(usize::from(mark.file)) else {
            return String::new();
        };
        let index = mark.line.max(1) as usize - 1;
        let Some(start) = lines.get(index) else { return String::new() };
        let end = lines.get(index + 1).map_or(text.len(), |l| *l as usize);
        let line = text.get(*start as usize..end).unwrap_or("");
        let line = line.trim_end_matches(['\n', '\r']);
        if line.len() > MAX_LINE_BYTES { String::new() } else { line.to_owned() }
    }
}

/// Formats the other lines with a mistake: `also on lines 3, 7`.
fn list_other_lines(mut lines: Vec<u32>) -> Option<String> {
    const MAX_LISTED_LINES: usize = 8;
    if lines.is_empty() {
        return None;
    }
    lines.sort_unstable();
    lines.dedup();
    let shown: Vec<String> = lines.iter().take(MAX_LISTED_LINES).map(u32::to_string).collect();
    let word = if lines.len() == 1 { "line" } else { "lines" };
    let more = match lines.len().saturating_sub(MAX_LISTED_LINES) {
        0 => String::new(),
        more => format!(" and {more} more"),
    };
    Some(format!("also on {word} {}{more}", shown.join(", ")))
}

/// Lists names in backticks, with the number of those that do not fit.
pub(super) fn list_quoted(names: &[&str]) -> String {
    const MAX_LISTED_NAMES: usize = 40;
    let quoted = names.iter().take(MAX_LISTED_NAMES).map(|name| format!("`{}`", cut(name)));
    let listed = Vec::from_iter(quoted).join(", ");
    match names.len().saturating_sub(MAX_LISTED_NAMES) {
        0 => listed,
        more => format!("{listed} and {more} more"),
    }
}

/// Shortens a text of the file for a message: one line, at most 60 characters. Characters that
/// cannot be seen are spelled out, because they may be the mistake.
pub(super) fn cut(text: &str) -> String {
    let mut out = String::new();
    for c in text.chars().take(60) {
        if c.is_control() {
            out.push('\u{fffd}');
        } else if name_false_space(c).is_some() {
            let _ = write!(out, "<U+{:04X}>", u32::from(c));
        } else {
            out.push(c);
        }
    }
    if text.chars().nth(60).is_some() {
        out.push('…');
    }
    out
}
