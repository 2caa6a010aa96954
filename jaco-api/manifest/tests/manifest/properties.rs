//! Property tests: no input causes a panic, and the daemon gets the same document from a resolved manifest as the
//! client.

use std::time::Duration;

use jaco_manifest::{Severity, check, render, resolve};
use proptest::{collection::vec, prelude::*};

use crate::{
    speed::thread_time,
    support::{Memory, NAME, compose, jaco, same_when_checked},
};

const RICH: &str = include_str!("rich.yml");
const RICH_JACO: &str = include_str!("rich.jaco.yml");

fn files() -> Memory {
    Memory::with(&[
        (".env", "TAG=1\nX=\"a b\"\n"),
        ("a.env", "A=1\nB='$X'\n"),
        ("rich.yml", RICH),
        ("rest.yml", "services: {rest: {image: r, labels: {a: b}, ports: ['1:1']}}\n"),
    ])
}

/// Resolves and checks two texts. Checks that nothing panics, that positions are valid, and that the daemon gets the
/// same document.
fn exercise(jaco_text: &str, compose_text: &str) {
    let j = jaco(jaco_text);
    let c = compose(compose_text);
    let _ = check(&j, &c).map_err(|p| render(&p, true));
    match resolve(&j, &c, &files()) {
        Ok(resolved) => same_when_checked(&resolved),
        Err(problems) => {
            assert!(problems.iter().any(|d| d.severity == Severity::Error));
            for d in &problems {
                assert!(d.line >= 1 && d.column >= 1 && d.length >= 1);
                assert!(!d.message.is_empty() && d.message.len() < 4096);
                assert!(d.source.len() <= 240);
            }
            assert!(problems.len() <= 404);
            let _ = render(&problems, false);
        }
    }
}

#[test]
fn the_rich_example_is_valid() {
    let resolved = resolve(&jaco(RICH_JACO), &compose(RICH), &files())
        .unwrap_or_else(|p| panic!("{}", render(&p, false)));
    assert_eq!(resolved.warnings, []);
    same_when_checked(&resolved);
}

/// Generates a fragment of a manifest.
fn fragment() -> impl Strategy<Value = String> {
    prop_oneof![
        Just("${".to_owned()),
        Just("}".to_owned()),
        Just("$$".to_owned()),
        Just(": ".to_owned()),
        Just("\n".to_owned()),
        Just("\n  ".to_owned()),
        Just("- ".to_owned()),
        Just("*a".to_owned()),
        Just("&a ".to_owned()),
        Just("<<: ".to_owned()),
        Just("!!str ".to_owned()),
        Just("\"".to_owned()),
        Just("'".to_owned()),
        Just("[".to_owned()),
        Just("{".to_owned()),
        Just("|\n".to_owned()),
        Just("---\n".to_owned()),
        Just("null".to_owned()),
        Just("-1".to_owned()),
        Just("99999999999999999999".to_owned()),
        Just("\t".to_owned()),
        Just("\u{0}".to_owned()),
        Just("\u{85}\u{2028}\u{feff}".to_owned()),
        "\\PC{0,6}",
    ]
}

proptest! {
    #![proptest_config(ProptestConfig { cases: 400, ..ProptestConfig::default() })]

    #[test]
    fn arbitrary_bytes_never_panic(bytes in vec(any::<u8>(), 0..400), other in vec(any::<u8>(), 0..200)) {
        exercise(&String::from_utf8_lossy(&other), &String::from_utf8_lossy(&bytes));
    }

    #[test]
    fn arbitrary_yaml_never_panics(parts in vec(fragment(), 0..40)) {
        let text = parts.concat();
        exercise(NAME, &text);
        exercise(&text, "services: {web: {image: a}}");
        exercise(NAME, &format!("services:\n  web:\n    image: a\n    {text}"));
        let over = format!("include: [rest.yml]\nservices:\n  web:\n    extends: {{file: rich.yml, service: web}}\n    {text}");
        exercise(NAME, &over);
    }

    #[test]
    fn mutated_manifests_never_panic(
        edits in vec((any::<prop::sample::Index>(), 0..12_usize, fragment()), 1..6),
        in_jaco in any::<bool>(),
    ) {
        let mut text = if in_jaco { RICH_JACO } else { RICH }.to_owned();
        for (at, remove, insert) in edits {
            let at = at.index(text.len() + 1);
            let at = (0..=at).rev().find(|i| text.is_char_boundary(*i)).unwrap_or(0);
            let end = (at + remove).min(text.len());
            let end = (end..=text.len()).find(|i| text.is_char_boundary(*i)).unwrap_or(text.len());
            text.replace_range(at..end, &insert);
        }
        if in_jaco { exercise(&text, RICH) } else { exercise(RICH_JACO, &text) }
    }

    #[test]
    fn every_value_survives_the_way_to_the_daemon(value in any::<String>(), name in "[A-Z]{1,8}") {
        // YAML does not allow all characters, so the value comes from an env file. There, a backslash at the end would
        // escape the closing quote.
        let escaped: String = value.chars().filter(|c| *c != '\0' && *c != '\'').collect();
        let escaped = escaped.trim_end_matches('\\');
        let files = Memory::with(&[(".env", &format!("{name}='{escaped}'"))]);
        let manifest = format!(
            "services:\n  web:\n    image: a\n    environment:\n      K: \"${{{name}}}\"\n    command: [\"x${name}\", \"$${name}\"]\n"
        );
        let resolved = resolve(&jaco("deployment: shop\nenvironment: .env\n"), &compose(&manifest), &files);
        let resolved = resolved.map_err(|p| TestCaseError::fail(render(&p, false)))?;
        let spec = &resolved.document.services["web"].1;
        prop_assert_eq!(spec.environment["K"].as_deref(), Some(escaped));
        let words = [format!("x{escaped}"), format!("${name}")];
        prop_assert_eq!(spec.command.as_deref(), Some(&words[..]));
        same_when_checked(&resolved);
    }
}

/// Returns manifests of this size, each with too much of one thing.
fn hostile_manifests(most: usize) -> [(&'static str, String); 12] {
    let repeat = |head: &str, mut item: Box<dyn FnMut(usize) -> String>, tail: &str| {
        let mut out = head.to_owned();
        for i in 0.. {
            let next = item(i);
            if out.len() + next.len() + tail.len() >= most {
                break;
            }
            out.push_str(&next);
        }
        out + tail
    };
    let web = "services:\n  web: {image: a, ";
    [
        ("unknown keys", repeat("services:\n  web:\n", Box::new(|i| format!("    k{i}:\n")), "")),
        ("services", repeat("services:\n", Box::new(|i| format!("  s{i}: {{image: a}}\n")), "")),
        (
            "dependencies",
            repeat(
                web,
                Box::new(|i| if i == 0 { "depends_on: [x".into() } else { format!(",d{i}") }),
                "]}\n",
            ),
        ),
        (
            "networks",
            repeat(
                web,
                Box::new(|i| if i == 0 { "networks: [x".into() } else { format!(",n{i}") }),
                "]}\n",
            ),
        ),
        (
            "mounts",
            repeat(
                web,
                Box::new(|i| if i == 0 { "volumes: ['d:/x'".into() } else { format!(",'d:/{i}'") }),
                "]}\nvolumes: {d: }\n",
            ),
        ),
        (
            "links",
            repeat(
                web,
                Box::new(|i| if i == 0 { "links: ['w:x'".into() } else { format!(",'w:{i}'") }),
                "]}\n  w: {image: w}\n",
            ),
        ),
        (
            "ports",
            repeat(
                web,
                Box::new(|i| if i == 0 { "ports: ['1-9'".into() } else { ",1-9".into() }),
                "]}\n",
            ),
        ),
        (
            "exposed",
            repeat(
                "services:\n",
                Box::new(|i| format!("  s{i}: {{image: a, expose: [1-999]}}\n")),
                "",
            ),
        ),
        ("braces", "{".repeat(most)),
        ("dashes", "- ".repeat(most / 2)),
        ("quotes", "\"\\n".repeat(most / 3)),
        ("anchors", repeat("", Box::new(|i| format!("&a{i} x: *a{i}\n")), "")),
    ]
}

#[test]
fn hostile_manifests_are_refused_in_bounded_time() {
    let small = 32 << 10;
    let large = 512 << 10;
    let refusal_time = |what: &str, text: &str| {
        let began = thread_time();
        let problems = check(&jaco(NAME), &compose(text)).map(|_| ()).unwrap_err();
        assert!(problems.len() <= 202, "{what}");
        thread_time() - began
    };
    for ((what, little), (_, much)) in hostile_manifests(small).iter().zip(hostile_manifests(large))
    {
        assert!(much.len() <= large + 1);
        // The text is sixteen times as long.
        let short = refusal_time(what, little);
        let long = refusal_time(what, &much);
        assert!(long < short * 64 + Duration::from_millis(100), "{what}: {short:?}, {long:?}");
    }
}
