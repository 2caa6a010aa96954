//! Implements `docs`, which writes all generated files.

use clap::Args;

use crate::{
    error::Result,
    machine::{cargo, run},
    programs::find_test,
};

/// The tests that compare generated files, and write them on request: package directory, test binary and filters.
const GENERATORS: &[(&str, &str, &[&str])] = &[
    ("jaco-api/manifest", "manifest", &["documented::", "schema::"]),
    ("bins/jaco", "cli", &["reference::", "invocations::"]),
    ("jaco-engine", "nodes", &["the_manual_shows_the_table"]),
    ("tests/fuzz", "seeds", &[]),
    ("tests/e2e", "repository", &["documentation::"]),
];

#[derive(Args)]
pub(crate) struct Docs {
    /// Only checks that the files are up to date.
    #[arg(long)]
    check: bool,
}

impl Docs {
    pub(crate) fn run(&self) -> Result<()> {
        let write = [("JACO_WRITE_DOCS", "1"), ("TRYCMD", "overwrite")];
        let write = if self.check { &[][..] } else { &write };
        // Everything else is built from the code for protobuf.
        run(cargo(&["test", "-q", "-p", "jaco-protobuf"]).envs(write.iter().copied()))?;
        for (directory, name, filters) in GENERATORS {
            run(find_test(directory, name)?.arg("-q").args(*filters).envs(write.iter().copied()))?;
        }
        Ok(())
    }
}
