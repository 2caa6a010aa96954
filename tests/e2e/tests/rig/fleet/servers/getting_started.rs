//! Follows `docs/getting-started.md`: runs its commands, and looks for the output that it shows.

use std::fs;

use jaco_e2e::{Fleet, Outcome};
use jaco_harness::ApplicationImage;

use super::{Laptop, lacks};

const PAGE: &str = include_str!("../../../../../../docs/getting-started.md");

pub(crate) fn getting_started_works_as_written(fleet: &mut Fleet) -> Outcome {
    if lacks(fleet, "sshd") || lacks(fleet, "sudo") {
        return Ok(());
    }
    fleet.cluster().rig().load_applications(&ApplicationImage::EXAMPLE)?;
    let laptop = Laptop::with_servers(fleet, [""; 3])?;
    let second = fleet.cluster().rig().host(1).address();
    fs::write(laptop.home.join(".curlrc"), format!("noproxy *\nresolve two:80:{second}"))?;
    // The migration runs on a node, and has its own scenario.
    let (page, _) = PAGE.split_once("## Migrate").ok_or("the page has changed")?;
    let page = page.replace("node1", "one").replace("node2", "two").replace("node3", "three");

    fs::create_dir(laptop.home.join("hello"))?;
    let mut files =
        ["compose.yaml", "jaco.yaml"].map(|name| laptop.home.join("hello").join(name)).into_iter();
    for part in page.split("```") {
        match part.split_once('\n') {
            Some(("yaml", text)) => fs::write(files.next().ok_or("too many files")?, text)?,
            Some(("console", text)) => {
                for (line, shown) in text.split("$ ").filter_map(|step| step.split_once('\n')) {
                    assert_shown(&laptop.run(line)?, shown);
                }
            }
            _ => follow_prose(&laptop, part)?,
        }
    }
    laptop.assert_refused("jaco get deployment hello", "deployment_not_found")
}

/// Makes the edits that a text asks for, and runs the commands in its tables.
fn follow_prose(laptop: &Laptop, text: &str) -> Outcome {
    for line in text.lines() {
        match line.split('`').collect::<Vec<_>>()[..] {
            ["Add ", key, ..] => laptop.run(&format!("echo '    {key}' >>hello/compose.yaml"))?,
            ["| ", "jaco delete hello", ..] => continue,
            ["| ", command, ..] if command.starts_with("jaco delete") => {
                laptop.run(&format!("{command} --wait"))?
            }
            ["| ", command, ..] => laptop.run(command.trim_end_matches(" -f"))?,
            _ => continue,
        };
    }
    Ok(())
}

/// Checks the lines that are the same in every run: all without columns, omissions or file names.
fn assert_shown(output: &str, shown: &str) {
    let is_stable = |line: &&str| !["  ", "…", ".deb"].iter().any(|part| line.contains(part));
    for line in shown.lines().map(str::trim).filter(is_stable) {
        assert!(output.contains(line), "the page shows {line:?}, but the output is:\n{output}");
    }
}
