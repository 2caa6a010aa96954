//! Runs Traefik, and follows its log.
//!
//! A marker is a router whose certificate resolver does not exist. Traefik logs that as the last
//! step of loading a configuration, after it has switched all entry points. A request to a marker
//! would prove this for only one entry point.

use std::{collections::BTreeSet, path::Path, process::Stdio, time::Duration};

use serde::Deserialize;
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::{Child, Command},
    sync::mpsc,
};

use super::options::Invocation;

const LOAD_TIMEOUT: Duration = Duration::from_secs(60);

/// Traefik ignores all flags and variables if one of these files exists.
const SYSTEM_CONFIG_FILES: [&str; 3] =
    ["/etc/traefik/traefik.toml", "/etc/traefik/traefik.yaml", "/etc/traefik/traefik.yml"];

pub(super) enum LoadOutcome {
    Loaded {
        errors: Vec<String>,
    },
    /// The part of Traefik that loads configurations has panicked, and serves no router of the set.
    Crashed,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct LogEntry {
    message: String,
    error: serde_json::Value,
    certificate_resolver: Option<String>,
}

pub(super) struct TraefikProcess {
    child: Child,
    invocation: Invocation,
    log: mpsc::UnboundedReceiver<String>,
    seen_markers: BTreeSet<String>,
}

impl TraefikProcess {
    pub(super) fn spawn(binary: &Path, directory: &Path, invocation: Invocation) -> Self {
        for file in SYSTEM_CONFIG_FILES {
            assert!(!Path::new(file).exists(), "{file} would replace the options of the test");
        }

        let mut child = Command::new(binary)
            .args(&invocation.arguments)
            .env_clear()
            .envs(&invocation.environment)
            .current_dir(directory)
            .stdin(Stdio::null())
            .stdout(Stdio::piped())
            .kill_on_drop(true)
            .spawn()
            .expect("Traefik can be started");

        // A task reads the log at all times, because a full pipe would block Traefik.
        let mut lines = BufReader::new(child.stdout.take().expect("a pipe")).lines();
        let (sender, log) = mpsc::unbounded_channel();
        tokio::spawn(async move {
            while let Ok(Some(line)) = lines.next_line().await
                && sender.send(line).is_ok()
            {}
        });
        Self { child, invocation, log, seen_markers: BTreeSet::new() }
    }

    pub(super) fn invocation(&self) -> &Invocation {
        &self.invocation
    }

    /// Waits until Traefik has loaded all of these markers.
    pub(super) async fn wait_for_markers(&mut self, markers: &[&str]) -> LoadOutcome {
        let mut errors = BTreeSet::new();
        while !markers.iter().all(|marker| self.seen_markers.contains(*marker)) {
            let Ok(Some(line)) = tokio::time::timeout(LOAD_TIMEOUT, self.log.recv()).await else {
                let Invocation { arguments, environment } = &self.invocation;
                panic!("Traefik with {arguments:?} {environment:?} loaded nothing: {errors:#?}");
            };

            let entry = serde_json::from_str(&line)
                .unwrap_or_else(|_| LogEntry { message: line, ..LogEntry::default() });
            if entry.message == "Error in Go routine" {
                return LoadOutcome::Crashed;
            }
            if let Some(marker) = entry.certificate_resolver {
                self.seen_markers.insert(marker);
            } else {
                let cause = entry.error.as_str().unwrap_or_default();
                errors.insert(format!("{} {cause}", entry.message).trim().to_owned());
            }
        }
        LoadOutcome::Loaded { errors: errors.into_iter().collect() }
    }

    /// Ends the process, and waits until its ports are free.
    pub(super) async fn stop(mut self) {
        self.child.kill().await.expect("Traefik can be stopped");
    }
}
