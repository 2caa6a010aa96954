//! Parses `case.txt`: the steps of a case and the observations, in order.
//!
//! ```text
//! # A comment.
//! > up
//! = a value with a space stays one argument
//! log web
//! = a name that only this cluster has
//! ! the reason for a difference, as in the manual
//! run web nslookup db
//! ```
//!
//! `>` begins a step, `=` a behaviour and `!` the reason for a known difference. All other lines are probes
//! of the behaviour above them.
//!
//! A probe fails if its command exits with an error or its service has no container. A behaviour whose probes fail
//! under both tools is an error of the comparison. If the command is expected to fail, end it with `; true`.

use std::time::Duration;

use crate::error::{Result, TaskError};

/// A step, or a behaviour to observe after the previous steps.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Instruction {
    Step(UserAction),
    Observe(Behaviour),
}

/// A behaviour that a container or a user can observe.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) struct Behaviour {
    pub(super) title: String,
    /// The decision in the manual that explains the difference.
    pub(super) reason: Option<String>,
    pub(super) probes: Vec<Probe>,
}

/// An action of a user.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum UserAction {
    /// `up`: starts the project, or updates it to its current files.
    Up,
    /// `set NAME=value`: sets a variable in the `.env` next to the compose file, from the next `up` on.
    Set { name: String, value: String },
    /// `export NAME=value`: sets an environment variable of the shell, from the next `up` on.
    Export { name: String, value: String },
    /// `restart [SERVICE]`
    Restart(Option<String>),
    /// `stop`
    Stop,
    /// `start`
    Start,
    /// `scale SERVICE=2`
    Scale { service: String, replicas: u32 },
    /// `down`: removes the containers but keeps named volumes.
    Down,
    /// `host COMMAND`: runs a shell on the host. `docker` there uses its engine.
    Host(String),
    /// `wait SECONDS`
    Wait(Duration),
    /// `until SERVICE state`: waits up to half a minute until all its containers are in the state.
    Until { service: String, state: String },
}

/// An observation of the running system. Each probe returns a text.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(super) enum Probe {
    /// `log SERVICE`: the output since its last start, after it has printed `end` or exited.
    Log(String),
    /// `run SERVICE COMMAND`: the output of a shell in its first container.
    Run { service: String, command: String },
    /// `host COMMAND`: the output of a shell on the host.
    Host(String),
    /// `state SERVICE`: the states of its containers.
    State(String),
    /// `starts SERVICE`: the number of starts since the first step, and the exit codes.
    Starts(String),
    /// `restarts SERVICE`: waits until it is in a restart loop.
    Restarts(String),
    /// `inspect SERVICE TEMPLATE`: settings of its first container.
    Inspect { service: String, template: String },
    /// `stops`: the order in which the services have ended since the last step began.
    Stops,
    /// `outcome`: tells whether the last step succeeded.
    Outcome,
}

/// Parses the script of a case. `name` appears in errors.
pub(super) fn parse_script(name: &str, text: &str) -> Result<Vec<Instruction>> {
    let mut instructions = Vec::new();
    for (n, line) in text.lines().enumerate() {
        let line = line.trim();
        let error = || TaskError::Check { what: format!("{name}, line {}: {line:?}", n + 1) };
        if line.is_empty() || line.starts_with('#') {
            continue;
        }
        if let Some(step) = line.strip_prefix("> ") {
            instructions.push(Instruction::Step(parse_step(step).ok_or_else(error)?));
        } else if let Some(title) = line.strip_prefix("= ") {
            let title = title.to_owned();
            let probes = Vec::new();
            instructions.push(Instruction::Observe(Behaviour { title, reason: None, probes }));
        } else {
            let Some(Instruction::Observe(behaviour)) = instructions.last_mut() else {
                return Err(error());
            };
            match line.strip_prefix("! ") {
                Some(reason) => behaviour.reason = Some(reason.to_owned()),
                None => behaviour.probes.push(parse_probe(line).ok_or_else(error)?),
            }
        }
    }
    Ok(instructions)
}

fn parse_step(text: &str) -> Option<UserAction> {
    let (verb, rest) = split_word(text);
    let assignment = || rest.split_once('=').map(|(k, v)| (k.to_owned(), v.to_owned()));
    Some(match (verb, rest) {
        ("up", "") => UserAction::Up,
        ("stop", "") => UserAction::Stop,
        ("start", "") => UserAction::Start,
        ("down", "") => UserAction::Down,
        ("restart", "") => UserAction::Restart(None),
        ("restart", service) => UserAction::Restart(Some(service.to_owned())),
        ("set", _) => assignment().map(|(name, value)| UserAction::Set { name, value })?,
        ("export", _) => assignment().map(|(name, value)| UserAction::Export { name, value })?,
        ("scale", _) => {
            let (service, replicas) = assignment()?;
            UserAction::Scale { service, replicas: replicas.parse().ok()? }
        }
        ("host", _) => UserAction::Host(non_empty(rest)?),
        ("wait", seconds) => UserAction::Wait(Duration::from_secs(seconds.parse().ok()?)),
        ("until", _) => {
            let (service, state) = split_word(rest);
            UserAction::Until { service: service.to_owned(), state: non_empty(state)? }
        }
        _ => return None,
    })
}

fn parse_probe(text: &str) -> Option<Probe> {
    let (verb, rest) = split_word(text);
    let (first, further) = split_word(rest);
    Some(match verb {
        "stops" if rest.is_empty() => Probe::Stops,
        "outcome" if rest.is_empty() => Probe::Outcome,
        "host" => Probe::Host(non_empty(rest)?),
        "run" => Probe::Run { service: first.to_owned(), command: non_empty(further)? },
        "inspect" => Probe::Inspect { service: first.to_owned(), template: non_empty(further)? },
        "log" if further.is_empty() => Probe::Log(non_empty(first)?),
        "state" if further.is_empty() => Probe::State(non_empty(first)?),
        "starts" if further.is_empty() => Probe::Starts(non_empty(first)?),
        "restarts" if further.is_empty() => Probe::Restarts(non_empty(first)?),
        _ => return None,
    })
}

fn split_word(text: &str) -> (&str, &str) {
    text.split_once(' ').map_or((text, ""), |(word, rest)| (word, rest.trim_start()))
}

fn non_empty(text: &str) -> Option<String> {
    (!text.is_empty()).then(|| text.to_owned())
}

#[cfg(test)]
mod unit_tests {
    use super::*;

    #[test]
    fn steps_behaviours_and_probes_keep_their_order() {
        let script = "# first\n> set V=a=b\n> up\n\n= it runs\n! on purpose\nlog web\n\
                      run web  echo a  b\n> scale web=2\n= two run\nstate web\n";
        let text = str::to_owned;
        let it_runs = Behaviour {
            title: text("it runs"),
            reason: Some(text("on purpose")),
            probes: vec![
                Probe::Log(text("web")),
                Probe::Run { service: text("web"), command: text("echo a  b") },
            ],
        };
        let probes = vec![Probe::State(text("web"))];
        let two_run = Behaviour { title: text("two run"), reason: None, probes };
        let expected = vec![
            Instruction::Step(UserAction::Set { name: text("V"), value: text("a=b") }),
            Instruction::Step(UserAction::Up),
            Instruction::Observe(it_runs),
            Instruction::Step(UserAction::Scale { service: text("web"), replicas: 2 }),
            Instruction::Observe(two_run),
        ];
        assert_eq!(parse_script("a", script).unwrap(), expected);
    }

    #[test]
    fn a_line_that_means_nothing_is_named() {
        for wrong in ["log web", "> up web", "> scale web", "= a\nlook web", "= a\nrun web"] {
            let error = parse_script("some/case.txt", wrong).unwrap_err().to_string();
            assert!(error.contains("some/case.txt, line "), "{wrong:?}: {error}");
        }
    }
}
