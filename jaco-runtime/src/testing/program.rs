//! Parses the commands that containers of the fake engine run.
//!
//! A container's command may use a small part of the shell: `echo`, `sleep`, `exit`, `true`, `false`,
//! `trap 'exit N' TERM`, `trap '' TERM` and endless loops. Any other command runs until it is stopped. `nc` with `-p N`
//! listens on a port and returns what it receives.

use std::{collections::BTreeSet, time::Duration};

/// One action of a program.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum ProgramAction {
    /// Writes a line.
    Echo {
        /// True for standard error.
        stderr: bool,
        /// The text.
        text: String,
    },
    /// Waits.
    Sleep(Duration),
    /// Ends.
    Exit(i64),
    /// Runs until it is stopped.
    Forever,
}

/// Reaction of a program to the stop signal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum OnStop {
    /// Ends with this code.
    Exit(i64),
    /// Ignores the signal, so it has to be killed.
    Ignore,
}

/// The program of a container.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Program {
    /// Its actions, in order.
    pub(crate) actions: Vec<ProgramAction>,
    /// Its reaction to the stop signal.
    pub(crate) on_stop: OnStop,
    /// Ports on which it listens while it runs.
    pub(crate) ports: BTreeSet<u16>,
}

impl Program {
    /// Parses a command line. An empty one runs until it is stopped.
    pub(crate) fn of(argv: &[String]) -> Self {
        let words: Vec<&str> = argv.iter().map(String::as_str).collect();
        match words.as_slice() {
            [shell, "-c", script] if shell.ends_with("sh") => Self::script(script),
            [first, rest @ ..] if ["sleep", "true", "false", "echo"].contains(first) => {
                Self::script(&[&[*first], rest].concat().join(" "))
            }
            _ => Self {
                actions: vec![ProgramAction::Forever],
                on_stop: OnStop::Exit(143),
                ports: port(&words).into_iter().collect(),
            },
        }
    }

    /// Parses a shell script. As process 1 it ignores signals that it does not trap.
    pub(crate) fn script(script: &str) -> Self {
        let (on_stop, body) = trap(script);
        let mut actions = Vec::new();
        let mut ports = BTreeSet::new();
        for line in body.split([';', '\n']).flat_map(|l| l.split("&&")).map(str::trim) {
            ports.extend(port(&line.split_whitespace().collect::<Vec<_>>()));
            match action(line) {
                Some(ProgramAction::Forever) => {
                    actions.push(ProgramAction::Forever);
                    break;
                }
                Some(action) => actions.push(action),
                None => {}
            }
        }
        Self { actions, on_stop, ports }
    }

    /// Returns the exit code of a health check.
    pub(crate) fn check(test: &[String]) -> i64 {
        let argv = match test {
            [kind, rest @ ..] if kind == "CMD-SHELL" => {
                vec!["sh".to_owned(), "-c".to_owned(), rest.join(" ")]
            }
            [kind, rest @ ..] if kind == "CMD" => rest.to_vec(),
            other => other.to_vec(),
        };
        let exit =
            |a: &ProgramAction| if let ProgramAction::Exit(code) = a { Some(*code) } else { None };
        Self::of(&argv).actions.iter().find_map(exit).unwrap_or(0)
    }
}

/// Parses `trap 'exit N' TERM` or `trap '' TERM` at the start of a script.
fn trap(script: &str) -> (OnStop, &str) {
    let parsed = script.trim_start().strip_prefix("trap ").and_then(|rest| {
        let quote = rest.chars().next().filter(|c| matches!(c, '\'' | '"'))?;
        let (command, rest) = rest[1..].split_once(quote)?;
        let rest = rest.trim_start().strip_prefix("TERM")?;
        if command.trim().is_empty() {
            return Some((OnStop::Ignore, rest));
        }
        let code = command.trim().strip_prefix("exit")?.trim().parse().unwrap_or(0);
        Some((OnStop::Exit(code), rest))
    });
    parsed.unwrap_or((OnStop::Ignore, script))
}

/// Returns the port of `nc … -p N …`.
fn port(words: &[&str]) -> Option<u16> {
    let at = words.iter().position(|w| *w == "-p").filter(|_| words.first() == Some(&"nc"))?;
    words.get(at + 1)?.parse().ok()
}

fn action(line: &str) -> Option<ProgramAction> {
    let (word, rest) = line.split_once(' ').unwrap_or((line, ""));
    Some(match word {
        "" => return None,
        "echo" => {
            let (text, stderr) = match rest.strip_suffix(">&2") {
                Some(text) => (text.trim_end(), true),
                None => (rest, false),
            };
            ProgramAction::Echo { stderr, text: text.trim_matches(['"', '\'']).to_owned() }
        }
        // Many images wait with `sleep infinity`.
        "sleep" => match Duration::try_from_secs_f64(rest.trim().parse().ok()?) {
            Ok(time) => ProgramAction::Sleep(time),
            Err(_) => ProgramAction::Forever,
        },
        "exit" => ProgramAction::Exit(rest.trim().parse().unwrap_or(0)),
        "true" | ":" => ProgramAction::Exit(0),
        "false" => ProgramAction::Exit(1),
        _ => ProgramAction::Forever,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn scripts_are_read_up_to_the_first_endless_command() {
        let program = Program::script(
            "trap 'exit 7' TERM; echo ready; echo oops >&2; while :; do sleep 1; done",
        );
        assert_eq!(program.on_stop, OnStop::Exit(7));
        assert_eq!(
            program.actions,
            [
                ProgramAction::Echo { stderr: false, text: "ready".into() },
                ProgramAction::Echo { stderr: true, text: "oops".into() },
                ProgramAction::Forever
            ]
        );
        let program = Program::script("trap '' TERM; echo ready; while :; do sleep 1; done");
        assert_eq!((program.on_stop, program.actions.len()), (OnStop::Ignore, 2));
        assert_eq!(Program::script("sleep 0.5; exit 3").actions[1], ProgramAction::Exit(3));
        assert_eq!(Program::check(&["CMD-SHELL".into(), "exit 1".into()]), 1);
        assert_eq!(Program::check(&["CMD".into(), "true".into()]), 0);
    }
}
