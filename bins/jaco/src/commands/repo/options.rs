//! The options that `jaco repo add` and `jaco repo set` share.

use std::{
    fs::File,
    io::{self, Read as _},
    path::Path,
};

use clap::{Args, ValueEnum, ValueHint};
use jaco_client::{ApiError, ErrorCode};
use jaco_manifest::{decode_text, read_env_texts};
use jaco_model::{
    model::{Forge, NodeName, units},
    pb::{self, repo_options::Texts},
};

use crate::{
    args::{change::WaitFlag, secret::read_secret},
    error::{Error, FileError},
    output::Output,
};

/// It is more than the cluster accepts, so that the cluster reports the real limit.
const MAX_FILE_BYTES: u64 = 600 << 10;
const ACCESS: &str = "Access to the repository";
const PERMISSIONS: &str = "Permissions";
const PREVIEWS: &str = "Previews";

#[derive(Debug, Clone, Copy, ValueEnum)]
enum ForgeArg {
    Github,
    Gitlab,
    Gitea,
    Forgejo,
    None,
}

#[derive(Debug, Args)]
pub(super) struct RepoArgs {
    /// Branch to deploy (default: the repository's default branch).
    #[arg(long, short)]
    branch: Option<String>,
    /// Deploy each directory that matches, such as 'stacks/*' (repeatable; default: the root).
    #[arg(long, value_name = "GLOB")]
    path: Option<Vec<String>>,
    /// Local file of variables, which are stored encrypted and override .env (repeatable).
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath)]
    env_file: Option<Vec<String>>,
    /// File with the age key that decrypts SOPS files.
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath)]
    sops_key_file: Option<String>,
    /// Report commit statuses to this kind of forge; needs --token-file.
    #[arg(long, value_enum, ignore_case = true)]
    forge: Option<ForgeArg>,
    /// Web address of the forge, if it does not follow from the repository's URL.
    #[arg(long, value_name = "URL")]
    forge_url: Option<String>,
    #[command(flatten)]
    pub(super) wait: WaitFlag,

    /// File with the token for HTTPS and commit statuses; - reads standard input.
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, help_heading = ACCESS)]
    token_file: Option<String>,
    /// User of the token, if the server requires one.
    #[arg(long, value_name = "NAME", help_heading = ACCESS)]
    username: Option<String>,
    /// File with the certificate of the server's private CA.
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, help_heading = ACCESS)]
    ca_file: Option<String>,
    /// Fingerprint of the SSH host key (default: pin the key that the server shows).
    #[arg(long, value_name = "SHA256:…", help_heading = ACCESS)]
    host_key: Option<String>,
    /// Permit plain HTTP.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_name = "BOOL", hide_possible_values = true, help_heading = ACCESS)]
    insecure: Option<bool>,
    /// Size limit of a commit (default: 256m).
    #[arg(long, value_name = "SIZE", value_parser = parse_size, help_heading = ACCESS)]
    max_size: Option<u64>,

    /// Permit only these deployments; globs, separated by commas (default: all).
    #[arg(long, value_name = "GLOB", value_delimiter = ',', help_heading = PERMISSIONS)]
    deployments: Option<Vec<String>>,
    /// Permit services with privileges over their hosts.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_name = "BOOL", hide_possible_values = true, help_heading = PERMISSIONS)]
    allow_privileged: Option<bool>,
    /// Permit builds, which run outside of JACO's isolation.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_name = "BOOL", hide_possible_values = true, help_heading = PERMISSIONS)]
    allow_builds: Option<bool>,
    /// Permit builds, and label this node as a builder.
    #[arg(long, value_name = "NODE", help_heading = PERMISSIONS)]
    pub(super) build_on: Option<NodeName>,

    /// Deploy a preview for each branch that matches, such as 'feature/*' (repeatable).
    #[arg(long, value_name = "GLOB", help_heading = PREVIEWS)]
    previews: Option<Vec<String>>,
    /// Preview only the directories that match (repeatable; default: --path).
    #[arg(long, value_name = "GLOB", help_heading = PREVIEWS)]
    preview_path: Option<Vec<String>>,
    /// Local file of variables for previews (repeatable).
    #[arg(long, value_name = "PATH", value_hint = ValueHint::FilePath, help_heading = PREVIEWS)]
    preview_env_file: Option<Vec<String>>,
    /// Start previews on clones of production's volumes.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_name = "BOOL", hide_possible_values = true, help_heading = PREVIEWS)]
    preview_data: Option<bool>,
    /// Give previews production's variables, the SOPS key and the cluster's unrestricted secrets.
    #[arg(long, num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    #[arg(value_name = "BOOL", hide_possible_values = true, help_heading = PREVIEWS)]
    preview_secrets: Option<bool>,
}

fn parse_size(text: &str) -> Result<u64, &'static str> {
    if text.is_empty() {
        return Ok(0);
    }
    units::parse_bytes(text).ok_or("expected a size such as 500m or 2g")
}

impl RepoArgs {
    /// Reads the files that the options name.
    pub(super) fn read(self, out: &Output) -> Result<pb::RepoOptions, Error> {
        let to_texts = |values: Option<Vec<String>>| values.map(|values| Texts { values });
        let token = match self.token_file.as_deref() {
            Some("-") => Some(read_secret("token", out)?.to_string()),
            path => path.map(read_file).transpose()?,
        };
        let forge = self.forge.map(|forge| match forge {
            ForgeArg::Github => Forge::GitHub,
            ForgeArg::Gitlab => Forge::GitLab,
            ForgeArg::Gitea | ForgeArg::Forgejo => Forge::Gitea,
            ForgeArg::None => Forge::None,
        });

        Ok(pb::RepoOptions {
            branch: self.branch,
            paths: to_texts(self.path),
            variables: self.env_file.as_deref().map(read_env_files).transpose()?,
            username: self.username,
            token,
            ca_pem: self.ca_file.as_deref().map(read_file).transpose()?,
            host_key: self.host_key,
            insecure: self.insecure,
            max_bytes: self.max_size,
            deployments: to_texts(self.deployments),
            allow_privileged: self.allow_privileged,
            allow_builds: self.allow_builds.or(self.build_on.map(|_| true)),
            previews: to_texts(self.previews),
            preview_paths: to_texts(self.preview_path),
            preview_variables: self.preview_env_file.as_deref().map(read_env_files).transpose()?,
            preview_data: self.preview_data,
            preview_secrets: self.preview_secrets,
            forge: forge.map(|forge| forge.to_string()),
            forge_url: self.forge_url,
            sops_key: self.sops_key_file.as_deref().map(read_file).transpose()?,
            ..pb::RepoOptions::default()
        })
    }
}

/// Reads a text file. An empty path clears its option, whereas an empty file is a mistake.
fn read_file(path: &str) -> Result<String, Error> {
    if path.is_empty() {
        return Ok(String::new());
    }
    let read = || -> Result<String, FileError> {
        let mut bytes = Vec::new();
        File::open(path)?.take(MAX_FILE_BYTES).read_to_end(&mut bytes)?;
        let text = decode_text(&bytes)?;
        if text.trim().is_empty() {
            return Err(io::Error::other("it is empty; pass '' to clear the option").into());
        }
        Ok(text)
    };
    read().map_err(|source| Error::File { path: Path::new(path).into(), source })
}

/// Reads env files, and checks them here, where their names are known.
fn read_env_files(paths: &[String]) -> Result<Texts, Error> {
    let mut values = Vec::new();
    for path in paths {
        values.push(read_file(path)?);
        if let Err(problem) = read_env_texts(&values) {
            let error = ApiError::new(ErrorCode::ParseFailed, format!("{path}: {problem}"));
            return Err(Error::Client(error.into()));
        }
    }
    Ok(Texts { values })
}
