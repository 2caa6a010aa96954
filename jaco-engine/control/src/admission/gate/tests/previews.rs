//! Tests what a preview may use, whoever applies it.

use jaco_model::model::PreviewSpec;

use super::*;

/// Admits `b-app-pr`, a preview of `b-app`, and returns its warnings.
fn try_preview(world: &World, jaco: &str, compose: &str) -> Result<Vec<String>, ApiError> {
    let spec = PreviewSpec::new(name("b-app"), "pr", PreviewSpec::DEFAULT_TTL).unwrap();
    let jaco = format!("deployment: {}\n{jaco}", spec.deployment);
    let compose = format!("{compose}\njaco-preview: '{}'", serde_json::json!(spec));
    let admitted = admit(world, &deployer(), &jaco, &compose)?;
    Ok(admitted.warnings.iter().map(|warning| warning.message.clone()).collect())
}

#[test]
fn a_preview_never_gets_the_volume_of_another_deployment() {
    let mut world = world(&["a"]);
    record_volume(&mut world, "jaco_b-app-pr_data");

    let compose = "services: {web: {image: nginx, volumes: ['data:/data']}}\nvolumes: {data: {}}";
    let message = try_preview(&world, "", compose).unwrap_err().message;
    assert!(message.starts_with("a preview cannot use"), "{message}");
}

#[test]
fn a_preview_may_use_what_takes_no_requests_from_another_deployment() {
    let mut world = world(&["a"]);
    let compose = "services: {web: {image: nginx}}";
    let route = "routes: [{domain: shop.example, service: web, port: 80, tls: off}]";
    let other = admit(&world, &deployer(), &format!("deployment: a-app\n{route}"), compose);
    world.command(other.unwrap().into_command());

    let guarded = route.replace("off", "off, auth: {service: a-app/web, port: 80, path: /}");
    try_preview(&world, &guarded, compose).unwrap();
}

#[test]
fn only_a_secret_that_everybody_may_use_is_worth_a_warning() {
    for (kind, deployments, is_warned) in
        [("secret", &[][..], true), ("secret", &["b-*"], false), ("config", &[], false)]
    {
        let mut world = world(&["a"]);
        set_file(&mut world, &format!("{kind}/db"), deployments);
        let compose = format!(
            "services: {{web: {{image: nginx, {kind}s: [db]}}}}\n{kind}s: {{db: {{external: true}}}}"
        );

        let warnings = try_preview(&world, "", &compose).unwrap().join("\n");
        assert_eq!(warnings.contains("the preview can read"), is_warned, "{kind} {deployments:?}");
    }
}
