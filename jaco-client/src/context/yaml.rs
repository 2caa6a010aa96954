//! Reads and writes the text of `contexts.yaml`. Every scalar is a text, so that a token of digits is not a number. Errors
//! never quote the file, because it contains tokens.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::{self, Write as _},
    path::PathBuf,
    vec,
};

use granit_parser::{Event, Options, Parser, ScalarStyle, Span};

use super::{Context, Contexts};

/// Limit of the name of a context. YAML requires that a key and its value begin within 1024 characters.
const MAX_NAME_CHARS: usize = 128;

/// The reason why contexts cannot be read or written.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("{0}")]
pub struct InvalidContexts(String);

fn is_too_long(name: &str) -> bool {
    name.chars().count() > MAX_NAME_CHARS
}

/// Parses the file. An empty one has no contexts.
pub(super) fn parse(text: &str) -> Result<Contexts, InvalidContexts> {
    let mut reader = YamlReader::new(text)?;
    let mut contexts = Contexts::default();
    if reader.events.as_slice().is_empty() {
        return Ok(contexts);
    }
    reader.read_mapping("the file", &mut |reader, key| {
        match key.as_str() {
            "current" => contexts.current = reader.read_text("current")?,
            "contexts" => reader.read_mapping("contexts", &mut |reader, name| {
                if is_too_long(&name) {
                    return Err(reader.problem("the name of the context is too long"));
                }
                let context = reader.read_context()?;
                contexts.contexts.insert(name, context);
                Ok(())
            })?,
            _ => return Err(reader.problem("unknown key; the keys are current and contexts")),
        }
        Ok(())
    })?;
    match reader.events.next() {
        None => Ok(contexts),
        Some(_) => Err(reader.problem("the file has more than one document")),
    }
}

/// Returns the values of a mapping that are texts, by their keys. It may have others.
pub(super) fn parse_texts(text: &str) -> Result<BTreeMap<String, String>, InvalidContexts> {
    let mut reader = YamlReader::new(text)?;
    let mut texts = BTreeMap::new();
    if reader.events.as_slice().is_empty() {
        return Ok(texts);
    }
    reader.read_mapping("the file", &mut |reader, key| {
        let next = reader.events.as_slice().first();
        if next.is_some_and(|(event, _)| matches!(event, Event::Scalar(..) | Event::Alias(_))) {
            // An alias can also stand for something else.
            let text = reader.read_text(&key).ok().flatten();
            texts.extend(text.map(|text| (key, text)));
        } else {
            reader.skip_value();
        }
        Ok(())
    })?;
    Ok(texts)
}

/// Returns the text of the file.
pub(super) fn write(contexts: &Contexts) -> Result<String, InvalidContexts> {
    let mut lines = Vec::new();
    lines.extend(contexts.current.as_ref().map(|name| format!("current: {}", Quoted(name))));
    let is_empty = contexts.contexts.is_empty();
    lines.push(if is_empty { "contexts: {}".to_owned() } else { "contexts:".to_owned() });
    for (name, context) in &contexts.contexts {
        if is_too_long(name) {
            let problem =
                format!("the name of a context has more than {MAX_NAME_CHARS} characters");
            return Err(InvalidContexts(problem));
        }
        let Context { servers, token, ca_cert, ca_fingerprint } = context;
        let servers: Vec<_> = servers.iter().map(|server| Quoted(server).to_string()).collect();
        lines.push(format!("  {}:", Quoted(name)));
        lines.push(format!("    servers: [{}]", servers.join(", ")));
        lines.push(format!("    token: {}", Quoted(token)));
        if let Some(path) = ca_cert {
            let text = path.to_str();
            let text =
                text.ok_or_else(|| InvalidContexts(format!("{} is not UTF-8", path.display())))?;
            lines.push(format!("    ca_cert: {}", Quoted(text)));
        }
        lines.extend(
            ca_fingerprint
                .as_ref()
                .map(|fingerprint| format!("    ca_fingerprint: {}", Quoted(fingerprint))),
        );
    }
    lines.push(String::new());
    Ok(lines.join("\n"))
}

/// Writes a text between double quotes, on one line.
struct Quoted<'a>(&'a str);

impl fmt::Display for Quoted<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_char('"')?;
        for c in self.0.chars() {
            match c {
                '"' | '\\' => write!(f, "\\{c}")?,
                // Line breaks, and characters that YAML allows only as numbers.
                '\u{2028}' | '\u{2029}' | '\u{feff}' | '\u{fffe}' | '\u{ffff}' => {
                    write!(f, "\\u{:04x}", u32::from(c))?;
                }
                c if c.is_control() => write!(f, "\\u{:04x}", u32::from(c))?,
                c => f.write_char(c)?,
            }
        }
        f.write_char('"')
    }
}

/// Returns false for the marks around documents.
fn is_content(event: &Event<'_>) -> bool {
    !matches!(
        event,
        Event::StreamStart | Event::StreamEnd | Event::DocumentStart(..) | Event::DocumentEnd
    )
}

fn is_null(text: &str, style: ScalarStyle) -> bool {
    style == ScalarStyle::Plain && matches!(text, "" | "~" | "null" | "Null" | "NULL")
}

struct YamlReader<'a> {
    events: vec::IntoIter<(Event<'a>, Span)>,
    /// The texts that aliases can refer to.
    anchors: BTreeMap<usize, String>,
    line: usize,
}

type Entry<'f, 'a> = &'f mut dyn FnMut(&mut YamlReader<'a>, String) -> Result<(), InvalidContexts>;

impl<'a> YamlReader<'a> {
    fn new(text: &'a str) -> Result<Self, InvalidContexts> {
        let mut options = Options::default();
        options.emit_comments = false;
        let events: Result<Vec<_>, _> = Parser::new_from_str_with_options(text, options).collect();
        let mut events = events.map_err(|error| {
            InvalidContexts(format!("line {}: this is not valid YAML", error.marker().line()))
        })?;
        events.retain(|(event, _)| is_content(event));
        Ok(Self { events: events.into_iter(), anchors: BTreeMap::new(), line: 1 })
    }

    fn problem(&self, problem: &str) -> InvalidContexts {
        InvalidContexts(format!("line {}: {problem}", self.line))
    }

    fn take(&mut self) -> Event<'a> {
        let Some((event, span)) = self.events.next() else { return Event::StreamEnd };
        self.line = span.start.line();
        event
    }

    /// Returns true at the end of a list or mapping.
    fn is_at_end(&self) -> bool {
        let next = self.events.as_slice().first();
        next.is_none_or(|(event, _)| matches!(event, Event::SequenceEnd | Event::MappingEnd))
    }

    /// Passes over a value of any kind.
    fn skip_value(&mut self) {
        let mut depth = 0_usize;
        loop {
            match self.take() {
                Event::SequenceStart(..) | Event::MappingStart(..) => depth += 1,
                Event::SequenceEnd | Event::MappingEnd => depth = depth.saturating_sub(1),
                Event::StreamEnd => return,
                _ => {}
            }
            if depth == 0 {
                return;
            }
        }
    }

    /// Reads a text, or `None` for null.
    fn read_text(&mut self, what: &str) -> Result<Option<String>, InvalidContexts> {
        match self.take() {
            Event::Scalar(text, style, anchor, _) => {
                if anchor > 0 {
                    self.anchors.insert(anchor, text.to_string());
                }
                Ok(Some(text).filter(|text| !is_null(text, style)).map(|text| text.into_owned()))
            }
            Event::Alias(anchor) => match self.anchors.get(&anchor) {
                Some(text) => Ok(Some(text.clone())),
                None => Err(self.problem("an alias must refer to a string")),
            },
            _ => Err(self.problem(&format!("{what} must be a string"))),
        }
    }

    fn read_texts(&mut self, what: &str) -> Result<Vec<String>, InvalidContexts> {
        let Event::SequenceStart(..) = self.take() else {
            return Err(self.problem(&format!("{what} must be a list")));
        };
        let mut texts = Vec::new();
        while !self.is_at_end() {
            texts.extend(self.read_text(what)?);
        }
        self.take();
        Ok(texts)
    }

    /// Reads a mapping, and calls `read_value` for each key. Null has no keys.
    fn read_mapping(
        &mut self,
        what: &str,
        read_value: Entry<'_, 'a>,
    ) -> Result<(), InvalidContexts> {
        match self.take() {
            Event::MappingStart(..) => {}
            Event::Scalar(text, style, ..) if is_null(&text, style) => return Ok(()),
            _ => return Err(self.problem(&format!("{what} must be a mapping"))),
        }
        let mut keys = BTreeSet::new();
        while !self.is_at_end() {
            let key = self.read_text("a key")?;
            let key = key.ok_or_else(|| self.problem("a key is empty"))?;
            if !keys.insert(key.clone()) {
                return Err(self.problem("the key exists twice"));
            }
            read_value(self, key)?;
        }
        self.take();
        Ok(())
    }

    fn read_context(&mut self) -> Result<Context, InvalidContexts> {
        let mut servers = None;
        let mut token = None;
        let mut ca_cert = None;
        let mut ca_fingerprint = None;
        self.read_mapping("a context", &mut |reader, key| {
            match key.as_str() {
                "servers" => servers = Some(reader.read_texts("servers")?),
                "token" => token = reader.read_text("token")?,
                "ca_cert" => ca_cert = reader.read_text("ca_cert")?.map(PathBuf::from),
                "ca_fingerprint" => ca_fingerprint = reader.read_text("ca_fingerprint")?,
                _ => return Err(reader.problem("unknown key of a context")),
            }
            Ok(())
        })?;
        match (servers, token) {
            (Some(servers), Some(token)) => Ok(Context { servers, token, ca_cert, ca_fingerprint }),
            _ => Err(self.problem("the context above needs servers and a token")),
        }
    }
}
