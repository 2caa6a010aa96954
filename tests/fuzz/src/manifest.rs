//! Targets for both files of a manifest and the files next to them.

use std::collections::BTreeSet;

use jaco_manifest::{
    Checked, Diagnostic, FileProblem, Files, ManifestFile, Severity, Source, render,
};
use jaco_model::model::{ContainerSpec, DeploymentDefinition, NodeName, RouteDefinition};

/// Separates the parts of an input.
const PART_SEPARATOR: &str = "%%%%\n";

/// Returns one of the input's other parts for every path.
struct InputFiles<'a>(&'a [&'a str]);

impl Files for InputFiles<'_> {
    fn read(&self, path: &str) -> Result<String, FileProblem> {
        match self.0 {
            [] => Err(FileProblem::NotFound),
            some => Ok(some[path.len() % some.len()].to_owned()),
        }
    }
    fn directory(&self, of: ManifestFile) -> Option<String> {
        (of == ManifestFile::Compose || self.0.len() < 2).then(|| "/srv/app".to_owned())
    }
}

fn source(name: &str, text: &str) -> Source {
    Source { name: name.to_owned(), text: text.to_owned() }
}

/// Resolves a manifest as the client does. The daemon must read the same document from the result.
pub(crate) fn resolve(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let parts: Vec<&str> = text.split(PART_SEPARATOR).collect();
    let [jaco, compose, files @ ..] = parts.as_slice() else { return };
    let jaco = source("jaco.yaml", jaco);
    let compose = source("compose.yaml", compose);
    match jaco_manifest::resolve(&jaco, &compose, &InputFiles(files)) {
        Ok(resolved) => {
            problems(&resolved.warnings, &[&jaco, &compose], true);
            let sent = source("compose.yaml", &resolved.compose);
            let again = jaco_manifest::check(&source("jaco.yaml", &resolved.jaco), &sent);
            let Checked { document, .. } = again.unwrap_or_else(|found| {
                panic!("what was sent is refused\n{}\n{}", sent.text, render(&found, false))
            });
            assert_eq!(document, resolved.document, "{}", sent.text);
        }
        Err(found) => problems(&found, &[&jaco, &compose], false),
    }
}

/// Checks a manifest as the daemon does.
pub(crate) fn check(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let (jaco, compose) = text.split_once(PART_SEPARATOR).unwrap_or(("deployment: shop\n", text));
    let jaco = source("jaco.yaml", jaco);
    let compose = source("compose.yaml", compose);
    let unknown =
        jaco_manifest::unknown_hosts(&jaco, &BTreeSet::from([NodeName::new("a").unwrap()]));
    problems(&unknown, &[&jaco], unknown.is_empty());
    match jaco_manifest::check(&jaco, &compose) {
        Ok(checked) => {
            problems(&checked.warnings, &[&jaco, &compose], true);
            check_round_trip(&checked.document);
        }
        Err(found) => {
            problems(&found, &[&jaco, &compose], false);
            assert!(found.iter().all(|d| d.file != compose.name || d.source.is_empty()));
        }
    }
}

/// Checks a `jaco.yaml` together with a valid compose file.
pub(crate) fn jaco_yaml(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let jaco = source("jaco.yaml", text);
    let compose = source(
        "compose.yaml",
        "services: {web: {image: a}, db: {image: b, networks: [back]}, job: {image: c, profiles: [x]}}\n\
         networks: {back: , front: }\n",
    );
    match jaco_manifest::check(&jaco, &compose) {
        Ok(checked) => {
            problems(&checked.warnings, &[&jaco, &compose], true);
            check_round_trip(&checked.document);
            for route in &checked.document.routes {
                assert!(route.path.starts_with('/') && !route.domain.ends_with('.'));
                assert!(checked.document.services.contains_key(&route.service));
            }
        }
        Err(found) => problems(&found, &[&jaco, &compose], false),
    }
}

/// Translates Traefik's labels with a value of the setting `traefik_config`. Its masked form must
/// stay valid, and lead to the same URLs.
pub(crate) fn traefik(data: &[u8]) {
    let Some(text) = super::text(data) else { return };
    let (setting, compose) = text.split_once(PART_SEPARATOR).unwrap_or(("", text));
    if jaco_manifest::check_traefik_config(setting).is_err() {
        return;
    }
    let masked = jaco_manifest::mask_traefik_config(setting);
    assert_eq!(jaco_manifest::check_traefik_config(&masked), Ok(()), "{masked}");

    let jaco = source("jaco.yaml", "deployment: shop\nroutes_from_labels: traefik\n");
    let compose = source("compose.yaml", compose);
    let list_urls = |setting: &str| -> Result<Vec<String>, Vec<Diagnostic>> {
        let (checked, _) = jaco_manifest::read_storage(&jaco, &compose, Some(setting))?;
        problems(&checked.warnings, &[&jaco, &compose], true);
        Ok(checked.document.routes.iter().map(RouteDefinition::url).collect())
    };
    match list_urls(setting) {
        Ok(urls) => assert_eq!(list_urls(&masked), Ok(urls), "{masked}"),
        Err(found) => problems(&found, &[&jaco, &compose], false),
    }
}

/// Checks that a document does not change when it is written in each format and read again.
fn check_round_trip(document: &DeploymentDefinition) {
    let text = serde_json::to_string(document).unwrap();
    assert_eq!(&serde_json::from_str::<DeploymentDefinition>(&text).unwrap(), document, "{text}");
    for (_, container) in document.services.values() {
        let again = ContainerSpec::from_canonical(&container.to_canonical()).unwrap();
        assert_eq!(&again, container);
        assert_eq!(again.digest(), container.digest());
    }
    assert!(jaco_manifest::diff(Some(document), document, true).is_empty());
}

/// Checks that every problem has a message and a position inside its file, and that no control characters are printed.
fn problems(found: &[Diagnostic], files: &[&Source], valid: bool) {
    assert_eq!(found.iter().all(|d| d.severity == Severity::Warning), valid);
    for problem in found {
        // Other problems are in files that the manifest names, or in its `.env` file.
        if let Some(file) = files.iter().find(|f| f.name == problem.file) {
            place(problem, &file.text);
        }
        assert!(!problem.message.is_empty() && problem.message.len() < 4096, "{problem:?}");
    }
    let rendered = render(found, true);
    let controls = |c: char| c.is_control() && c != '\n' && c != '\x1b';
    assert!(!rendered.contains(controls), "{rendered:?}");
}

/// Checks that line and column lie inside the file, and that the quoted line is the right one.
pub(crate) fn place(problem: &Diagnostic, text: &str) {
    let text = text.strip_prefix('\u{feff}').unwrap_or(text);
    let text = text.replace("\r\n", "\n").replace('\r', "\n");
    let line = text.split('\n').nth(problem.line as usize - 1);
    let line = line.unwrap_or_else(|| panic!("there is no such line: {problem:?}"));
    let end = problem.column as usize + problem.length as usize - 1;
    assert!(problem.column >= 1 && problem.length >= 1, "{problem:?}");
    assert!(end <= line.chars().count() + 1, "beyond {line:?}: {problem:?}");
    assert!(problem.source.is_empty() || problem.source == line, "{line:?}: {problem:?}");
}
