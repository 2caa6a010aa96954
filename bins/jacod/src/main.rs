//! The JACO daemon. It starts a [`jaco_engine::Node`] from a configuration file, and signals stop it.

mod config;
mod daemon;
mod detect;
mod export;
mod ingress;
mod logging;
mod notifier;
mod reload;
mod sandbox;
mod socket_store;
mod successor;
mod systemd;
mod watchdog;

use std::{
    path::{Path, PathBuf},
    process::ExitCode,
};

use clap::Parser;
use jaco_model::model::BackupRecipient;

/// The allocators of the C libraries are slow for many requests in parallel. With mimalloc, the resident memory
/// grows with each backup and copy.
#[global_allocator]
static ALLOCATOR: tikv_jemallocator::Jemalloc = tikv_jemallocator::Jemalloc;

/// Run a JACO cluster node.
#[derive(Debug, Parser)]
#[command(name = "jacod", version = jaco_model::build::describe(), about)]
struct Arguments {
    /// Path to the configuration file [default: /etc/jaco/jacod.yaml, if it exists]
    #[arg(long, value_name = "FILE", env = "JACO_CONFIG")]
    config: Option<PathBuf>,
    /// Validate the configuration file and exit
    #[arg(long)]
    check_config: bool,
    /// Kill the containers that may fail over before the daemon is back (run by the service manager after a failure)
    #[arg(long, conflicts_with_all = ["check_config", "check_data", "export_backup"])]
    fence: bool,
    /// Check that this version can read the running daemon's data (used by `jaco self-upgrade`)
    #[arg(long, hide = true, conflicts_with = "check_config")]
    check_data: bool,
    /// Write a backup of the data directory to standard output (used by `jaco backup --offline`)
    #[arg(long, hide = true, conflicts_with_all = ["check_config", "check_data"])]
    export_backup: bool,
    /// Public key of an additional recovery key that can decrypt this backup
    #[arg(long, hide = true, value_name = "KEY", requires = "export_backup")]
    recipient: Vec<BackupRecipient>,
}

fn main() -> ExitCode {
    let code = run(Arguments::parse());
    notifier::flush();
    code
}

fn run(arguments: Arguments) -> ExitCode {
    let (path, is_explicit) = match arguments.config {
        Some(path) => (path, true),
        None => (PathBuf::from(config::DEFAULT_PATH), false),
    };
    if arguments.export_backup {
        return export::run(arguments.recipient, &path, is_explicit);
    }
    if arguments.fence {
        return watchdog::fence(&path, is_explicit);
    }
    if arguments.check_data {
        return check_data(&path, is_explicit);
    }
    let config = match config::load(&path, is_explicit) {
        Ok(config) => config,
        Err(error) => {
            socket_store::discard_sockets();
            return fail(&error);
        }
    };
    if arguments.check_config {
        return ExitCode::SUCCESS;
    }
    match daemon::run(config, path, is_explicit) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => {
            if !error.is_after_start() {
                socket_store::discard_sockets();
            }
            fail(&error)
        }
    }
}

/// Checks that this version can continue from the data of the daemon that runs.
fn check_data(config: &Path, is_explicit: bool) -> ExitCode {
    let data_dir = match export::find_data_dir(config, is_explicit) {
        Ok(data_dir) => data_dir,
        Err(error) => return fail(&error),
    };
    match jaco_engine::node::check_data(&data_dir) {
        Ok(()) => ExitCode::SUCCESS,
        Err(error) => fail(&error),
    }
}

/// Prints the error with its causes on one line of standard error, which the journal also keeps.
fn fail(error: &dyn std::error::Error) -> ExitCode {
    let mut text = format!("Error: {error}");
    let mut cause = error.source();
    while let Some(inner) = cause {
        text.push_str(&format!(": {inner}"));
        cause = inner.source();
    }
    eprintln!("{text}");
    ExitCode::FAILURE
}
