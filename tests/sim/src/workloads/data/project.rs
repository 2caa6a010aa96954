//! Describes the applications of the ledger's runs, and changes them at random.

use std::fmt::Write as _;

use jaco_client::Apply;
use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Map, Value, json};

/// The volumes that services write to, each with its service. They are mounted at `/<key>`.
pub(super) const VOLUMES: [(&str, &str); 3] = [("data", "db"), ("wal", "db"), ("uploads", "web")];

/// The entry of a volume in jaco.yaml.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Protection {
    is_scheduled: bool,
    pub(super) keep: Option<u32>,
    has_copy: bool,
    pub(super) fails_over: bool,
}

impl Protection {
    fn draw(rng: &mut StdRng) -> Self {
        let is_scheduled = rng.random_bool(0.6);
        let keep = *[None, None, Some(1), Some(2), Some(12)].choose(rng).expect("it has values");
        let has_copy = rng.random_bool(0.4);
        Self { is_scheduled, keep, has_copy, fails_over: has_copy && rng.random_bool(0.4) }
    }

    fn to_settings(self) -> Value {
        let mut backup = Map::new();
        if self.is_scheduled {
            backup.insert("schedule".to_owned(), json!("@hourly"));
        }
        if let Some(keep) = self.keep {
            backup.insert("keep".to_owned(), json!(keep));
        }

        let mut settings = json!({});
        if !backup.is_empty() {
            settings["backup"] = backup.into();
        }
        if self.has_copy {
            settings["copy"] = json!("10s");
        }
        if self.fails_over {
            settings["failover"] = json!({"after": "20s", "max_loss": "5m"});
        }
        settings
    }
}

/// The files of one deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Project {
    pub(super) name: &'static str,
    version: u32,
    /// True if the volume `data` has a `name`.
    has_name: bool,
    /// The only node on which the database may run.
    pinned_to: Option<String>,
    /// True if the database writes to a second volume.
    has_wal: bool,
    /// True if there is a second writer, and a third service that reads the volumes of both.
    has_uploads: bool,
    /// The protection of each of [`VOLUMES`].
    protection: [Protection; 3],
}

impl Project {
    pub(super) fn draw(rng: &mut StdRng, name: &'static str) -> Self {
        let mut project = Self {
            name,
            version: 1,
            has_name: rng.random_bool(0.3),
            pinned_to: rng.random_bool(0.25).then(|| "b".to_owned()),
            has_wal: rng.random_bool(0.4),
            has_uploads: rng.random_bool(0.3),
            protection: Default::default(),
        };
        if rng.random_bool(0.7) {
            project.protection[0] = Protection::draw(rng);
        }
        project
    }

    /// Changes the version of the services, and one other thing.
    pub(super) fn change(&mut self, rng: &mut StdRng) {
        self.version += 1;
        match rng.random_range(0..8) {
            0 => self.has_wal = true,
            1 => self.has_uploads = !self.has_uploads,
            2..=4 => self.protection[0] = Protection::draw(rng),
            5 => self.protection[1] = Protection::draw(rng),
            6 => self.protection[2] = Protection::draw(rng),
            _ => {}
        }
    }

    pub(super) const fn is_pinned(&self) -> bool {
        self.pinned_to.is_some()
    }

    /// Lists the keys of the volumes with their protection.
    pub(super) fn list_volumes(&self) -> Vec<(&'static str, Protection)> {
        let is_declared = [true, self.has_wal, self.has_uploads];
        let declared = (0..VOLUMES.len()).filter(|at| is_declared[*at]);
        declared.map(|at| (VOLUMES[at].0, self.protection[at])).collect()
    }

    /// Returns the files. JSON is valid YAML.
    pub(super) fn to_apply(&self) -> Apply {
        let environment = json!({"VERSION": self.version.to_string()});
        let mut db = json!({"image": "postgres:15", "environment": environment});
        db["volumes"] =
            if self.has_wal { json!(["data:/data", "wal:/wal"]) } else { json!(["data:/data"]) };
        if let Some(node) = &self.pinned_to {
            db["deploy"] =
                json!({"placement": {"constraints": [format!("node.hostname == {node}")]}});
        }

        let mut compose = json!({"services": {"db": db}, "volumes": {}});
        if self.has_uploads {
            compose["services"]["web"] = json!({"image": "app:1", "volumes": ["uploads:/uploads"]});
            compose["services"]["saver"] =
                json!({"image": "app:1", "volumes": ["data:/data:ro", "uploads:/uploads:ro"]});
        }

        let mut jaco = json!({"deployment": self.name, "volumes": {}});
        for (key, protection) in self.list_volumes() {
            compose["volumes"][key] = json!({});
            jaco["volumes"][key] = protection.to_settings();
        }
        if self.has_name {
            compose["volumes"]["data"] = json!({"name": format!("{}-pgdata", self.name)});
        }
        Apply { jaco: jaco.to_string(), compose: compose.to_string(), ..Apply::default() }
    }

    /// Describes the files in one line.
    pub(super) fn describe(&self) -> String {
        let mut line = format!("version {}", self.version);
        if self.has_name {
            line += ", with `name`";
        }
        if let Some(node) = &self.pinned_to {
            let _ = write!(line, ", on {node}");
        }
        for (key, protection) in self.list_volumes() {
            let _ = write!(line, ", {key} {}", protection.to_settings());
        }
        line
    }
}
