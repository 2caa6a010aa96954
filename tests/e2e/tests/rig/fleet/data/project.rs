//! Writes and applies small Compose projects, and looks into their containers.

use std::{
    fmt::Write as _,
    fs,
    path::{Path, PathBuf},
};

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::{Cli, CliOutput, Container, Engine, Stack, Timeout, until};

use crate::stacks::{QUIET, named};

/// The flag with which the checks wait for a change.
pub(super) const WAIT: &str = "--wait=90s";

/// Returns an idle busybox service with these mounts.
pub(super) fn render_service(name: &str, mounts: &[&str]) -> String {
    render_script_service(name, QUIET, mounts)
}

/// Returns a busybox service that runs `script` in a shell.
pub(super) fn render_script_service(name: &str, script: &str, mounts: &[&str]) -> String {
    format!(
        "  {name}:\n    image: busybox:rig\n    pull_policy: never\n    \
         command: [sh, -c, {script:?}]\n    volumes: {mounts:?}\n"
    )
}

/// The directory of a deployment on one machine.
pub(super) struct Project {
    pub(super) name: String,
    pub(super) files: Stack,
    engines: Vec<Engine>,
    /// A host whose engine does not respond.
    absent_host: Option<usize>,
}

impl Project {
    /// Writes a jaco.yaml and a compose file. `compose` is the compose file after `services:`.
    pub(super) fn write(
        fleet: &Fleet,
        directory: &Path,
        name: &str,
        compose: &str,
    ) -> Outcome<Self> {
        let files = Stack::write(directory, &named(name), &format!("services:\n{compose}"))?;
        Ok(Self::new(fleet, name, files))
    }

    /// Uses existing files for the deployment `name`.
    pub(super) fn new(fleet: &Fleet, name: &str, files: Stack) -> Self {
        Self { name: name.to_owned(), files, engines: fleet.engines(), absent_host: None }
    }

    /// Returns a checkout on another machine, which has only the manifest. All hosts share one file system, so it needs
    /// another path.
    pub(super) fn check_out(&self) -> Outcome<Self> {
        let directory = self.files.directory().with_file_name("checkouts").join(&self.name);
        let read = |name| fs::read_to_string(self.path(name));
        let files = Stack::write(directory, &read("jaco.yaml")?, &read("compose.yml")?)?;
        Ok(Self {
            name: self.name.clone(),
            files,
            engines: self.engines.clone(),
            absent_host: None,
        })
    }

    /// Returns the same project, for the time while the engine of a host does not respond.
    pub(super) fn without_host(&self, host: usize) -> Self {
        let files = self.files.clone();
        Self {
            name: self.name.clone(),
            files,
            engines: self.engines.clone(),
            absent_host: Some(host),
        }
    }

    /// Restricts services to `hosts`, which are node names separated by commas.
    pub(super) fn place(&self, services: &[&str], hosts: &str) -> Outcome {
        let mut jaco = named(&self.name) + "services:\n";
        for service in services {
            writeln!(jaco, "  - {{name: {service}, placement: hosts, hosts: [{hosts}]}}")?;
        }
        Ok(self.files.put("jaco.yaml", jaco)?)
    }

    /// Returns the absolute path of a file of the project.
    pub(super) fn path(&self, relative: &str) -> PathBuf {
        self.files.directory().join(relative)
    }

    /// Writes a file, and creates its directory if necessary.
    pub(super) fn put(&self, relative: &str, content: impl AsRef<[u8]>) -> Outcome {
        fs::create_dir_all(self.path(relative).parent().ok_or("the path has no directory")?)?;
        Ok(self.files.put(relative, content)?)
    }

    /// Replaces a string in the compose file.
    pub(super) fn edit(&self, from: &str, to: &str) -> Outcome {
        Ok(self.files.edit("compose.yml", from, to)?)
    }

    /// Runs a `jaco` command that takes the project's directory as its last argument, with any exit code.
    pub(super) fn try_command(&self, cli: &Cli, arguments: &[&str]) -> Outcome<CliOutput> {
        let directory = self.files.directory().to_string_lossy();
        Ok(cli.try_run(&[arguments, &[&directory]].concat())?)
    }

    /// Applies the project and waits until it runs.
    pub(super) fn apply(&self, cli: &Cli) -> Outcome<CliOutput> {
        self.apply_with(cli, &[WAIT])
    }

    /// Applies the project with these flags. Fails unless `jaco` succeeds.
    pub(super) fn apply_with(&self, cli: &Cli, flags: &[&str]) -> Outcome<CliOutput> {
        let output = self.try_command(cli, &[&["apply"], flags].concat())?;
        if output.code == 0 {
            return Ok(output);
        }
        Err(format!("the apply of {} failed:\n{}{}", self.name, output.stdout, output.stderr)
            .into())
    }

    /// Returns the running containers of a service, each with the index of its host.
    pub(super) fn list_running(&self, service: &str) -> Outcome<Vec<(usize, Container)>> {
        let label = format!("jaco.deployment={}", self.name);
        let is_wanted = |container: &Container| {
            container.status == "running" && container.labels["jaco.service"] == service
        };
        let mut running = Vec::new();
        let engines = self.engines.iter().enumerate();
        for (host, engine) in engines.filter(|(host, _)| Some(*host) != self.absent_host) {
            let containers = engine.containers(Some(&label))?.into_iter().filter(is_wanted);
            running.extend(containers.map(|container| (host, container)));
        }
        Ok(running)
    }

    /// Waits until exactly one container of a service runs. Returns the index of its host, and the container.
    pub(super) fn locate(&self, service: &str) -> Outcome<(usize, Container)> {
        let what = format!("one running container of {}/{service}", self.name);
        Ok(until(Timeout::NORMAL, &what, || {
            match &self.list_running(service).map_err(|error| error.to_string())?[..] {
                [only] => Ok(only.clone()),
                others => Err(format!("{others:#?}")),
            }
        })?)
    }

    /// Returns the only running container of a service.
    pub(super) fn find_container(&self, service: &str) -> Outcome<Container> {
        Ok(self.locate(service)?.1)
    }

    /// Runs a shell script in the container of a service, and returns its output.
    pub(super) fn run(&self, service: &str, script: &str) -> Outcome<String> {
        Ok(self.find_container(service)?.run(&["sh", "-c", script])?)
    }

    /// Returns a file of a service's container, or the error message of `cat`.
    pub(super) fn read(&self, service: &str, path: &str) -> Outcome<String> {
        self.run(service, &format!("cat {path} 2>&1 || true"))
    }

    /// Asserts that a service still has the container that it had `before`, with the same mounts.
    #[track_caller]
    pub(super) fn assert_untouched(&self, service: &str, before: &Container) -> Outcome {
        let now = self.find_container(service)?;
        let name = &self.name;
        assert_eq!(now.mounts, before.mounts, "{name}/{service} got other storage");
        let now = (&now.id, &now.started_at);
        let before = (&before.id, &before.started_at);
        assert_eq!(now, before, "{name}/{service} was restarted");
        Ok(())
    }
}
