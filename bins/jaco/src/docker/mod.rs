//! Runs the `docker` program of this machine.
//!
//! It knows where the container engine is: from its own context, from `DOCKER_HOST`, or on another machine over SSH.

mod api;
mod export;
mod registry;
mod relay;

use std::{
    io::{self, Read},
    path::Path,
    process::{Child, Command, Stdio},
};

use jaco_model::model::{StoredImage, parse_engine_digest};
use serde::Deserialize;
use tokio::io::AsyncWriteExt as _;

pub(crate) use self::export::LayerExport;
use crate::error::Error;

/// Name of the program.
const PROGRAM: &str = "docker";

/// An image as `docker image inspect` describes it.
#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedImage {
    id: String,
    os: String,
    architecture: String,
    #[serde(rename = "RootFS")]
    files: InspectedFiles,
}

#[derive(Debug, Deserialize)]
#[serde(rename_all = "PascalCase")]
struct InspectedFiles {
    layers: Option<Vec<String>>,
}

fn failed(arguments: &[&str], message: impl ToString) -> Error {
    let command = [&[PROGRAM], arguments].concat().join(" ");
    Error::Docker { command, message: message.to_string().trim().to_owned() }
}

/// Runs the program. Returns its output.
async fn run(arguments: &[&str]) -> Result<Vec<u8>, Error> {
    let mut command = tokio::process::Command::new(PROGRAM);
    let output = command.args(arguments).stdin(Stdio::null()).kill_on_drop(true).output().await;
    let output = output.map_err(|error| match error.kind() {
        io::ErrorKind::NotFound => failed(arguments, "command not found on this machine"),
        _ => failed(arguments, error),
    })?;
    if output.status.success() {
        Ok(output.stdout)
    } else {
        Err(failed(arguments, String::from_utf8_lossy(&output.stderr)))
    }
}

/// Returns the arguments with the platform, if one was requested.
fn with_platform<'a>(arguments: &[&'a str], platform: Option<&'a str>) -> Vec<&'a str> {
    let platform = platform.into_iter().flat_map(|platform| ["--platform", platform]);
    arguments.iter().copied().chain(platform).collect()
}

/// Describes an image by its name or id.
///
/// # Errors
/// [`Error::Docker`] when the engine does not have it.
pub(crate) async fn image(name: &str, platform: Option<&str>) -> Result<StoredImage, Error> {
    let whole = inspect(name, None).await?;
    match platform {
        // The engine finds an image with an index only by the id of that index.
        Some(_) => Ok(StoredImage { id: whole.id, ..inspect(name, platform).await? }),
        None => Ok(whole),
    }
}

async fn inspect(name: &str, platform: Option<&str>) -> Result<StoredImage, Error> {
    let mut arguments = with_platform(&["image", "inspect"], platform);
    arguments.push(name);
    let described = run(&arguments).await?;
    let images: Vec<InspectedImage> =
        serde_json::from_slice(&described).map_err(|error| failed(&arguments, error))?;
    let image = images.into_iter().next();
    let image = image.ok_or_else(|| failed(&arguments, "it describes no image"))?;
    let layers = image.files.layers.unwrap_or_default();
    Ok(StoredImage {
        id: image.id,
        platform: format!("{}/{}", image.os, image.architecture),
        layers: layers.iter().filter_map(|layer| parse_engine_digest(layer)).collect(),
        ..StoredImage::default()
    })
}

/// Returns the platform of the engine, such as `linux/amd64`.
///
/// # Errors
/// [`Error::Docker`] when the engine does not answer.
pub(crate) async fn platform() -> Result<String, Error> {
    let platform = run(&["version", "--format", "{{.Server.Os}}/{{.Server.Arch}}"]).await?;
    Ok(String::from_utf8_lossy(&platform).trim().to_owned())
}

/// Builds an image, and shows what the program prints. `dockerfile` is its standard input, and `secrets` are added to its
/// environment.
///
/// # Errors
/// [`Error::Docker`] when the image cannot be built.
pub(crate) async fn build(
    arguments: &[String],
    dockerfile: Option<&str>,
    secrets: &[(String, String)],
    directory: Option<&Path>,
) -> Result<(), Error> {
    let failed = |message: String| failed(&["build"], message);
    let mut command = tokio::process::Command::new(PROGRAM);
    // Only `buildx build` uses the selected builder, and without `--load`, most builders keep the image to themselves.
    let build: &[&str] =
        if uses_buildx().await { &["buildx", "build", "--load"] } else { &["build"] };
    command.args(build).args(arguments).envs(secrets.iter().cloned()).kill_on_drop(true);
    // Attestations contain times, with which every build would be a new image.
    command.env("BUILDX_NO_DEFAULT_ATTESTATIONS", "1");
    // Standard output belongs to the result of the command.
    command.stdin(Stdio::piped()).stdout(io::stderr());
    if let Some(directory) = directory {
        command.current_dir(directory);
    }
    let mut builder = command.spawn().map_err(|error| failed(error.to_string()))?;
    if let Some(mut input) = builder.stdin.take() {
        // If the program does not read it, its exit code says why.
        let _ = input.write_all(dockerfile.unwrap_or_default().as_bytes()).await;
    }
    let status = builder.wait().await.map_err(|error| failed(error.to_string()))?;
    if status.success() { Ok(()) } else { Err(failed(status.to_string())) }
}

/// Returns whether buildx is installed and BuildKit is not switched off.
async fn uses_buildx() -> bool {
    let is_off =
        std::env::var("DOCKER_BUILDKIT").is_ok_and(|value| value == "0" || value == "false");
    !is_off && run(&["buildx", "version"]).await.is_ok()
}

/// Starts to save an image by its id.
pub(crate) fn save(id: &str, platform: Option<&str>) -> io::Result<ImageSaveOutput> {
    let mut command = Command::new(PROGRAM);
    command.args(with_platform(&["image", "save"], platform)).arg(id);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map(ImageSaveOutput)
}

/// The archive that `docker image save` writes. Its end is an error if the program has failed.
pub(crate) struct ImageSaveOutput(Child);

impl Read for ImageSaveOutput {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        let read = self.0.stdout.as_mut().map_or(Ok(0), |output| output.read(buffer))?;
        if read > 0 || buffer.is_empty() {
            return Ok(read);
        }
        let mut message = String::new();
        if let Some(errors) = &mut self.0.stderr {
            errors.read_to_string(&mut message)?;
        }
        if self.0.wait()?.success() { Ok(0) } else { Err(io::Error::other(message.trim())) }
    }
}

impl Drop for ImageSaveOutput {
    fn drop(&mut self) {
        // It may have ended already.
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}
