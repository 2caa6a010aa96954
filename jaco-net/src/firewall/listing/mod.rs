//! Parses the output of `nft -j list table` and compares it with the desired rules. Pure.
//!
//! Rules are compared expression by expression with a reference: the same rules, loaded by the same `nft` into a table
//! without hooks. So the comparison works with every output format of `nft`. Elements are compared as values.

use std::collections::{BTreeMap, BTreeSet};

use jaco_model::model::Protocol;
use serde_json::Value;

use super::{
    Loaded,
    render::{PICK_CHAIN_PREFIX, REFERENCE, format_element, hook_fields},
    sets::{self, Column, Element, ElementPart, Elements, SETS, SetSpec},
};

/// The content of the tables.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) struct Listing {
    /// The attributes of each table, by address family.
    tables: BTreeMap<String, String>,
    /// The type, hook, priority and policy of each chain.
    chains: BTreeMap<String, String>,
    /// The rules of each chain, in order.
    rules: BTreeMap<String, Vec<String>>,
    /// The type and flags of each set.
    sets: BTreeMap<String, String>,
    /// The elements of the known sets.
    elements: Elements,
    /// Invalid elements, and objects of other kinds.
    unexpected: BTreeSet<String>,
}

/// The output of `nft` is not a listing. Contains its beginning.
#[derive(Debug, thiserror::Error)]
#[error("the output of nft is not a ruleset: {0:?}")]
pub(super) struct InvalidListing(String);

impl InvalidListing {
    fn new(output: &[u8]) -> Self {
        Self(String::from_utf8_lossy(&output[..output.len().min(200)]).into_owned())
    }
}

impl Listing {
    /// Parses the output of `nft -j list table <family> <name>`, one per family.
    pub(super) fn parse<'j>(
        all: impl IntoIterator<Item = &'j [u8]>,
        name: &str,
    ) -> Result<Self, InvalidListing> {
        let mut listing = Self::default();
        for json in all {
            for object in parse_objects(json)? {
                let Value::Object(fields) = object else { return Err(InvalidListing::new(json)) };
                for (kind, body) in fields {
                    if kind != "metainfo" {
                        listing.add(&kind, body, name);
                    }
                }
            }
        }
        Ok(listing)
    }

    /// Returns the names of the `inet` tables in the output of `nft -j list tables`.
    pub(super) fn tables(json: &[u8]) -> Result<Vec<String>, InvalidListing> {
        let objects = parse_objects(json)?;
        let tables = objects.iter().filter_map(|object| object.get("table"));
        let ours = tables.filter(|table| table.get("family").is_some_and(|f| f == "inet"));
        Ok(ours.filter_map(|t| Some(t.get("name")?.as_str()?.to_owned())).collect())
    }

    fn add(&mut self, kind: &str, mut body: Value, table: &str) {
        let elements = body.as_object_mut().and_then(|fields| fields.remove("elem"));
        remove_variable_fields(&mut body, table);
        let of = |key: &str| body.get(key).and_then(Value::as_str).unwrap_or_default().to_owned();
        match kind {
            "table" => {
                let flags = body.get("flags").map(ToString::to_string).unwrap_or_default();
                let comment = of("comment");
                let table = format!("table {flags}{comment}").trim().to_owned();
                self.tables.insert(of("family"), table);
            }
            "chain" => {
                let name = of("name");
                let mut fields: BTreeMap<_, _> =
                    body.as_object().cloned().into_iter().flatten().collect();
                if table == REFERENCE {
                    // It is loaded without hooks.
                    let hook = hook_fields(&name).into_iter().flatten();
                    fields.extend(hook.map(|(field, value)| (field.to_owned(), value)));
                }
                let fields: Vec<_> =
                    fields.iter().map(|(field, value)| format!("{field}: {value}")).collect();
                self.chains.insert(name, fields.join(", "));
            }
            "rule" => self.rules.entry(of("chain")).or_default().push(format_rule(&body)),
            "set" | "map" if kind == kind_of(&of("name")) => {
                let name = of("name");
                self.add_elements(&name, elements);
                self.sets.insert(name, body.to_string());
            }
            _ => {
                self.unexpected.insert(format!("{kind} {}", of("name")));
            }
        }
    }

    fn add_elements(&mut self, name: &str, elements: Option<Value>) {
        let Some(spec) = SETS.iter().find(|spec| spec.name == name) else { return };
        let held = self.elements.entry(spec.name).or_default();
        for value in elements.as_ref().and_then(Value::as_array).into_iter().flatten() {
            match parse_element(spec, value) {
                Some((element, comment)) => {
                    held.insert(element, comment);
                }
                None => {
                    self.unexpected.insert(format!("element {value} of set {name}"));
                }
            }
        }
    }

    /// Returns the ruleset that the elements represent, and all differences between the tables and those of that
    /// ruleset.
    ///
    /// `routes_neighbours` is true if this host can route packets between containers of one bridge.
    pub(super) fn compare_with(&self, reference: &Self, routes_neighbours: bool) -> Loaded {
        let ruleset = sets::ruleset(&self.elements);
        let mut differences = Vec::new();
        compare_named("table", &self.tables, &reference.tables, &mut differences);
        compare_named("chain", &self.chains, &reference.chains, &mut differences);
        compare_named("set", &self.sets, &reference.sets, &mut differences);
        for chain in reference.chains.keys() {
            let of = |listing: &Self| listing.rules.get(chain).cloned().unwrap_or_default();
            compare_rules(chain, &of(self), &of(reference), &mut differences);
        }
        compare_elements(
            &self.elements,
            &sets::elements(&ruleset, routes_neighbours),
            &mut differences,
        );
        differences.extend(self.unexpected.iter().map(|object| format!("{object} was added")));
        Loaded { ruleset, differences }
    }
}

/// Parses the objects in the output of `nft -j`.
fn parse_objects(json: &[u8]) -> Result<Vec<Value>, InvalidListing> {
    let mut root: Value = serde_json::from_slice(json).map_err(|_| InvalidListing::new(json))?;
    match root.get_mut("nftables").map(Value::take) {
        Some(Value::Array(objects)) => Ok(objects),
        _ => Err(InvalidListing::new(json)),
    }
}

/// Removes the fields that differ between two loads of the same rules: handles, counters and the name of the table.
fn remove_variable_fields(value: &mut Value, table: &str) {
    match value {
        Value::Object(fields) => {
            if fields.get("table").and_then(Value::as_str) == Some(table) {
                fields.remove("table");
            }
            fields.remove("handle");
            if let Some(counter) = fields.get_mut("counter").filter(|c| c.is_object()) {
                *counter = Value::Null;
            }
            for value in fields.values_mut() {
                remove_variable_fields(value, table);
            }
        }
        Value::Array(values) => {
            for value in values.iter_mut() {
                remove_variable_fields(value, table);
            }
        }
        _ => {}
    }
}

/// Formats a rule with its comment.
fn format_rule(body: &Value) -> String {
    let comment = body.get("comment").and_then(Value::as_str).unwrap_or("no comment");
    let expressions = body.get("expr").unwrap_or(&Value::Null);
    format!("({comment}) {expressions}")
}

/// Returns `set` or `map` for a known set. An unknown one counts as `set`.
fn kind_of(name: &str) -> &'static str {
    SETS.iter().find(|spec| spec.name == name).map_or("set", SetSpec::kind)
}

fn parse_element(spec: &SetSpec, value: &Value) -> Option<(Element, Option<String>)> {
    let Some(column) = spec.value else { return parse_key(spec, value) };
    let [value, held] = value.as_array()?.as_slice() else { return None };
    let (mut element, comment) = parse_key(spec, value)?;
    element.push(parse_part(column, held)?);
    Some((element, comment))
}

fn parse_key(spec: &SetSpec, value: &Value) -> Option<(Element, Option<String>)> {
    let (value, comment) = match value.get("elem") {
        Some(inner) => {
            // Elements with other fields, such as a timeout, are not ours.
            let known = |key: &String| matches!(key.as_str(), "val" | "comment");
            inner.as_object().filter(|fields| fields.keys().all(known))?;
            let comment = inner.get("comment").and_then(Value::as_str).map(ToOwned::to_owned);
            (inner.get("val")?, comment)
        }
        None => (value, None),
    };
    let parts: Vec<&Value> = match value.get("concat").and_then(Value::as_array) {
        Some(parts) => parts.iter().collect(),
        None => vec![value],
    };
    if parts.len() != spec.columns.len() {
        return None;
    }
    let parts = spec.columns.iter().zip(parts).map(|(column, value)| parse_part(*column, value));
    Some((parts.collect::<Option<Element>>()?, comment))
}

fn parse_part(column: Column, value: &Value) -> Option<ElementPart> {
    match column {
        Column::Interface => Some(ElementPart::Interface(value.as_str()?.parse().ok()?)),
        Column::V4 | Column::V6 => {
            let net: ipnet::IpNet = match value.get("prefix") {
                Some(prefix) => {
                    let length = u8::try_from(prefix.get("len")?.as_u64()?).ok()?;
                    let address = prefix.get("addr")?.as_str()?.parse().ok()?;
                    ipnet::IpNet::new(address, length).ok()?
                }
                None => value.as_str()?.parse::<std::net::IpAddr>().ok()?.into(),
            };
            (net.addr().is_ipv4() == (column == Column::V4)).then_some(ElementPart::Net(net))
        }
        Column::Protocol => match value.as_str()? {
            "tcp" => Some(ElementPart::Protocol(Protocol::Tcp)),
            "udp" => Some(ElementPart::Protocol(Protocol::Udp)),
            _ => None,
        },
        Column::Port => Some(ElementPart::Port(u16::try_from(value.as_u64()?).ok()?)),
        Column::Slot => Some(ElementPart::Slot(u16::try_from(value.as_u64()?).ok()?)),
        Column::Pick => {
            let chain = value.get("jump")?.get("target")?.as_str()?;
            Some(ElementPart::Pick(chain.strip_prefix(PICK_CHAIN_PREFIX)?.parse().ok()?))
        }
    }
}

/// Compares objects by name and description.
fn compare_named(
    kind: &str,
    held: &BTreeMap<String, String>,
    desired: &BTreeMap<String, String>,
    differences: &mut Vec<String>,
) {
    for (name, description) in desired {
        match held.get(name) {
            None => differences.push(format!("{kind} {name} is missing")),
            Some(other) if other != description => {
                differences.push(format!("{kind} {name} is {other} instead of {description}"));
            }
            Some(_) => {}
        }
    }
    let unexpected = held.keys().filter(|name| !desired.contains_key(*name));
    differences.extend(unexpected.map(|name| format!("{kind} {name} was added")));
}

fn compare_rules(chain: &str, held: &[String], desired: &[String], differences: &mut Vec<String>) {
    if held == desired {
        return;
    }
    let mut left: Vec<&String> = held.iter().collect();
    let before = differences.len();
    for rule in desired {
        match left.iter().position(|other| *other == rule) {
            Some(at) => {
                left.remove(at);
            }
            None => differences.push(format!("a rule of chain {chain} is missing: {rule}")),
        }
    }
    differences
        .extend(left.iter().map(|rule| format!("a rule of chain {chain} was added: {rule}")));
    if differences.len() == before {
        differences.push(format!("the rules of chain {chain} are in another order"));
    }
}

fn compare_elements(held: &Elements, desired: &Elements, differences: &mut Vec<String>) {
    let empty = BTreeMap::new();
    for spec in SETS {
        let held = held.get(spec.name).unwrap_or(&empty);
        let desired = desired.get(spec.name).unwrap_or(&empty);
        for (element, comment) in desired {
            if held.get(element) != Some(comment) {
                let element = format_element(spec, element);
                differences.push(format!("{} {} lacks {element}", spec.kind(), spec.name));
            }
        }
        for (element, comment) in held {
            if desired.get(element) != Some(comment) {
                let element = format_element(spec, element);
                differences.push(format!("{} {} also has {element}", spec.kind(), spec.name));
            }
        }
    }
}

#[cfg(test)]
mod tests;
