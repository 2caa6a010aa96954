//! Publishes images in a real registry, as their maintainer would.

use std::{
    fs,
    path::{Path, PathBuf},
};

use jaco_e2e::Outcome;
use jaco_harness::{Engine, PrivateRegistry, RegistryPassword, Rig};
use serde_json::{Value, json};

const INDEX: &str = "application/vnd.oci.image.index.v1+json";
const ACCEPT: &str = "Accept: application/vnd.oci.image.manifest.v1+json, \
    application/vnd.docker.distribution.manifest.v2+json, application/vnd.oci.image.index.v1+json";

/// The maintainer of images, whose names are given without the registry: `app:1`.
pub(super) struct Publisher {
    pub(super) registry: PrivateRegistry,
    engine: Engine,
    context: PathBuf,
}

impl Publisher {
    pub(super) fn start(rig: &Rig, directory: &Path) -> Outcome<Self> {
        let mut registry = PrivateRegistry::start(rig, directory, RegistryPassword::FIRST)?;
        registry.allow_anonymous()?;
        let context = directory.join("context");
        fs::create_dir_all(&context)?;
        Ok(Self { registry, engine: rig.host(0).engine().clone(), context })
    }

    /// Returns the name of an image for a compose file.
    pub(super) fn qualify(&self, image: &str) -> String {
        format!("{}/{image}", self.registry.address())
    }

    /// Publishes a build of `base`, which contains this Dockerfile as `/version`.
    pub(super) fn publish(&self, image: &str, base: &str, instructions: &str) -> Outcome {
        let dockerfile = format!("FROM {base}\nCOPY Dockerfile /version\n{instructions}\n");
        fs::write(self.context.join("Dockerfile"), dockerfile)?;
        self.publish_context(image, &self.context)
    }

    pub(super) fn publish_context(&self, image: &str, context: &Path) -> Outcome {
        let name = self.qualify(image);
        let context = context.display().to_string();
        self.engine.docker(&["build", "--network=host", "--no-cache", "-t", &name, &context])?;
        self.engine.docker(&["push", &name])?;
        // Every node has to pull it.
        self.engine.docker(&["rmi", &name])?;
        Ok(())
    }

    /// Moves a tag to an index of other tags, each for an architecture.
    pub(super) fn publish_index(&self, image: &str, builds: &[(&str, &str)]) -> Outcome {
        let mut manifests = Vec::new();
        for (architecture, build) in builds {
            let mut descriptor = self.describe(build)?;
            descriptor["platform"] = json!({"os": "linux", "architecture": architecture});
            manifests.push(descriptor);
        }
        let index = json!({"schemaVersion": 2, "mediaType": INDEX, "manifests": manifests});
        let options = ["-XPUT", "-H", &format!("Content-Type: {INDEX}"), "-d", &index.to_string()];
        self.registry.request(&locate_manifest(image), &options)?;
        Ok(())
    }

    /// Deletes the build to which a tag points, and with it the tag.
    pub(super) fn withdraw(&self, image: &str) -> Outcome {
        let descriptor = self.describe(image)?;
        let digest = descriptor["digest"].as_str().unwrap_or_default();
        let (repository, _) = image.split_once(':').ok_or("the image has no tag")?;
        self.registry.request(&format!("{repository}/manifests/{digest}"), &["-XDELETE"])?;
        Ok(())
    }

    fn describe(&self, image: &str) -> Outcome<Value> {
        let head =
            self.registry.request(&locate_manifest(image), &["-I", "-H", ACCEPT])?.to_lowercase();
        let header =
            |name| head.lines().find_map(|line| line.strip_prefix(name)).unwrap_or_default();
        Ok(json!({
            "mediaType": header("content-type: "),
            "digest": header("docker-content-digest: "),
            "size": header("content-length: ").parse::<u64>()?,
        }))
    }
}

fn locate_manifest(image: &str) -> String {
    image.replace(':', "/manifests/")
}
