//! Pins the JSON inside log entries, outcomes and snapshots, and keeps new data out of JSON.
//!
//! `tests/released/json` has a file for each protobuf field that holds JSON. Each line is a value as
//! 0.1.3 writes it. Together, the lines have every field and variant.

use std::{collections::BTreeSet, error::Error, fs, path::Path};

use jaco_model::pb::{self, log_entry::Command as Change};
use prost::Message as _;
use prost_reflect::{Kind, MessageDescriptor};
use serde_json::Value;

use super::{RELEASED, fields::find_descriptor};
use crate::{
    command::{decode, decode_outcome, encode, encode_outcome},
    state::{State, snapshot},
};

/// The fields that hold JSON. This list never grows: new data is declared in protobuf.
const JSON_FIELDS: [&str; 24] = [
    "Action.safety_point",
    "AdvanceTransfer.event",
    "ApplyWithVolumes.preview",
    "ApplyWithVolumes.safety_point",
    "ApplyWithVolumes.source",
    "Content.Service.schedule",
    "Content.networks",
    "Content.routes",
    "Content.volumes",
    "LogOutcome.rejected",
    "ProtectionRow.policy",
    "RevisionRow.commit",
    "RevisionRow.update",
    "Snapshot.edge",
    "Snapshot.modes",
    "Snapshot.monitoring",
    "Snapshot.repos",
    "Snapshot.update_settings",
    "Snapshot.updates",
    "UpdateEdge.change",
    "UpdateImages.change",
    "UpdateMode.change",
    "UpdateMonitoring.change",
    "UpdateRepo.change",
];

/// The other fields of the type `bytes`: digests, keys, encrypted values and encoded protobuf.
const BINARY_FIELDS: &[&str] = &[
    "AdmitNode.token",
    "ApplyWithVolumes.basis",
    "ApplyWithVolumes.translated_with",
    "CertificateRow.fingerprint",
    "Content.Service.container",
    "DataLossRow.container",
    "DocumentRow.digest",
    "InactiveServicesRow.contents",
    "IssuanceRow.OrderInProgress.sealed_key",
    "JoinTokenRow.hash",
    "PreparationRow.container",
    "PublishedChallenge.tls_alpn",
    "ReplicaReport.prepared_container",
    "ReplicaRow.container",
    "RequestRow.outcome",
    "RetiredTokenRow.hash",
    "RevisionRow.translated_with",
    "SealedValue.bytes",
    "TokenRow.hash",
    "TraefikConfigRow.digest",
];

/// An encoded message around a JSON value.
#[derive(Debug, PartialEq)]
enum Carrier {
    Entry(Vec<u8>),
    Outcome(Vec<u8>),
    Snapshot(Vec<u8>),
}

impl Carrier {
    /// Builds a message whose `field` holds this JSON.
    fn new(field: &str, json: &str) -> Self {
        let json = json.as_bytes().to_vec();
        match field.split('.').next() {
            Some("LogOutcome") => {
                let outcome = Some(pb::log_outcome::Outcome::Rejected(json));
                Self::Outcome(pb::LogOutcome { outcome }.encode_to_vec())
            }
            Some("Snapshot" | "ProtectionRow" | "RevisionRow") => {
                Self::Snapshot(build_snapshot(field, json).encode_to_vec())
            }
            _ => {
                let command = Some(build_command(field, json));
                let entry = pb::LogEntry { actor: build_actor(), command, ..Default::default() };
                Self::Entry(entry.encode_to_vec())
            }
        }
    }

    /// Decodes the message as a node does, and encodes the result.
    fn encode_again(&self) -> Result<Self, Box<dyn Error>> {
        Ok(match self {
            Self::Entry(bytes) => Self::Entry(encode(&decode(bytes)?)),
            Self::Outcome(bytes) => Self::Outcome(encode_outcome(&decode_outcome(bytes)?)),
            Self::Snapshot(bytes) => Self::Snapshot(snapshot::write(&snapshot::read(bytes)?)),
        })
    }

    fn to_text(&self) -> String {
        let (Self::Entry(bytes) | Self::Outcome(bytes) | Self::Snapshot(bytes)) = self;
        String::from_utf8_lossy(bytes).into_owned()
    }
}

fn build_actor() -> Option<pb::Actor> {
    Some(pb::Actor { identity: "admin".to_owned(), ..Default::default() })
}

fn build_snapshot(field: &str, json: Vec<u8>) -> pb::Snapshot {
    let shop = "shop".to_owned();
    let revision = pb::RevisionRow {
        deployment: shop.clone(),
        number: 1,
        origin: pb::RevisionOrigin::Apply.into(),
        actor: build_actor(),
        content: Some(pb::Content::default()),
        ..Default::default()
    };

    let mut rows = pb::Snapshot::decode(snapshot::write(&State::default()).as_slice()).unwrap();
    match field {
        "Snapshot.edge" => rows.edge = json,
        "Snapshot.modes" => rows.modes = [(shop, json)].into(),
        "Snapshot.monitoring" => rows.monitoring = json,
        "Snapshot.repos" => rows.repos = [(shop, json)].into(),
        "Snapshot.update_settings" => rows.update_settings = Some(json),
        "Snapshot.updates" => rows.updates = [(shop, json)].into(),
        "RevisionRow.commit" => {
            rows.revisions.push(pb::RevisionRow { commit: Some(json), ..revision });
        }
        "RevisionRow.update" => {
            rows.revisions.push(pb::RevisionRow { update: Some(json), ..revision });
        }
        "ProtectionRow.policy" => rows.protections.push(pb::ProtectionRow {
            deployment: shop,
            name: "jaco_shop_data".to_owned(),
            policy: json,
            ..Default::default()
        }),
        other => panic!("{other} is not in a snapshot"),
    }
    rows
}

fn build_command(field: &str, json: Vec<u8>) -> Change {
    let shop = "shop".to_owned();
    match field {
        "UpdateEdge.change" => Change::UpdateEdge(pb::UpdateEdge { change: json }),
        "UpdateMode.change" => Change::UpdateMode(pb::UpdateMode { change: json }),
        "UpdateMonitoring.change" => {
            Change::UpdateMonitoring(pb::UpdateMonitoring { change: json })
        }
        "UpdateRepo.change" => Change::UpdateRepo(pb::UpdateRepo { name: shop, change: json }),
        "UpdateImages.change" => {
            Change::UpdateImages(pb::UpdateImages { deployment: shop, change: json })
        }
        "AdvanceTransfer.event" => {
            let id = "5f2c01d9a7e3".to_owned();
            Change::AdvanceTransfer(pb::AdvanceTransfer { id, step: Some(1), event: json })
        }
        "Action.safety_point" => {
            let action = Some(pb::action::Action::SafetyPoint(json));
            let actions = vec![pb::Action { action, reason: None }];
            Change::Reconcile(pb::Reconcile { deployment: shop, version: 1, actions })
        }
        _ => Change::ApplyWithVolumes(build_apply(field, json)),
    }
}

fn build_apply(field: &str, json: Vec<u8>) -> pb::ApplyWithVolumes {
    let digest = vec![7; 32];
    let mut command = pb::ApplyWithVolumes { basis: digest.clone(), ..Default::default() };
    let mut content = pb::Content::default();
    match field {
        "ApplyWithVolumes.preview" => command.preview = Some(json),
        "ApplyWithVolumes.safety_point" => command.safety_point = Some(json),
        "ApplyWithVolumes.source" => command.source = Some(json),
        "Content.networks" => content.networks = [("back".to_owned(), json)].into(),
        "Content.volumes" => content.volumes = [("data".to_owned(), json)].into(),
        "Content.routes" => content.routes.push(json),
        "Content.Service.schedule" => {
            let service = pb::content::Service { schedule: json, container: digest, epoch: 0 };
            content.services = [("web".to_owned(), service)].into();
        }
        other => panic!("{other} is not in a command"),
    }

    command.apply = Some(pb::ApplyDeployment {
        deployment: "shop".to_owned(),
        content: Some(content),
        ..Default::default()
    });
    command
}

fn read_values(field: &str) -> Vec<String> {
    let file = Path::new(RELEASED).join(format!("json/{field}.jsonl"));
    fs::read_to_string(file).unwrap().lines().map(str::to_owned).collect()
}

#[test]
fn json_is_written_with_the_released_bytes() {
    for field in JSON_FIELDS {
        for json in read_values(field) {
            let released = Carrier::new(field, &json);
            let current = released.encode_again();
            let current = current.unwrap_or_else(|error| panic!("{field}: {error:?}\n{json}"));
            assert!(current == released, "{field}: {json}\nbecomes\n{}", current.to_text());
        }
    }
}

/// Collects the JSON pointers of all objects in a value.
fn find_objects(value: &Value, pointer: &str, objects: &mut Vec<String>) {
    if let Some(fields) = value.as_object() {
        objects.push(pointer.to_owned());
        for (name, field) in fields {
            find_objects(field, &format!("{pointer}/{}", name.replace('/', "~1")), objects);
        }
    }
    for (position, item) in value.as_array().into_iter().flatten().enumerate() {
        find_objects(item, &format!("{pointer}/{position}"), objects);
    }
}

#[test]
fn an_unknown_field_in_any_object_stops_the_reader() {
    let mut accepted = Vec::new();
    for field in JSON_FIELDS {
        for json in read_values(field) {
            let value: Value = serde_json::from_str(&json).unwrap();
            let mut objects = Vec::new();
            find_objects(&value, "", &mut objects);

            for object in objects {
                let mut newer = value.clone();
                // The entries of a map are data. None of them can have this value.
                newer.pointer_mut(&object).unwrap()["later"] = Value::from(0.5);
                if Carrier::new(field, &newer.to_string()).encode_again().is_ok() {
                    accepted.push(format!("{field} at {object}/later"));
                }
            }
        }
    }
    assert!(accepted.is_empty(), "{} fields are dropped, such as {}", accepted.len(), accepted[0]);
}

#[test]
fn the_error_names_the_unknown_field_and_the_remedy() {
    let newer = Carrier::new("Content.networks", r#"{"internal":true,"encrypted":true}"#);
    let error = newer.encode_again().unwrap_err();
    assert_eq!(
        error.source().unwrap().to_string(),
        "field networks: contains /encrypted, which this version of JACO does not know: \
         upgrade this node"
    );
}

/// Collects the fields of the type `bytes` in a message and in all messages that it contains.
fn find_bytes_fields(message: &MessageDescriptor, found: &mut BTreeSet<String>) {
    for field in message.fields() {
        let kind = match field.kind() {
            Kind::Message(entry) if field.is_map() => entry.map_entry_value_field().kind(),
            kind => kind,
        };
        match kind {
            Kind::Message(inner) => find_bytes_fields(&inner, found),
            Kind::Bytes => {
                found.insert(field.full_name().trim_start_matches("jaco.v1.").to_owned());
            }
            _ => {}
        }
    }
}

#[test]
fn new_stored_data_is_declared_in_protobuf() {
    let mut unlisted = BTreeSet::new();
    for message in ["LogEntry", "LogOutcome", "Snapshot"] {
        find_bytes_fields(&find_descriptor(message), &mut unlisted);
    }
    for field in JSON_FIELDS.iter().chain(BINARY_FIELDS) {
        assert!(unlisted.remove(*field), "{field} is no longer stored as bytes");
    }

    assert!(
        unlisted.is_empty(),
        "declare the content of {unlisted:#?} in protobuf; only a digest, a key or an encrypted \
         value belongs into BINARY_FIELDS (docs/design/storage.md)"
    );
}

#[test]
fn an_unknown_field_in_a_reserved_label_is_kept() {
    let field = "Content.Service.schedule";
    let released = read_values(field).remove(0);
    for known in [r#"\"consistency\":"#, r#"\"address\":"#] {
        assert!(released.contains(known));
        let newer = released.replace(known, &format!(r#"\"later\":1,{known}"#));

        let stored = Carrier::new(field, &newer);
        let current = stored.encode_again().unwrap();
        assert!(current == stored, "{}", current.to_text());
    }
}

#[test]
fn a_container_document_with_an_unknown_field_is_refused() {
    use jaco_model::model::ContainerSpec;

    ContainerSpec::from_canonical(br#"{"image":"app:1"}"#).unwrap();
    ContainerSpec::from_canonical(br#"{"image":"app:1","later":true}"#).unwrap_err();
}
