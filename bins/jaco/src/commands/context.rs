//! Implements `jaco context …`, which manages the saved clusters of this user.

use std::path::Path;

use clap::{Args, Subcommand};
use serde::Serialize;

use crate::{
    cli::GlobalArgs,
    dial::{
        Environment,
        context::{Context, ContextError, Contexts},
    },
    error::Error,
    output::{Output, table::Table},
};

/// The subcommands of `jaco context`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// Save --server, --token and --ca-cert or --ca-fingerprint as a new or existing context.
    Add(AddArgs),
    /// Set the current context.
    Use {
        /// Name of the context.
        name: String,
    },
    /// List contexts (tokens are not shown).
    #[command(visible_alias = "ls")]
    List,
    /// Rename a context. Messages call the cluster by the name of its context.
    Rename {
        /// Name of the context.
        name: String,
        /// Its new name.
        new_name: String,
    },
    /// Remove a context.
    #[command(visible_alias = "rm")]
    Remove {
        /// Name of the context.
        name: String,
    },
    /// Show a context (its token is not shown).
    Show {
        /// Name of the context (default: the current context).
        name: Option<String>,
    },
}

/// The arguments of `jaco context add`.
#[derive(Debug, Args)]
pub struct AddArgs {
    /// Name of the context.
    pub name: String,
    /// Make this the current context (automatic for the first context).
    #[arg(long = "use")]
    pub use_it: bool,
}

/// A context as it is printed, without the token.
#[derive(Serialize)]
struct ContextRow<'a> {
    name: &'a str,
    current: bool,
    servers: &'a [String],
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_cert: Option<&'a Path>,
    #[serde(skip_serializing_if = "Option::is_none")]
    ca_fingerprint: Option<&'a str>,
}

/// Runs a subcommand.
///
/// # Errors
/// When the contexts file cannot be read or written, or the context does not exist.
pub fn run(
    command: Command,
    flags: &GlobalArgs,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    let mut all = Contexts::load(env)?;
    match command {
        Command::Add(args) => add(args, all, flags, env, out),
        Command::Use { name } => {
            known(&all, &name)?;
            all.current = Some(name.clone());
            store(&all, &name, env, out, "Current context")
        }
        Command::List => list(&all, out),
        Command::Rename { name, new_name } => rename(all, &name, &new_name, env, out),
        Command::Remove { name } => {
            all.take(&name)?;
            if all.current.as_ref() == Some(&name) {
                all.current = None;
            }
            all.store(env)?;
            out.line(&format!("Removed context: {name}"))
        }
        Command::Show { name } => {
            let name = name
                .or_else(|| all.current.clone())
                .ok_or_else(|| ContextError::Unknown { name: "(current)".to_owned() })?;
            known(&all, &name)?;
            let rows = rows(&all);
            match rows.iter().find(|row| row.name == name) {
                Some(row) => out.result(row, |out| out.yaml(row)),
                None => Err(ContextError::Unknown { name }.into()),
            }
        }
    }
}

pub(crate) fn check_name(name: &str) -> Result<(), Error> {
    let allowed = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    if name.is_empty() || !name.chars().all(allowed) {
        Err(Error::ContextName(name.to_owned()))
    } else {
        Ok(())
    }
}

fn known(all: &Contexts, name: &str) -> Result<(), Error> {
    if all.contexts.contains_key(name) {
        Ok(())
    } else {
        Err(ContextError::Unknown { name: name.to_owned() }.into())
    }
}

fn store(
    all: &Contexts,
    name: &str,
    env: &Environment,
    out: &mut Output,
    done: &str,
) -> Result<(), Error> {
    all.store(env)?;
    let rows = rows(all);
    match rows.iter().find(|row| row.name == name) {
        Some(row) => out.result(row, |out| out.line(&format!("{done}: {name}"))),
        None => Ok(()),
    }
}

fn add(
    args: AddArgs,
    mut all: Contexts,
    flags: &GlobalArgs,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    check_name(&args.name)?;
    let token = flags.token.clone().or_else(|| env.var("JACO_TOKEN"));
    // The saved token goes only to servers that the saved CA verifies.
    if token.is_none()
        && flags.ca_cert.is_none()
        && flags.ca_fingerprint.is_none()
        && !flags.server.is_empty()
        && let Some(saved) = all.contexts.get_mut(&args.name)
        && (saved.ca_cert.is_some() || saved.ca_fingerprint.is_some())
    {
        saved.servers.clone_from(&flags.server);
        if args.use_it {
            all.current = Some(args.name.clone());
        }
        return store(&all, &args.name, env, out, "Updated context");
    }
    let (Some(token), false) = (token, flags.server.is_empty()) else {
        return Err(Error::IncompleteContext);
    };
    let ca_cert = flags
        .ca_cert
        .as_deref()
        .map(|path| {
            std::path::absolute(path)
                .and_then(|path| std::fs::metadata(&path).map(|_| path))
                .map_err(|source| Error::CaMissing { path: path.to_owned(), source })
        })
        .transpose()?;
    if ca_cert.is_none() && flags.ca_fingerprint.is_none() {
        out.warn("without --ca-cert or --ca-fingerprint the servers are not verified");
    }
    let mut context = Context::new(flags.server.clone(), token);
    context.ca_cert = ca_cert;
    context.ca_fingerprint = flags.ca_fingerprint.clone();
    all.contexts.insert(args.name.clone(), context);
    if args.use_it || all.current.is_none() {
        all.current = Some(args.name.clone());
    }
    store(&all, &args.name, env, out, "Added context")
}

fn rename(
    mut all: Contexts,
    name: &str,
    new_name: &str,
    env: &Environment,
    out: &mut Output,
) -> Result<(), Error> {
    check_name(new_name)?;
    let context = all.take(name)?;
    if all.contexts.contains_key(new_name) {
        let hint = format!("choose another name, or run `jaco context remove {new_name}` first");
        return Err(Error::usage(format!("the context {new_name} exists"), hint));
    }

    all.contexts.insert(new_name.to_owned(), context);
    if all.current.as_deref() == Some(name) {
        all.current = Some(new_name.to_owned());
    }
    store(&all, new_name, env, out, "Renamed context")
}

fn rows(all: &Contexts) -> Vec<ContextRow<'_>> {
    all.contexts
        .iter()
        .map(|(name, context)| ContextRow {
            name,
            current: all.current.as_ref() == Some(name),
            servers: &context.servers,
            ca_cert: context.ca_cert.as_deref(),
            ca_fingerprint: context.ca_fingerprint.as_deref(),
        })
        .collect()
}

fn list(all: &Contexts, out: &mut Output) -> Result<(), Error> {
    let rows = rows(all);
    out.result(&rows, |out| {
        let mut table = Table::new(&["NAME", "CURRENT", "SERVERS", "CA"]).with_optional(&["CA"]);
        for row in &rows {
            let ca = row
                .ca_cert
                .map(|p| p.display().to_string())
                .or_else(|| row.ca_fingerprint.map(str::to_owned))
                .unwrap_or_else(|| "not verified".to_owned());
            table.row([
                row.name.into(),
                if row.current { "yes".into() } else { "".into() },
                row.servers.join(",").into(),
                ca.into(),
            ]);
        }
        let table = table.render(out);
        out.text(&table)
    })
}
