use std::collections::BTreeMap;

use crate::model::{
    CopyConsistency, Digest, ServiceDefinition, ServiceSchedule, Span, StorageAccess,
};

/// Returns a schedule with one of each reserved label, as 0.1.2 writes them.
fn released_schedule() -> ServiceSchedule {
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
    schedule.volumes = vec!["data".to_owned(), "share".to_owned()];
    schedule
}

fn with_labels(labels: &[(&str, &str)]) -> ServiceSchedule {
    let mut schedule = ServiceSchedule::from(ServiceDefinition::new("postgres"));
    for (label, value) in labels {
        schedule.service_labels.insert((*label).to_owned(), (*value).to_owned());
    }
    schedule
}

#[test]
fn reserved_labels_become_fields() {
    let service = ServiceDefinition::from(released_schedule());

    assert_eq!(Vec::from_iter(service.labels.keys()), ["jaco.io/singleton", "team"]);
    assert_eq!(service.unreadable.iter().count(), 0);
    assert_eq!(service.storage.access["share"], StorageAccess::Read);
    assert_eq!(service.written_data(), ["/srv", "data"]);
    assert_eq!(Vec::from_iter(service.local_volumes()), ["data"]);
    assert_eq!(Vec::from_iter(service.relative_paths()), [("data", "./data")]);
    assert_eq!(Vec::from_iter(service.file_volumes()), [("/etc/app.conf", "file")]);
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
fn both_forms_of_a_schedule_are_stored_as_the_same_bytes() {
    for schedule in [released_schedule(), with_labels(&[])] {
        let json = serde_json::to_string(&schedule).unwrap();
        let service: ServiceDefinition = serde_json::from_str(&json).unwrap();

        assert_eq!(serde_json::to_string(&service).unwrap(), json);
        assert_eq!(ServiceDefinition::from(schedule.clone()), service);
        assert_eq!(ServiceSchedule::from(service), schedule);
    }
}

#[test]
fn manifests_cannot_set_any_label_that_becomes_a_field() {
    let schedule = released_schedule();
    let service = ServiceDefinition::from(schedule.clone());
    for label in schedule.service_labels.keys() {
        let is_field = !service.labels.contains_key(label);
        assert_eq!(ServiceDefinition::is_reserved_label(label), is_field, "{label}");
    }
}

#[test]
fn the_released_accessors_agree_with_the_fields() {
    let schedule = released_schedule();
    let service = ServiceDefinition::from(schedule.clone());

    assert_eq!(schedule.written_data(), service.written_data());
    assert_eq!(schedule.bound_ports(), service.bound_ports);
    assert!(schedule.local_volumes().eq(service.local_volumes()));
    assert!(schedule.contents().eq(service.contents()));
    let policies = Vec::from_iter(schedule.copy_policies());
    assert_eq!(policies, [("data", service.copy_policies["data"].clone())]);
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
        let service = ServiceDefinition::from(schedule.clone());

        let named: Vec<_> = service.unreadable.iter().map(|(label, _)| label).collect();
        assert_eq!(named, [label]);
        assert_eq!(service.unreadable.includes_policy_of("data"), label == "jaco.io/copy.data");
        assert_eq!(ServiceSchedule::from(service), schedule);
    }
}
