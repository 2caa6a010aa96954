//! Runs the build script of the application images, and keeps the archives until the recipe changes.
//!
//! Several threads and processes may need the images at the same time. Only one builds them, and the directory of a
//! recipe appears only when it is complete.

use std::{
    fs::{self, File},
    hash::{DefaultHasher, Hash as _, Hasher as _},
    path::{Path, PathBuf},
    process::Command,
};

use super::ApplicationImage;
use crate::{HarnessError, Result, Run as _};

const CACHE_DIRECTORY: &str = "/var/cache/jaco-rig/images";

/// The build script and the files that it copies into images.
const RECIPE_FILES: [(&str, &str); 5] = [
    ("build.sh", include_str!("build.sh")),
    ("postgres-entrypoint.sh", include_str!("postgres-entrypoint.sh")),
    ("redis-entrypoint.sh", include_str!("redis-entrypoint.sh")),
    ("nginx.conf", include_str!("nginx.conf")),
    ("nginx-default.conf", include_str!("nginx-default.conf")),
];

/// Returns the directory with the archives of all images. Builds them if the directory does not exist.
pub(super) fn ensure_built() -> Result<PathBuf> {
    ensure_built_in(Path::new(CACHE_DIRECTORY), &collect_recipe())
}

/// Returns the names and contents of all files that determine the images.
fn collect_recipe() -> Vec<(String, String)> {
    let mut files = RECIPE_FILES.map(|(name, text)| (name.to_owned(), text.to_owned())).to_vec();
    for image in ApplicationImage::ALL {
        let name = image.repository();
        files.push((format!("{name}.manifest.json"), image.render_manifest().to_string()));
        files.push((format!("{name}.config.json"), image.render_configuration().to_string()));
    }
    // A new Debian release on this machine has other packages.
    let release = fs::read_to_string("/etc/os-release").unwrap_or_default();
    files.push(("os-release".to_owned(), release));
    files
}

fn ensure_built_in(cache: &Path, recipe: &[(String, String)]) -> Result<PathBuf> {
    // Another Rust release may compute another hash, which only costs one build.
    let mut hasher = DefaultHasher::new();
    recipe.hash(&mut hasher);
    let directory = cache.join(format!("{:016x}", hasher.finish()));
    if directory.exists() {
        return Ok(directory);
    }

    fs::create_dir_all(cache).map_err(HarnessError::file("create", cache))?;
    let lock_path = cache.join("lock");
    let lock = File::create(&lock_path).map_err(HarnessError::file("create", &lock_path))?;
    lock.lock().map_err(HarnessError::file("lock", &lock_path))?;

    // Another process may have built them while this one waited for the lock.
    if !directory.exists() {
        build_images(recipe, &cache.join("build"), &directory)?;
    }
    Ok(directory)
}

/// Runs the build script in `work`, and moves its output to `directory`.
fn build_images(recipe: &[(String, String)], work: &Path, directory: &Path) -> Result<()> {
    // A failed build leaves its files for inspection.
    if work.exists() {
        fs::remove_dir_all(work).map_err(HarnessError::file("remove", work))?;
    }
    fs::create_dir(work).map_err(HarnessError::file("create", work))?;
    for (name, text) in recipe {
        let path = work.join(name);
        fs::write(&path, text).map_err(HarnessError::file("write", path))?;
    }
    Command::new("bash").arg(work.join("build.sh")).current_dir(work).text()?;
    fs::rename(work.join("images"), directory).map_err(HarnessError::file("create", directory))?;
    fs::remove_dir_all(work).map_err(HarnessError::file("remove", work))
}

#[cfg(test)]
mod tests {
    use std::thread;

    use super::*;

    fn create_recipe(script: &str) -> Vec<(String, String)> {
        vec![("build.sh".to_owned(), script.to_owned())]
    }

    #[test]
    fn a_recipe_is_built_once_and_a_changed_recipe_again() {
        let cache = tempfile::tempdir().unwrap();
        let build = |word: &str| {
            let recipe = create_recipe(&format!("echo {word} >>../builds; mkdir images"));
            ensure_built_in(cache.path(), &recipe).unwrap()
        };
        let directories = thread::scope(|scope| {
            let threads: [_; 4] = std::array::from_fn(|_| scope.spawn(|| build("first")));
            threads.map(|thread| thread.join().unwrap())
        });
        assert!(directories.iter().all(|directory| *directory == directories[0]));
        assert_ne!(build("second"), directories[0]);
        assert_eq!(fs::read_to_string(cache.path().join("builds")).unwrap(), "first\nsecond\n");
    }

    #[test]
    fn a_failed_build_is_reported_and_not_cached() {
        let cache = tempfile::tempdir().unwrap();
        let recipe = create_recipe("set -e; mkdir images; cat ../mirror");
        let error = ensure_built_in(cache.path(), &recipe).unwrap_err();
        assert!(error.to_string().contains("../mirror"), "{error}");
        fs::write(cache.path().join("mirror"), "").unwrap();
        assert!(ensure_built_in(cache.path(), &recipe).unwrap().is_dir());
    }
}
