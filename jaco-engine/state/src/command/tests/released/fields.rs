//! Lists the fields of encoded messages, to explain how two of them differ.

use std::{
    collections::{BTreeMap, BTreeSet},
    fmt::Write as _,
    sync::LazyLock,
};

use jaco_model::pb;
use prost_reflect::{DescriptorPool, DynamicMessage, MapKey, MessageDescriptor, Value};

const MAX_LISTED_DIFFERENCES: usize = 12;

/// Values by their paths, such as `replicas[0].observed.state`.
type FieldValues = BTreeMap<String, String>;

/// Returns the descriptor of a message in `jaco.v1`.
pub(super) fn find_descriptor(message: &str) -> MessageDescriptor {
    static POOL: LazyLock<DescriptorPool> =
        LazyLock::new(|| DescriptorPool::decode(pb::DESCRIPTORS).unwrap());
    POOL.get_message_by_name(&format!("jaco.v1.{message}")).unwrap()
}

/// Describes an encoded message with a line for each field.
pub(super) fn describe(message: &str, bytes: &[u8]) -> String {
    let mut text = String::new();
    for (path, value) in list_fields(message, bytes) {
        writeln!(text, "  {path}: {value}").unwrap();
    }
    text
}

/// Describes the fields in which two encodings of a message differ.
pub(super) fn describe_difference(message: &str, released: &[u8], current: &[u8]) -> String {
    let released = list_fields(message, released);
    let current = list_fields(message, current);
    let paths: BTreeSet<_> = released.keys().chain(current.keys()).collect();
    let differing = paths.into_iter().filter(|path| released.get(*path) != current.get(*path));

    let mut text = String::new();
    for path in differing.take(MAX_LISTED_DIFFERENCES) {
        let released = released.get(path).map_or("absent", String::as_str);
        let current = current.get(path).map_or("absent", String::as_str);
        writeln!(text, "  {path}\n    released: {released}\n    current:  {current}").unwrap();
    }
    text
}

fn list_fields(message: &str, bytes: &[u8]) -> FieldValues {
    let decoded = DynamicMessage::decode(find_descriptor(message), bytes).unwrap();
    let mut fields = FieldValues::new();
    add_fields(&mut fields, message.to_owned(), &Value::Message(decoded));
    fields
}

fn add_fields(fields: &mut FieldValues, path: String, value: &Value) {
    match value {
        Value::Message(message) if message.fields().next().is_none() => {
            fields.insert(path, "{}".to_owned());
        }
        Value::Message(message) => {
            for (field, value) in message.fields() {
                add_fields(fields, format!("{path}.{}", field.name()), value);
            }
        }
        Value::List(items) => {
            for (position, item) in items.iter().enumerate() {
                add_fields(fields, format!("{path}[{position}]"), item);
            }
        }
        Value::Map(entries) => {
            for (key, item) in entries {
                let key = match key {
                    MapKey::String(name) => name.clone(),
                    number => format!("{number:?}"),
                };
                add_fields(fields, format!("{path}[{key}]"), item);
            }
        }
        Value::Bytes(bytes) => {
            let text = str::from_utf8(bytes).map(str::to_owned);
            fields.insert(path, text.unwrap_or_else(|_| bytes.escape_ascii().to_string()));
        }
        scalar => {
            fields.insert(path, format!("{scalar:?}"));
        }
    }
}

#[test]
fn a_difference_names_the_field_and_both_values() {
    use prost::Message as _;

    let encode = |mode: &str| {
        let modes = [("shop".to_owned(), mode.as_bytes().to_vec())].into();
        pb::Snapshot { index: 7, modes, ..Default::default() }.encode_to_vec()
    };
    assert_eq!(
        describe_difference("Snapshot", &encode(r#"{"a":1}"#), &encode("{}")),
        "  Snapshot.modes[shop]\n    released: {\"a\":1}\n    current:  {}\n"
    );
}
