//! Builds an image from a commit with `docker build`.

mod limits;
mod recipe;

use std::{
    fs, io,
    os::unix::process::CommandExt as _,
    path::Path,
    process::{Command, Stdio},
    time::Duration,
};

use base64::prelude::*;
use jaco_model::model::units;
use serde_json::json;
use tempfile::TempDir;
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, BufReader},
    net::unix::pipe,
};

pub use self::recipe::BuildRecipe;
use crate::{
    GitError, run_blocking,
    sandbox::{create_temporary_directory, find_program, inherit, spawn},
};

/// The name of the image that was built last.
const LOCAL_NAME: &str = "jaco-build:last";
const PROGRAM: &str = "docker build";
const DEFAULT_TIMEOUT: Duration = Duration::from_mins(30);
/// A longer line is split.
const MAX_LINE_BYTES: u64 = 500;

/// The credentials for a registry with base images.
#[derive(Clone)]
pub struct BuildCredentials {
    /// The registry's host.
    pub registry: String,
    /// The user.
    pub username: String,
    /// The password.
    pub password: String,
}

/// The request to build one image.
pub struct BuildJob<'a> {
    /// Its inputs.
    pub recipe: &'a BuildRecipe,
    /// Its platform, unless that is the builder's.
    pub platform: Option<&'a str>,
    /// The credentials that it may use.
    pub credentials: &'a [BuildCredentials],
    /// Receives each line of the output.
    pub log: &'a (dyn Fn(&str) + Sync),
}

/// The Docker engine of this host, with the limits of its builds.
#[derive(Debug, Clone)]
pub struct DockerBuilder {
    host: String,
    memory: u64,
    timeout: Duration,
}

impl DockerBuilder {
    /// Uses the engine at a socket. By default, a build gets half of the memory, and 30 minutes.
    #[must_use]
    pub fn new(socket: &str, memory: Option<u64>, timeout: Option<Duration>) -> Self {
        Self {
            host: if socket.contains("://") {
                socket.to_owned()
            } else {
                format!("unix://{socket}")
            },
            memory: memory.unwrap_or_else(limits::default_memory),
            timeout: timeout.unwrap_or(DEFAULT_TIMEOUT),
        }
    }

    pub(crate) async fn build(&self, job: BuildJob<'_>) -> Result<String, GitError> {
        let recipe = job.recipe.clone();
        let credentials = job.credentials.to_vec();
        let home = run_blocking(move || write_inputs(&recipe, &credentials)).await?;

        let built = tokio::time::timeout(self.timeout, self.run(home.path(), &job)).await;
        // A context may have many files.
        run_blocking(move || drop(home)).await;
        built.map_err(|_| GitError::Timeout { program: PROGRAM, limit: self.timeout })??;
        Ok(LOCAL_NAME.to_owned())
    }

    fn prepare(&self, home: &Path) -> Result<Command, GitError> {
        let mut command = Command::new(find_program("docker")?);
        command.env_clear().envs(inherit(&["PATH", "HTTPS_PROXY", "HTTP_PROXY", "NO_PROXY"]));
        command.env("HOME", home).env("DOCKER_CONFIG", home).env("DOCKER_HOST", &self.host);
        // Attestations contain times, with which every build would be a new image.
        command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
        command.current_dir(home).stdin(Stdio::null()).process_group(0);
        Ok(command)
    }

    /// Returns the beginning of the command for BuildKit, or else for the classic builder.
    async fn choose_builder(&self, home: &Path, job: &BuildJob<'_>) -> Result<Command, GitError> {
        let mut probe = tokio::process::Command::from(self.prepare(home)?);
        let probed = probe.args(["buildx", "version"]).kill_on_drop(true).output().await?;

        let mut command = self.prepare(home)?;
        if probed.status.success() {
            command.args(["buildx", "build", "--load", "--progress=plain"]);
            match limits::limit_buildkit(self.memory) {
                Ok(option) => drop(command.arg(option)),
                Err(error) => {
                    tracing::warn!(%error, "cannot create the cgroup that limits builds");
                    (job.log)(&format!("Warning: memory and CPU cannot be limited: {error}"));
                }
            }
        } else if job.recipe.secrets.is_empty() {
            command.env("DOCKER_BUILDKIT", "0").args(["build", "--force-rm"]);
            command.args(limits::limit_classic_builder(self.memory));
        } else {
            let message = "build secrets need the buildx plugin on this node".to_owned();
            return Err(GitError::Failed { program: PROGRAM, message });
        }
        Ok(command)
    }

    async fn run(&self, home: &Path, job: &BuildJob<'_>) -> Result<(), GitError> {
        let mut command = self.choose_builder(home, job).await?;
        command.args(job.platform.map(|platform| format!("--platform={platform}")));
        for (number, id) in job.recipe.secrets.keys().enumerate() {
            command.arg(format!("--secret=id={id},src=secret-{number}"));
        }
        command.args(&job.recipe.options).args([
            "--tag",
            LOCAL_NAME,
            "--file=Dockerfile",
            "context",
        ]);

        let (reader, writer) = io::pipe()?;
        let mut process = spawn(command.stdout(writer.try_clone()?).stderr(writer))?;
        // It holds the pipe open.
        drop(command);

        let mut output = BufReader::new(pipe::Receiver::from_owned_fd(reader.into())?);
        let mut message = String::new();
        let mut line = Vec::new();
        while (&mut output).take(MAX_LINE_BYTES).read_until(b'\n', &mut line).await? > 0 {
            let text = String::from_utf8_lossy(&line);
            (job.log)(text.trim_end());
            if !text.trim().is_empty() {
                text.trim().clone_into(&mut message);
            }
            line.clear();
        }

        if run_blocking(move || process.0.wait()).await?.success() {
            return Ok(());
        }
        if message.ends_with("code: 137") || message.contains("cannot allocate memory") {
            let limit = units::bytes(self.memory);
            message.push_str(&format!("; `build_memory` in jacod.yaml limits it to {limit}"));
        }
        Err(GitError::Failed { program: PROGRAM, message })
    }
}

/// Creates a directory with the context, the Dockerfile, the secrets and Docker's configuration.
fn write_inputs(recipe: &BuildRecipe, credentials: &[BuildCredentials]) -> io::Result<TempDir> {
    let directory = create_temporary_directory()?;
    let home = directory.path();
    recipe.export_context(&home.join("context"))?;
    fs::write(home.join("Dockerfile"), &recipe.dockerfile)?;
    for (number, value) in recipe.secrets.values().enumerate() {
        fs::write(home.join(format!("secret-{number}")), value)?;
    }

    let mut config = json!({"auths": {}});
    for BuildCredentials { registry, username, password } in credentials {
        let key = if registry == "docker.io" { "https://index.docker.io/v1/" } else { registry };
        config["auths"][key] =
            json!({"auth": BASE64_STANDARD.encode(format!("{username}:{password}"))});
    }
    // Distributions that install buildx as an ordinary binary leave this to the user.
    if let Ok(plugin) = find_program("docker-buildx") {
        config["cliPluginsExtraDirs"] = json!([plugin.parent()]);
    }
    fs::write(home.join("config.json"), config.to_string())?;
    Ok(directory)
}
