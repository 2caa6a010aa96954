//! Implements `jaco registry …`.

use clap::{Args, Subcommand};
use jaco_client::{Client, NewRegistryLogin, RegistryLoginSet};
use jaco_model::model::RegistryPath;
use serde::Serialize;

use crate::{
    args::secret::{read_line, read_secret, read_whole_secret},
    docker_config::{DockerConfig, DockerLogin, IDENTITY_TOKEN_USER},
    error::Error,
    output::{Output, table::Table},
};

/// The subcommands of `jaco registry`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Log in to a registry so that all nodes can pull private images from it.
    Login(LoginArgs),
    /// Remove the stored credentials for a registry.
    #[command(visible_alias = "rm")]
    Logout {
        /// Registry to log out of, including the path if you logged in with a path.
        registry: RegistryPath,
    },
    /// List stored registry credentials (passwords are not shown).
    #[command(visible_alias = "ls")]
    List,
}

/// The arguments of `jaco registry login`.
#[derive(Debug, Args)]
pub struct LoginArgs {
    /// Registry (such as docker.io) or registry path (such as ghcr.io/acme). Pulls use the
    /// credentials with the longest matching prefix.
    #[arg(required_unless_present = "from_docker")]
    pub registry: Option<RegistryPath>,
    /// Username (prompted for if omitted).
    #[arg(short, long, value_name = "NAME")]
    pub username: Option<String>,
    /// Read the password from standard input until end of file. The password cannot be passed as an
    /// argument, where other users of this machine could see it.
    #[arg(long, requires = "username")]
    pub password_stdin: bool,
    /// Import credentials from the local Docker configuration, including credential helpers. If no
    /// registry is specified, all credentials are imported.
    #[arg(long, conflicts_with_all = ["username", "password_stdin"])]
    pub from_docker: bool,
    /// Store the credentials without verifying them with the registry.
    #[arg(long)]
    pub skip_check: bool,
}

#[derive(Serialize)]
struct LogoutReport<'a> {
    registry: &'a RegistryPath,
    deleted: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::Login(args) => log_in(args, client, out).await,
        Command::Logout { registry } => {
            client.log_out_of_registry(&registry).await?;
            let done = LogoutReport { registry: &registry, deleted: true };
            out.result(&done, |out| out.line(&format!("Deleted the login for {registry}")))
        }
        Command::List => list(client, out).await,
    }
}

async fn log_in(args: LoginArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let LoginArgs { registry, username, password_stdin, from_docker, skip_check } = args;
    let Some(registry) = registry else {
        return copy_all(skip_check, client, out).await;
    };
    let login = if from_docker {
        DockerConfig::load()?.login(&registry)?
    } else {
        read_login(username, password_stdin, out)?
    };
    let stored = store(registry, login, skip_check, client, out).await?;
    out.result(&stored, |out| print(&stored, out))
}

/// Stores all logins of Docker's configuration. If one is refused, the others are still stored.
async fn copy_all(skip_check: bool, client: &Client, out: &mut Output) -> Result<(), Error> {
    let config = DockerConfig::load()?;
    let mut stored = Vec::new();
    let mut failed = Vec::new();
    for registry in config.registries()? {
        let copied = match config.login(&registry) {
            Ok(login) => store(registry.clone(), login, skip_check, client, out).await,
            Err(error) => Err(error),
        };
        match copied {
            Ok(login) => stored.push(login),
            Err(error) => {
                out.warn(&format!("{registry}: {error}"));
                failed.push(registry.to_string());
            }
        }
    }
    out.result(&stored, |out| stored.iter().try_for_each(|login| print(login, out)))?;
    if failed.is_empty() { Ok(()) } else { Err(Error::LoginsNotStored(failed)) }
}

/// Reads a login from the command line and standard input.
fn read_login(
    username: Option<String>,
    password_stdin: bool,
    out: &Output,
) -> Result<DockerLogin, Error> {
    let username = match username {
        Some(username) => username,
        None => read_line("name of the user", out)?,
    };
    let password =
        if password_stdin { read_whole_secret("password")? } else { read_secret("password", out)? };
    Ok(DockerLogin { username, password })
}

async fn store(
    registry: RegistryPath,
    login: DockerLogin,
    skip_check: bool,
    client: &Client,
    out: &Output,
) -> Result<RegistryLoginSet, Error> {
    let DockerLogin { username, password } = login;
    // The credential helpers of Amazon, Google and Azure use these names.
    if [
        "AWS",
        "oauth2accesstoken",
        "_dcgcloud_token",
        "_dcgcr_",
        "00000000-0000-0000-0000-000000000000",
    ]
    .iter()
    .any(|name| username.starts_with(name))
        || (username == IDENTITY_TOKEN_USER && registry.host().ends_with(".azurecr.io"))
    {
        out.warn(&format!(
            "the token for {registry} expires within hours, and then all pulls from there fail; \
             renew it regularly, or use a long-lived key"
        ));
    }
    let mut login = NewRegistryLogin::new(registry, username, (*password).clone());
    login.unchecked = skip_check;
    let stored = client.log_in_to_registry(&login).await?;
    if !stored.checked && !skip_check {
        out.warn(&format!(
            "{} does not require authentication, so the password was not checked",
            stored.login.registry
        ));
    }
    Ok(stored)
}

fn print(stored: &RegistryLoginSet, out: &mut Output) -> Result<(), Error> {
    let registry = &stored.login.registry;
    let username = stored.login.username.as_deref();
    let login = match username {
        Some(IDENTITY_TOKEN_USER) => "with the new token".to_owned(),
        Some(username) => format!("as {username}"),
        None => "as the new user".to_owned(),
    };
    if stored.changed {
        out.line(&format!("All nodes now pull from {registry} {login}"))
    } else {
        out.line(&format!("The login for {registry} is unchanged"))
    }
}

async fn list(client: &Client, out: &mut Output) -> Result<(), Error> {
    let logins = client.registry_logins().await?;
    out.result(&logins, |out| {
        let mut table = Table::new(&["REGISTRY", "USER", "UPDATED"]);
        for login in &logins {
            table.row([
                login.registry.to_string().into(),
                login.username.clone().unwrap_or_default().into(),
                login.updated_at.to_string().into(),
            ]);
        }
        let table = table.render(out);
        out.text(&table)
    })
}
