use std::collections::BTreeMap;

use serde_json::{Value, json};

use crate::model::{CopyConsistency, Digest, ServiceDefinition, Span, StorageAccess};

fn read(stored: &Value) -> ServiceDefinition {
    serde_json::from_value(stored.clone()).unwrap()
}

/// Returns a stored schedule with one of each reserved label, as 0.1.2 writes them.
fn stored_schedule() -> Value {
    let digest = Digest::of(b"content").to_string();
    let minute = serde_json::to_string(&Span::secs(60)).unwrap();
    let policy = format!(r#"{{"consistency":"stop","copy":{minute}}}"#);
    let target = format!("jaco.io/storage.target.{}", Digest::of(b"/var/lib/data").short());
    let labels = [
        ("team", "blue"),
        ("jaco.io/singleton", "true"),
        ("jaco.io/storage.access.data", "rw"),
        ("jaco.io/storage.access.share", "ro"),
        ("jaco.io/storage.access./srv", "rw"),
        ("jaco.io/storage.access.file", "rw"),
        ("jaco.io/storage.network.share", "nas:/share"),
        ("jaco.io/storage.path.data", "./data"),
        ("jaco.io/storage.file./etc/app.conf", "file"),
        (&target, ""),
        ("jaco.io/copy.data", &policy),
        ("jaco.io/ingress.ports", r#"[{"address":"127.0.0.1:81","protocol":"tcp","target":80}]"#),
        ("jaco.io/ingress.page.503", "<p>Sorry"),
        ("jaco.io/image-platforms", "linux/amd64 linux/arm64"),
        ("jaco.io/content-of.data", &digest),
        ("jaco.io/contents", &digest),
        ("jaco.io/nodes-with./srv", "node1,node2"),
        ("jaco.io/nodes-with./nowhere", ""),
    ];
    let mut schedule = with_labels(&labels);
    schedule["volumes"] = json!(["data", "share"]);
    schedule
}

fn with_labels(labels: &[(&str, &str)]) -> Value {
    let mut schedule = json!(ServiceDefinition::new("postgres"));
    for (label, value) in labels {
        schedule["service_labels"][label] = json!(value);
    }
    schedule
}

#[test]
fn reserved_labels_become_fields() {
    let service = read(&stored_schedule());

    assert_eq!(Vec::from_iter(service.labels.keys()), ["jaco.io/singleton", "team"]);
    assert_eq!(service.unreadable.iter().count(), 0);
    assert_eq!(service.storage.access["share"], StorageAccess::Read);
    assert_eq!(service.written_data(), ["/srv", "data"]);
    assert_eq!(Vec::from_iter(service.local_volumes()), ["data"]);
    assert_eq!(Vec::from_iter(service.relative_paths()), [(&"data".into(), "./data")]);
    assert_eq!(Vec::from_iter(service.file_volumes()), [("/etc/app.conf", &"file".into())]);
    assert!(!service.leaves_uncovered("/var/lib/data"));
    assert!(service.leaves_uncovered("/cache"));
    assert_eq!(service.copy_policies["data"].consistency, CopyConsistency::Stop);
    assert_eq!(service.copy_policies["data"].interval, Some(Span::secs(60)));
    assert_eq!(service.bound_ports[0].to_string(), "127.0.0.1:81/tcp");
    assert_eq!(service.pages, BTreeMap::from([("503".to_owned(), "<p>Sorry".to_owned())]));
    assert!(service.has_image_for("linux/arm64"));
    assert!(!service.has_image_for("linux/s390x"));
    assert_eq!(Vec::from_iter(service.contents()), [Digest::of(b"content"); 2]);
    assert_eq!(service.nodes_with_path["/srv"].len(), 2);
    assert!(service.nodes_with_path["/nowhere"].is_empty());
}

#[test]
fn a_schedule_is_stored_as_it_was_read() {
    for schedule in [stored_schedule(), with_labels(&[])] {
        assert_eq!(json!(read(&schedule)), schedule);
    }
}

#[test]
fn manifests_cannot_set_any_label_that_becomes_a_field() {
    let schedule = stored_schedule();
    let service = read(&schedule);
    for label in schedule["service_labels"].as_object().unwrap().keys() {
        let is_field = !service.labels.contains_key(label);
        assert_eq!(ServiceDefinition::is_reserved_label(label), is_field, "{label}");
    }
}

#[test]
fn an_unreadable_label_is_named_and_stays_as_it_is() {
    let damaged = [
        ("jaco.io/copy.data", r#"{"consistency":"pause","backup":{"off":"no"}}"#),
        ("jaco.io/copy.data", "nightly"),
        ("jaco.io/ingress.ports", "80"),
        ("jaco.io/storage.access.data", "write"),
        ("jaco.io/content-of.data", "xyz"),
        ("jaco.io/contents", "xyz"),
        ("jaco.io/nodes-with./srv", "not a node"),
    ];
    for (label, value) in damaged {
        let schedule = with_labels(&[(label, value)]);
        let service = read(&schedule);

        let named: Vec<_> = service.unreadable.iter().map(|(label, _)| label).collect();
        assert_eq!(named, [label]);
        assert_eq!(service.unreadable.includes_policy_of("data"), label == "jaco.io/copy.data");
        assert_eq!(json!(service), schedule);
    }
}
