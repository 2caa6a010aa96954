//! Describes the applications of the ledger's runs, and changes them at random.

use rand::{RngExt as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Map, Value, json};

use crate::ledger::names::{CACHE_PATH, DATABASE, RENAMED, TABLES_PATH, to_application};

/// The major versions of the database. Each migrates the files of the earlier ones.
pub(super) const MAJORS: std::ops::RangeInclusive<u32> = 15..=18;

const RENAMED_DATABASE: &str = "db-2";

/// The volumes that services write to, each with its service. They are mounted at `/<key>`.
pub(super) const VOLUMES: [(&str, &str); 3] = [("data", "db"), ("wal", "db"), ("uploads", "web")];

/// The entry of a volume in jaco.yaml.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Protection {
    is_scheduled: bool,
    pub(super) keep: Option<u32>,
    has_copy: bool,
    pub(super) fails_over: bool,
    pub(super) is_disposable: bool,
}

impl Protection {
    fn draw(rng: &mut StdRng) -> Self {
        let is_scheduled = rng.random_bool(0.6);
        let keep = *[None, None, Some(1), Some(2), Some(12)].choose(rng).expect("it has values");
        let has_copy = rng.random_bool(0.4);
        Self {
            is_scheduled,
            keep,
            has_copy,
            fails_over: has_copy && rng.random_bool(0.4),
            is_disposable: false,
        }
    }

    fn to_settings(self) -> Value {
        if self.is_disposable {
            return json!({"disposable": true});
        }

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

/// The storage of the database's tables.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TableStorage {
    /// The volume `data`.
    Volume,
    /// The same volume under another key, which is other data.
    RenamedVolume,
    /// A volume with a `name`.
    Named,
    /// A volume that the operator has created on a host.
    External,
    /// The directory `./data` of a host.
    Directory,
    /// An anonymous volume of its replica.
    Anonymous,
}

/// The files of one deployment.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Project {
    pub(super) name: &'static str,
    pub(super) version: u32,
    /// True if the files are committed instead of applied.
    pub(super) is_in_git: bool,
    /// The service of the database.
    pub(super) database: &'static str,
    /// True if it runs beside another service.
    is_sidecar: bool,
    pub(super) storage: TableStorage,
    /// True if each volume has the `name` that it had before the deployment was renamed.
    pub(super) keeps_names: bool,
    pub(super) major: u32,
    /// True if a service fails after the database has started, so that the rollout is undone.
    pub(super) is_broken: bool,
    has_safety_points: bool,
    /// The only node on which the database may run.
    pinned_to: Option<String>,
    /// True if the database writes to a second volume.
    pub(super) has_wal: bool,
    /// True if there is a second writer, and a third service that reads the volumes of both.
    has_uploads: bool,
    /// True if there is a service with an anonymous volume, which is disposable.
    has_cache: bool,
    /// The protection of each of [`VOLUMES`].
    protection: [Protection; 3],
}

impl Project {
    pub(super) fn draw(rng: &mut StdRng, name: &'static str) -> Self {
        use TableStorage::*;
        let storages = [(Volume, 3), (Named, 1), (External, 2), (Directory, 2), (Anonymous, 2)];
        let storage =
            storages.choose_weighted(rng, |(_, weight)| *weight).expect("it has values").0;
        let mut project = Self {
            name,
            version: 1,
            is_in_git: storage != Directory && rng.random_bool(0.35),
            database: DATABASE,
            is_sidecar: rng.random_bool(0.15),
            storage,
            keeps_names: false,
            major: *MAJORS.start(),
            is_broken: false,
            has_safety_points: rng.random_bool(0.4),
            pinned_to: (storage != Directory && rng.random_bool(0.25)).then(|| "b".to_owned()),
            has_wal: rng.random_bool(0.4),
            has_uploads: rng.random_bool(0.3),
            has_cache: rng.random_bool(0.3),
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

    /// Changes something that can harm the database. The rollout often fails.
    pub(super) fn change_database(&mut self, rng: &mut StdRng) {
        self.version += 1;
        self.is_broken = rng.random_bool(0.4);
        match (rng.random_range(0..9), self.storage) {
            (0 | 1, _) => {
                self.major = (self.major + 1).min(*MAJORS.end());
                self.has_wal |= rng.random::<bool>();
            }
            (2, _) => self.major = (self.major - 1).max(*MAJORS.start()),
            (3, TableStorage::Volume) => self.storage = TableStorage::RenamedVolume,
            (3, TableStorage::RenamedVolume) => self.storage = TableStorage::Volume,
            (4, _) => self.has_wal = !self.has_wal,
            (5, _) if self.database == DATABASE => self.database = RENAMED_DATABASE,
            (5, _) => self.database = DATABASE,
            (6, _) => self.is_sidecar = !self.is_sidecar,
            _ => {
                let is_disposable = !self.protection[0].is_disposable;
                self.protection = [Protection { is_disposable, ..Protection::default() }; 3];
            }
        }
    }

    /// Returns the project under its second name, unless it has that already.
    pub(super) fn rename(&self) -> Option<Self> {
        let name =
            ["store-2", "stage-2"].into_iter().find(|name| to_application(name) == self.name)?;
        let has_name = !matches!(self.storage, TableStorage::Directory | TableStorage::Anonymous);
        has_name.then(|| Self { name, ..self.clone() })
    }

    pub(super) const fn is_pinned(&self) -> bool {
        self.pinned_to.is_some()
    }

    /// Returns whether an apply must take a safety point of the database.
    pub(super) const fn saves_tables(&self) -> bool {
        self.has_safety_points && !self.protection[0].is_disposable
    }

    pub(super) fn name_image(&self, major: u32) -> String {
        format!("{}/postgres:{major}", to_application(self.name))
    }

    /// Returns the name in the engine of a table storage that has one of its own.
    pub(super) fn name_tables(&self) -> String {
        format!("{}-pgdata", to_application(self.name))
    }

    fn name_key(&self) -> String {
        match self.storage {
            TableStorage::RenamedVolume => format!("data{RENAMED}"),
            TableStorage::Directory => "./data".to_owned(),
            TableStorage::Anonymous => format!("{}.1:{TABLES_PATH}", self.database),
            _ => "data".to_owned(),
        }
    }

    /// Lists the keys of the volumes with their protection.
    pub(super) fn list_volumes(&self) -> Vec<(String, Protection)> {
        let mut volumes = vec![(self.name_key(), self.protection[0])];
        volumes.extend(self.has_wal.then(|| ("wal".to_owned(), self.protection[1])));
        volumes.extend(self.has_uploads.then(|| ("uploads".to_owned(), self.protection[2])));
        volumes
    }

    fn declare(&self, key: &str) -> Value {
        match (key, self.storage) {
            ("data", TableStorage::Named) => json!({"name": self.name_tables()}),
            ("data", TableStorage::External) => {
                json!({"name": self.name_tables(), "external": true})
            }
            _ if self.keeps_names => {
                json!({"name": format!("jaco_{}_{key}", to_application(self.name))})
            }
            _ => json!({}),
        }
    }

    /// Returns the service of the database, and its main service if it has one.
    fn render_database(&self) -> Value {
        let tables = match self.storage {
            TableStorage::Anonymous => TABLES_PATH.to_owned(),
            _ => format!("{}:{TABLES_PATH}", self.name_key()),
        };
        let mut services = json!({self.database: {
            "image": self.name_image(self.major),
            "environment": {"VERSION": self.version.to_string()},
            "volumes": if self.has_wal { json!([tables, "wal:/wal"]) } else { json!([tables]) },
        }});
        if self.is_sidecar {
            services["front"] = json!({"image": "app:1"});
            services[self.database]["network_mode"] = json!("service:front");
        }

        if let Some(node) = &self.pinned_to {
            let placed = if self.is_sidecar { "front" } else { self.database };
            services[placed]["deploy"] =
                json!({"placement": {"constraints": [format!("node.hostname == {node}")]}});
        }
        services
    }

    /// Returns the jaco.yaml and the compose file. JSON is valid YAML.
    pub(super) fn render(&self) -> [String; 2] {
        let mut compose = json!({"services": self.render_database(), "volumes": {}});
        if self.has_uploads {
            let mut read = vec!["uploads:/uploads:ro".to_owned()];
            if self.storage != TableStorage::Anonymous {
                read.push(format!("{}:{TABLES_PATH}:ro", self.name_key()));
            }
            compose["services"]["web"] = json!({"image": "app:1", "volumes": ["uploads:/uploads"]});
            compose["services"]["saver"] = json!({"image": "app:1", "volumes": read});
        }
        if self.is_broken {
            let command = ["sh", "-c", "exit 1"];
            compose["services"]["api"] =
                json!({"image": "app:1", "command": command, "depends_on": [self.database]});
        }

        let mut jaco = json!({"deployment": self.name, "volumes": {}});
        if self.has_cache {
            compose["services"]["cache"] = json!({"image": "app:1", "volumes": [CACHE_PATH]});
            jaco["volumes"][format!("cache:{CACHE_PATH}")] = json!({"disposable": true});
        }
        if self.has_safety_points {
            jaco["safety_point"] = json!(true);
        }
        for (key, protection) in self.list_volumes() {
            if !key.contains('/') {
                compose["volumes"][&key] = self.declare(&key);
            }
            // The rules of an anonymous volume name its service, and not its replica.
            jaco["volumes"][key.replace(".1:", ":")] = protection.to_settings();
        }
        [jaco.to_string(), compose.to_string()]
    }

    /// Describes the files in one line.
    pub(super) fn describe(&self) -> String {
        let [jaco, compose] = self.render();
        format!("{jaco} {compose}").replace('"', "")
    }
}
