//! Runs the commands of the manual's pages on backups as they are written.

use std::{path::Path, process::Command};

use jaco_e2e::Outcome;
use jaco_harness::{Cli, Run as _};

const PAGES: &str = concat!(
    include_str!("../../../../../../docs/operations/volume-backups.md"),
    include_str!("../../../../../../docs/operations/dumps.md")
);

/// Lists the code blocks in a language after a heading.
pub(super) fn list_blocks(heading: &str, language: &str) -> Vec<&'static str> {
    let section = PAGES.split_once(&format!("# {heading}\n")).unwrap().1;
    let fence = format!("```{language}\n");
    section.split(&fence).skip(1).map(|rest| rest.split_once("\n```").unwrap().0).collect()
}

/// Returns the first of them.
pub(super) fn find_block(heading: &str, language: &str) -> &'static str {
    list_blocks(heading, language)[0]
}

/// Runs a script in which `jaco` is this client.
pub(super) fn run_script(cli: &Cli, directory: &Path, script: &str) -> Outcome<String> {
    let jaco = cli.command(&[]);
    let mut bash = Command::new("bash");
    bash.args([
        "-eo",
        "pipefail",
        "-c",
        &format!("flags=(\"$@\"); jaco() {{ \"$0\" \"${{flags[@]}}\" \"$@\"; }}\n{script}"),
    ]);
    bash.arg(jaco.get_program())
        .args(jaco.get_args())
        .envs(jaco.get_envs().filter_map(|(name, value)| Some((name, value?))));
    Ok(bash.current_dir(directory).text()?)
}

/// Lets restic check a repository and restore all its snapshots. Then runs a script beside `restored`, which has the newest one of `path`.
pub(super) fn check_with_restic(
    directory: &Path,
    repository: &str,
    key: &str,
    path: &str,
    script: &str,
) -> Outcome<String> {
    let manual = find_block("Restore without JACO", "sh")
        .replace("/data", path)
        .replace("./shop", repository);
    let all = "restic check --read-data; for id in $(restic list -q snapshots); do restic restore $id -t each --verify; rm -r each; done";
    let mut bash = Command::new("bash");
    bash.args(["-ec", &format!("rm -rf restored; {{ {manual}\n{all}; }} >&2; {script}")]);
    Ok(bash
        .env("JACO_RECOVERY_KEY", key)
        .env("RESTIC_CACHE_DIR", directory.join("cache"))
        .current_dir(directory)
        .text()?
        .trim()
        .to_owned())
}
