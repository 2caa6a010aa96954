//! Tests that a warning appears once, and only for what runs.

use jaco_manifest::{ClientPath, FileProblem, Files, ManifestFile, check};

use crate::support::{Memory, NAME, assert_error, compose, jaco, resolved, web_with};

/// A machine on which no file exists.
struct EmptyMachine;

impl Files for EmptyMachine {
    fn read(&self, _: &str) -> Result<String, FileProblem> {
        Err(FileProblem::NotFound)
    }
    fn look_at(&self, _: &str) -> ClientPath {
        ClientPath::Missing
    }
    fn directory(&self, _: ManifestFile) -> Option<String> {
        Some("/srv/app".to_owned())
    }
}

fn warnings(text: &str) -> Vec<String> {
    resolved(NAME, text, &EmptyMachine).warnings.into_iter().map(|w| w.message).collect()
}

#[test]
fn one_warning_lists_the_variables_that_are_not_set() {
    let text = "x-unused: $D\nx-env: &env {B: $B, A: '${A}$B'}\nservices:\n  \
                tool: {image: a, profiles: [x], user: $C, environment: *env}\n  \
                web: {image: a, environment: *env}";
    assert_eq!(warnings(text), ["the variables `B`, `A` are not set; using empty strings"]);

    let files = Memory::with(&[(".env", "A=$X\nB=$Y$X")]);
    let found = resolved(NAME, &web_with("", ""), &files).warnings;
    assert_eq!(found.len(), 1);
    assert_eq!(found[0].message, "the variables `X`, `Y` are not set; using empty strings");
}

#[test]
fn what_does_not_run_gets_no_warnings() {
    let tool =
        "{image: a, profiles: [x], network_mode: bridge, volumes: ['./cache:/c', './up:/up']}";
    let text = format!(
        "services:\n  app: {tool}\n  \
         app.web: {{image: a, network_mode: bridge, volumes: ['./up:/up']}}\n\
         networks: {{default: {{driver: overlay}}, unused: {{ipam: {{}}}}}}"
    );
    let found = warnings(&text);
    assert_eq!(found.len(), 2, "{found:?}");
    assert!(found[0].starts_with("`network_mode: bridge` has no effect: "), "{found:?}");
    assert!(found[1].starts_with("empty volumes replace `./up`:"), "{found:?}");

    let sent = resolved(NAME, &text, &EmptyMachine);
    assert_eq!(check(&jaco(NAME), &compose(&sent.compose)).unwrap().warnings.len(), 1);
}

#[test]
fn one_warning_names_all_that_is_left_out() {
    for keys in ["image: a, env_file: stack.env", "image: 'a:${TAG}'", "<<: *needy"] {
        let tools = (0..30).map(|n| format!("  tool{n}: {{profiles: [x], {keys}}}\n"));
        let anchor = "x-needy: &needy {image: 'a:${TAG}'}";
        let text = format!("{anchor}\nservices:\n{}", String::from_iter(tools));

        // Nothing runs, as in Compose.
        assert!(resolved(NAME, &text, &EmptyMachine).document.services.is_empty());
        let found = warnings(&text);
        assert_eq!(found.len(), 1, "{found:?}");
        assert_eq!(found[0].matches("`services.tool").count(), 30, "{found:?}");

        let routed = format!("{NAME}routes: [{{service: web, port: 80}}]");
        assert_error(&routed, &text, "the service `web` is not defined");
    }
    assert_error(NAME, "services: {}", "`services` is empty");
}

#[test]
fn ports_80_and_443_share_a_warning() {
    let found = warnings(&web_with("ports: ['80:8080', '443:8443']", ""));
    assert_eq!(found.len(), 1, "{found:?}");
    assert!(found[0].contains("port 8080") && found[0].contains("port 8443"), "{found:?}");
}

#[test]
fn an_error_names_the_variable_that_its_value_lacks() {
    for (keys, message) in [
        ("deploy: {placement: {constraints: ['node.hostname == ${V}']}}", "has no value"),
        ("tmpfs: ['/t:uid=$V']", "the tmpfs option `uid` has no value"),
        ("mem_limit: '${V}m'", "not `m`"),
    ] {
        assert_error(NAME, &web_with(keys, ""), &format!("{message}; the variable `V` is not set"));
    }
}

#[test]
fn access_through_an_empty_device_is_named() {
    let text = web_with("volumes: ['data:/data']", "volumes: {data: {driver_opts: {device: ''}}}");
    let mut options = jaco_manifest::ResolveOptions::default();
    options.checks_only = true;
    let read = jaco_manifest::resolve_with(&jaco(NAME), &compose(&text), &EmptyMachine, &options);
    let warning = &read.unwrap().warnings[0];
    assert!(warning.message.ends_with("an empty `device` in `driver_opts` (web)"), "{warning}");
    assert_eq!(warning.line, 3);
}
