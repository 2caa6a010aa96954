//! Checks the dependencies against a local clone of RustSec's advisories.

use std::path::Path;

use crate::{
    error::{Result, TaskError, file_error},
    machine::{cargo, run},
};

/// The database that cargo-deny reads by default.
pub(super) const DATABASE_URL: &str = "https://github.com/RustSec/advisory-db";

pub(super) fn check(database: &Path) -> Result<()> {
    let database = database.canonicalize().map_err(file_error("open", database))?;
    // Any other repository would pass, because it has no advisories.
    if !database.join("crates").is_dir() {
        let what = format!("{} is not a clone of {DATABASE_URL}", database.display());
        return Err(TaskError::Check { what });
    }

    // cargo-deny keeps a clone of its own, under a name that it chooses. Git makes it fetch that from the local one.
    let mut deny = cargo(&["deny", "check", "advisories"]);
    deny.env("GIT_CONFIG_COUNT", "1");
    deny.env("GIT_CONFIG_KEY_0", format!("url.file://{}.insteadOf", database.display()));
    deny.env("GIT_CONFIG_VALUE_0", DATABASE_URL);
    run(&mut deny)
}
