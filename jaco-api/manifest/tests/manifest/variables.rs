//! Variables: their sources and the precedence of these.

use std::collections::BTreeMap;

use jaco_manifest::{
    Diagnostic, DiagnosticTopic, ResolveOptions, Resolved, Severity, render, resolve_with,
};

use crate::support::{Memory, NAME, compose, jaco, same_when_checked};

fn shell(variables: &[(&str, &str)]) -> ResolveOptions {
    let mut options = ResolveOptions::default();
    options.shell = variables.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    options
}

fn resolved(
    jaco_text: &str,
    compose_text: &str,
    files: &[(&str, &str)],
    options: &ResolveOptions,
) -> Resolved {
    let found =
        resolve_with(&jaco(jaco_text), &compose(compose_text), &Memory::with(files), options);
    let resolved = found.unwrap_or_else(|found| panic!("{}", render(&found, false)));
    same_when_checked(&resolved);
    resolved
}

fn environment(resolved: &Resolved, service: &str) -> BTreeMap<String, String> {
    let environment = &resolved.document.services[service].1.environment;
    environment.iter().map(|(k, v)| (k.clone(), v.clone().unwrap_or("(none)".into()))).collect()
}

fn map(pairs: &[(&str, &str)]) -> BTreeMap<String, String> {
    pairs.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect()
}

/// Returns file, line, column and message of each warning.
fn warnings(found: &[Diagnostic]) -> Vec<String> {
    assert!(found.iter().all(|d| d.severity == Severity::Warning));
    found.iter().map(|d| format!("{}:{}:{} {}", d.file, d.line, d.column, d.message)).collect()
}

#[test]
fn references_in_env_files_see_the_project_then_the_environment_then_what_is_above() {
    let files = [
        (".env", "REGION=north\nSHARED=project\n"),
        (
            "one.env",
            "HOST=db1\nHOST=db2\nSHARED=file\nLEVEL=file\nPASSED\nNOWHERE\n\
             A=$HOST\nB=$SHARED\nC=$LEVEL\nD=${REGION:-x}-${LATER:-later}\nE='$HOST'\n",
        ),
        ("two.env", "URL=\"pg://$HOST:$LEVEL@${B}/${NONE:+x}\"\nHOST=db3\nF=${HOST:?}\nHOST\n"),
        ("plain.env", "G=$HOST\nREGION\nLEVEL\nABSENT\n"),
    ];
    let text = "
services:
  web:
    image: w
    env_file: [one.env, two.env, {path: plain.env, format: raw}, {path: none.env, required: false}]
    environment: {LEVEL: own, PASSED: }
  list: {image: l, env_file: one.env, environment: [LEVEL=listed]}
";
    let out = resolved(NAME, text, &files, &shell(&[("PASSED", "shell")]));
    let expected = [
        ("A", "db2"),
        ("B", "project"),
        ("C", "own"),
        ("D", "north-later"),
        ("E", "$HOST"),
        ("F", "db3"),
        ("G", "$HOST"),
        ("HOST", "db3"),
        ("LEVEL", "own"),
        ("PASSED", "shell"),
        ("REGION", "north"),
        ("SHARED", "file"),
        ("URL", "pg://db2:own@project/"),
    ];
    assert_eq!(environment(&out, "web"), map(&expected));
    assert_eq!(environment(&out, "list")["C"], "listed");
    assert_eq!(warnings(&out.warnings), [""; 0]);
}

#[test]
fn references_in_label_files_see_labels_that_are_above() {
    let files = [
        (".env", "ONE=project\nDOMAIN=shop.example\n"),
        ("one.labels", "ONE=1\nTWO=$ONE\nRULE=Host(`$DOMAIN`)\n"),
        ("two.labels", "ONE=2\nTHREE=$ONE$TWO\n"),
    ];
    let text = "services: {web: {image: w, label_file: [one.labels, two.labels]}}\n";
    let out = resolved(NAME, text, &files, &shell(&[]));
    let labels = &out.document.services["web"].1.labels;
    let expected = [("ONE", "2"), ("TWO", "1"), ("THREE", "11"), ("RULE", "Host(`shop.example`)")];
    assert_eq!(*labels, map(&expected));
}

#[test]
fn the_shell_wins_over_the_env_file_beside_the_compose_file() {
    let files = [(".env", "TAG=1\nKEY=file\nFULL=$TAG-$HOME\n")];
    let text = "
services:
  web:
    image: web:${TAG}
    environment: {FULL: $FULL, HOME: , NAME: $COMPOSE_PROJECT_NAME, KEY: }
    secrets: [key]
secrets: {key: {environment: KEY}}
";
    let out = resolved(NAME, text, &files, &shell(&[("TAG", "2"), ("HOME", "/home/ann")]));
    assert_eq!(out.document.services["web"].0.image, "web:2");
    let expected =
        [("FULL", "2-/home/ann"), ("HOME", "/home/ann"), ("NAME", "shop"), ("KEY", "file")];
    assert_eq!(environment(&out, "web"), map(&expected));
    assert!(out.compose.contains("\"content\": \"file\""), "{}", out.compose);
    assert_eq!(warnings(&out.warnings), [""; 0]);
    assert_eq!(
        resolved(NAME, text, &files, &shell(&[("HOME", "")])).document.services["web"].0.image,
        "web:1"
    );
}

#[test]
fn a_named_file_of_variables_wins_over_the_shell_which_fills_in_the_rest() {
    let files = [
        (".env", "TAG=never\nONLY=never\n"),
        ("shop.env", "TAG=1\nSAME=x\nUNUSED=1\nKEY=file\nFULL=$MORE\n"),
        ("web.env", "T=$TAG\n"),
    ];
    let text = "
services:
  web:
    image: web:${TAG}
    env_file: web.env
    environment: {SAME: $SAME, MORE: $MORE, KEY: , ONLY: '${ONLY:-none}', FULL: $FULL}
    secrets: [key]
secrets: {key: {environment: KEY}}
";
    let variables =
        [("TAG", "s3cr"), ("SAME", "x"), ("UNUSED", "2"), ("KEY", "s3cr"), ("MORE", "m")];
    let name = format!("{NAME}environment: shop.env\n");
    let out = resolved(&name, text, &files, &shell(&variables));
    assert_eq!(out.document.services["web"].0.image, "web:1");
    let expected = [
        ("SAME", "x"),
        ("MORE", "m"),
        ("KEY", "file"),
        ("ONLY", "none"),
        ("FULL", "m"),
        ("T", "1"),
    ];
    assert_eq!(environment(&out, "web"), map(&expected));
    assert_eq!(
        warnings(&out.warnings),
        [
            "compose.yml:4:17 `TAG` has a different value in the shell; using the value from `shop.env` \
             (also at web.env:1)",
            "compose.yml:6:45 `KEY` has a different value in the shell; using the value from `shop.env` \
             (also on line 8)",
        ]
    );
    assert!(!render(&out.warnings, false).contains("s3cr"));
}

#[test]
fn a_dollar_in_a_value_is_told_with_its_place_and_without_the_value() {
    let files = [
        (".env", "# c\nADMIN=hunter2$wrd\n"),
        ("db.env", "A=1\nPW=abc$def9\nOK='abc$def9'\nALSO=5$ and $$x\n"),
    ];
    let text = "services: {db: {image: d, env_file: db.env}, two: {image: d, env_file: db.env}}\n";
    let out = resolved(NAME, text, &files, &shell(&[]));
    let expected = [("A", "1"), ("PW", "abc"), ("OK", "abc$def9"), ("ALSO", "5$ and $x")];
    assert_eq!(environment(&out, "db"), map(&expected));
    assert_eq!(
        warnings(&out.warnings),
        [
            ".env:2:14 the variable `wrd` is not set; using an empty string",
            "db.env:2:7 the variable `def9` is not set; using an empty string",
        ]
    );
    let is_unset = |warning: &Diagnostic| warning.topic == Some(DiagnosticTopic::UnsetVariable);
    assert!(out.warnings.iter().all(is_unset));
    let output = render(&out.warnings, false);
    assert!(
        output.contains("single quotes") && !output.contains("abc") && !output.contains("hunter2")
    );

    // The same with a file that jaco.yaml names.
    let out = resolved(
        &format!("{NAME}environment: db.env\n"),
        "services: {db: {image: d}}\n",
        &files,
        &shell(&[]),
    );
    let output = warnings(&out.warnings);
    assert_eq!(output, ["db.env:2:7 the variable `def9` is not set; using an empty string"]);
}

#[test]
fn a_reference_that_takes_the_value_of_the_shell_and_not_of_its_file_is_told() {
    let files = [("db.env", "USER=app\nSAME=x\nURL=pg://$USER@db/$SAME\nOWN=$LEVEL\n")];
    let text = "services: {db: {image: d, env_file: db.env, environment: {LEVEL: info}}}\n";
    let out = resolved(NAME, text, &files, &shell(&[("USER", "ann"), ("SAME", "x")]));
    assert_eq!(environment(&out, "db")["URL"], "pg://ann@db/x");
    let expected = "db.env:3:10 `USER` has a different value in the shell, which is used here";
    assert_eq!(warnings(&out.warnings), [expected]);
}

#[test]
fn what_is_wrong_with_the_env_file_beside_the_compose_file_is_told_there() {
    let files = Memory::with(&[(".env", "A=1\nB='secret\n")]);
    let text = "services: {web: {image: 'w:$A'}}\n";
    let found = resolve_with(&jaco(NAME), &compose(text), &files, &shell(&[])).unwrap_err();
    assert_eq!(found.len(), 1, "{found:?}");
    assert_eq!((found[0].file.as_str(), found[0].line), (".env", 2));
    assert!(found[0].message.contains("quote is not closed"), "{found:?}");
    assert!(!render(&found, false).contains("secret"));
}

#[test]
fn the_variable_for_profiles_switches_them_on() {
    let text = "services:\n  web: {image: w}\n  a: {image: a, profiles: [x, debug]}\n  b: {image: b, profiles: [y]}\n";
    for (value, services) in [("", 1), ("debug", 2), ("none, y,x", 3), ("*", 3)] {
        let out = resolved(NAME, text, &[], &shell(&[("COMPOSE_PROFILES", value)]));
        assert_eq!(out.document.services.len(), services, "{value}");
    }
}
