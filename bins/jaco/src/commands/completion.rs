//! Implements `jaco completion`. The script calls `jaco` itself, so it completes names of the cluster, too.

use clap::Args;
use clap_complete::env::Shells;

use crate::{
    error::Error,
    output::{Output, Printable},
};

/// The arguments of `jaco completion`.
#[derive(Debug, Args)]
#[command(after_help = "To enable in bash: echo 'source <(jaco completion bash)' >> ~/.bashrc")]
pub struct CompletionArgs {
    /// Shell to generate the script for.
    #[arg(value_parser = ["bash", "zsh", "fish", "elvish", "powershell"])]
    pub shell: String,
}

/// Prints the script.
///
/// # Errors
/// When the shell is not supported.
pub fn run(args: &CompletionArgs, out: &mut Output) -> Result<(), Error> {
    let shells = Shells::builtins();
    let shell = shells.completer(&args.shell).ok_or_else(|| Error::Shell(args.shell.clone()))?;
    let mut script = Vec::new();
    shell
        .write_registration("COMPLETE", "jaco", "jaco", "jaco", &mut script)
        .map_err(Error::Output)?;
    out.text(&Printable::from_lines(&String::from_utf8_lossy(&script)))
}
