//! Implements `jaco version`.

use jaco_model::build;
use serde::Serialize;

use crate::{error::Error, output::Output};

#[derive(Serialize)]
struct Version {
    version: &'static str,
    #[serde(skip_serializing_if = "Option::is_none")]
    commit: Option<&'static str>,
}

/// Prints the version of this program, and its commit.
///
/// # Errors
/// When standard output is closed.
pub fn run(out: &mut Output) -> Result<(), Error> {
    let version = Version { version: build::VERSION, commit: build::COMMIT };
    out.result(&version, |out| out.line(&format!("jaco {}", build::describe())))
}
