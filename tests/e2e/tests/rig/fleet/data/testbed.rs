//! Provides the cluster and the laptop that the checks share, and assertions about the output of `jaco`.

use std::{fs, path::Path};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Cli, CliOutput, Timeout, until};
use serde_json::Value;

use super::{postgres::Postgres, project::Project};
use crate::restores::text;

/// A cluster, and a machine that is not one of its nodes.
pub(super) struct Testbed<'a> {
    pub(super) fleet: &'a mut Fleet,
    /// A `jaco` that connects to the first node over TLS.
    pub(super) laptop: Cli,
    pub(super) recovery_key: String,
}

impl<'a> Testbed<'a> {
    /// Forms a cluster of all hosts.
    pub(super) fn form(fleet: &'a mut Fleet) -> Outcome<Self> {
        let init = fleet.form()?;
        Ok(Self::new(fleet, &init))
    }

    /// Uses an existing cluster. `init` is the output of `cluster init`.
    pub(super) fn new(fleet: &'a mut Fleet, init: &Value) -> Self {
        let token = text(init, "token");
        let fingerprint = text(init, "ca_fingerprint");
        let flags = ["--token", &token, "--ca-fingerprint", &fingerprint];
        let laptop = fleet.cli(0).over_tls(fleet.cluster().node(0).server(), &flags);
        Self { fleet, laptop, recovery_key: text(init, "recovery_key") }
    }

    /// Writes a project whose deployment is called `name`. `compose` is the compose file after `services:`.
    pub(super) fn write_project(&self, name: &str, compose: &str) -> Outcome<Project> {
        Project::write(self.fleet, &self.fleet.scratch()?.join(name), name, compose)
    }

    /// Connects to the PostgreSQL server that runs as a project's service `db`.
    pub(super) fn connect_database(&self, project: &Project) -> Outcome<Postgres> {
        let (host, container) = project.locate("db")?;
        Postgres::connect(self.fleet.engine(host), &container.id)
    }

    /// Creates a volume behind JACO's back, with a file `origin`. `options` are flags of `docker volume create`.
    pub(super) fn create_volume(
        &self,
        host: usize,
        name: &str,
        options: &[&str],
        origin: &str,
    ) -> Outcome {
        let engine = self.fleet.engine(host);
        engine.docker(&[&["volume", "create"], options, &[name]].concat())?;
        let directory = engine.docker(&["volume", "inspect", "-f", "{{.Mountpoint}}", name])?;
        Ok(fs::write(Path::new(&directory).join("origin"), origin)?)
    }

    /// Returns whether the engine of a host has a volume with this name.
    pub(super) fn has_volume(&self, host: usize, name: &str) -> Outcome<bool> {
        Ok(self.fleet.engine(host).volumes()?.iter().any(|volume| volume == name))
    }

    /// Waits until `jaco volume list` shows the volume `id` with these fields, and returns its row.
    pub(super) fn wait_for_volume(&self, id: &str, fields: &[(&str, &str)]) -> Outcome<Value> {
        self.wait_for_row(&[&[("id", id)], fields].concat())
    }

    /// Waits until `jaco volume list` has a row with these fields, and returns the row.
    pub(super) fn wait_for_row(&self, fields: &[(&str, &str)]) -> Outcome<Value> {
        let is_match = |row: &&Value| fields.iter().all(|(field, value)| row[field] == *value);
        let what = format!("a volume with {fields:?}");
        Ok(until(Timeout::NORMAL, &what, || {
            let list = self.laptop.json(&["volume", "list"]).map_err(|error| error.to_string())?;
            let row = list.as_array().into_iter().flatten().find(is_match);
            row.cloned().ok_or_else(|| list.to_string())
        })?)
    }

    /// Waits until the row of one of a deployment's replicas contains all `phrases`.
    pub(super) fn wait_for_report(&self, deployment: &str, phrases: &[&str]) -> Outcome {
        let prefix = format!("{deployment}.");
        let what = format!("a replica of {deployment} to report {phrases:?}");
        Ok(until(Timeout::NORMAL, &what, || {
            let list = self.laptop.json(&["get", "replicas"]).map_err(|error| error.to_string())?;
            let rows = list.as_array().into_iter().flatten();
            let rows = rows.filter(|row| text(row, "id").starts_with(&prefix));
            let rows: Vec<String> = rows.map(Value::to_string).collect();
            let is_match = |row: &String| phrases.iter().all(|phrase| row.contains(phrase));
            if rows.iter().any(is_match) { Ok(()) } else { Err(rows.join("\n")) }
        })?)
    }
}

/// Asserts that a command printed all `phrases`, on either stream.
#[track_caller]
pub(super) fn assert_mentions(output: &CliOutput, phrases: &[&str]) {
    let printed = format!("{}{}", output.stdout, output.stderr);
    for phrase in phrases {
        assert!(printed.contains(phrase), "the output lacks {phrase:?}:\n{printed}");
    }
}

/// Asserts that an apply was refused because of `hazard`.
#[track_caller]
pub(super) fn assert_refused(output: &CliOutput, hazard: &str) {
    let CliOutput { stdout, stderr, .. } = output;
    let result = (output.code, output.error_code());
    assert_eq!(result, (1, Some("confirmation_required")), "{hazard}:\n{stdout}{stderr}");
    assert_mentions(output, &[&format!("--allow {hazard}")]);
}
