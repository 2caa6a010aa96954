//! Resolves `extends`: merges a service into the one that it extends.

use std::rc::Rc;

use super::{
    FileContext, Folding,
    load::ParsedComposeFile,
    overlay::{self, without_tags},
};
use crate::{
    fields::{Schema, accepted},
    report::{Mark, ProblemList, cut},
    suggest, values,
    yaml::{MappingEntry, Value, YamlNode},
};
use jaco_model::error::ErrorCode;

/// Limit of the services in a chain of `extends`.
const MAX_DEPTH: usize = 32;

/// A service after resolving `extends`.
#[derive(Clone)]
pub(super) struct ResolvedService {
    pub(super) node: Rc<YamlNode>,
    /// False if a service in its chain is missing, which was reported.
    whole: bool,
}

/// The value of `extends`.
#[derive(Default)]
pub(super) struct ExtendsReference {
    service: Option<MarkedText>,
    file: Option<MarkedText>,
}

pub(super) static LONG: Schema<ExtendsReference> = Schema {
    what: "`extends`",
    at: &["services.*.extends"],
    extensions: false,
    attributes: &[
        accepted("service", "Name of the service to extend.", |e, n, r| {
            e.service = values::some_text(n, r).map(|s| (s, n.mark));
        }),
        accepted(
            "file",
            "Compose file that defines the service, relative to this file; default: this file.",
            |e, n, r| e.file = values::some_text(n, r).map(|f| (f, n.mark)),
        ),
    ],
};

impl Folding<'_> {
    /// Returns a service of a file with its variables replaced and its `extends` resolved.
    pub(super) fn service(
        &mut self,
        file: &ParsedComposeFile,
        service: &MappingEntry,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> ResolvedService {
        let key = (file.index, scope.number, service.key.clone());
        if let Some(built) = self.built.get(&key) {
            return built.clone();
        }
        let mut node = service.value.clone();
        let extends = report.within(&format!("services.{}", service.key), |report| {
            self.variables(&mut node, scope, report);
            node.take("extends").filter(|e| !e.value.is_null())
        });
        let (node, whole) = match extends {
            None => (node, true),
            Some(extends) => {
                self.chain.push((file.index, service.key.clone()));
                let base = self.base(file, service, &extends.value, scope, report);
                self.chain.pop();
                match base {
                    Some(base) => {
                        let under = without_tags(YamlNode::clone(&base.node));
                        let path = format!("services.{}", service.key);
                        let node =
                            report.within(&path, |report| overlay::service(under, node, report));
                        (node, base.whole)
                    }
                    None => (node, false),
                }
            }
        };
        if !whole {
            // Missing attributes may be in the service that could not be read.
            report.suppress(service.mark);
        }
        let built = ResolvedService { node: Rc::new(node), whole };
        self.built.insert(key, built.clone());
        built
    }

    /// Returns the service that another one extends. Reports problems and then returns `None`.
    fn base(
        &mut self,
        file: &ParsedComposeFile,
        service: &MappingEntry,
        extends: &YamlNode,
        scope: &FileContext,
        report: &mut ProblemList<'_>,
    ) -> Option<ResolvedService> {
        if self.extended_nodes.is_exceeded() {
            return None;
        }
        let path = format!("services.{}", service.key);
        let (from, (name, mark)) = within_extends(&path, report, |report| {
            let (name, other) = reference(extends, report)?;
            let from = match other {
                None => file.clone(),
                Some((path, at)) => self.open(&path, at, None, report)?,
            };
            Some((from, name))
        })?;
        let base = within_extends(&path, report, |report| {
            let base = find(&from, &name, mark, report)?;
            self.check_chain(&from, base, mark, report)?;
            Some(base)
        })?;

        let built = self.service(&from, base, scope, report);
        within_extends(&path, report, |report| {
            self.extended_nodes.take(built.node.size(), extends.mark, report)
        })?;
        Some(built)
    }

    /// Reports cycles and chains that are too long.
    fn check_chain(
        &self,
        from: &ParsedComposeFile,
        base: &MappingEntry,
        mark: Mark,
        report: &mut ProblemList<'_>,
    ) -> Option<()> {
        let same = |(file, name): &(u16, String)| *file == from.index && *name == base.key;
        if let Some(start) = self.chain.iter().position(same) {
            let names: Vec<String> =
                self.chain[start..].iter().take(8).map(|(_, name)| cut(name)).collect();
            let message = match &names[..] {
                [one] => format!("the service `{one}` extends itself"),
                _ => format!("services extend each other: {} → {}", names.join(" → "), names[0]),
            };
            report.error(mark, message);
            return None;
        }
        if self.chain.len() >= MAX_DEPTH {
            report.error(mark, format!("more than {MAX_DEPTH} services in a chain of `extends`"));
            return None;
        }
        Some(())
    }
}

fn within_extends<R>(
    service: &str,
    report: &mut ProblemList<'_>,
    f: impl FnOnce(&mut ProblemList<'_>) -> R,
) -> R {
    report.within(service, |report| report.within("extends", f))
}

/// A text with its position.
type MarkedText = (String, Mark);

/// Decodes `extends`: the name of the service, and the other file if there is one.
fn reference(
    extends: &YamlNode,
    report: &mut ProblemList<'_>,
) -> Option<(MarkedText, Option<MarkedText>)> {
    let mut reference = ExtendsReference::default();
    if let Value::Map(_) = extends.value {
        LONG.decode(extends, &mut reference, report);
        if extends.get("service").is_none_or(YamlNode::is_null) {
            let hint = "write `extends: {service: …}`, with `file: …` if it is in another file";
            report.error_hint(extends.mark, "`extends` has no `service`", hint);
        }
    } else if let Value::List(_) = extends.value {
        let _: Option<()> = values::wrong(extends, "the name of a service or a mapping", report);
    } else {
        reference.service = values::some_text(extends, report).map(|s| (s, extends.mark));
    }
    Some((reference.service?, reference.file))
}

/// Finds a service of a file, or reports that it does not exist.
fn find<'f>(
    from: &'f ParsedComposeFile,
    name: &str,
    mark: Mark,
    report: &mut ProblemList<'_>,
) -> Option<&'f MappingEntry> {
    let services = match from.root.get("services").map(|n| &n.value) {
        Some(Value::Map(services)) => &services[..],
        _ => &[],
    };
    let found = services.iter().find(|s| s.key == name);
    if found.is_none() {
        let shown = report.file_of(from.root.mark).to_owned();
        let known = services.iter().map(|s| s.key.as_str());
        let hint = suggest::hint(report, name, &format!("the services of {shown}"), known);
        let message = format!("the service `{}` is not defined in {shown}", cut(name));
        report.coded(ErrorCode::UnknownService, mark, message, hint);
    }
    found
}
