//! Provides images of real applications for tests: PostgreSQL, Redis, nginx and Python.
//!
//! The images have the names, variables, users, volumes and stop signals of the official images, so that ordinary compose
//! files run on them. They contain the versions of this machine's Debian release, whatever their tags say. This module
//! must not install packages or contact a registry.

mod cache;

use std::{fs, path::PathBuf};

use serde_json::{Value, json};

use crate::{Engine, HarnessError, Result};

const SEARCH_PATH: &str = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

/// An image of a real application, built from Debian's packages. Each contains bash and the tools of busybox.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ApplicationImage {
    /// PostgreSQL with its client tools and the extensions `amcheck` and `pgcrypto`.
    Postgres,
    /// Redis with `redis-cli`.
    Redis,
    /// The web server nginx.
    Nginx,
    /// Python with Flask, gunicorn, psycopg2 and redis, but without pip.
    Python,
    /// `mariadb:10`, with only the server. It has no entrypoint and no system tables.
    MariaDb,
}

impl ApplicationImage {
    /// All images.
    pub const ALL: [Self; 5] =
        [Self::Postgres, Self::Redis, Self::Nginx, Self::Python, Self::MariaDb];
    /// The images of the example stack `orders`.
    pub const EXAMPLE: [Self; 4] = [Self::Postgres, Self::Redis, Self::Nginx, Self::Python];

    /// Returns the name in an engine, which is the name of the official image that this image replaces.
    #[must_use]
    pub fn name(self) -> &'static str {
        match self {
            Self::Postgres => "postgres:15",
            Self::Redis => "redis:7",
            Self::Nginx => "nginx:stable",
            Self::MariaDb => "mariadb:10",
            Self::Python => "python:3-slim",
        }
    }

    /// Returns the cached archive for `docker load`. Builds all images first if the cache lacks them.
    ///
    /// # Errors
    /// The packages cannot be downloaded, or the cache cannot be written. Building needs root.
    pub fn ensure_archive(self) -> Result<PathBuf> {
        Ok(cache::ensure_built()?.join(self.repository()).with_extension("tar"))
    }

    /// Returns the version of the application's Debian package. Builds the images like [`Self::ensure_archive`].
    ///
    /// # Errors
    /// The images cannot be built, or the cache cannot be read.
    pub fn read_version(self) -> Result<String> {
        let path = self.ensure_archive()?.with_extension("version");
        let text = fs::read_to_string(&path);
        Ok(text.map_err(HarnessError::file("read", path))?.trim().to_owned())
    }

    /// Returns the name without the tag. The build script uses it for the image's files.
    fn repository(self) -> &'static str {
        self.name().split_once(':').map_or(self.name(), |(repository, _)| repository)
    }

    /// Returns the `manifest.json` of the archive.
    fn render_manifest(self) -> Value {
        let layers = ["base.tar", "layer.tar"];
        json!([{ "Config": "config.json", "RepoTags": [self.name()], "Layers": layers }])
    }

    /// Returns the image configuration. The build script replaces the words between `@` signs.
    fn render_configuration(self) -> Value {
        let container = match self {
            Self::Postgres => json!({
                "Env": [SEARCH_PATH, "LANG=C.UTF-8", "PGDATA=/var/lib/postgresql/data"],
                "Entrypoint": ["docker-entrypoint.sh"],
                "Cmd": ["postgres"],
                "Volumes": { "/var/lib/postgresql/data": {} },
                "ExposedPorts": { "5432/tcp": {} },
                "StopSignal": "SIGINT",
            }),
            Self::Redis => json!({
                "Env": [SEARCH_PATH],
                "Entrypoint": ["docker-entrypoint.sh"],
                "Cmd": ["redis-server"],
                "WorkingDir": "/data",
                "Volumes": { "/data": {} },
                "ExposedPorts": { "6379/tcp": {} },
            }),
            Self::Nginx => json!({
                "Env": [SEARCH_PATH],
                "Cmd": ["nginx", "-g", "daemon off;"],
                "ExposedPorts": { "80/tcp": {} },
                "StopSignal": "SIGQUIT",
            }),
            Self::MariaDb => json!({ "Env": [SEARCH_PATH], "Cmd": ["mariadbd"] }),
            Self::Python => json!({ "Env": [SEARCH_PATH, "LANG=C.UTF-8"], "Cmd": ["python3"] }),
        };
        let step = json!({ "created": "@CREATED@", "created_by": "cargo xtask images" });
        json!({
            "architecture": "@ARCHITECTURE@",
            "os": "linux",
            "created": "@CREATED@",
            "config": container,
            "history": [step, step],
            "rootfs": { "type": "layers", "diff_ids": ["sha256:@BASE@", "sha256:@LAYER@"] },
        })
    }
}

impl Engine {
    /// Loads the application images that the engine lacks. Builds them first if the cache lacks them.
    ///
    /// An image has the same ID in all engines with the same image store. It stays in the engine for later scenarios.
    ///
    /// # Errors
    /// The images cannot be built, or the engine rejects one.
    pub fn load_applications(&self, images: &[ApplicationImage]) -> Result<()> {
        for image in images {
            if !self.has_image(image.name())? {
                let archive = image.ensure_archive()?;
                self.docker(&["load", "--quiet", "--input", &archive.to_string_lossy()])?;
            }
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_example_stack_uses_exactly_these_images() {
        let stack = concat!(env!("CARGO_MANIFEST_DIR"), "/../../examples/stacks/orders");
        let read = |name| fs::read_to_string(format!("{stack}/{name}")).unwrap();
        let text = read("compose.yml") + &read("app/Dockerfile");
        let lines = text.lines().map(str::trim);
        let used: Vec<&str> = lines
            .filter_map(|line| line.strip_prefix("image: ").or(line.strip_prefix("FROM ")))
            .collect();
        assert_eq!(used, ApplicationImage::EXAMPLE.map(ApplicationImage::name));
    }
}
