//! Merges two trees by the rules of the Compose Specification.
//!
//! The upper tree overrides the base. It keeps its tags, so that the result can be merged over a further base; the base
//! has no tags. Every value keeps its position for messages.

mod rules;

use std::collections::BTreeMap;

use rules::{FILE, MergeRule, SERVICE};

use crate::{
    report::ProblemList,
    yaml::{MappingEntry, Merging, Scalar, Value, YamlNode},
};

/// Merges a service over the one that it extends.
pub(super) fn service(base: YamlNode, over: YamlNode, report: &mut ProblemList<'_>) -> YamlNode {
    merge(base, over, MergeRule::Keys(SERVICE), report)
}

/// Merges a file over another one.
pub(super) fn files(base: YamlNode, over: YamlNode, report: &mut ProblemList<'_>) -> YamlNode {
    merge(base, over, MergeRule::Keys(FILE), report)
}

/// Merges an entry of a section, such as a network, over another definition of it.
pub(super) fn entry(
    section: &str,
    base: YamlNode,
    over: YamlNode,
    report: &mut ProblemList<'_>,
) -> YamlNode {
    let rule = match rules::of(FILE, section) {
        MergeRule::Each(rule) => *rule,
        _ => MergeRule::Usual,
    };
    merge(base, over, rule, report)
}

/// Removes the tags of a tree that has no further base. Removes values with `!reset`.
pub(super) fn without_tags(mut node: YamlNode) -> YamlNode {
    if node.merging == Merging::Reset {
        return YamlNode::null(node.mark);
    }
    node.merging = Merging::Usual;
    node.value = match node.value {
        Value::Map(mut entries) => {
            entries.retain(|e| e.value.merging != Merging::Reset);
            let plain =
                entries.into_iter().map(|e| MappingEntry { value: without_tags(e.value), ..e });
            Value::Map(plain.collect())
        }
        Value::List(mut items) => {
            items.retain(|i| i.merging != Merging::Reset);
            Value::List(items.into_iter().map(without_tags).collect())
        }
        scalar => scalar,
    };
    node
}

/// Returns true if two trees are equal, regardless of positions.
pub(super) fn same(a: &YamlNode, b: &YamlNode) -> bool {
    match (&a.value, &b.value) {
        (Value::Scalar(a), Value::Scalar(b)) => a.text == b.text && a.is_null() == b.is_null(),
        (Value::List(a), Value::List(b)) => {
            a.len() == b.len() && a.iter().zip(b).all(|(a, b)| same(a, b))
        }
        (Value::Map(a), Value::Map(b)) => {
            let b: BTreeMap<&str, &YamlNode> =
                b.iter().map(|e| (e.key.as_str(), &e.value)).collect();
            let equal =
                |e: &MappingEntry| b.get(e.key.as_str()).is_some_and(|other| same(&e.value, other));
            a.len() == b.len() && a.iter().all(equal)
        }
        _ => false,
    }
}

fn merge(
    base: YamlNode,
    over: YamlNode,
    rule: MergeRule,
    report: &mut ProblemList<'_>,
) -> YamlNode {
    if over.merging != Merging::Usual || base.is_null() {
        return over;
    }
    match rule {
        MergeRule::Replace => over,
        MergeRule::Usual => merge_usual(base, over, |_| MergeRule::Usual, report),
        MergeRule::Keys(keys) => merge_usual(base, over, |key| rules::of(keys, key), report),
        MergeRule::Each(rule) => merge_usual(base, over, |_| *rule, report),
        MergeRule::Either => match (&base.value, &over.value) {
            (Value::Map(_), Value::Map(_)) => merge_usual(base, over, |_| MergeRule::Usual, report),
            _ => over,
        },
        MergeRule::Logging => {
            let driver =
                |n: &YamlNode| n.get("driver").and_then(YamlNode::as_text).map(str::to_owned);
            match (driver(&base), driver(&over)) {
                (Some(before), Some(after)) if before != after => over,
                _ => merge_usual(base, over, |_| MergeRule::Usual, report),
            }
        }
        MergeRule::Pairs => merge_usual(
            into_mapping(base, pair),
            into_mapping(over, pair),
            |_| MergeRule::Replace,
            report,
        ),
        MergeRule::Dependencies => merge_usual(
            into_mapping(base, dependency),
            into_mapping(over, dependency),
            |_| MergeRule::Usual,
            report,
        ),
        MergeRule::Names => merge_usual(
            into_mapping(base, name),
            into_mapping(over, name),
            |_| MergeRule::Usual,
            report,
        ),
        MergeRule::Unique(key) => keep_last_of_each_key(
            merge_usual(into_list(base), into_list(over), |_| MergeRule::Usual, report),
            key,
        ),
    }
}

/// Merges mappings key by key, appends lists and replaces other values.
fn merge_usual(
    base: YamlNode,
    over: YamlNode,
    rule: impl Fn(&str) -> MergeRule,
    report: &mut ProblemList<'_>,
) -> YamlNode {
    let mark = over.mark;
    let merging = over.merging;
    let value = match (base.value, over.value) {
        (Value::Map(base), Value::Map(over)) => Value::Map(mappings(base, over, rule, report)),
        (Value::List(mut base), Value::List(over)) => {
            base.extend(over);
            Value::List(base)
        }
        (Value::Scalar(_), over @ Value::Scalar(_)) => over,
        // A null over a list or mapping has no effect.
        (parts, Value::Scalar(over)) if over.is_null() => parts,
        (below, over) => {
            let node = |value| YamlNode { mark, value, merging };
            let there = YamlNode { mark: base.mark, value: below, merging };
            let over = node(over);
            let file = report.file_of(there.mark).to_owned();
            let message = format!(
                "{} is {} here and {} in {file}:{}, so they cannot be merged",
                report.subject(),
                over.kind(),
                there.kind(),
                there.mark.line
            );
            let hint = "use the same form, or `!override` before this one to replace the other";
            report.error_hint(mark, message, hint);
            return over;
        }
    };
    YamlNode { mark, value, merging }
}

fn mappings(
    mut base: Vec<MappingEntry>,
    over: Vec<MappingEntry>,
    rule: impl Fn(&str) -> MergeRule,
    report: &mut ProblemList<'_>,
) -> Vec<MappingEntry> {
    let places: BTreeMap<String, usize> =
        base.iter().enumerate().map(|(at, e)| (e.key.clone(), at)).collect();
    for entry in over {
        let Some(at) = places.get(&entry.key) else {
            base.push(entry);
            continue;
        };
        let below = std::mem::replace(&mut base[*at].value, YamlNode::null(entry.mark));
        let rule = rule(&entry.key);
        let value = report.within(&entry.key, |report| merge(below, entry.value, rule, report));
        base[*at] = MappingEntry { key: entry.key, mark: entry.mark, value };
    }
    base
}

/// Converts a list to a mapping if `entry` accepts each item.
fn into_mapping(node: YamlNode, entry: fn(&YamlNode) -> Option<MappingEntry>) -> YamlNode {
    let Value::List(items) = &node.value else { return node };
    let Some(entries) = items.iter().map(entry).collect::<Option<Vec<MappingEntry>>>() else {
        return node;
    };
    let mut out: Vec<MappingEntry> = Vec::with_capacity(entries.len());
    let mut places = BTreeMap::new();
    for entry in entries {
        match places.get(&entry.key) {
            Some(at) => out[*at] = entry,
            None => {
                places.insert(entry.key.clone(), out.len());
                out.push(entry);
            }
        }
    }
    YamlNode { value: Value::Map(out), ..node }
}

/// Converts `KEY=value` or `KEY`.
fn pair(item: &YamlNode) -> Option<MappingEntry> {
    let text = item.as_text()?;
    let (key, value) = match text.split_once('=') {
        Some((key, value)) => (key, YamlNode::text(item.mark, value)),
        None => (text, YamlNode::null(item.mark)),
    };
    (!key.is_empty()).then(|| MappingEntry { key: key.to_owned(), mark: item.mark, value })
}

/// Converts a name without options.
fn name(item: &YamlNode) -> Option<MappingEntry> {
    let key = item.as_text()?.to_owned();
    Some(MappingEntry { key, mark: item.mark, value: YamlNode::null(item.mark) })
}

/// Converts the name of a dependency, which gets the default options.
fn dependency(item: &YamlNode) -> Option<MappingEntry> {
    let option = |key: &str, value: &str| {
        let value = Scalar { text: value.to_owned(), plain: true };
        let value = YamlNode::new(item.mark, Value::Scalar(value));
        MappingEntry { key: key.to_owned(), mark: item.mark, value }
    };
    let options = vec![option("condition", "service_started"), option("required", "true")];
    let value = YamlNode::new(item.mark, Value::Map(options));
    Some(MappingEntry { key: item.as_text()?.to_owned(), mark: item.mark, value })
}

/// Converts a single value to a list, and a mapping of hosts to a list of `name=address`.
fn into_list(node: YamlNode) -> YamlNode {
    let items = match &node.value {
        Value::List(_) => return node,
        Value::Scalar(s) if s.is_null() => return node,
        Value::Scalar(_) => vec![YamlNode::new(node.mark, node.value.clone())],
        Value::Map(entries) => {
            let host = |entry: &MappingEntry| {
                let text = |n: &YamlNode| {
                    Some(YamlNode::text(n.mark, format!("{}={}", entry.key, n.as_text()?)))
                };
                match &entry.value.value {
                    Value::List(all) => all.iter().map(text).collect(),
                    _ => text(&entry.value).map(|one| vec![one]),
                }
            };
            match entries.iter().map(host).collect::<Option<Vec<Vec<YamlNode>>>>() {
                Some(hosts) => hosts.concat(),
                None => return node,
            }
        }
    };
    YamlNode { value: Value::List(items), ..node }
}

/// Keeps only the last of several items with the same key, at the position of the first.
fn keep_last_of_each_key(node: YamlNode, key: fn(&YamlNode) -> Option<String>) -> YamlNode {
    let Value::List(items) = node.value else { return node };
    let mut out: Vec<YamlNode> = Vec::with_capacity(items.len());
    let mut places: BTreeMap<String, usize> = BTreeMap::new();
    for item in items {
        let key = key(&item);
        match key.as_ref().and_then(|key| places.get(key)) {
            Some(at) => out[*at] = item,
            None => {
                places.extend(key.map(|key| (key, out.len())));
                out.push(item);
            }
        }
    }
    YamlNode { value: Value::List(out), ..node }
}
