//! Parses YAML into a tree, with limits of the size, the depth and the number of values.

use std::collections::{BTreeMap, BTreeSet};

use granit_parser::{Event, Parser, ScalarStyle, Span, StructureStyle, Tag};

use super::{
    MappingEntry, Merging, Scalar, Value, YamlNode,
    spaces::find_false_space,
    syntax::{explain, find_code_fence},
    tags::{Tags, is_standard},
};
use crate::report::{Mark, ProblemList, cut};
use jaco_model::error::ErrorCode;

/// Limit of the size of a file.
pub(crate) const MAX_BYTES: usize = 4 << 20;
/// Limit of the values in a document. The values of an anchor count at every alias.
pub(crate) const MAX_NODES: usize = 500_000;
/// Limit of the nesting.
const MAX_DEPTH: usize = 64;
/// Limit of the documents in one compose file.
const MAX_DOCUMENTS: usize = 32;
/// Number of bytes of a string that count as one more value.
const BYTES_PER_NODE: usize = 64;

/// Returns the number of values that a string counts as. Every copy of a long one costs its bytes.
pub(super) fn weigh_text(text: &str) -> usize {
    1 + text.len() / BYTES_PER_NODE
}

/// A complete value that an alias may refer to.
struct Anchored {
    node: YamlNode,
    height: usize,
    size: usize,
}

/// A list or mapping that is not complete yet.
struct OpenCollection {
    mark: Mark,
    merging: Merging,
    anchor: usize,
    value: Value,
    /// The key whose value comes next.
    key: Option<MappingKey>,
    keys: BTreeMap<String, Mark>,
    merges: Vec<YamlNode>,
    height: usize,
    size: usize,
}

enum MappingKey {
    Plain(String, Mark),
    Merge,
    /// An invalid key, which was reported. Its value is ignored.
    Refused,
}

struct TreeBuilder<'r, 's> {
    report: &'r mut ProblemList<'s>,
    /// The index of the file in the report.
    file: u16,
    tags: Tags,
    stack: Vec<OpenCollection>,
    anchors: BTreeMap<usize, Anchored>,
    nodes: usize,
    root: Option<YamlNode>,
}

/// The error if parsing stopped. The problem was reported.
struct ParsingStopped;

/// Parses the main file of a report, which must contain one document. Reports problems and then returns `None`. An
/// empty file results in null.
pub(crate) fn read(text: &str, report: &mut ProblemList<'_>) -> Option<YamlNode> {
    read_file(0, text, Tags::Plain, report)
}

/// Parses any file of a report.
pub(crate) fn read_file(
    file: u16,
    text: &str,
    tags: Tags,
    report: &mut ProblemList<'_>,
) -> Option<YamlNode> {
    if !check_text(file, text, report) {
        return None;
    }
    let mut options = granit_parser::Options::default();
    options.emit_comments = false;
    let mut builder = TreeBuilder {
        report,
        file,
        tags,
        stack: Vec::new(),
        anchors: BTreeMap::new(),
        nodes: 0,
        root: None,
    };
    let mut documents = Vec::new();
    let most = if matches!(tags, Tags::Merging) { MAX_DOCUMENTS } else { 1 };
    for next in Parser::new_from_str_with_options(text, options) {
        let (event, span) = match next {
            Ok(next) => next,
            Err(error) => {
                builder.refuse_syntax(&error, text);
                return None;
            }
        };
        if let Event::DocumentStart { .. } = event {
            documents.extend(builder.root.take());
            if documents.len() >= most {
                let mark = builder.mark(&span);
                builder.report.coded(
                    ErrorCode::ParseFailed,
                    mark,
                    if most == 1 {
                        "the file contains more than one document".to_owned()
                    } else {
                        format!("the file contains more than {most} documents")
                    },
                    Some("remove the `---` line, or split the file".to_owned()),
                );
                return None;
            }
        }
        if builder.event(event, &span).is_err() {
            return None;
        }
    }
    let start = Mark { line: 1, column: 1, file, ..Mark::default() };
    let earlier = documents.into_iter().filter(|document| !document.is_null());
    let merged = earlier
        .chain(builder.root)
        .reduce(|base, next| crate::fold::merge_documents(base, next, report));
    Some(merged.unwrap_or_else(|| YamlNode::null(start)))
}

/// Checks the size of a file, and that it contains no control characters.
fn check_text(file: u16, text: &str, report: &mut ProblemList<'_>) -> bool {
    let start = Mark { line: 1, column: 1, length: 1, start: 0, end: 0, file };
    if text.len() > MAX_BYTES {
        let message = format!("the file has {} bytes; the limit is 4 MiB", text.len());
        report.coded(ErrorCode::ParseFailed, start, message, None);
        return false;
    }
    let control = |c: char| (c < ' ' && !matches!(c, '\t' | '\n' | '\r')) || c == '\x7f';
    if let Some(at) = text.find(control) {
        let mark = report.mark_at(file, at, at + 1);
        report.coded(
            ErrorCode::ParseFailed,
            mark,
            format!("control character U+{:04X}: this is not a text file", text.as_bytes()[at]),
            None,
        );
        return false;
    }
    true
}

fn mark(span: &Span) -> Mark {
    let narrow = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
    let range = span.byte_range().unwrap_or(0..0);
    let length = if span.start.line() == span.end.line() {
        span.end.col().saturating_sub(span.start.col())
    } else {
        1
    };
    Mark {
        line: narrow(span.start.line()),
        column: narrow(span.start.col() + 1),
        length: narrow(length.max(1)),
        start: narrow(range.start),
        end: narrow(range.end),
        file: 0,
    }
}

impl TreeBuilder<'_, '_> {
    fn mark(&self, span: &Span) -> Mark {
        Mark { file: self.file, ..mark(span) }
    }

    fn refuse_syntax(&mut self, error: &granit_parser::ScanError, text: &str) {
        let at = error.marker();
        let narrow = |n: usize| u32::try_from(n).unwrap_or(u32::MAX);
        let mark = Mark {
            line: narrow(at.line()),
            column: narrow(at.col() + 1),
            length: 1,
            file: self.file,
            ..Mark::default()
        };
        if let granit_parser::ErrorKind::RecursionLimitExceeded = error.kind() {
            return self.too_deep(mark);
        }
        if let Some(fence) = find_code_fence(text, mark) {
            return self.report.coded(
                ErrorCode::ParseFailed,
                fence.mark,
                fence.message,
                fence.hint,
            );
        }
        // The cause of a syntax error may be on the line above.
        let near = [mark.line.saturating_sub(1).max(1), mark.line];
        if near.into_iter().any(|line| self.refuse_false_space(line).is_err()) {
            return;
        }
        let problem = explain(error, text, mark, self.report);
        self.report.coded(ErrorCode::ParseFailed, problem.mark, problem.message, problem.hint);
    }

    /// Reports a character that only looks like a space, where YAML needs a space.
    fn refuse_false_space(&mut self, line: u32) -> Result<(), ParsingStopped> {
        let mark = Mark { line, length: 1, file: self.file, ..Mark::default() };
        let source = self.report.line(mark);
        let Some((before, name)) = find_false_space(&source) else { return Ok(()) };
        let mark = Mark { column: u32::try_from(before + 1).unwrap_or(u32::MAX), ..mark };
        let message = format!("{name} is not a valid space here");
        let hint = "replace it with an ordinary space".to_owned();
        self.report.coded(ErrorCode::ParseFailed, mark, message, Some(hint));
        Err(ParsingStopped)
    }

    fn event(&mut self, event: Event<'_>, span: &Span) -> Result<(), ParsingStopped> {
        let mut mark = self.mark(span);
        match event {
            Event::Scalar { value: text, style, anchor_id: anchor, tag, .. } => {
                let is_plain = matches!(style, ScalarStyle::Plain { .. });
                if is_plain && !text.is_ascii() {
                    self.refuse_false_space(mark.line)?;
                }
                let text = text.into_owned();
                if matches!(style, ScalarStyle::Literal { .. } | ScalarStyle::Folded { .. }) {
                    mark.length = 1;
                }
                let merging = self.tags.merging(tag.as_deref());
                let plain = match merging {
                    Merging::Usual => self.plain(is_plain, tag.as_deref(), &mark)?,
                    _ => is_plain,
                };
                let size = weigh_text(&text);
                let value = Value::Scalar(Scalar { text, plain });
                let node = YamlNode { mark, value, merging };
                self.nodes += size;
                self.finish(node, anchor, 0, size)
            }
            Event::SequenceStart { style, anchor_id: anchor, tag, .. } => {
                self.open(Value::List(Vec::new()), style, mark, anchor, tag.as_deref())
            }
            Event::MappingStart { style, anchor_id: anchor, tag, .. } => {
                self.open(Value::Map(Vec::new()), style, mark, anchor, tag.as_deref())
            }
            Event::SequenceEnd { .. } | Event::MappingEnd { .. } => self.close(),
            Event::Alias { anchor_id, .. } => self.alias(anchor_id, mark),
            _ => Ok(()),
        }
    }

    /// Returns true if a scalar may be a number, boolean or null.
    fn plain(
        &mut self,
        is_plain: bool,
        tag: Option<&Tag>,
        mark: &Mark,
    ) -> Result<bool, ParsingStopped> {
        match tag.map(|t| (t.core_suffix(), t)) {
            None => Ok(is_plain),
            Some((Some("str"), _)) => Ok(false),
            Some((Some("int" | "bool" | "float" | "null"), _)) => Ok(true),
            Some((_, tag)) if tag.original() == "!" => Ok(false),
            // Tools that rewrite a file spell out these tags, which change nothing.
            Some((_, tag)) if is_standard(tag, "merge") => Ok(true),
            Some((_, tag)) if is_standard(tag, "timestamp") => Ok(false),
            Some((_, tag)) => self.refuse_tag(tag, mark),
        }
    }

    fn refuse_tag<T>(&mut self, tag: &Tag, mark: &Mark) -> Result<T, ParsingStopped> {
        let message = format!("the tag `{}` is not supported", cut(&tag.original()));
        self.report.coded(ErrorCode::ParseFailed, *mark, message, None);
        Err(ParsingStopped)
    }

    fn open(
        &mut self,
        value: Value,
        style: StructureStyle,
        mut mark: Mark,
        anchor: usize,
        tag: Option<&Tag>,
    ) -> Result<(), ParsingStopped> {
        let merging = self.tags.merging(tag);
        if let Some(tag) = tag
            && merging == Merging::Usual
            && !matches!(tag.core_suffix(), Some("map" | "seq"))
        {
            return self.refuse_tag(tag, &mark);
        }
        if style == StructureStyle::Block {
            mark.length = 1;
        }
        self.nodes += 1;
        if self.stack.len() >= MAX_DEPTH {
            self.too_deep(mark);
            return Err(ParsingStopped);
        }
        self.stack.push(OpenCollection {
            mark,
            merging,
            anchor,
            value,
            key: None,
            keys: BTreeMap::new(),
            merges: Vec::new(),
            height: 0,
            size: 1,
        });
        Ok(())
    }

    fn too_deep(&mut self, mark: Mark) {
        let message = format!("the document is nested more than {MAX_DEPTH} levels deep");
        self.report.coded(ErrorCode::ParseFailed, mark, message, None);
    }

    fn close(&mut self) -> Result<(), ParsingStopped> {
        let Some(mut open) = self.stack.pop() else { return Ok(()) };
        if !open.merges.is_empty() {
            self.merge(&mut open);
        }
        let node = YamlNode { mark: open.mark, value: open.value, merging: open.merging };
        self.finish(node, open.anchor, open.height + 1, open.size)
    }

    fn alias(&mut self, id: usize, mark: Mark) -> Result<(), ParsingStopped> {
        let Some(anchored) = self.anchors.get(&id) else {
            let message = "the alias refers to the value that contains it";
            self.report.coded(ErrorCode::ParseFailed, mark, message, None);
            return Err(ParsingStopped);
        };
        let height = anchored.height;
        let size = anchored.size;
        self.nodes = self.nodes.saturating_add(size);
        if self.stack.len() + height > MAX_DEPTH {
            self.too_deep(mark);
            return Err(ParsingStopped);
        }
        self.bounded(mark)?;
        let node = self.anchors[&id].node.clone();
        self.finish(node, 0, height, size)
    }

    fn bounded(&mut self, mark: Mark) -> Result<(), ParsingStopped> {
        if self.nodes <= MAX_NODES {
            return Ok(());
        }
        let message = format!("the document contains more than {MAX_NODES} values");
        let hint = "aliases count at every use, and a long string counts once for every 64 bytes"
            .to_owned();
        self.report.coded(ErrorCode::ParseFailed, mark, message, Some(hint));
        Err(ParsingStopped)
    }

    /// Adds a complete value to its list or mapping.
    fn finish(
        &mut self,
        node: YamlNode,
        anchor: usize,
        height: usize,
        size: usize,
    ) -> Result<(), ParsingStopped> {
        self.bounded(node.mark)?;
        if anchor > 0 {
            self.nodes = self.nodes.saturating_add(size);
            self.bounded(node.mark)?;
            self.anchors.insert(anchor, Anchored { node: node.clone(), height, size });
        }
        let Some(open) = self.stack.last_mut() else {
            self.root = Some(node);
            return Ok(());
        };
        open.height = open.height.max(height);
        open.size += size;
        match &mut open.value {
            Value::List(items) => items.push(node),
            Value::Map(entries) => match open.key.take() {
                None => {
                    let key = self.key(node);
                    if let Some(open) = self.stack.last_mut() {
                        open.key = Some(key);
                    }
                }
                Some(MappingKey::Plain(key, mark)) => {
                    entries.push(MappingEntry { key, mark, value: node })
                }
                Some(MappingKey::Merge) => open.merges.push(node),
                Some(MappingKey::Refused) => {}
            },
            Value::Scalar(_) => {}
        }
        Ok(())
    }

    fn key(&mut self, node: YamlNode) -> MappingKey {
        let mark = node.mark;
        let Value::Scalar(scalar) = node.value else {
            let message = format!("a key must be a string, not {}", node.kind());
            let hint = match node.value {
                Value::Map(_) => {
                    Some("if this is the `{{ … }}` of a template, fill it in".to_owned())
                }
                _ => None,
            };
            self.report.coded(ErrorCode::ParseFailed, mark, message, hint);
            return MappingKey::Refused;
        };
        let merge = scalar.plain && scalar.text == "<<";
        if scalar.text.len() > 512 {
            let message = "a key has at most 512 bytes";
            self.report.coded(ErrorCode::ParseFailed, mark, message, None);
            return MappingKey::Refused;
        }
        let Some(open) = self.stack.last_mut() else { return MappingKey::Refused };
        if let Some(first) = open.keys.get(&scalar.text) {
            let message = format!("duplicate key `{}`", cut(&scalar.text));
            let hint = format!("the first one is on line {}", first.line);
            self.report.coded(ErrorCode::ParseFailed, mark, message, Some(hint));
            return MappingKey::Refused;
        }
        open.keys.insert(scalar.text.clone(), mark);
        if merge { MappingKey::Merge } else { MappingKey::Plain(scalar.text, mark) }
    }

    /// Adds the entries of merge keys (`<<`) that the mapping does not have itself. Earlier ones win.
    fn merge(&mut self, open: &mut OpenCollection) {
        let Value::Map(entries) = &mut open.value else { return };
        let mut present: BTreeSet<String> = entries.iter().map(|e| e.key.clone()).collect();
        let mut sources = Vec::new();
        for source in open.merges.drain(..) {
            match source.value {
                Value::List(items) => sources.extend(items),
                _ => sources.push(source),
            }
        }
        for source in sources {
            let kind = source.kind();
            match source.value {
                Value::Map(more) => {
                    for entry in more {
                        if present.insert(entry.key.clone()) {
                            entries.push(entry);
                        }
                    }
                }
                _ => {
                    let message = format!("`<<` must be a mapping or a list of them, not {kind}");
                    self.report.coded(ErrorCode::ParseFailed, source.mark, message, None);
                }
            }
        }
    }
}
