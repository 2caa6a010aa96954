//! Checks that the commands in hints and remedies exist.

use std::{fs, path::Path};

use clap::{CommandFactory as _, error::ErrorKind};
use jaco_cli::cli::Cli;
use jaco_model::{model::OperatorAction, pb};

const REPOSITORY: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/../..");

fn parse(line: &str) -> Result<(), clap::Error> {
    Cli::command().try_get_matches_from(line.split_whitespace()).map(drop)
}

/// Collects the code of the product's files, without comments and tests.
fn read_sources(directory: &Path, found: &mut Vec<(String, String)>) {
    for entry in fs::read_dir(directory).unwrap() {
        let path = entry.unwrap().path();
        let name = path.file_name().unwrap().to_string_lossy();
        if name.starts_with('.') || name.contains("test") || name == "target" || name == "generated"
        {
            continue;
        }

        if path.is_dir() {
            read_sources(&path, found);
        } else if name.ends_with(".rs") {
            let text = fs::read_to_string(&path).unwrap();
            let lines = text.lines().take_while(|line| *line != "mod tests {").map(str::trim_start);
            let code = Vec::from_iter(lines.filter(|line| !line.starts_with("//"))).join("\n");
            found.push((path.display().to_string(), code.replace("\\\n", "")));
        }
    }
}

#[test]
fn every_command_that_a_message_names_exists_with_its_options() {
    let mut sources = Vec::new();
    read_sources(Path::new(REPOSITORY), &mut sources);

    let mut checked = 0;
    let mut wrong = Vec::new();
    for (path, code) in &sources {
        for rest in code.split("`jaco ").skip(1) {
            // What follows a placeholder may depend on it.
            let command = rest.split(['`', '|', '>', '<', '"']).next().unwrap_or_default();
            let is_literal = |word: &&str| !word.contains(['{', '…']);
            let words = Vec::from_iter(command.split_whitespace());
            let literal = words.iter().copied().take_while(is_literal).count();
            if literal == 0 {
                continue;
            }
            let subcommand = words[..literal].iter().take_while(|word| !word.starts_with('-'));
            let subcommand = Vec::from_iter(subcommand.copied()).join(" ");

            let options = words.iter().filter(|word| word.starts_with("--") && is_literal(word));
            for option in options.copied().chain([""]) {
                let kind =
                    parse(&format!("jaco {subcommand} {option}")).err().map(|error| error.kind());
                if matches!(kind, Some(ErrorKind::UnknownArgument | ErrorKind::InvalidSubcommand)) {
                    wrong.push(format!("{path}: jaco {command}"));
                }
                checked += 1;
            }
        }
    }

    assert!(checked > 200, "only {checked} commands were found");
    assert_eq!(wrong, [""; 0]);
}

#[test]
fn every_remedy_is_a_command_line() {
    let conversions = Path::new(REPOSITORY).join("jaco-api/model/src/convert/actions.rs");
    let conversions = fs::read_to_string(conversions).unwrap();
    let kinds =
        conversions.lines().filter_map(|line| line.trim().strip_prefix('"')?.split_once("\" =>"));
    let kinds = Vec::from_iter(kinds.map(|(kind, _)| kind));
    assert!(kinds.len() > 25, "{kinds:?}");

    for (kind, builds) in kinds.iter().flat_map(|kind| [(kind, false), (kind, true)]) {
        let message = pb::OperatorAction {
            kind: (*kind).to_owned(),
            deployment: "shop".to_owned(),
            service: Some("web".to_owned()),
            node: Some("node1".to_owned()),
            name: "example".to_owned(),
            allow: vec!["volume-shared".to_owned()],
            force: builds,
            revision: 2,
            replicas: 1,
            value: "a value".to_owned(),
            builds,
        };
        let action = OperatorAction::try_from(message).unwrap();
        assert_eq!(pb::OperatorAction::from(action.clone()).kind, *kind);
        // A shell passes the quoted value as one argument.
        let line = action.to_string().replace("'a value'", "value");
        parse(&line).unwrap_or_else(|error| panic!("{action}: {error}"));
    }
}
