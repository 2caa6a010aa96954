//! Lists and removes images of the Docker engine.

use std::collections::{BTreeMap, BTreeSet};

use bollard::{
    models::{ContainerSummary, ImageSummary},
    query_parameters::{ListContainersOptionsBuilder, ListImagesOptions, RemoveImageOptions},
};

use crate::{
    container::{EngineImage, RuntimeError, full_reference},
    docker::{DockerRuntime, error::EngineResult as _},
};

impl DockerRuntime {
    /// Lists the images, and after them the containers: one that was created in between counts.
    pub(in crate::docker) async fn list_images(&self) -> Result<Vec<EngineImage>, RuntimeError> {
        let client = self.client().await?;
        let images = client.list_images(None::<ListImagesOptions>).await.engine(self, "images")?;
        let all = ListContainersOptionsBuilder::default().all(true).build();
        let containers = client.list_containers(Some(all)).await.engine(self, "list")?;
        Ok(combine(images, &containers))
    }

    /// Removes an image without force, so that the engine refuses it while a container uses it.
    pub(in crate::docker) async fn delete_image(
        &self,
        image: &EngineImage,
    ) -> Result<(), RuntimeError> {
        if let Some(container) = image.containers.first() {
            let message = format!("container {container} was created from the image");
            return Err(RuntimeError::Conflict { message });
        }
        let client = self.client().await?;
        // By its id, the engine removes only an image that has one name.
        for tag in image.tags.iter().skip(1) {
            let present = client.inspect_image(tag).await.engine(self, "image");
            // Another image may have got the name since.
            if present.is_ok_and(|found| found.id.as_ref() == Some(&image.id)) {
                let removed = client.remove_image(tag, None::<RemoveImageOptions>, None).await;
                removed.engine(self, "remove image")?;
            }
        }
        let removed = client.remove_image(&image.id, None::<RemoveImageOptions>, None).await;
        removed.engine(self, "remove image")?;
        Ok(())
    }
}

/// Combines the two lists. An engine that keeps images in containerd may list an image once for each of its names.
fn combine(images: Vec<ImageSummary>, containers: &[ContainerSummary]) -> Vec<EngineImage> {
    let mut found = BTreeMap::<String, EngineImage>::new();
    for summary in images {
        let image = found.entry(summary.id).or_default();
        // Engines before API 1.43 have a name for images without one.
        let is_name = |name: &String| !name.contains("<none>");
        image.tags.extend(summary.repo_tags.into_iter().filter(is_name));
        image.digests.extend(summary.repo_digests.into_iter().filter(is_name));
        image.size_bytes = image.size_bytes.max(summary.size.try_into().unwrap_or(0));
    }
    let sources: Vec<_> = containers.iter().map(source).collect();
    let finished = found.into_iter().map(|(id, image)| {
        let mut image = EngineImage { id, ..image };
        for names in [&mut image.tags, &mut image.digests] {
            names.sort();
            names.dedup();
        }
        let references: BTreeSet<String> = image.references().collect();
        let uses = |(_, id, name): &&(String, Option<String>, Option<String>)| {
            id.as_ref() == Some(&image.id) || name.as_ref().is_some_and(|n| references.contains(n))
        };
        let containers = sources.iter().filter(uses).map(|(container, ..)| container.clone());
        let containers = containers.collect();
        EngineImage { containers, ..image }
    });
    finished.collect()
}

/// Returns the name of a container, the id of its image, and the reference of the image in full.
fn source(container: &ContainerSummary) -> (String, Option<String>, Option<String>) {
    let name = container.names.iter().flatten().next();
    let name = name.map(|name| name.trim_start_matches('/').to_owned()).unwrap_or_default();
    (name, container.image_id.clone(), container.image.as_deref().map(full_reference))
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::container::ContainerRuntime as _;
    use crate::docker::mock::{Answer, MockEngine};

    /// Two names of one image, as with the image store of containerd, and an image without a name.
    const IMAGES: &str = r#"[
        {"Id": "sha256:aa", "ParentId": "", "RepoTags": ["web:2"], "RepoDigests": ["web@sha256:aa"],
         "Created": 1, "Size": 7, "SharedSize": -1, "Labels": null, "Containers": -1},
        {"Id": "sha256:aa", "ParentId": "", "RepoTags": ["web:1"], "RepoDigests": ["web@sha256:aa"],
         "Created": 1, "Size": 7, "SharedSize": -1, "Labels": {}, "Containers": -1},
        {"Id": "sha256:bb", "ParentId": "", "RepoTags": ["<none>:<none>"],
         "RepoDigests": ["<none>@<none>"],
         "Created": 1, "Size": 9, "SharedSize": -1, "Labels": null, "Containers": -1}
    ]"#;
    const CONTAINERS: &str = r#"[
        {"Id": "1", "Names": ["/first"], "Image": "sha256:bb", "ImageID": "sha256:bb"},
        {"Id": "2", "Names": ["/second"], "Image": "other:1", "ImageID": "sha256:cc"}
    ]"#;

    #[tokio::test]
    async fn an_image_is_listed_once_with_its_names_and_containers() {
        const ANSWERS: &[Answer] =
            &[("GET /images/json", &[IMAGES]), ("GET /containers/json", &[CONTAINERS])];
        let engine = MockEngine::start("1.47", json!({}), ANSWERS);
        let images = engine.runtime().images().await.unwrap();
        let [named, unnamed] = &images[..] else { panic!("{images:#?}") };
        assert_eq!((named.tags.join(" ").as_str(), named.digests.len()), ("web:1 web:2", 1));
        assert_eq!((named.size_bytes, named.containers.len()), (7, 0));
        assert_eq!((unnamed.id.as_str(), unnamed.tags.len()), ("sha256:bb", 0));
        assert_eq!(unnamed.containers, ["first"]);
    }

    #[tokio::test]
    async fn an_image_goes_with_the_names_that_are_still_its_own() {
        const REMOVED: &[&str] = &["[]"];
        const ANSWERS: &[Answer] = &[
            ("GET /images/web:2/json", &["{\"Id\":\"sha256:aa\"}"]),
            ("GET /images/web:3/json", &["{\"Id\":\"sha256:dd\"}"]),
            ("DELETE /images/web:2", REMOVED),
            ("DELETE /images/web:3", REMOVED),
            ("DELETE /images/sha256:aa", REMOVED),
        ];
        let engine = MockEngine::start("1.47", json!({}), ANSWERS);
        let mut image = EngineImage {
            id: "sha256:aa".to_owned(),
            tags: ["web:1", "web:2", "web:3"].map(str::to_owned).to_vec(),
            ..EngineImage::default()
        };
        engine.runtime().remove_image(&image).await.unwrap();
        let count = |operation| engine.requests(operation).len();
        assert_eq!(count("DELETE /images/web:2"), 1);
        assert_eq!(count("DELETE /images/web:3"), 0, "the name belongs to another image now");
        assert_eq!(count("DELETE /images/sha256:aa"), 1);
        let request = engine.requests("DELETE /images/sha256:aa").remove(0);
        assert!(!request.target.contains("force=true"), "{}", request.target);

        image.containers.push("web".to_owned());
        let error = engine.runtime().remove_image(&image).await.unwrap_err();
        assert!(matches!(error, RuntimeError::Conflict { .. }), "{error:?}");
        assert_eq!(count("DELETE /images/sha256:aa"), 1);
    }
}
