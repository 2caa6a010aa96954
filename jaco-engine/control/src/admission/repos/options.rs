//! Merges an operator's options into those of a repository, and checks the result.

use std::collections::BTreeMap;

use jaco_git::{GitScheme, GitUrl, UrlCredentials};
use jaco_manifest::read_env_texts;
use jaco_model::{
    convert::parse,
    error::ApiError,
    model::Forge,
    pb::{self, repo_options::Texts},
};
use prost::Message as _;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};

use super::config::{RepoConfig, compile_globs, invalid};

const MAX_OPTIONS_BYTES: usize = 512 << 10;
const MAX_GLOBS: usize = 50;
const MAX_GLOB_BYTES: usize = 200;

fn replace<T>(value: &mut T, new: Option<T>) {
    if let Some(new) = new {
        *value = new;
    }
}

fn trim(text: Option<String>) -> Option<String> {
    Some(text?.trim().replace("\r\n", "\n"))
}

fn read_globs(texts: Option<Texts>) -> Result<Option<Vec<String>>, ApiError> {
    let Some(Texts { values }) = texts else { return Ok(None) };
    if values.len() > MAX_GLOBS || values.iter().any(|glob| glob.len() > MAX_GLOB_BYTES) {
        return Err(invalid(format!(
            "an option takes at most {MAX_GLOBS} globs of {MAX_GLOB_BYTES} bytes"
        )));
    }

    let mut globs = Vec::new();
    for written in values.iter().map(|text| text.trim()).filter(|text| !text.is_empty()) {
        let parts = Vec::from_iter(written.split('/').filter(|part| !matches!(*part, "" | ".")));
        if parts.contains(&"..") {
            return Err(invalid(format!("{written} leads outside the repository")));
        }
        globs.push(if parts.is_empty() { ".".to_owned() } else { parts.join("/") });
    }
    compile_globs(&globs)?;
    Ok(Some(globs))
}

fn read_variables(texts: Option<Texts>) -> Result<Option<BTreeMap<String, String>>, ApiError> {
    let variables = texts.map(|texts| read_env_texts(&texts.values)).transpose();
    variables.map_err(|problem| invalid(format!("the env file is invalid: {problem}")))
}

impl RepoConfig {
    /// Applies the options that need no server. The keys for SSH may be missing afterwards.
    pub(crate) fn merge(&mut self, options: pb::RepoOptions) -> Result<(), ApiError> {
        if options.encoded_len() > MAX_OPTIONS_BYTES {
            return Err(invalid("the options and env files of a repository have at most 512 KiB"));
        }
        if let Some(url) = &options.url {
            self.set_url(url, options.token.is_some())?;
        }
        if let Some(url) = &options.forge_url {
            self.set_forge_url(url)?;
        }

        let Self { settings, secrets } = self;
        let branch = trim(options.branch);
        replace(
            &mut settings.branch,
            branch.map(|branch| branch.trim_start_matches("refs/heads/").into()),
        );
        replace(&mut settings.paths, read_globs(options.paths)?);
        replace(&mut settings.username, trim(options.username));
        replace(&mut settings.ca_pem, trim(options.ca_pem));
        replace(&mut settings.insecure, options.insecure);
        replace(&mut settings.max_bytes, options.max_bytes);
        replace(&mut settings.deployments, read_globs(options.deployments)?);
        replace(&mut settings.allow_privileged, options.allow_privileged);
        replace(&mut settings.allow_builds, options.allow_builds);
        replace(&mut settings.previews, read_globs(options.previews)?);
        replace(&mut settings.preview_paths, read_globs(options.preview_paths)?);
        replace(&mut settings.preview_data, options.preview_data);
        replace(&mut settings.preview_secrets, options.preview_secrets);
        replace(
            &mut settings.forge,
            options.forge.map(|forge| parse("forge", &forge)).transpose()?,
        );

        replace(&mut secrets.token, trim(options.token));
        replace(&mut secrets.sops_key, trim(options.sops_key));
        replace(&mut secrets.variables, read_variables(options.variables)?);
        replace(&mut secrets.preview_variables, read_variables(options.preview_variables)?);
        self.check()
    }

    fn set_url(&mut self, text: &str, has_token: bool) -> Result<(), ApiError> {
        let (url, UrlCredentials { username, password }) = GitUrl::parse(text).map_err(invalid)?;

        // Credentials and trust belong to a server.
        if let Ok(old) = self.url() {
            if old.host() != url.host() {
                self.secrets.token.clear();
                self.settings.forge_url.clear();
            }
            if old.host() != url.host() || old.port() != url.port() {
                self.settings.host_key = None;
            }
        }
        url.as_str().clone_into(&mut self.settings.url);

        // GitHub accepts a token in place of the user, so that must be stored encrypted too.
        match password.as_str() {
            "" if username.is_empty() => {}
            "" if has_token => self.settings.username = username,
            "" | "x-oauth-basic" => self.secrets.token = username,
            _ => {
                self.settings.username = username;
                self.secrets.token = password;
            }
        }
        Ok(())
    }

    fn set_forge_url(&mut self, text: &str) -> Result<(), ApiError> {
        self.settings.forge_url = match GitUrl::parse(text) {
            _ if text.is_empty() => String::new(),
            Ok((url, _)) if url.scheme() != GitScheme::Ssh => url.as_str().to_owned(),
            _ => return Err(invalid("the forge's URL must look like https://git.example.com")),
        };
        Ok(())
    }

    fn check(&self) -> Result<(), ApiError> {
        let Self { settings, secrets } = self;
        let refuse = |message: &str, hint: &str| Err(invalid(message).with("hint", hint));

        let urls = [Some(self.url()?), self.forge_url()?];
        if !settings.insecure && urls.iter().flatten().any(|url| url.scheme() == GitScheme::Http) {
            return refuse(
                "with plain HTTP, anybody on the network can read the token and change the commits",
                "use HTTPS or SSH, or pass `--insecure`",
            );
        }
        if [&secrets.token, &settings.username].iter().any(|text| text.contains(char::is_control)) {
            return refuse("the token or the user has several lines", "pass only the token");
        }
        if settings.branch.contains(|c: char| c.is_control() || " ~^:?*[\\".contains(c)) {
            return refuse("the name of the branch is invalid", "`--previews` takes patterns");
        }
        if settings.forge != Forge::None && secrets.token.is_empty() {
            return refuse("commit statuses need a token", "pass `--token-file`");
        }

        let mut certificates = CertificateDer::pem_slice_iter(settings.ca_pem.as_bytes());
        let is_certificate =
            certificates.any(|parsed| parsed.is_ok()) && !settings.ca_pem.contains("PRIVATE");
        if !settings.ca_pem.is_empty() && !is_certificate {
            return refuse("the CA file must contain only certificates", "use the PEM format");
        }
        if !secrets.sops_key.is_empty() && !secrets.sops_key.contains("AGE-SECRET-KEY-") {
            return refuse("the key for SOPS is not a private age key", "`age-keygen` creates one");
        }
        Ok(())
    }
}
