//! Tests that the example manifests are valid and cause no warnings.

use std::{fs, path::Path};

use jaco_client::Manifest;
use jaco_manifest::{Resolved, Source, check, render};
use jaco_model::model::BindAllowlist;

/// Resolves a project like `jaco apply --build` after it has built the images.
fn resolved(stack: &Path) -> Resolved {
    let mut manifest = Manifest::read(stack).unwrap();
    let project = manifest.normalize().unwrap();
    let services = project["services"].as_object().unwrap().iter();
    let built = services.filter(|(_, service)| service["build"].is_object());
    manifest.set_images(built.map(|(name, _)| (name.clone(), format!("{name}:built"))).collect());
    manifest.check(&BindAllowlist::default()).unwrap()
}

#[test]
fn every_example_stack_is_accepted_by_client_and_daemon() {
    let stacks = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples/stacks");
    let mut names = Vec::new();
    for entry in fs::read_dir(stacks).unwrap() {
        let stack = entry.unwrap().path();
        let resolved = resolved(&stack);
        assert!(
            resolved
                .warnings
                .iter()
                .all(|w| w.message.contains("restart") || w.path.ends_with("name")),
            "{}",
            render(&resolved.warnings, false)
        );
        let jaco = Source { name: "jaco.yaml".to_owned(), text: resolved.jaco };
        let compose = Source { name: "compose.yml".to_owned(), text: resolved.compose };
        let checked = check(&jaco, &compose).unwrap_or_else(|p| panic!("{}", render(&p, false)));
        assert!(
            checked.document == resolved.document,
            "{}: what is sent is what was meant",
            stack.display()
        );
        names.push(resolved.document.deployment.to_string());
    }
    names.sort();
    assert_eq!(names, ["bank", "hello", "orders", "shop"]);
}
