//! Builds the images of a manifest on this machine and sends them to the cluster, for `jaco apply --build`.

mod arguments;
mod platform;

use std::{
    collections::{BTreeMap, BTreeSet},
    path::Path,
};

use jaco_api::model::{DeploymentName, ImageName, parse_engine_digest, runs_on};
use jaco_client::{Client, Manifest};

use self::{
    arguments::{ImageBuild, builds},
    platform::choose_platform,
};
use crate::{commands::image::push, docker, error::Error, output::Output};

/// Builds the image of every service with `build`, sends it to the cluster, and lets the service use it.
///
/// # Errors
/// All problems of the manifest, before anything is built. Then the first failure.
pub(crate) async fn build_images(
    manifest: &mut Manifest,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let builds = builds(manifest.normalize()?)?;
    let unbuilt = builds.iter().map(|build| (build.service.clone(), "unbuilt".to_owned()));
    manifest.set_images(unbuilt.collect());
    let deployment = client.resolve(manifest).await?.deployment().clone();
    if builds.is_empty() {
        out.say("No service has `build`.");
        return Ok(());
    }
    let (platforms, own) = (platforms(client).await?, docker::platform().await?);
    let directory = manifest.compose_directory().map(Path::to_owned);
    let chosen = builds.iter().map(|build| choose_platform(build, &platforms));
    let chosen = chosen.collect::<Result<Vec<_>, _>>()?;
    let mut images = BTreeMap::new();
    for (build, platform) in builds.iter().zip(chosen) {
        let foreign = platform.filter(|platform| !runs_on(platform, &own));
        let image = build_image(&deployment, build, foreign, directory.as_deref(), client, out);
        images.insert(build.service.clone(), image.await?.to_string());
    }
    manifest.set_images(images);
    Ok(())
}

/// Returns the platforms of the nodes.
async fn platforms(client: &Client) -> Result<BTreeSet<String>, Error> {
    let platforms = client.nodes().await?.into_iter().map(|summary| summary.node.facts.platform);
    Ok(platforms.filter(|platform| !platform.is_empty()).collect())
}

/// Builds and sends one image. Returns its name in the cluster, which is another one for each content: a rollback then
/// restores the former image.
async fn build_image(
    deployment: &DeploymentName,
    build: &ImageBuild,
    platform: Option<&str>,
    directory: Option<&Path>,
    client: &Client,
    out: &Output,
) -> Result<ImageName, Error> {
    let ImageBuild { service, name, arguments, dockerfile, .. } = build;
    out.say(&format!("Building {deployment}/{service}"));
    let mut all = vec![format!("--tag={name}")];
    all.extend(platform.map(|platform| format!("--platform={platform}")));
    all.extend(out.quiet.then(|| "--quiet".to_owned()));
    all.extend_from_slice(arguments);
    docker::build(&all, dockerfile.as_deref(), directory).await?;
    let image = docker::image(name, None).await?;
    let version = match parse_engine_digest(&image.id) {
        Some(digest) => digest.short(),
        None => image.id.clone(),
    };
    let repository = format!("{deployment}.{service}").to_lowercase();
    let name: ImageName = format!("{repository}:{version}").parse()?;
    let pushed = push::send(&name, &image, None, client, out).await?;
    out.say(&push::describe(&pushed));
    Ok(name)
}
