//! Runs ESLint on JavaScript, and `tsc` on the JSDoc types of the files that are not tests.

use std::{fs, path::Path, process::Command};

use serde_json::json;

use crate::{
    error::{Result, file_error},
    machine::{run, target, workspace},
    sources::list_files,
};

/// The directory with the versions of the tools and their settings.
const SETTINGS: &str = ".config/javascript";

/// Other people's code, and the files that were written without these checks. Add none of ours.
const UNCHECKED: &[&str] = &[
    "jaco-dashboard/assets/charts.js",
    "jaco-dashboard/assets/live.js",
    "jaco-dashboard/assets/map.js",
    "jaco-dashboard/assets/session.js",
    "jaco-dashboard/assets/terminal.js",
    "jaco-dashboard/assets/vendor",
];

pub(super) fn check() -> Result<()> {
    let settings = workspace().join(SETTINGS);
    let install = ["ci", "--ignore-scripts", "--no-audit", "--no-fund"];
    run(Command::new("npm").args(install).current_dir(&settings))?;
    let tool = |name| Command::new(settings.join("node_modules/.bin").join(name));

    let mut files = list_files()?;
    files.retain(|name| is_checked(name));
    let mut eslint = tool("eslint");
    eslint.args(["--max-warnings=0", "--config"]).arg(settings.join("eslint.config.mjs"));
    run(eslint.args(&files).current_dir(workspace()))?;

    // `tsc` takes either files or settings on its command line, so a project names both.
    files.retain(|name| !is_test(name));
    let paths = Vec::from_iter(files.iter().map(|name| workspace().join(name)));
    let project = json!({"extends": settings.join("tsconfig.json"), "files": paths});
    let project_file = target().join("tsconfig.json");
    fs::write(&project_file, project.to_string()).map_err(file_error("write", &project_file))?;
    run(tool("tsc").arg("--project").arg(project_file).current_dir(workspace()))
}

fn is_checked(name: &str) -> bool {
    let is_javascript = [".js", ".mjs", ".cjs"].iter().any(|extension| name.ends_with(extension));
    is_javascript && !UNCHECKED.iter().any(|unchecked| Path::new(name).starts_with(unchecked))
}

fn is_test(name: &str) -> bool {
    name.split('/').any(|folder| folder == "tests")
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_new_file_is_checked_beside_the_older_ones() {
        assert!(is_checked("jaco-dashboard/assets/search.js"));
        assert!(is_checked("jaco-dashboard/assets/vendors.js"));
        assert!(!is_checked("jaco-dashboard/assets/live.js"));
        assert!(!is_checked("jaco-dashboard/assets/vendor/xterm.js"));
        assert!(!is_checked("docs/schema.json"));
    }
}
