//! Translates `build` of a compose file into arguments of `docker build`.

use std::path::Path;

use serde_json::Value as Json;

use super::BuildProblem;

/// The arguments for attributes with one or more texts, or with names and values.
const ARGUMENTS: [(&str, &str); 16] = [
    ("additional_contexts", "--build-context"),
    ("args", "--build-arg"),
    ("cache_from", "--cache-from"),
    ("cache_to", "--cache-to"),
    ("entitlements", "--allow"),
    ("extra_hosts", "--add-host"),
    ("labels", "--label"),
    ("network", "--network"),
    ("no_cache_filter", "--no-cache-filter"),
    ("provenance", "--provenance"),
    ("sbom", "--sbom"),
    ("shm_size", "--shm-size"),
    ("ssh", "--ssh"),
    ("tags", "--tag"),
    ("target", "--target"),
    ("ulimits", "--ulimit"),
];
/// The arguments for attributes that are true.
const FLAGS: [(&str, &str); 3] =
    [("no_cache", "--no-cache"), ("privileged", "--allow=security.insecure"), ("pull", "--pull")];

/// The image of a service that has `build`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ImageBuild {
    /// The service.
    pub service: String,
    /// Its name in the engine of this machine, as Docker Compose chooses it.
    pub name: String,
    /// The platform that the service requires.
    pub platform: Option<String>,
    /// The platforms for which the image can be built. Without any, it can be built for all.
    pub platforms: Vec<String>,
    /// The arguments of `docker build` without name and platform. The context is the last one.
    pub arguments: Vec<String>,
    /// A Dockerfile that is part of the compose file.
    pub dockerfile: Option<String>,
    /// The variables from which the builder reads secrets.
    pub secret_variables: Vec<String>,
}

/// Returns the images to build for the selected services of a compose file in long form.
pub fn list_builds(
    mut document: Json,
    is_selected: impl Fn(&str) -> bool,
) -> Result<Vec<ImageBuild>, BuildProblem> {
    unescape(&mut document);
    let services = document["services"].as_object().into_iter().flatten();
    let with_build =
        services.filter(|(name, service)| service["build"].is_object() && is_selected(name));
    with_build.map(|(name, service)| build(&document, name, service)).collect()
}

/// Replaces each `$$` by the `$` that it stands for.
pub fn unescape(value: &mut Json) {
    match value {
        Json::String(text) => *text = text.replace("$$", "$"),
        Json::Array(items) => items.iter_mut().for_each(unescape),
        Json::Object(entries) => entries.values_mut().for_each(unescape),
        _ => {}
    }
}

fn build(document: &Json, service: &str, attributes: &Json) -> Result<ImageBuild, BuildProblem> {
    let build = &attributes["build"];
    let text = |value: &Json| value.as_str().map(str::to_owned);
    let failed = |problem: String| BuildProblem { service: service.to_owned(), problem };
    let mut arguments = translate_options(build).map_err(failed)?;
    let mut secret_variables = Vec::new();
    for used in build["secrets"].as_array().into_iter().flatten() {
        let secret = secret(document, used, &mut secret_variables).map_err(failed)?;
        arguments.push(format!("--secret={secret}"));
    }
    let context = text(&build["context"]).unwrap_or_else(|| ".".to_owned());
    let dockerfile = text(&build["dockerfile_inline"]);
    arguments.push(match (&dockerfile, build["dockerfile"].as_str().unwrap_or_default()) {
        (Some(_), _) => "--file=-".to_owned(),
        // Compose looks for it in the context, and Docker in the working directory.
        (None, file) if is_local(&context) => {
            format!("--file={}", Path::new(&context).join(file).display())
        }
        (None, file) => format!("--file={file}"),
    });
    arguments.push(context);
    Ok(ImageBuild {
        service: service.to_owned(),
        name: local_name(document, service),
        platform: text(&attributes["platform"]),
        platforms: values(&build["platforms"]),
        arguments,
        dockerfile,
        secret_variables,
    })
}

/// Translates the attributes of `build`, except for its context, its Dockerfile and its secrets.
pub fn translate_options(build: &Json) -> Result<Vec<String>, String> {
    let mut arguments = Vec::new();
    for (attribute, argument) in ARGUMENTS {
        for value in values(&build[attribute]) {
            if attribute == "additional_contexts" && value.contains("=service:") {
                return Err("the image of another service cannot be a context".to_owned());
            }
            // Only newer versions of Docker accept `name=address`.
            let separator = if attribute == "extra_hosts" { ":" } else { "=" };
            arguments.push(format!("{argument}={}", value.replacen('=', separator, 1)));
        }
    }
    let is_true = |(attribute, _): &(&str, &str)| build[*attribute] == true;
    arguments.extend(FLAGS.into_iter().filter(is_true).map(|(_, flag)| flag.to_owned()));
    Ok(arguments)
}

/// Returns the name that Docker Compose gives the image that it builds for a service.
pub(super) fn local_name(document: &Json, service: &str) -> String {
    let project = document["name"].as_str().unwrap_or_default();
    let named =
        document["services"][service]["image"].as_str().filter(|image| !image.contains('@'));
    named.map_or_else(|| format!("{project}-{service}").to_lowercase(), str::to_owned)
}

/// Returns true if a context is a directory, not a repository or archive elsewhere.
fn is_local(context: &str) -> bool {
    !context.contains("://") && !context.starts_with("git@")
}

/// Returns the texts of an attribute: one, those of a list, or `name=value` for each entry of a mapping.
fn values(value: &Json) -> Vec<String> {
    match value {
        Json::Null => Vec::new(),
        Json::String(text) => vec![text.clone()],
        Json::Array(items) => items.iter().flat_map(values).collect(),
        Json::Object(entries) => {
            let entry = |(name, value): (&String, &Json)| match value {
                Json::Null => vec![name.clone()],
                // Limits may have two values.
                Json::Object(limit) => {
                    let [soft, hard] = ["soft", "hard"].map(|key| limit.get(key).map(values));
                    let ends = soft.into_iter().chain(hard).flatten().collect::<Vec<_>>();
                    vec![format!("{name}={}", ends.join(":"))]
                }
                value => values(value).into_iter().map(|text| format!("{name}={text}")).collect(),
            };
            entries.iter().flat_map(entry).collect()
        }
        number_or_truth => vec![number_or_truth.to_string()],
    }
}

/// Returns the value of `--secret`, whose parts are separated by commas, and adds its variable to `variables`.
/// Fails with the problem.
fn secret(document: &Json, used: &Json, variables: &mut Vec<String>) -> Result<String, String> {
    let source = used.as_str().or_else(|| used["source"].as_str()).unwrap_or_default();
    let id = used["target"].as_str().unwrap_or(source);
    let declared = &document["secrets"][source];
    let value = match (declared["file"].as_str(), declared["environment"].as_str()) {
        (Some(file), _) => format!("src={file}"),
        (None, Some(variable)) => {
            variables.push(variable.to_owned());
            format!("env={variable}")
        }
        (None, None) => {
            return Err(format!("the secret `{source}` has neither `file` nor `environment`"));
        }
    };
    let quoted = |part: String| {
        if part.contains([',', '"']) { format!("\"{}\"", part.replace('"', "\"\"")) } else { part }
    };
    Ok(format!("{},{}", quoted(format!("id={id}")), quoted(value)))
}

#[cfg(test)]
mod tests {
    use crate::{
        FileProblem, Files, ManifestFile, ResolveOptions, Source, normalize, resolve_with,
    };

    use super::*;

    /// The directory `/srv/shop/docker` without readable files.
    struct Project;

    impl Files for Project {
        fn read(&self, _: &str) -> Result<String, FileProblem> {
            Err(FileProblem::NotFound)
        }
        fn directory(&self, _: ManifestFile) -> Option<String> {
            Some("/srv/shop/docker".to_owned())
        }
    }

    /// Returns the jaco.yaml and the compose file of the deployment `shop`.
    fn manifest(compose: &str) -> (Source, Source) {
        let source =
            |name: &str, text: &str| Source { name: name.to_owned(), text: text.to_owned() };
        (source("jaco.yaml", "deployment: shop\n"), source("compose.yaml", compose))
    }

    /// Returns the builds of a compose file.
    fn read(compose: &str) -> Result<Vec<ImageBuild>, BuildProblem> {
        let (jaco, compose) = manifest(compose);
        list_builds(normalize(&jaco, &compose, &(), &ResolveOptions::default()).unwrap(), |_| true)
    }

    #[test]
    fn every_attribute_becomes_what_docker_build_expects() {
        let found = read(
            r#"
services:
  Web:
    platform: linux/arm64
    build:
      context: /src
      dockerfile: web.Dockerfile
      target: release
      platforms: [ linux/amd64, linux/arm64 ]
      args: { VERSION: 2, PRICE: "5$$" }
      labels: [ a=b ]
      extra_hosts: [ "db=10.0.0.1" ]
      ulimits: { nofile: { soft: 10, hard: 20 }, nproc: 5 }
      shm_size: 64m
      ssh: [ default ]
      no_cache: true
      pull: false
      secrets: [ token, { source: login, target: npm } ]
  api: { image: "acme/api:1", build: "https://example.com/api.git" }
  inline: { build: { context: /src, dockerfile_inline: "FROM scratch" } }
  db: { image: "postgres:17" }
secrets:
  token: { file: "/run/a,b" }
  login: { environment: NPM_LOGIN }
"#,
        );
        let found = found.unwrap();
        let [web, api, inline] = &found[..] else { panic!("{found:#?}") };
        assert_eq!((web.name.as_str(), web.platform.as_deref()), ("shop-web", Some("linux/arm64")));
        assert_eq!(web.platforms, ["linux/amd64", "linux/arm64"]);
        let expected = [
            "--build-arg=VERSION=2",
            "--build-arg=PRICE=5$",
            "--add-host=db:10.0.0.1",
            "--label=a=b",
            "--shm-size=67108864",
            "--ssh=default",
            "--target=release",
            "--ulimit=nofile=10:20",
            "--ulimit=nproc=5",
            "--no-cache",
            "--secret=id=token,\"src=/run/a,b\"",
            "--secret=id=npm,env=NPM_LOGIN",
            "--file=/src/web.Dockerfile",
            "/src",
        ];
        let mut found = web.arguments.clone();
        let mut expected = expected.map(str::to_owned);
        assert_eq!(found.last(), expected.last());
        // Mappings may be sorted.
        found.sort();
        expected.sort();
        assert_eq!(found, expected);
        assert_eq!(api.name, "acme/api:1");
        assert_eq!(api.arguments, ["--file=Dockerfile", "https://example.com/api.git"]);
        assert_eq!(inline.arguments, ["--file=-", "/src"]);
        assert_eq!(inline.dockerfile.as_deref(), Some("FROM scratch"));
    }

    /// These are the forms in which public projects write `build` without `image`.
    #[test]
    fn a_service_without_an_image_is_valid_when_its_image_is_built() {
        let web = ["--file=/srv/shop/docker/web/Dockerfile", "/srv/shop/docker/web"];
        let cases: [(&str, &[&str]); 6] = [
            (".", &["--file=/srv/shop/docker/Dockerfile", "/srv/shop/docker"]),
            ("./web", &web),
            ("{context: web/}", &web),
            (
                "{context: web, target: dev, args: [NODE_ENV=dev]}",
                &["--build-arg=NODE_ENV=dev", "--target=dev", web[0], web[1]],
            ),
            (
                "{context: ., dockerfile: Dockerfile-web, args: {VERSION: '${VERSION}'}}",
                &[
                    "--build-arg=VERSION=9.5",
                    "--file=/srv/shop/docker/Dockerfile-web",
                    "/srv/shop/docker",
                ],
            ),
            (
                "{context: ../, dockerfile: ./docker/Dockerfile}",
                &["--file=/srv/shop/./docker/Dockerfile", "/srv/shop"],
            ),
        ];
        let mut options = ResolveOptions::default();
        options.shell.insert("VERSION".to_owned(), "9.5".to_owned());
        for (build, expected) in cases {
            let (jaco, compose) = manifest(&format!("services:\n  web:\n    build: {build}\n"));
            let found =
                list_builds(normalize(&jaco, &compose, &Project, &options).unwrap(), |_| true)
                    .unwrap();
            let [web] = &found[..] else { panic!("{build}: {found:#?}") };
            assert_eq!(web.arguments, expected, "{build}");
            let mut options = options.clone();
            options.images.insert("web".to_owned(), "shop.web:1".to_owned());
            let resolved = resolve_with(&jaco, &compose, &Project, &options).unwrap();
            assert_eq!(resolved.document.services["web"].1.image, "shop.web:1", "{build}");
        }
    }

    #[test]
    fn what_docker_build_cannot_do_is_refused() {
        for (build, expected) in [
            ("{context: ., additional_contexts: {base: 'service:db'}}", "another service"),
            ("{context: ., secrets: [token]}", "`token` has neither `file` nor `environment`"),
        ] {
            let error = read(&format!("services: {{web: {{build: {build}}}}}\n")).unwrap_err();
            assert!(error.to_string().contains(expected), "{error}");
        }
    }
}
