//! Changes the labels of a file as a hurried author might. Traefik accepts some of these changes,
//! and ignores a label, a router or a whole container for others.

use std::collections::BTreeMap;

use super::{dice::Dice, proxy::ProxyLayout};
use crate::label_set::{ComposeFile, UNSET_VARIABLE};

type Labels = BTreeMap<String, String>;

#[derive(Clone, Copy)]
enum Mistake {
    /// Changes the case of a part of a label's name.
    NameCase,
    /// Removes a letter from a part of a label's name.
    Misspelling,
    /// Empties the value of a label, or replaces it by a variable without a value.
    EmptyValue,
    /// Spells a value differently.
    ValueSpelling,
    EnableSpelling,
    ExtraLabel,
    /// Gives a middleware a second kind.
    SecondKind,
    /// Defines a router, a service or a middleware on a second container too.
    Duplicate,
}

pub(super) fn add_mistake(dice: &mut Dice, file: &mut ComposeFile, layout: &ProxyLayout) {
    let labelled = file.services.iter().filter(|(_, service)| !service.labels.is_empty());
    let names: Vec<String> = labelled.map(|(name, _)| name.clone()).collect();
    if names.is_empty() {
        return;
    }
    let owner = dice.pick(&names);
    let labels = &mut file.services.get_mut(&owner).expect("a listed service").labels;

    // Without this label, only its options decide whether a Traefik reads the container.
    let keeps_enable = !layout.is_known();
    let mut candidates: Vec<String> = labels.keys().cloned().collect();
    candidates.retain(|label| !(keeps_enable && label == "traefik.enable"));
    if candidates.is_empty() {
        return;
    }
    let label = dice.pick(&candidates);

    let mistake = dice.weigh(&[
        (12, Mistake::NameCase),
        (14, Mistake::Misspelling),
        (18, Mistake::EmptyValue),
        (18, Mistake::ValueSpelling),
        (8, Mistake::EnableSpelling),
        (14, Mistake::ExtraLabel),
        (3, Mistake::SecondKind),
        (13, Mistake::Duplicate),
    ]);
    match mistake {
        Mistake::NameCase => rename(dice, labels, &label, capitalize),
        Mistake::Misspelling => rename(dice, labels, &label, misspell),
        Mistake::EmptyValue => empty_value(dice, labels, &label),
        Mistake::ValueSpelling => respell_value(dice, labels, &label),
        Mistake::EnableSpelling => {
            let value =
                dice.pick(&["True", "TRUE", "tRue", "1", "t", "yes", "on", "0", "False", ""]);
            labels.insert("traefik.enable".to_owned(), value.to_owned());
        }
        Mistake::ExtraLabel => add_extra_label(dice, labels, &owner),
        Mistake::SecondKind => {
            if let Some(middleware) = find_object(labels, "traefik.http.middlewares.") {
                labels.insert(format!("{middleware}compress"), "true".to_owned());
            }
        }
        Mistake::Duplicate => {
            let other = dice.pick(&names);
            duplicate(dice, file, &owner, &other);
        }
    }
}

fn capitalize(word: &str) -> String {
    word[..1].to_ascii_uppercase() + &word[1..]
}

/// Removes the last letter of a word. A label with another root would not be one of Traefik's.
fn misspell(word: &str) -> String {
    let length = if word == "traefik" { word.len() } else { word.len() - 1 };
    word[..length].to_owned()
}

/// Changes one part of a label's name.
fn rename(dice: &mut Dice, labels: &mut Labels, label: &str, change: fn(&str) -> String) {
    let mut parts: Vec<String> = label.split('.').map(str::to_owned).collect();
    let position = dice.pick(&Vec::from_iter(0..parts.len()));
    parts[position] = change(&parts[position]);

    let value = labels.remove(label).expect("a label of the service");
    labels.insert(parts.join("."), value);
}

/// Empties a value, preferably a guard's.
fn empty_value(dice: &mut Dice, labels: &mut Labels, label: &str) {
    let is_guard = |label: &&String| {
        [".users", ".sourcerange", ".address", ".middlewares"]
            .iter()
            .any(|end| label.ends_with(end))
    };
    let guards: Vec<&String> = labels.keys().filter(is_guard).collect();
    let label = if guards.is_empty() || dice.chance(35) { label } else { dice.pick(&guards) };
    labels.insert(label.to_owned(), dice.pick(&["", UNSET_VARIABLE]).to_owned());
}

fn respell_value(dice: &mut Dice, labels: &mut Labels, label: &str) {
    let value = &labels[label];
    let option = label.rsplit('.').next().unwrap_or_default();
    let spellings = match option {
        "rule" => vec![
            value.replace('`', "\""),
            value.replace('`', "'"),
            value.replace("Host", "host"),
            value.replace("Host", "hOst"),
            value.replace("`) || Host(`", "`, `"),
            value.replace("(`/", "(`"),
            format!("{value} || Host(`{UNSET_VARIABLE}`)"),
        ],
        "middlewares" | "entrypoints" | "service" => vec![
            capitalize(value),
            format!("{value},"),
            format!("{value} "),
            format!("{value},missing"),
            format!("{}@swarm", value.trim_end_matches("@docker")),
            format!("{}@file", value.trim_end_matches("@docker")),
        ],
        "users" | "sourcerange" => vec![format!("{value},"), format!("{value},{UNSET_VARIABLE}")],
        "port" => vec![format!("{value} "), format!("{value}/tcp")],
        _ if value == "true" => ["True", "1", "false", "yes"].map(str::to_owned).into(),
        _ => return,
    };
    labels.insert(label.to_owned(), dice.pick(&spellings));
}

fn add_extra_label(dice: &mut Dice, labels: &mut Labels, owner: &str) {
    let (label, value) = dice.pick(&[
        ("traefik.port", "3000"),
        ("traefik.frontend.rule", "Host:example.com"),
        ("traefik.enabled", "false"),
        ("traefik.docker.netwrok", "proxy"),
        ("traefik.http.routers.NAME.middleware", "guard"),
        ("traefik.http.routers.NAME.tls", "false"),
        ("traefik.http.routers.NAME.priority", "high"),
        ("traefik.http.routers.NAME.rulesyntax", "v2"),
        ("traefik.http.routers.NAME.observability.accesslog", "false"),
        ("traefik.http.routers.NAME.tls.domains.main", "example.com"),
        ("traefik.http.middlewares.unused.basicauth.user", "ann"),
        ("traefik.http.middlewares.unused.ratelimit.average", "many"),
        ("traefik.http.middlewares.unused.compress", "true"),
        ("traefik.http.services.second.loadbalancer.server.port", "8888"),
        ("traefik.http.services.NAME.loadbalancer.sticky.cookies", "true"),
        ("traefik.http.services.NAME.loadbalancer.passhostheader", "true"),
    ]);
    labels.insert(label.replace("NAME", owner), value.to_owned());
}

/// Returns the start of the labels of the first object of a kind, with its final dot.
fn find_object(labels: &Labels, kind: &str) -> Option<String> {
    let rest = labels.keys().find_map(|label| label.strip_prefix(kind))?;
    let (name, _) = rest.split_once('.')?;
    Some(format!("{kind}{name}."))
}

fn duplicate(dice: &mut Dice, file: &mut ComposeFile, from: &str, to: &str) {
    let kind = format!("traefik.http.{}.", dice.pick(&["routers", "services", "middlewares"]));
    let source = &file.services[from].labels;
    let Some(object) = find_object(source, &kind) else { return };
    let mut copy = source.clone();
    copy.retain(|label, _| label.starts_with(&object));

    if dice.chance(50) {
        let (option, value) = match kind.as_str() {
            "traefik.http.routers." => ("priority", "7"),
            "traefik.http.services." => ("loadbalancer.server.port", "8888"),
            _ => {
                copy.clear();
                ("compress", "true")
            }
        };
        copy.insert(format!("{object}{option}"), value.to_owned());
    }
    file.services.get_mut(to).expect("a listed service").labels.extend(copy);
}
