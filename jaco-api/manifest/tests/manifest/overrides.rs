//! Override files, and finding the compose files of a manifest.

use std::collections::BTreeMap;

use jaco_manifest::{
    ComposeFiles, ResolveOptions, Resolved, Source, find_compose_files, render, resolve_with,
};
use jaco_model::model::MountSource;

use crate::support::{Memory, NAME, compose, jaco, same_when_checked};

fn over(name: &str, text: &str) -> Source {
    Source { name: name.to_owned(), text: text.to_owned() }
}

fn resolved(base: &str, overrides: Vec<Source>, files: &[(&str, &str)]) -> Resolved {
    let mut options = ResolveOptions::default();
    options.overrides = overrides;
    let found = resolve_with(&jaco(NAME), &compose(base), &Memory::with(files), &options);
    let resolved = found.unwrap_or_else(|found| panic!("{}", render(&found, false)));
    same_when_checked(&resolved);
    resolved
}

#[test]
fn later_files_lie_over_earlier_ones() {
    let base = "
services:
  web:
    image: web:1
    command: [serve]
    ports: ['8080:80']
    env_file: a.env
    environment: {MODE: live, LEVEL: info}
    labels: {jaco.io/allow-privileged: 'true'}
    volumes: ['./data:/data', './conf:/conf']
";
    let first = "
services:
  web:
    command: [serve, --debug]
    ports: ['8081:80']
    environment: [MODE=debug]
    env_file: b.env
    volumes: ['./other:/conf']
  mail: {image: mail}
";
    let second =
        "services: {web: {ports: !override ['9000:80'], environment: {LEVEL: !reset null}}}\n";
    let files = [("a.env", "A=a\nB=a\n"), ("b.env", "B=b\nC=$A\n")];
    let overrides = vec![over("dev/over.yml", first), over("last.yml", second)];
    let document = resolved(base, overrides, &files).document;
    let (schedule, spec) = &document.services["web"];
    assert_eq!(schedule.ports.len(), 1);
    assert_eq!(spec.command.as_ref().unwrap(), &["serve", "--debug"]);
    let environment: Vec<_> =
        spec.environment.iter().map(|(k, v)| format!("{k}={}", v.as_deref().unwrap())).collect();
    assert_eq!(environment, ["A=a", "B=b", "C=a", "MODE=debug"]);
    let binds = spec.mounts.iter().filter_map(|mount| match &mount.source {
        MountSource::Bind { path, .. } => Some((&*mount.target, &**path)),
        _ => None,
    });
    // All paths are relative to the directory of the first file.
    let expected = [("/conf", "/srv/app/other"), ("/data", "/srv/app/data")];
    assert_eq!(binds.collect::<BTreeMap<_, _>>(), expected.into());
    assert!(document.services.contains_key("mail"));
}

#[test]
fn what_lies_over_changes_what_is_included() {
    let files = [
        (
            "lib/db.yml",
            "services: {db: {image: 'db:$TAG', env_file: db.env, environment: {TAG: }}}\n",
        ),
        ("lib/.env", "TAG=5\n"),
        ("lib/db.env", "USER=app\nURL=$USER:$TAG\n"),
        ("more.env", "USER=more\n"),
    ];
    let change = "services: {db: {environment: {SIZE: 64m}, env_file: more.env}}\n";
    let including = format!("include: [lib/db.yml]\n{change}");
    let both = [
        resolved("include: [lib/db.yml]\n", vec![over("over.yml", change)], &files),
        resolved(&including, Vec::new(), &files),
    ];
    for resolved in both {
        let spec = &resolved.document.services["db"].1;
        assert_eq!(spec.image, "db:5");
        let environment = spec.environment.iter().map(|(k, v)| (&**k, v.as_deref().unwrap()));
        let expected = [("SIZE", "64m"), ("TAG", "5"), ("URL", "app:5"), ("USER", "more")];
        assert_eq!(environment.collect::<BTreeMap<_, _>>(), expected.into());
    }
}

#[test]
fn services_of_two_included_files_are_alike_only_when_their_files_are() {
    let service = "services: {db: {image: db, env_file: db.env}}\n";
    let files =
        [("a/c.yml", service), ("b/c.yml", service), ("a/db.env", "A=a\n"), ("b/db.env", "A=b\n")];
    let text = "include: [a/c.yml, b/c.yml]\n";
    let options = ResolveOptions::default();
    let found = resolve_with(&jaco(NAME), &compose(text), &Memory::with(&files), &options);
    let found = found.unwrap().warnings;
    assert!(found[0].message.contains("also defined in b/c.yml:1"), "{found:?}");
}

#[test]
fn a_problem_is_shown_in_the_file_that_has_it() {
    let mut options = ResolveOptions::default();
    options.overrides =
        vec![over("over.yml", "services: {web: {imagee: x}}\n"), over("bad.yml", "a: [\n")];
    let base = compose("services: {web: {image: w}}\n");
    let found = resolve_with(&jaco(NAME), &base, &(), &options).expect_err("two mistakes");
    let places: Vec<_> = found.iter().map(|d| (d.file.as_str(), d.line)).collect();
    assert_eq!(places, [("over.yml", 1), ("bad.yml", 1)], "{}", render(&found, false));
}

fn found(jaco_text: &str, files: &[(&str, &str)], shell: &[(&str, &str)]) -> ComposeFiles {
    let shell = shell.iter().map(|(k, v)| ((*k).to_owned(), (*v).to_owned())).collect();
    let manifest = Source { name: "app/jaco.yaml".to_owned(), text: jaco_text.to_owned() };
    find_compose_files(&manifest, &Memory::with(files), &shell)
}

#[test]
fn compose_files_are_found_by_their_names() {
    let names = ["docker-compose.yaml", "docker-compose.yml", "compose.yml", "compose.yaml"];
    let overrides = [
        "docker-compose.override.yaml",
        "docker-compose.override.yml",
        "compose.override.yaml",
        "compose.override.yml",
    ];
    assert_eq!(found(NAME, &[(overrides[0], "")], &[]), ComposeFiles::default());
    let mut files = Vec::new();
    for (name, over) in names.into_iter().zip(overrides) {
        files.push((name, ""));
        let alone = found(NAME, &files, &[]);
        assert_eq!(alone.paths[0], format!("app/{name}"));
        files.push((over, ""));
        let both = found(NAME, &files, &[]);
        assert_eq!(both.paths, [format!("app/{name}"), format!("app/{over}")]);
        assert_eq!(both.ignored.len(), files.len() - 2);
    }
}

#[test]
fn compose_files_are_found_by_the_variable_for_them() {
    let beside = ("compose.yml", "");
    let paths = |files: &[(&str, &str)], shell: &[(&str, &str)]| found(NAME, files, shell).paths;
    let env = (".env", "COMPOSE_FILE=base.yml:dev/over.yml\n");
    assert_eq!(paths(&[beside, env], &[]), ["app/base.yml", "app/dev/over.yml"]);
    let env = (".env", "COMPOSE_FILE='a.yml;b.yml'\nCOMPOSE_PATH_SEPARATOR=;\n");
    assert_eq!(paths(&[beside, env], &[]), ["app/a.yml", "app/b.yml"]);
    // Paths from the shell are relative to its working directory.
    assert_eq!(paths(&[beside, env], &[("COMPOSE_FILE", "/x/c.yml;y.yml")]), ["/x/c.yml", "y.yml"]);
    assert_eq!(paths(&[beside, (".env", "COMPOSE_FILE=\n")], &[]), ["app/compose.yml"]);

    let named = format!("{NAME}environment: vars\n");
    let files = [beside, (".env", "COMPOSE_FILE=never.yml\n"), ("vars", "COMPOSE_FILE=own.yml\n")];
    assert_eq!(found(&named, &files, &[("COMPOSE_FILE", "never.yml")]).paths, ["app/own.yml"]);
}

#[test]
fn the_env_file_that_leads_to_another_directory_counts_there_too() {
    let files = [(".env", "COMPOSE_FILE=stack/compose.yml\nTAG=1\n"), ("compose.yml", "")];
    let env_file = found(NAME, &files, &[]).env_file.expect("it counts");
    assert_eq!(env_file.name, "app/.env");
    assert_eq!(found(NAME, &[files[1], (".env", "COMPOSE_FILE=./a.yml\n")], &[]).env_file, None);

    let mut options = ResolveOptions::default();
    options.env_file = Some(env_file);
    let text = compose("services: {web: {image: 'w:$TAG-$MORE'}}\n");
    let there = Memory::with(&[(".env", "TAG=2\nMORE=$TAG\n")]);
    let resolved = resolve_with(&jaco(NAME), &text, &there, &options).unwrap();
    assert_eq!(resolved.document.services["web"].0.image, "w:1-1");
}
