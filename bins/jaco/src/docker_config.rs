//! Reads logins from Docker's configuration on this machine, also through its credential helpers.
//!
//! In: `config.json` of Docker. Out: names and passwords. Nothing is written, and no programs run but the helpers that the
//! file names.

use std::{
    collections::{BTreeMap, BTreeSet},
    env, fs,
    io::Write as _,
    path::{Path, PathBuf},
    process::{Command, Stdio},
};

use base64::{Engine as _, engine::general_purpose::STANDARD};
use jaco_client::context::ContextError;
use jaco_model::model::RegistryPath;
use serde::Deserialize;
use zeroize::Zeroizing;

use crate::error::{Error, FileError};

/// Beginning of the names of credential helpers.
const HELPER_PREFIX: &str = "docker-credential-";
/// The name of the user if the password is an identity token.
pub(crate) const IDENTITY_TOKEN_USER: &str = "<token>";
/// Docker's key for the login at Docker Hub.
const DOCKER_HUB_KEY: &str = "https://index.docker.io/v1/";
/// Docker's keys for the tokens of a login in the browser. They are not for registries.
const WEB_LOGIN_KEYS: [&str; 2] =
    ["https://index.docker.io/v1/access-token", "https://index.docker.io/v1/refresh-token"];

/// Docker's configuration. Its keys are names and URLs of registries.
pub(crate) struct DockerConfig {
    path: PathBuf,
    content: ConfigFile,
}

/// The name and the password of a user.
pub(crate) struct DockerLogin {
    pub(crate) username: String,
    pub(crate) password: Zeroizing<String>,
}

#[derive(Default, Deserialize)]
#[serde(default, rename_all = "camelCase")]
struct ConfigFile {
    auths: BTreeMap<String, StoredLogin>,
    /// The helper for registries without one of their own; empty if the file has the passwords.
    creds_store: String,
    cred_helpers: BTreeMap<String, String>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct StoredLogin {
    /// Name and password, as in HTTP.
    auth: String,
    /// The same in clear text, which other programs write instead.
    username: String,
    password: String,
    identitytoken: String,
}

/// The answer of a credential helper.
#[derive(Deserialize)]
#[serde(rename_all = "PascalCase")]
struct HelperAnswer {
    username: String,
    secret: String,
}

impl DockerConfig {
    /// Reads the configuration of the user who runs this program.
    pub(crate) fn load() -> Result<Self, Error> {
        let named = env::var_os("DOCKER_CONFIG").filter(|directory| !directory.is_empty());
        let usual = || env::var_os("HOME").map(|home| Path::new(&home).join(".docker"));
        let directory = named.map(PathBuf::from).or_else(usual).ok_or(ContextError::NoHome)?;
        Self::read_with(
            directory.join("config.json"),
            &env::var("DOCKER_AUTH_CONFIG").unwrap_or_default(),
        )
    }

    /// Adds the logins of `DOCKER_AUTH_CONFIG`, which take precedence and make the file optional.
    fn read_with(path: PathBuf, variable: &str) -> Result<Self, Error> {
        if variable.is_empty() {
            return Self::read(path);
        }
        let invalid = |error: serde_json::Error| Error::DockerLogin {
            path: "DOCKER_AUTH_CONFIG".into(),
            problem: format!("invalid at column {}", error.column()),
        };
        let ConfigFile { auths, .. } = serde_json::from_str(variable).map_err(invalid)?;
        let mut config = if path.exists() {
            Self::read(path)?
        } else {
            Self { path, content: ConfigFile::default() }
        };
        config.content.cred_helpers.extend(auths.keys().map(|key| (key.clone(), String::new())));
        config.content.auths.extend(auths);
        Ok(config)
    }

    fn read(path: PathBuf) -> Result<Self, Error> {
        let text = fs::read(&path).map_err(|source| Error::File {
            path: path.clone(),
            source: FileError::Read { source },
        })?;
        let content = serde_json::from_slice(&text);
        let content = content.map_err(|error| Error::DockerLogin {
            path: path.clone(),
            problem: error.to_string(),
        })?;
        Ok(Self { path, content })
    }

    /// Returns the registries that the file names, with their keys.
    fn named(&self) -> impl Iterator<Item = (RegistryPath, &str)> {
        let keys = self.content.auths.keys().chain(self.content.cred_helpers.keys());
        let keys = keys.map(String::as_str).filter(|key| !WEB_LOGIN_KEYS.contains(key));
        keys.filter_map(|key| Some((key.parse::<RegistryPath>().ok()?, key)))
    }

    fn error(&self, problem: impl Into<String>) -> Error {
        Error::DockerLogin { path: self.path.clone(), problem: problem.into() }
    }

    /// Returns all registries that the file names. A helper for all registries may have logins at others.
    pub(crate) fn registries(&self) -> Result<BTreeSet<RegistryPath>, Error> {
        let named: BTreeSet<_> = self.named().map(|(registry, _)| registry).collect();
        if named.is_empty() {
            return Err(self.error("it lists no registries: specify the registry as an argument"));
        }
        Ok(named)
    }

    /// Returns the login for a registry or a part of it.
    pub(crate) fn login(&self, registry: &RegistryPath) -> Result<DockerLogin, Error> {
        let fitting = self.named().filter(|(found, _)| found.contains(registry));
        // Of several keys for the same registry, the others are from old versions of Docker.
        let found =
            fitting.max_by_key(|(found, key)| (found.path().len(), *key == docker_key(found)));
        let key = found.map_or_else(|| docker_key(registry), |(_, key)| key);
        let login = self.login_of_key(key);
        login.map_err(|problem| self.error(format!("no credentials for {registry}: {problem}")))
    }

    fn login_of_key(&self, key: &str) -> Result<DockerLogin, String> {
        let ConfigFile { auths, creds_store, cred_helpers } = &self.content;
        let helper = cred_helpers.get(key).unwrap_or(creds_store);
        if !helper.is_empty() {
            return ask_helper(&format!("{HELPER_PREFIX}{helper}"), key);
        }
        let stored = auths.get(key).ok_or("there is none")?;
        if !stored.identitytoken.is_empty() {
            let username = IDENTITY_TOKEN_USER.to_owned();
            let password = &stored.identitytoken;
            return Ok(DockerLogin { username, password: Zeroizing::new(password.clone()) });
        }
        if stored.auth.is_empty() && !stored.username.is_empty() {
            let username = stored.username.clone();
            let password = stored.password.clone();
            return Ok(DockerLogin { username, password: Zeroizing::new(password) });
        }
        let decoded = STANDARD.decode(&stored.auth).ok().map(Zeroizing::new);
        let text = decoded.as_ref().and_then(|bytes| std::str::from_utf8(bytes).ok());
        let (username, password) =
            text.and_then(|text| text.split_once(':')).ok_or("it has no username and password")?;
        // Docker fills its passwords up with zeros at times.
        let password = Zeroizing::new(password.trim_end_matches('\0').to_owned());
        Ok(DockerLogin { username: username.to_owned(), password })
    }
}

/// Returns the key that Docker gives to the login at a registry.
fn docker_key(registry: &RegistryPath) -> &str {
    match registry.host() {
        "docker.io" => DOCKER_HUB_KEY,
        host => host,
    }
}

/// Gets a login from a credential helper.
fn ask_helper(program: &str, key: &str) -> Result<DockerLogin, String> {
    let not_run = |error| format!("cannot run {program}: {error}");
    let mut command = Command::new(program);
    let command = command.arg("get").stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut helper = command.spawn().map_err(not_run)?;
    if let Some(mut input) = helper.stdin.take() {
        // A helper that has ended before it could read this says why.
        let _ = input.write_all(key.as_bytes());
    }
    let output = helper.wait_with_output().map_err(not_run)?;
    if !output.status.success() {
        let words = String::from_utf8_lossy(&output.stdout);
        return Err(format!("{program}: {} ({})", words.trim(), output.status));
    }
    let answer = serde_json::from_slice::<HelperAnswer>(&output.stdout);
    let HelperAnswer { username, secret } =
        answer.map_err(|_| format!("{program} returned no username and password"))?;
    Ok(DockerLogin { username, password: Zeroizing::new(secret) })
}

#[cfg(test)]
mod tests {
    use jaco_test_machine::write_program;

    use super::*;

    fn config(content: &str) -> DockerConfig {
        let content = serde_json::from_str(content).unwrap();
        DockerConfig { path: "config.json".into(), content }
    }

    fn login(config: &DockerConfig, registry: &str) -> Result<(String, String), String> {
        let found = config.login(&registry.parse().unwrap());
        let found = found.map(|login| (login.username, (*login.password).clone()));
        found.map_err(|error| error.to_string())
    }

    fn registries(config: &DockerConfig) -> Vec<String> {
        config.registries().unwrap().iter().map(ToString::to_string).collect()
    }

    /// Asks a helper again while another test, which has just started a process, has its file open.
    fn ask(program: &str, key: &str) -> Result<DockerLogin, String> {
        loop {
            match ask_helper(program, key) {
                Err(problem) if problem.contains("Text file busy") => {}
                answer => return answer,
            }
        }
    }

    fn known(username: &str, password: &str) -> Result<(String, String), String> {
        Ok((username.to_owned(), password.to_owned()))
    }

    #[test]
    fn a_login_of_the_file_fits_every_part_of_its_registry() {
        let config = config(
            r#"{
                "auths": {
                    "https://index.docker.io/v1/": {"auth": "Ym9iOnJpZ2h0"},
                    "ghcr.io": {"auth": "Ym9iOmE6YgAA"},
                    "azure.example": {"auth": "MDA6", "identitytoken": "identity"},
                    "plain.example:5000": {"username": "ann", "password": "pw"},
                    "empty.example": {}
                },
                "detachKeys": "ctrl-q"
            }"#,
        );
        assert_eq!(login(&config, "docker.io/acme"), known("bob", "right"));
        assert_eq!(login(&config, "ghcr.io/acme"), known("bob", "a:b"));
        assert_eq!(login(&config, "azure.example"), known("<token>", "identity"));
        assert_eq!(login(&config, "plain.example:5000/acme"), known("ann", "pw"));
        for (registry, problem) in [
            ("empty.example", "no credentials for empty.example: it has no username and password"),
            ("quay.io", "no credentials for quay.io: there is none"),
        ] {
            assert_eq!(login(&config, registry), Err(format!("config.json: {problem}")));
        }
        let expected =
            ["azure.example", "docker.io", "empty.example", "ghcr.io", "plain.example:5000"];
        assert_eq!(registries(&config), expected);
    }

    #[test]
    fn of_the_keys_that_docker_has_written_only_the_newest_count() {
        let config = config(
            r#"{"auths": {
                "https://index.docker.io/v1/": {"auth": "Ym9iOnJpZ2h0"},
                "https://index.docker.io/v1/access-token": {"auth": "Ym9iOng="},
                "https://index.docker.io/v1/refresh-token": {"auth": "Ym9iOng="},
                "quay.io": {"auth": "Ym9iOnJpZ2h0"},
                "https://quay.io/v1/": {"auth": "Ym9iOng="}
            }}"#,
        );
        assert_eq!(registries(&config), ["docker.io", "quay.io"]);
        assert_eq!(login(&config, "docker.io"), known("bob", "right"));
        assert_eq!(login(&config, "quay.io"), known("bob", "right"));
    }

    #[test]
    fn a_helper_is_asked_for_the_name_that_docker_uses() {
        let directory = tempfile::tempdir().unwrap();
        let helper = directory.path().join("helper");
        let script = "#!/bin/sh\nread -r name\n[ \"$1 $name\" = 'get https://index.docker.io/v1/' ] || \
                      { echo 'credentials not found'; exit 1; }\n\
                      echo '{\"ServerURL\": \"x\", \"Username\": \"bob\", \"Secret\": \"right\"}'\n";
        write_program(&helper, script);
        let program = helper.to_str().unwrap();
        let found = ask(program, "https://index.docker.io/v1/").unwrap();
        assert_eq!((found.username.as_str(), found.password.as_str()), ("bob", "right"));
        let missing = ask(program, "ghcr.io").err().unwrap();
        assert!(missing.contains("credentials not found"), "{missing}");

        let config = config(r#"{"auths": {"ghcr.io": {}}, "credsStore": "of-no-machine"}"#);
        let missing = login(&config, "ghcr.io").unwrap_err();
        assert!(missing.contains("cannot run docker-credential-of-no-machine"), "{missing}");
    }

    #[test]
    fn a_helper_for_all_registries_is_asked_for_those_that_the_file_does_not_name() {
        let config = config(r#"{"credsStore": "of-no-machine", "credHelpers": {"ghcr.io": ""}}"#);
        let missing = login(&config, "1234.dkr.ecr.eu-central-1.amazonaws.com").unwrap_err();
        assert!(missing.contains("cannot run docker-credential-of-no-machine"), "{missing}");
        let missing = login(&config, "ghcr.io").unwrap_err();
        assert!(missing.ends_with("no credentials for ghcr.io: there is none"), "{missing}");
        let unnamed = DockerConfig { path: "config.json".into(), content: ConfigFile::default() };
        let refused = unnamed.registries().unwrap_err().to_string();
        assert_eq!(
            refused,
            "config.json: it lists no registries: specify the registry as an argument"
        );
    }

    #[test]
    fn logins_can_come_from_a_variable() {
        let read = |variable| {
            DockerConfig::read_with("/nonexistent".into(), variable)?
                .login(&"a.example".parse().unwrap())
        };
        assert_eq!(
            *read(r#"{"auths": {"a.example": {"auth": "Ym9iOnJpZ2h0"}}}"#).unwrap().password,
            "right"
        );
        assert!(read(r#""secret""#).is_err_and(|error| !error.to_string().contains("secret")));
    }
}
