//! Implements `jaco cert …`.

use std::{
    io::{Read as _, stdin},
    path::{Path, PathBuf},
};

use clap::{Args, Subcommand};
use jaco_client::{CertChanged, Client, ImportCert};
use serde::Serialize;

use crate::{
    args::complete,
    error::{Error, FileError},
    output::{Output, style::upper},
    resources::certs,
};

/// Limits how much is read of a PEM file. It is larger than any chain or key, so that the cluster reports
/// the real limit.
const MAX_PEM_BYTES: u64 = 1 << 20;

/// The subcommands of `jaco cert`.
#[derive(Debug, Subcommand)]
pub enum Command {
    /// List each domain's certificate, or the reason it is missing.
    #[command(visible_alias = "ls")]
    List,
    /// Import a certificate and its private key for a domain.
    Import(ImportArgs),
    /// Retry obtaining a certificate immediately.
    Renew {
        /// Domain of the certificate.
        #[arg(add = complete::certs())]
        domain: String,
    },
    /// Remove a certificate that is not used by any route.
    #[command(visible_alias = "rm")]
    Remove {
        /// Domain of the certificate.
        #[arg(add = complete::certs())]
        domain: String,
    },
}

/// The arguments of `jaco cert import`.
#[derive(Debug, Args)]
pub struct ImportArgs {
    /// Domain name, or a wildcard such as `*.example.com`.
    pub domain: String,
    /// PEM file containing the certificate followed by its intermediates (`-` for standard input).
    #[arg(long, value_name = "FILE")]
    pub cert: PathBuf,
    /// PEM file containing the unencrypted private key (`-` for standard input).
    #[arg(long, value_name = "FILE")]
    pub key: PathBuf,
}

#[derive(Serialize)]
struct CertRemovalReport<'a> {
    domain: &'a str,
    removed: bool,
}

/// Runs a subcommand.
///
/// # Errors
/// Any error of the subcommand.
pub async fn run(command: Command, client: &Client, out: &mut Output) -> Result<(), Error> {
    match command {
        Command::List => certs::run(client, out).await,
        Command::Import(args) => import(args, client, out).await,
        Command::Renew { domain } => renew(&domain, client, out).await,
        Command::Remove { domain } => {
            client.remove_cert(&domain).await?;
            let done = CertRemovalReport { domain: &domain, removed: true };
            out.result(&done, |out| out.line(&format!("Removed the certificate for {domain}")))
        }
    }
}

async fn import(args: ImportArgs, client: &Client, out: &mut Output) -> Result<(), Error> {
    let input = Path::new("-");
    if args.cert == input && args.key == input {
        return Err(Error::StdinUsedTwice);
    }
    let chain = text(&args.cert)?;
    let key = text(&args.key)?;
    let imported = client.import_cert(&ImportCert { domain: args.domain, chain, key }).await?;
    out.result(&imported, |out| {
        let CertChanged { certificate: row, changed } = &imported;
        if !changed {
            return out.line(&format!("The certificate for {} is unchanged", row.domain));
        }
        out.line(&format!("Imported the certificate for {}", row.domain))?;
        if let Some(served) = &row.certificate {
            out.line(&format!("Issued by {}, valid until {}", served.issuer, served.not_after))?;
        }
        let users: Vec<_> = row.deployments.iter().map(ToString::to_string).collect();
        if users.is_empty() { Ok(()) } else { out.line(&format!("Used by {}", users.join(", "))) }
    })
}

async fn renew(domain: &str, client: &Client, out: &mut Output) -> Result<(), Error> {
    let renewed = client.renew_cert(domain).await?;
    out.result(&renewed, |out| {
        if renewed.changed {
            out.line(&format!(
                "Retrying the certificate for {domain} now; `jaco cert list` shows the progress"
            ))
        } else {
            out.line(&format!(
                "Nothing to retry: {domain} is {}",
                upper(&renewed.certificate.phase)
            ))
        }
    })
}

/// Reads a PEM file, or standard input for `-`. Replaces what is not UTF-8: the cluster then reports that
/// the text is not PEM.
fn text(path: &Path) -> Result<String, Error> {
    let mut bytes = Vec::new();
    let (path, read) = if path == Path::new("-") {
        (Path::new("standard input"), stdin().take(MAX_PEM_BYTES).read_to_end(&mut bytes))
    } else {
        let file = std::fs::File::open(path);
        (path, file.and_then(|f| f.take(MAX_PEM_BYTES).read_to_end(&mut bytes)))
    };
    read.map_err(|source| Error::File {
        path: path.to_owned(),
        source: FileError::Read { source },
    })?;
    Ok(String::from_utf8_lossy(&bytes).into_owned())
}
