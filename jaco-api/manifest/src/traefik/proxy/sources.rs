//! Finds the options with which Traefik starts: in its configuration file, or else in its flags,
//! or else in its variables. Traefik uses only the first of these that it finds.

use std::collections::{BTreeMap, BTreeSet};

use super::{
    files::{FileState, ProxyFiles},
    settings::is_harmless,
};
use crate::{
    compose::ServiceDraft,
    report::cut,
    traefik::options::{Refusal, WrittenOption, parse_file, parse_switch},
};

/// The places where Traefik looks for its configuration file, in its order.
const FILE_PATHS: [&str; 6] = [
    "/etc/traefik/traefik.toml",
    "/etc/traefik/traefik.yaml",
    "/etc/traefik/traefik.yml",
    "/traefik.toml",
    "/traefik.yaml",
    "/traefik.yml",
];

/// The sections whose variables matter. People also begin their own variables with `TRAEFIK_`.
const VARIABLE_SECTIONS: [&str; 4] = ["core", "entrypoints", "providers", "serverstransport"];

/// The sections of an entry point in which Traefik takes every flag without a `=` for a switch.
const SWITCH_SECTIONS: [&str; 2] = [".http.redirections", ".http.tls"];

/// The programs that start Traefik with its flags.
const PROGRAMS: [&str; 2] = ["traefik", "entrypoint.sh"];

/// The options with which Traefik starts.
pub(super) enum StartOptions {
    Read(Vec<WrittenOption>),
    /// They are in a place that cannot be read. Contains the reason.
    Unreadable(Refusal),
}

pub(super) fn find(proxy: &ServiceDraft, files: &ProxyFiles) -> Result<StartOptions, Refusal> {
    let words = list_words(proxy);
    let is_program = |word: &&str| PROGRAMS.contains(&word.rsplit('/').next().unwrap_or(word));
    let start = words.iter().take_while(|word| is_program(word)).count();
    if let Some(script) = words.get(start).filter(|word| !word.starts_with('-')) {
        return Ok(StartOptions::Unreadable(format!("it starts through `{}`", cut(script))));
    }

    let flags = read_flags(&words[start..])?;
    let variables = read_variables(proxy);
    let is_configured =
        flags.iter().chain(&variables).any(|option| option.section() == "entrypoints");
    let named = flags.iter().find(|flag| flag.section() == "configfile");
    let paths = named.map_or_else(|| FILE_PATHS.to_vec(), |flag| vec![flag.value.as_str()]);

    for path in paths {
        match files.open(path) {
            FileState::Text(text) => {
                let options = parse_file(text)
                    .map_err(|reason| format!("its file `{}` is invalid: {reason}", cut(path)))?;
                check_ignored(&options, &[flags, variables].concat(), "a configuration file")?;
                return Ok(StartOptions::Read(options));
            }
            FileState::Absent if named.is_none() => {}
            // Such a directory usually holds only certificates, if flags define the entry points.
            FileState::InUnreadDirectory if named.is_none() && is_configured => {}
            FileState::InUnreadDirectory if named.is_none() => {
                let directory = path.rsplit_once('/').map_or(path, |(parent, _)| parent);
                return Ok(StartOptions::Unreadable(describe_unreadable(directory)));
            }
            _ => return Ok(StartOptions::Unreadable(describe_unreadable(path))),
        }
    }

    if flags.is_empty() {
        return Ok(StartOptions::Read(variables));
    }
    check_ignored(&flags, &variables, "flags")?;
    Ok(StartOptions::Read(flags))
}

pub(super) fn describe_unreadable(path: &str) -> Refusal {
    format!("its configuration in `{}` is not a YAML file of this project", cut(path))
}

/// Lists the words of the command with which a service starts.
pub(super) fn list_words(service: &ServiceDraft) -> Vec<&str> {
    let words = service.spec.entrypoint.iter().chain(&service.spec.command).flatten();
    words.map(String::as_str).collect()
}

fn read_flags(words: &[&str]) -> Result<Vec<WrittenOption>, Refusal> {
    let mut flags: Vec<WrittenOption> = Vec::new();
    let mut words = words.iter().peekable();
    while let Some(word) = words.next() {
        let Some(flag) = word.strip_prefix('-') else {
            return Err(format!(
                "Traefik ignores the flags after `{}`; join it to its flag with `=`",
                cut(word)
            ));
        };
        let flag = flag.trim_start_matches('-');

        // A switch takes no value in the next word.
        let lower = flag.to_ascii_lowercase();
        let is_in_switch = SWITCH_SECTIONS.iter().any(|section| lower.contains(section));
        let is_value =
            |next: &&&str| !is_in_switch && !next.starts_with('-') && parse_switch(next).is_none();
        let (key, value) = match flag.split_once('=') {
            Some(pair) => pair,
            None => (flag, words.next_if(is_value).copied().unwrap_or("true")),
        };
        flags.push(WrittenOption::new(key, value));
    }
    Ok(join_repeated(flags))
}

/// Joins the values of each list of middlewares whose flag is repeated.
fn join_repeated(flags: Vec<WrittenOption>) -> Vec<WrittenOption> {
    let mut joined: Vec<WrittenOption> = Vec::new();
    let mut lists = BTreeMap::new();
    for flag in flags {
        let key = flag.key.to_ascii_lowercase();
        if !key.ends_with(".middlewares") {
            joined.push(flag);
        } else if let Some(&first) = lists.get(&key) {
            let first: &mut WrittenOption = &mut joined[first];
            first.value.push(',');
            first.value.push_str(&flag.value);
        } else {
            lists.insert(key, joined.len());
            joined.push(flag);
        }
    }
    joined
}

fn read_variables(proxy: &ServiceDraft) -> Vec<WrittenOption> {
    let mut options = Vec::new();
    for (name, value) in &proxy.spec.environment {
        let (Some(name), Some(value)) = (name.strip_prefix("TRAEFIK_"), value) else { continue };
        let option = WrittenOption::new(name.replace('_', ".").to_ascii_lowercase(), value);
        if VARIABLE_SECTIONS.contains(&option.section().as_str()) {
            options.push(option);
        }
    }
    options
}

/// Refuses options that Traefik ignores although their author expects an effect.
fn check_ignored(
    used: &[WrittenOption],
    ignored: &[WrittenOption],
    source: &str,
) -> Result<(), Refusal> {
    let identify = |option: &WrittenOption| (option.key.to_ascii_lowercase(), option.value.clone());
    let used: BTreeSet<_> = used.iter().map(identify).collect();
    let is_lost =
        |option: &&WrittenOption| !is_harmless(option) && !used.contains(&identify(option));

    match ignored.iter().find(is_lost) {
        None => Ok(()),
        Some(lost) => {
            Err(format!("Traefik ignores its option `{}`, because it has {source}", cut(&lost.key)))
        }
    }
}
