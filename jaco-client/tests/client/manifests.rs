//! Deploys manifests of this machine to the fake cluster.

use std::fs;

use jaco_client::{
    ApiError, Diagnostic, Error, ErrorCode, Hazard, Manifest, ManifestError, Severity,
    context::Environment,
    testing::{FakeCluster, pb},
};
use jaco_manifest::{Source, check};

/// A directory with a manifest.
struct Project(tempfile::TempDir);

impl Project {
    fn new(files: &[(&str, &str)]) -> Self {
        let project = Self(tempfile::tempdir().unwrap());
        files.iter().for_each(|(name, text)| project.write(name, text));
        project
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.0.path().join(name), text).unwrap();
    }

    /// Reads the manifest with the variable `TAG`.
    fn read(&self) -> Result<Manifest, ManifestError> {
        let environment = Environment::new([("TAG", "2.1")], "/nonexistent");
        Manifest::options().environment(&environment).read(self.0.path())
    }
}

#[tokio::test]
async fn everything_that_a_manifest_names_reaches_the_cluster() {
    let compose = "services:\n  web:\n    image: shop/web:${TAG}\n    environment: ['SAYS=${GREETING}']\n    \
                   volumes: ['./web.conf:/etc/web.conf:ro']\n";
    let project = Project::new(&[
        ("jaco.yaml", "deployment: shop\n"),
        ("compose.yaml", compose),
        ("compose.override.yaml", "services: { web: { command: [serve] } }\n"),
        (".env", "GREETING=hello\n"),
        ("web.conf", "listen 80"),
    ]);
    let fake = FakeCluster::default();
    let manifest = project.read().unwrap();
    let client = fake.client();
    let count = || fake.read(|t| t.contents.len());
    assert_eq!(client.diff(&manifest).await.unwrap().revision, 0);
    assert_eq!(count(), 0, "nothing is sent to look at differences");

    let applied = client.deploy(&manifest).await.unwrap();
    assert_eq!((applied.deployment.as_str(), applied.revision, count()), ("shop", 1, 1));
    applied.wait().await.unwrap();
    let sent = fake.read(|t| t.compose.clone());
    for part in ["shop/web:2.1", "hello", "serve"] {
        assert!(sent.contains(part), "{part}: {sent}");
    }

    assert_eq!(client.deploy(&manifest).await.unwrap().revision, 2);
    assert_eq!(count(), 1, "the cluster has the file");
    project.write("web.conf", "listen 81");
    client.deploy(&manifest).await.unwrap();
    assert_eq!(count(), 2);
}

#[tokio::test]
async fn a_compose_file_alone_has_the_name_of_its_project() {
    let project =
        Project::new(&[("docker-compose.yml", "name: Blog\nservices: {web: {image: a}}")]);
    let fake = FakeCluster::default();
    let manifest = project.read().unwrap();
    let resolved = fake.client().resolve(&manifest).await.unwrap();
    assert_eq!(resolved.deployment().as_str(), "blog");
    let applied = resolved.deploy(&fake.client()).await.unwrap().into_inner();
    assert_eq!(applied.deployment.as_str(), "blog");
}

#[tokio::test]
async fn a_manifest_can_be_text_in_the_program() {
    let read = |jaco: &str, compose: &str| {
        let environment = Environment::new([("TAG", "2.1")], "/nonexistent");
        Manifest::options().environment(&environment).read_text(jaco, compose).unwrap()
    };
    let fake = FakeCluster::default();
    let compose = "name: blog\nservices: { web: { image: 'shop/web:${TAG}' } }";
    for (jaco, name) in [("deployment: shop", "shop"), ("", "blog")] {
        let applied = fake.client().deploy(&read(jaco, compose)).await.unwrap();
        assert_eq!(applied.deployment.as_str(), name);
    }
    assert!(fake.read(|t| t.compose.contains("shop/web:2.1")));
    let broken = read("", "services:\n  web: { imagee: a }\n");
    let error = broken.check(&Default::default()).unwrap_err();
    assert!(error.to_string().contains("\ncompose.yaml:2:"), "{error}");
}

#[tokio::test]
async fn all_problems_of_a_manifest_are_found_before_anything_is_sent() {
    let compose = "services:\n  web: { imagee: a }\n  db: { image: b, restart: perhaps }\n";
    let project = Project::new(&[("compose.yaml", compose)]);
    let fake = FakeCluster::default();
    let error = fake.client().deploy(&project.read().unwrap()).await.unwrap_err();
    let text = error.to_string();
    let Error::Manifest(ManifestError::Invalid(problems)) = error else { panic!("{error:?}") };
    assert!(problems.len() > 1, "{problems:?}");
    assert!(text.contains("compose.yaml:2:") && text.contains("compose.yaml:3:"), "{text}");
    assert!(fake.calls().is_empty());
}

#[tokio::test]
async fn a_warning_is_not_repeated_because_the_cluster_counts_other_places() {
    let compose = "name: shop\nx-app: &app {image: a, network_mode: bridge}\n\
                   services: {web: *app, api: *app}";
    let project = Project::new(&[("compose.yaml", compose)]);
    let manifest = project.read().unwrap();
    let resolved = manifest.check(&Default::default()).unwrap();
    let source = |name: &str, text: String| Source { name: name.to_owned(), text };
    let jaco = source("jaco.yaml", resolved.jaco);
    let of_cluster = check(&jaco, &source("compose.yaml", resolved.compose)).unwrap().warnings;
    assert_ne!(of_cluster[0].message, resolved.warnings[0].message);

    let fake = FakeCluster::default();
    fake.edit(|cluster| cluster.warnings = of_cluster);
    assert_eq!(fake.client().deploy(&manifest).await.unwrap().warnings, resolved.warnings);
}

#[tokio::test]
async fn problems_that_only_the_cluster_finds_are_listed_too() {
    let project = Project::new(&[("compose.yaml", "name: shop\nservices: {web: {image: a}}")]);
    let manifest = project.read().unwrap();
    let compose = project.0.path().join("compose.yaml").display().to_string();
    let problem = |file: &str, path: &str, message: &str| Diagnostic {
        severity: Severity::Error,
        file: file.to_owned(),
        line: 3,
        column: 5,
        path: path.to_owned(),
        ..Diagnostic::of_cluster(message.to_owned(), None)
    };
    let mut refusal = ApiError::new(ErrorCode::ValidationFailed, "the manifest has 2 problems");
    refusal.diagnostics = vec![
        problem("jaco.yaml", "services[0].hosts[0]", "no node is called a"),
        // The position in the text that was sent says nothing about the file.
        problem(&compose, "secrets.db", "the cluster has no secret `db`"),
    ];
    let fake = FakeCluster::default();
    fake.refuse(refusal);
    let error = fake.client().deploy(&manifest).await.unwrap_err();
    let expected = "validation_failed: the manifest has 2 problems\n\
                    jaco.yaml:3:5: no node is called a\nsecrets.db: the cluster has no secret `db`";
    assert_eq!(error.to_string(), expected);
}

#[test]
fn a_manifest_that_is_not_there_is_named() {
    let error = Error::from(Manifest::read("/nonexistent/jaco.yaml").unwrap_err());
    assert_eq!(error.code(), Some(ErrorCode::ParseFailed));
    assert!(error.to_string().starts_with("/nonexistent/jaco.yaml cannot be read"), "{error}");
    let error = Project::new(&[]).read().unwrap_err();
    assert!(error.to_string().contains("expected one of compose.yaml"), "{error}");
}

#[tokio::test]
async fn a_hazard_is_reported_by_a_diff_and_refused_until_it_is_allowed() {
    let project = Project::new(&[("compose.yaml", "name: shop\nservices: {web: {image: a}}")]);
    let fake = FakeCluster::default();
    let mut manifest = project.read().unwrap();
    let client = fake.client();
    let hazards = [Hazard::VolumeShared, Hazard::VolumeInUse];
    fake.edit(|t| t.warnings = hazards.map(|h| h.to_warning(h.to_string(), "stop".into())).into());
    let preview = client.diff(&manifest).await.unwrap();
    assert_eq!(preview.hazards(), hazards);
    assert_eq!(preview.warnings[0].code, ErrorCode::ConfirmationRequired);
    assert_eq!(client.deploy(&manifest).await.unwrap_err().hazards(), hazards);

    manifest.allow(Hazard::VolumeShared);
    let mut resolved = client.resolve(&manifest).await.unwrap();
    assert_eq!(
        resolved.clone().deploy(&client).await.unwrap_err().hazards(),
        [Hazard::VolumeInUse]
    );
    resolved.allow(Hazard::VolumeInUse);
    assert_eq!(resolved.deploy(&client).await.unwrap().hazards(), hazards);

    let apply = jaco_client::Apply { jaco: "deployment: shop".into(), ..Default::default() };
    assert_eq!(client.apply(apply.clone()).await.unwrap_err().hazards(), hazards);
    client.apply(jaco_client::Apply { allow: hazards.into(), ..apply }).await.unwrap();
}

#[tokio::test]
async fn the_cluster_learns_the_compose_project_and_where_the_name_comes_from() {
    let unnamed = "services: {web: {image: a}}";
    let named = "name: Blog\nservices: {web: {image: a}}";
    for (compose, has_jaco_file, expected) in [
        (unnamed, false, ("my-app", true)),
        (unnamed, true, ("my-app", false)),
        (named, false, ("blog", false)),
        (named, true, ("blog", false)),
    ] {
        let project = Project::new(&[]);
        let fake = FakeCluster::default();
        let directory = project.0.path().join("my_app");
        fs::create_dir(&directory).unwrap();
        project.write("my_app/compose.yaml", compose);
        if has_jaco_file {
            project.write("my_app/jaco.yaml", "deployment: shop");
        }
        let manifest = Manifest::options().environment(&Environment::default()).read(directory);
        fake.client().deploy(&manifest.unwrap()).await.unwrap();
        let sent = fake.read(|t| t.last_apply.clone()).unwrap();
        assert_eq!((sent.compose_project.as_str(), sent.named_after_directory), expected);
    }
}

#[tokio::test]
async fn volumes_are_fetched_only_for_manifests_with_relative_mounts() {
    let compose = |source: &str| {
        format!(
            "name: shop\nservices: {{db: {{image: a, volumes: ['{source}:/data']}}}}\nvolumes: {{data: {{}}}}"
        )
    };
    let fake = FakeCluster::default();
    let resolve = async |source: &str| {
        let project = Project::new(&[("compose.yaml", &compose(source))]);
        fake.client().resolve(&project.read().unwrap()).await
    };
    resolve("data").await.unwrap();
    resolve("/srv/data").await.unwrap();
    assert!(fake.calls().is_empty());

    fake.refuse(ApiError::new(ErrorCode::PermissionDenied, "no list"));
    resolve("./data").await.unwrap();
    let directory = pb::VolumeSummary {
        id: "shop/./data".into(),
        name: "jaco_shop_dir.data".into(),
        kind: "directory".into(),
        deployment: "shop".into(),
        node: "node-a".into(),
        ..Default::default()
    };
    fake.edit(|t| t.volumes.push(directory));
    resolve("./data").await.unwrap();
    // A missing file fails the first attempt, but the cluster might have had its data.
    resolve("./missing.conf").await.unwrap_err();
    assert_eq!(fake.calls(), ["volumes"; 3]);
}
