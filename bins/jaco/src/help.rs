//! Groups the commands by task in `jaco --help`, and answers Compose spellings that JACO lacks.

use std::fmt::Write as _;

use clap::{
    Command, CommandFactory as _,
    error::{ContextKind, ErrorKind},
};

use crate::cli::Cli;

/// The commands of each group. Commands that are not listed join the last group.
const GROUPS: [(&str, &[&str]); 8] = [
    ("Deploy", &["up", "down", "apply", "diff", "validate", "pull", "rollback", "delete"]),
    ("Control services", &["scale", "restart", "stop", "start", "maintenance", "wait"]),
    ("Observe", &["ls", "ps", "status", "logs", "events", "history", "stats", "top", "get"]),
    ("Troubleshoot", &["dashboard", "problems", "explain", "notify"]),
    ("Work in containers", &["run", "exec", "cp", "port-forward"]),
    ("Manage resources", &["volume", "image", "secret", "config", "registry", "cert"]),
    (
        "Operate the cluster",
        &["cluster", "node", "token", "audit", "doctor", "backup", "restore", "self-upgrade"],
    ),
    ("Set up the CLI", &["context", "completion", "man", "version"]),
];

/// Compose's commands and options, and their replacements.
const ALTERNATIVES: [(&[&str], &str); 17] = [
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
];

/// Returns the parser of the command line, with grouped help.
pub(crate) fn build_parser() -> Command {
    let root = Cli::command();
    let header = root.get_styles().get_header();
    let literal = root.get_styles().get_literal();
    let position = |command: &Command| {
        let mut groups = GROUPS.iter().enumerate();
        let found = groups.find_map(|(group, (_, names))| {
            Some((group, names.iter().position(|name| *name == command.get_name())?))
        });
        found.unwrap_or((GROUPS.len() - 1, usize::MAX))
    };
    let mut commands: Vec<_> = root.get_subcommands().filter(|c| !c.is_hide_set()).collect();
    commands.sort_by_key(|command| position(command));
    let mut template = "{about-with-newline}\n{usage-heading} {usage}\n".to_owned();
    for group in commands.chunk_by(|a, b| position(a).0 == position(b).0) {
        let _ = writeln!(template, "\n{header}{}:{header:#}", GROUPS[position(group[0]).0].0);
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

/// Returns a better error if the process was called with a command or option that only Compose has.
pub(crate) fn suggest_alternative(error: &clap::Error) -> Option<clap::Error> {
    let unknown = match error.kind() {
        ErrorKind::InvalidSubcommand => error.get(ContextKind::InvalidSubcommand)?,
        ErrorKind::UnknownArgument => error.get(ContextKind::InvalidArg)?,
        _ => return None,
    };
    let matches = Cli::command().ignore_errors(true).try_get_matches().ok()?;
    let typed = matches
        .subcommand_name()
        .map_or_else(|| unknown.to_string(), |parent| format!("{parent} {unknown}"));
    let (_, hint) =
        ALTERNATIVES.iter().find(|(spellings, _)| spellings.contains(&typed.as_str()))?;
    Some(clap::Error::raw(error.kind(), format!("there is no `jaco {typed}`\nhint: {hint}\n")))
}
