//! Finds what an encoded entry of the log contains beyond the schema of the oldest supported
//! release.
//!
//! The schema lists everything that the release can read: the fields of protobuf messages, the keys
//! of the JSON documents in them, and the values of enums. Whatever it does not list is an
//! addition, so a new command or field is held back without being declared anywhere.
//!
//! `log-0.1.3.json` describes a release, and must not change with the code.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::LazyLock,
};

use prost::encoding::{WireType, decode_key, decode_varint};
use serde::Deserialize;
use serde_json::Value;

const ENTRY: &str = "pb.LogEntry";

static SHAPES: LazyLock<BTreeMap<String, Shape>> = LazyLock::new(|| {
    serde_json::from_str(include_str!("log-0.1.3.json")).expect("a test parses the schema")
});

/// The name of a shape, or `None` for a value without structure, such as a number or a name.
type ShapeName = Option<String>;

/// The values that a release accepts in one place.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "snake_case")]
enum Shape {
    /// A protobuf message with these field numbers.
    Message(BTreeMap<u32, ShapeName>),
    /// A protobuf field that contains a JSON document of this shape.
    Json(String),
    /// The values of an enum: protobuf numbers, or strings.
    Words(BTreeSet<String>),
    /// A JSON object with these keys. A variant of an enum without data is just its key.
    Object(BTreeMap<String, ShapeName>),
    /// A JSON object with any keys, and values of this shape.
    Map(String),
    /// A JSON array of this shape.
    List(String),
    /// A JSON array with one shape for each position.
    Tuple(Vec<ShapeName>),
}

/// The value of a protobuf field.
enum FieldValue<'a> {
    Number(u64),
    Bytes(&'a [u8]),
}

/// Describes the first part of an entry that the release does not know, if there is one.
pub(super) fn find_addition(entry: &[u8]) -> Option<String> {
    check_field(ENTRY, &FieldValue::Bytes(entry)).err()
}

fn check_field(name: &str, value: &FieldValue<'_>) -> Result<(), String> {
    match (SHAPES.get(name), value) {
        (Some(Shape::Message(fields)), FieldValue::Bytes(bytes)) => {
            check_message(name, fields, bytes)
        }
        (Some(Shape::Json(document)), FieldValue::Bytes(bytes)) => {
            let value = serde_json::from_slice(bytes).map_err(|_| describe_form(document))?;
            check_json(document, &value)
        }
        (Some(Shape::Words(words)), FieldValue::Bytes(bytes)) => {
            check_word(name, words, &String::from_utf8_lossy(bytes))
        }
        (Some(Shape::Words(words)), FieldValue::Number(number)) => {
            check_word(name, words, &number.to_string())
        }
        _ => Err(describe_form(name)),
    }
}

fn check_message(
    name: &str,
    fields: &BTreeMap<u32, ShapeName>,
    mut bytes: &[u8],
) -> Result<(), String> {
    while !bytes.is_empty() {
        let (number, value) = take_field(&mut bytes).ok_or_else(|| describe_form(name))?;
        let shape = fields.get(&number).ok_or_else(|| format!("field {number} of {name}"))?;
        if let Some(shape) = shape {
            check_field(shape, &value)?;
        }
    }
    Ok(())
}

/// Splits the next field off a message. Returns `None` if it is malformed.
fn take_field<'a>(bytes: &mut &'a [u8]) -> Option<(u32, FieldValue<'a>)> {
    let (number, wire_type) = decode_key(bytes).ok()?;
    let length = match wire_type {
        WireType::Varint => return Some((number, FieldValue::Number(decode_varint(bytes).ok()?))),
        WireType::LengthDelimited => usize::try_from(decode_varint(bytes).ok()?).ok()?,
        WireType::ThirtyTwoBit => 4,
        WireType::SixtyFourBit => 8,
        WireType::StartGroup | WireType::EndGroup => return None,
    };
    let (value, rest) = bytes.split_at_checked(length)?;
    *bytes = rest;
    Some((number, FieldValue::Bytes(value)))
}

fn check_json(name: &str, value: &Value) -> Result<(), String> {
    let check_part = |shape: &ShapeName, part| match shape {
        Some(shape) => check_json(shape, part),
        None => Ok(()),
    };
    let describe_key = |key: &str| format!("`{key}` in {name}");

    match (SHAPES.get(name), value) {
        (Some(_), Value::Null) => Ok(()),
        (Some(Shape::Words(words)), Value::String(word)) => check_word(name, words, word),
        (Some(Shape::Object(keys)), Value::String(variant)) => {
            keys.get(variant).map(drop).ok_or_else(|| describe_key(variant))
        }
        (Some(Shape::Object(keys)), Value::Object(object)) => {
            for (key, part) in object {
                check_part(keys.get(key).ok_or_else(|| describe_key(key))?, part)?;
            }
            Ok(())
        }
        (Some(Shape::Map(shape)), Value::Object(object)) => {
            object.values().try_for_each(|part| check_json(shape, part))
        }
        (Some(Shape::List(shape)), Value::Array(parts)) => {
            parts.iter().try_for_each(|part| check_json(shape, part))
        }
        (Some(Shape::Tuple(shapes)), Value::Array(parts)) if shapes.len() == parts.len() => {
            shapes.iter().zip(parts).try_for_each(|(shape, part)| check_part(shape, part))
        }
        _ => Err(describe_form(name)),
    }
}

fn check_word(name: &str, words: &BTreeSet<String>, word: &str) -> Result<(), String> {
    if words.contains(word) { Ok(()) } else { Err(format!("`{word}` as {name}")) }
}

fn describe_form(name: &str) -> String {
    format!("this form of {name}")
}

#[cfg(test)]
mod tests {
    use jaco_model::{model::Digest, pb};
    use prost::{Message as _, encoding};
    use serde_json::json;

    use super::*;

    type Wire = pb::log_entry::Command;

    fn find_in(command: Wire) -> Option<String> {
        find_addition(
            &pb::LogEntry { command: Some(command), ..Default::default() }.encode_to_vec(),
        )
    }

    fn wrap(number: u32, message: Vec<u8>) -> Vec<u8> {
        let mut bytes = Vec::new();
        encoding::bytes::encode(number, &message, &mut bytes);
        bytes
    }

    fn apply(schedule: &Value, route: &Value) -> Wire {
        let schedule = schedule.to_string().into_bytes();
        let service = pb::content::Service { schedule, ..Default::default() };
        let content = pb::Content {
            services: [("web".to_owned(), service)].into(),
            routes: vec![route.to_string().into_bytes()],
            ..Default::default()
        };
        let apply = pb::ApplyDeployment { content: Some(content), ..Default::default() };
        Wire::ApplyWithVolumes(pb::ApplyWithVolumes { apply: Some(apply), ..Default::default() })
    }

    #[test]
    fn the_schema_of_a_release_never_changes() {
        // An addition to this file would let entries through that stop the nodes of 0.1.3.
        let digest = Digest::of(include_bytes!("log-0.1.3.json"));
        assert_eq!(digest.short(), "6a04b615ef61");
    }

    #[test]
    fn every_shape_that_the_schema_names_exists() {
        assert!(SHAPES.contains_key(ENTRY));
        for shape in SHAPES.values() {
            let names: Vec<&String> = match shape {
                Shape::Message(fields) => fields.values().flatten().collect(),
                Shape::Object(keys) => keys.values().flatten().collect(),
                Shape::Tuple(parts) => parts.iter().flatten().collect(),
                Shape::Json(name) | Shape::Map(name) | Shape::List(name) => vec![name],
                Shape::Words(_) => Vec::new(),
            };
            assert!(names.iter().all(|name| SHAPES.contains_key(*name)), "{shape:?}");
        }
    }

    #[test]
    fn a_new_command_is_an_addition() {
        assert_eq!(find_addition(&wrap(71, Vec::new())), None);
        assert_eq!(find_addition(&wrap(72, Vec::new())).unwrap(), "field 72 of pb.LogEntry");
    }

    #[test]
    fn a_new_field_is_an_addition_at_any_depth() {
        let in_facts = |number| wrap(17, wrap(2, wrap(number, Vec::new())));
        assert_eq!(find_addition(&in_facts(8)), None);
        assert_eq!(find_addition(&in_facts(9)).unwrap(), "field 9 of pb.NodeFacts");

        // The path leads through `ApplyDeployment`, `Content` and a value of its map `services`.
        let in_map = wrap(21, wrap(2, wrap(1, wrap(2, wrap(4, Vec::new())))));
        assert_eq!(find_addition(&in_map).unwrap(), "field 4 of pb.Content.Service");
    }

    #[test]
    fn a_new_value_of_an_enum_and_a_new_setting_are_additions() {
        let make = |availability| {
            Wire::SetAvailability(pb::SetAvailability { availability, ..Default::default() })
        };
        assert_eq!(find_in(make(pb::Availability::Leaving.into())), None);
        assert_eq!(find_in(make(40)).unwrap(), "`40` as pb.Availability");

        let set = |key: &str| {
            Wire::SetSetting(pb::SetSetting { key: key.to_owned(), value: "1".to_owned() })
        };
        assert_eq!(find_in(set("backup_keep")), None);
        assert_eq!(find_in(set("colour")).unwrap(), "`colour` as SettingKey");
    }

    #[test]
    fn a_new_key_or_variant_in_a_json_document_is_an_addition() {
        let service = json!({"image": "web", "depends_on": {"db": "healthy"}, "cron": null});
        let route = json!({"domain": "shop.example", "tls": "auto"});
        assert_eq!(find_in(apply(&service, &route)), None);

        for (service, addition) in [
            (json!({"colour": "red"}), "`colour` in ServiceDefinition"),
            (json!({"update": {"image": "web"}}), "`image` in UpdateConfig"),
            (json!({"ports": [{"colour": "red"}]}), "`colour` in PublishedPort"),
            (json!({"depends_on": {"db": "happy"}}), "`happy` as DependencyCondition"),
            (json!({"update": [1]}), "this form of UpdateConfig"),
        ] {
            assert_eq!(find_in(apply(&service, &route)).as_deref(), Some(addition));
        }
        let route = json!({"colour": "red"});
        assert_eq!(find_in(apply(&service, &route)).unwrap(), "`colour` in RouteDefinition");

        let change = json!({"Paint": ["shop"]}).to_string().into_bytes();
        let found = find_in(Wire::UpdateMode(pb::UpdateMode { change }));
        assert_eq!(found.unwrap(), "`Paint` in UpdateMode");
    }
}
