//! Provides the images of services with `build`: builds them on this machine and sends them to the
//! cluster, or keeps the deployment's current builds.

mod plan;

use std::collections::BTreeSet;

use jaco_client::{Client, Manifest};
pub(crate) use jaco_manifest::builds::list_image_users;
use jaco_manifest::builds::{
    BuildProblem, ImageBuild, choose_platform, list_buildable, list_builds, name_image,
    share_images,
};
use jaco_model::model::{StoredImage, runs_on};

pub(crate) use self::plan::{BuildOptions, BuildStage};
use self::plan::{BuildPlan, plan};
use crate::{
    commands::image::push, docker, error::Error, output::Output, project::find_deployment,
};

/// Stands for an image that has not been built yet.
pub(crate) const UNBUILT: &str = "unbuilt";

impl From<BuildProblem> for Error {
    fn from(BuildProblem { service, problem }: BuildProblem) -> Self {
        Self::Build { service, problem }
    }
}

/// Sets the image of every service that is built or keeps its build, and of the services that share
/// these images.
///
/// # Errors
/// All problems of the manifest, before anything is built. Then the first failure.
pub(crate) async fn provide_images(
    manifest: &mut Manifest,
    options: &BuildOptions,
    client: &Client,
    out: &Output,
) -> Result<(), Error> {
    let document = match manifest.normalize() {
        Ok(document) => document,
        Err(error) if options.rebuilds => return Err(error.into()),
        // Resolving the manifest reports these problems together with all others.
        Err(_) => return Ok(()),
    };
    if list_buildable(&document).next().is_none() {
        if options.rebuilds {
            out.say("No service has `build`.");
        }
        return Ok(());
    }
    let deployment = manifest.deployment()?;
    let current = if options.rebuilds && options.services.is_empty() {
        None
    } else {
        // A node that lags behind would report the previous build.
        find_deployment(&deployment, true, client).await?
    };
    let BuildPlan { mut built, kept: mut images, built_if_missing } =
        plan(&document, current.as_ref(), options);
    for (service, image) in &images {
        let name = document["services"][service]["image"].as_str();
        let pull =
            name.map(|name| format!(", and `--pull always` uses {name}")).unwrap_or_default();
        let notice = format!("Keeping image {image}; `--build` rebuilds it{pull}.");
        // A pipeline that pushes to a registry expects that image to be deployed, so even `--quiet`
        // shows this.
        if name.is_some_and(|name| name.contains('/')) {
            out.warn(&notice)
        } else {
            out.say(&notice)
        }
    }
    if !built_if_missing.is_empty() && options.stage != BuildStage::Skip {
        images.extend(built.iter().map(|service| (service.clone(), UNBUILT.to_owned())));
        manifest.set_images(share_images(&document, &images));
        let warnings = client.diff(manifest).await?.warnings;
        built.extend(built_if_missing.into_iter().filter(|service| {
            let image = &document["services"][service]["image"];
            warnings.iter().any(|warning| warning.missing_image() == image.as_str())
        }));
    }
    let builds = list_builds(document.clone(), |service| built.contains(service))?;
    images.extend(built.into_iter().map(|service| (service, UNBUILT.to_owned())));
    manifest.set_images(share_images(&document, &images));
    if builds.is_empty() || options.stage == BuildStage::Skip {
        return Ok(());
    }
    client.resolve(manifest).await?;
    // Podman does not report its platform in the same way, so it always gets `--platform`.
    let platforms = platforms(client).await?;
    // With this variable, the engine builds for another platform than its own unless it is told.
    let has_other_default = std::env::var_os("DOCKER_DEFAULT_PLATFORM").is_some();
    let own = if has_other_default { None } else { docker::platform().await.ok() };
    let prepare = |build| Ok((choose_platform(build, &platforms)?, read_secrets(build, manifest)?));
    let prepared = builds.iter().map(prepare).collect::<Result<Vec<_>, Error>>()?;
    for (build, (platform, secrets)) in builds.iter().zip(prepared) {
        out.say(&format!("Building {deployment}/{}", build.service));
        let foreign = platform
            .filter(|platform| own.as_ref().is_none_or(|native| !runs_on(platform, native)));
        let image = build_image(build, foreign, &secrets, manifest, out).await?;
        let name = name_image(&deployment, &build.service, &image.id)?;
        if options.stage == BuildStage::Push {
            out.say(&push::describe(&push::send(&name, &image, None, client, out).await?));
        }
        images.insert(build.service.clone(), name.to_string());
    }
    manifest.set_images(share_images(&document, &images));
    Ok(())
}

/// Returns the platforms of the nodes that run replicas.
async fn platforms(client: &Client) -> Result<BTreeSet<String>, Error> {
    let edge = client.edge_status().await?;
    let nodes = client.nodes().await?.into_iter().map(|summary| summary.node);
    let platforms =
        nodes.filter(|node| !edge.is_witness(&node.name)).map(|node| node.facts.platform);
    Ok(platforms.filter(|platform| !platform.is_empty()).collect())
}

/// Returns the names and values of the variables that contain a build's secrets.
fn read_secrets(build: &ImageBuild, manifest: &Manifest) -> Result<Vec<(String, String)>, Error> {
    let read = |name: &String| match manifest.variable(name) {
        Some(value) => Ok((name.clone(), value)),
        None => Err(Error::Build {
            service: build.service.clone(),
            problem: format!(
                "a build secret needs the variable `{name}`: set it in `.env` or in the shell"
            ),
        }),
    };
    build.secret_variables.iter().map(read).collect()
}

/// Builds one image in the engine of this machine.
async fn build_image(
    build: &ImageBuild,
    platform: Option<&str>,
    secrets: &[(String, String)],
    manifest: &Manifest,
    out: &Output,
) -> Result<StoredImage, Error> {
    let ImageBuild { name, arguments, dockerfile, .. } = build;
    let mut all = vec![format!("--tag={name}")];
    all.extend(platform.map(|platform| format!("--platform={platform}")));
    if out.quiet {
        all.push("--quiet".to_owned());
    }
    all.extend_from_slice(arguments);
    docker::build(&all, dockerfile.as_deref(), secrets, manifest.compose_directory()).await?;
    docker::image(name, None).await
}
