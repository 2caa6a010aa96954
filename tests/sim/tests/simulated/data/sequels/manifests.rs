//! Describes a database with each kind of storage, and the ways in which people change that.

use serde_json::{Value, json};

#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Storage {
    Volume,
    External,
    Anonymous,
    /// An anonymous volume of a sidecar.
    OfSidecar,
    Directory,
}

/// A change of the first manifest.
#[derive(Debug, Clone, Copy, PartialEq)]
pub(super) enum Edit {
    Unchanged,
    Pinned(&'static str),
    RenamedService,
    OtherStorage,
    Global,
    Sidecar,
    Disposable,
    NoDatabase,
}

fn as_sidecar(mut compose: Value) -> Value {
    compose["services"]["db"]["network_mode"] = json!("service:web");
    compose["services"]["web"] = json!({"image": "app:1"});
    compose
}

impl Storage {
    /// Returns the compose file.
    pub(super) fn describe(self, edit: Edit) -> Value {
        let mut compose = self.describe_database("data");
        let services = &mut compose["services"];
        let placed = if self == Self::OfSidecar { "web" } else { "db" };
        match edit {
            Edit::Unchanged | Edit::Disposable => {}
            Edit::Pinned(node) => {
                let constraints = [format!("node.hostname == {node}")];
                services[placed]["deploy"] = json!({"placement": {"constraints": constraints}});
            }
            Edit::RenamedService => {
                services["postgres"] = services.as_object_mut().unwrap().remove("db").unwrap();
            }
            Edit::OtherStorage => return self.describe_database("other"),
            Edit::Global => services[placed]["deploy"] = json!({"mode": "global"}),
            Edit::Sidecar => return as_sidecar(compose),
            Edit::NoDatabase => return json!({"services": {"web": {"image": "app:1"}}}),
        }
        compose
    }

    /// Returns the `volumes` of the jaco.yaml.
    pub(super) fn describe_rules(self, edit: Edit) -> Value {
        let key = match self {
            Self::Volume | Self::External => "data",
            Self::Anonymous | Self::OfSidecar => "db:/data",
            Self::Directory => "./data",
        };
        if edit == Edit::Disposable { json!({key: {"disposable": true}}) } else { json!({}) }
    }

    fn describe_database(self, key: &str) -> Value {
        let mount = match self {
            Self::Volume | Self::External => format!("{key}:/data"),
            Self::Anonymous | Self::OfSidecar => "/data".to_owned(),
            Self::Directory => format!("./{key}:/data"),
        };

        let mut compose = json!({"services": {"db": {"image": "postgres:15", "volumes": [mount]}}});
        match self {
            Self::Volume => compose["volumes"] = json!({key: {}}),
            Self::External => compose["volumes"] = json!({key: {"name": key, "external": true}}),
            Self::OfSidecar => return as_sidecar(compose),
            Self::Anonymous | Self::Directory => {}
        }
        compose
    }
}
