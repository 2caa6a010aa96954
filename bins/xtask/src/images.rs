//! Implements `images`, which builds and caches the application images for test hosts.

use std::{fs, time::Instant};

use jaco_harness::ApplicationImage;

use crate::{
    error::{Result, TaskError, file_error},
    machine::is_root,
    say,
};

/// Builds the images unless they are cached. Prints the name, package version, size and archive of each.
pub(crate) fn build_and_list() -> Result<()> {
    if !is_root() {
        return Err(TaskError::NotRoot { what: "building the images" });
    }
    say::step("Building the application images from Debian's packages, unless they are cached");
    let started = Instant::now();
    for image in ApplicationImage::ALL {
        let archive = image.ensure_archive()?;
        let bytes = fs::metadata(&archive).map_err(file_error("read", &archive))?.len();
        let name = image.name();
        let version = image.read_version()?;
        let megabytes = bytes / 1_000_000;
        say::data(&format!("{name:<14} {version:<20} {megabytes:>3} MB  {}", archive.display()));
    }
    say::note(&format!("images: ready after {:.1} s", started.elapsed().as_secs_f64()));
    Ok(())
}

/// Builds the images ahead of the scenarios, so that the build does not slow them down. A failure is only reported,
/// because most tests need no application images.
pub(crate) fn build_if_possible() {
    if let Err(error) = build_and_list() {
        say::error(&error);
        say::loud("SKIPPED the application images: `cargo xtask images` tries again");
    }
}
