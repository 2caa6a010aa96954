//! Describes images that containerd has pulled without the layers that it had unpacked already.
//!
//! Such an image runs, but Docker 28.0 to 29.1.1 reports neither its platform, its layers nor its
//! configuration (moby#49784).

use bollard::{
    models::{ContainerConfig, ContainerCreateBody, HostConfig, ImageInspect},
    query_parameters::{
        CreateContainerOptions, InspectContainerOptions, RemoveContainerOptionsBuilder,
    },
};
use serde_json::{Map, Value};

use crate::{
    container::RuntimeError,
    docker::{DockerRuntime, error::EngineResult as _, hijack},
};

pub(super) fn is_incomplete(image: &ImageInspect) -> bool {
    image.root_fs.is_none() && image.os.as_deref() == Some("")
}

impl DockerRuntime {
    /// Describes an image for no particular platform. The client library rejects the description of
    /// an incomplete one.
    pub(super) async fn inspect_leniently(&self, name: &str) -> Result<ImageInspect, RuntimeError> {
        let client = self.client().await?;
        let operation = "image";
        match client.inspect_image(name).await.engine(self, operation) {
            Err(RuntimeError::NotUnderstood { .. }) => {}
            described => return described,
        }

        let path = format!("/v{}/images/{name}/json", client.client_version());
        let text = hijack::get(self.socket(), &path, operation).await?;
        let parsed = serde_json::from_slice(&text).and_then(|mut fields: Map<String, Value>| {
            fields.remove("RootFS");
            serde_json::from_value(fields.into())
        });
        parsed.map_err(|error| RuntimeError::NotUnderstood { operation, source: error.into() })
    }

    /// Reads an image's configuration from a container that never starts. Without the volumes in
    /// it, a database would start empty.
    pub(super) async fn probe_config(
        &self,
        image: Option<String>,
    ) -> Result<ContainerConfig, RuntimeError> {
        let client = self.client().await?;
        let operation = "read the configuration of an image";

        let host_config =
            Some(HostConfig { network_mode: Some("none".to_owned()), ..HostConfig::default() });
        let body = ContainerCreateBody {
            image,
            cmd: Some(vec!["true".to_owned()]),
            host_config,
            ..ContainerCreateBody::default()
        };
        let created = client.create_container(None::<CreateContainerOptions>, body).await;
        let id = created.engine(self, operation)?.id;

        // The container is removed even if its inspection fails.
        let described = client.inspect_container(&id, None::<InspectContainerOptions>).await;
        let with_volumes = RemoveContainerOptionsBuilder::default().v(true).build();
        client.remove_container(&id, Some(with_volumes)).await.engine(self, operation)?;

        Ok(described.engine(self, operation)?.config.unwrap_or_default())
    }
}
