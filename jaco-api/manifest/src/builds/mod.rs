//! Describes the images that a compose file builds, for the CLI and for the nodes that build commits.
//!
//! In: a compose file in [long form](crate::normalize()). Out: arguments of `docker build`, and names.

mod arguments;
mod platform;

use std::collections::BTreeMap;

use jaco_model::model::{DeploymentName, ImageName, InvalidName, parse_engine_digest};
use serde_json::Value as Json;

use self::arguments::local_name;
pub use self::{
    arguments::{ImageBuild, list_builds, translate_options, unescape},
    platform::choose_platform,
};

/// The reason why the image of a service cannot be built as the compose file says.
#[derive(Debug, thiserror::Error)]
#[error("cannot build the image of service {service}: {problem}")]
pub struct BuildProblem {
    /// The service.
    pub service: String,
    /// The reason.
    pub problem: String,
}

/// Returns the name of a built image in the cluster. Each content has its own name, so a rollback
/// restores the previous image.
pub fn name_image(
    deployment: &DeploymentName,
    service: &str,
    id: &str,
) -> Result<ImageName, InvalidName> {
    let tag = parse_engine_digest(id).map_or_else(|| id.to_owned(), |id| id.short());
    format!("{}:{tag}", name_repository(deployment, service)).parse()
}

/// Returns the repository of a service's built images in the cluster.
pub fn name_repository(deployment: &DeploymentName, service: &str) -> String {
    format!("{deployment}.{service}").to_lowercase()
}

/// Lists the services with `build` in a compose file in long form.
pub fn list_buildable(document: &Json) -> impl Iterator<Item = (&String, &Json)> {
    let services = document["services"].as_object().into_iter().flatten();
    services.filter(|(_, service)| service["build"].is_object())
}

/// Lists the services without `build` whose `image` is the one that `builder` builds.
pub fn list_image_users(document: &Json, builder: &str) -> Vec<String> {
    let build = &document["services"][builder]["build"];
    if !build.is_object() {
        return Vec::new();
    }

    let parse = |name: &str| name.parse::<ImageName>().ok();
    let tags = build["tags"].as_array().into_iter().flatten().filter_map(Json::as_str);
    let names: Vec<_> =
        tags.filter_map(parse).chain(parse(&local_name(document, builder))).collect();

    let is_user = |service: &Json| {
        let image = service["image"].as_str().and_then(parse);
        service["build"].is_null() && image.is_some_and(|image| names.contains(&image))
    };
    let services = document["services"].as_object().into_iter().flatten();
    services.filter(|(_, service)| is_user(service)).map(|(name, _)| name.clone()).collect()
}

/// Returns the images by service, including the services that only name one of them.
pub fn share_images(
    document: &Json,
    images: &BTreeMap<String, String>,
) -> BTreeMap<String, String> {
    let mut all = images.clone();
    for (builder, image) in images {
        all.extend(
            list_image_users(document, builder).into_iter().map(|user| (user, image.clone())),
        );
    }
    all
}
