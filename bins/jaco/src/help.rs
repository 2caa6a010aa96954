//! Groups the commands by task in `jaco --help`, and answers Compose spellings that JACO lacks.

use std::{fmt::Write as _, iter};

use clap::{
    Command, CommandFactory as _,
    error::{ContextKind, ErrorKind},
};

use crate::cli::Cli;

/// A heading of the help, with its commands in their order.
struct CommandGroup {
    title: &'static str,
    commands: &'static [&'static str],
}

/// Commands that are not listed join the last group.
const GROUPS: [CommandGroup; 8] = [
    CommandGroup {
        title: "Deploy",
        commands: &[
            "up", "down", "apply", "diff", "validate", "pull", "outdated", "update", "rollback",
            "delete", "repo",
        ],
    },
    CommandGroup {
        title: "Control services",
        commands: &["scale", "restart", "stop", "start", "maintenance", "wait"],
    },
    CommandGroup {
        title: "Observe",
        commands: &["ls", "ps", "status", "logs", "events", "history", "stats", "top", "get"],
    },
    CommandGroup {
        title: "Troubleshoot",
        commands: &["dashboard", "problems", "explain", "notify"],
    },
    CommandGroup { title: "Work in containers", commands: &["run", "exec", "cp", "port-forward"] },
    CommandGroup {
        title: "Manage resources",
        commands: &["volume", "image", "secret", "config", "registry", "cert"],
    },
    CommandGroup {
        title: "Operate the cluster",
        commands: &[
            "cluster",
            "node",
            "token",
            "audit",
            "doctor",
            "protect",
            "backup",
            "restore",
            "self-upgrade",
        ],
    },
    CommandGroup {
        title: "Set up the CLI",
        commands: &["context", "completion", "man", "version"],
    },
];

/// The place of a command in the help.
#[derive(PartialEq, Eq, PartialOrd, Ord)]
struct HelpPosition {
    group: usize,
    line: usize,
}

impl HelpPosition {
    fn of(command: &Command) -> Self {
        for (group, CommandGroup { commands, .. }) in GROUPS.iter().enumerate() {
            if let Some(line) = commands.iter().position(|name| *name == command.get_name()) {
                return Self { group, line };
            }
        }
        Self { group: GROUPS.len() - 1, line: usize::MAX }
    }
}

/// Commands and options that people expect, mostly from Compose, and their replacements.
const ALTERNATIVES: &[(&[&str], &str)] = &[
    (
        &["run --service-ports", "run --publish", "run -P", "run -p"],
        "`jaco port-forward TASK PORT` reaches a task",
    ),
    (
        &["run --volume"],
        "pass data on standard input, or add the volume to a service with a profile",
    ),
    (&["build"], "`jaco up -d --build` builds and deploys; `jaco diff --build` only builds"),
    (&["push"], "`jaco image push IMAGE` sends an image to the cluster"),
    (&["create"], "`jaco diff` previews a deployment, and `jaco up -d` creates it"),
    (&["kill", "pause"], "`jaco stop SERVICE` stops a service"),
    (&["unpause"], "`jaco start SERVICE` starts a stopped service"),
    (&["rm"], "`jaco down` removes the containers, and `jaco delete DEPLOYMENT` the deployment"),
    (&["watch"], "`jaco up -d --build` deploys your changes; `jaco status -w` watches the cluster"),
    (&["attach"], "use `jaco logs -f SERVICE` or `jaco exec -it SERVICE sh`"),
    (&["port"], "`jaco get ports` lists published ports; `jaco port-forward` reaches the others"),
    (&["images"], "use `jaco image ls`"),
    (&["volumes"], "use `jaco volume ls`"),
    (&["image rm", "down --rmi"], "`jaco image prune` removes unused images"),
    (&["up --force-recreate"], "`jaco restart` recreates containers"),
    (&["up --scale"], "use `jaco scale SERVICE=N`"),
    (&["up --wait-timeout"], "use `--wait=DURATION`"),
    (&["volume export --to"], "`--output FILE` names the archive, and `--from NODE` the source"),
    (&["volume import --from"], "`--input FILE` names the archive, and `--to NODE` the target"),
    (&["volume restore --from"], "`--at TIME` selects the backup, and `--to NODE` the target"),
];

/// Returns the parser of the command line, with grouped help.
pub(crate) fn build_parser() -> Command {
    let root = Cli::command();
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();

    let mut commands: Vec<_> = root.get_subcommands().filter(|c| !c.is_hide_set()).collect();
    commands.sort_by_key(|command| HelpPosition::of(command));

    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for group in commands.chunk_by(|a, b| HelpPosition::of(a).group == HelpPosition::of(b).group) {
        let title = GROUPS[HelpPosition::of(group[0]).group].title;
        let _ = writeln!(template, "\n{header}{title}:{header:#}");
        for command in group {
            let name = command.get_name();
            let about = command.get_about().unwrap_or_default();
            let _ = writeln!(template, "  {literal}{name:<14}{literal:#}{about}");
        }
    }

    // Hiding the commands removes clap's own list.
    root.mut_subcommands(|command| command.hide(true))
        .override_usage("jaco [OPTIONS] <COMMAND>")
        .help_template(template + "\n{all-args}{after-help}")
}

/// Returns a better error if the process was called with a command or option that JACO lacks.
pub(crate) fn suggest_alternative(error: &clap::Error) -> Option<clap::Error> {
    let unknown = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?,
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?,
        _ => return None,
    };

    let matches = Cli::command().ignore_errors(true).try_get_matches().ok()?;
    let commands = iter::successors(matches.subcommand(), |(_, inner)| inner.subcommand());
    let mut words: Vec<String> = commands.map(|(name, _)| name.to_owned()).collect();
    let unknown = unknown.to_string();

    // `mv` takes its target as a second argument.
    if words == ["volume", "move"] && !unknown.starts_with('-') {
        let message = format!("`jaco volume move` takes one volume\nhint: use `--to {unknown}`\n");
        return Some(clap::Error::raw(error.kind(), message));
    }

    words.push(unknown);
    let typed = words.join(" ");
    let (_, hint) =
        ALTERNATIVES.iter().find(|(spellings, _)| spellings.contains(&typed.as_str()))?;
    Some(clap::Error::raw(error.kind(), format!("there is no `jaco {typed}`\nhint: {hint}\n")))
}
