//! Implements `jaco exec`, which runs a command in a container on any node.
//!
//! Passes input, output and the exit code through unchanged. With a terminal, also passes on keys and the
//! terminal's size; without one, the signals that this program receives.

use std::{collections::BTreeMap, time::Duration};

use bytes::BytesMut;
use clap::Args;
use futures::StreamExt as _;
use jaco_client::{Client, Deaf, Exec, ExecEvent, ExecInput, ExecOutput};
use jaco_model::model::{ExecCommand, Signal, TerminalSize};
use tokio::{
    io::{AsyncRead, AsyncReadExt as _},
    signal::unix::{SignalKind, signal},
};

use crate::{
    args::{complete, target::Container},
    error::Error,
    output::Output,
    project::ProjectArgs,
    terminal::{TerminalMode, size},
};

/// Bytes of input in one message.
const INPUT_CHUNK_BYTES: usize = 32 << 10;
/// Maximum time until a signal is sent.
const SIGNAL_TIMEOUT: Duration = Duration::from_secs(1);
/// The size of a terminal that does not report it.
const DEFAULT_TERMINAL_SIZE: TerminalSize = TerminalSize { rows: 24, columns: 80 };

/// The arguments of `jaco exec`.
#[derive(Debug, Args)]
pub struct ExecArgs {
    /// Replica to run the command in. For a service, the healthiest replica is used.
    #[arg(value_name = "REPLICA|DEPLOYMENT/SERVICE", add = complete::containers())]
    pub container: String,
    /// Pass standard input to the command.
    #[arg(short, long)]
    pub interactive: bool,
    /// Allocate a pseudo-terminal.
    #[arg(short, long)]
    pub tty: bool,
    /// Pass standard input without a pseudo-terminal, like `docker compose exec -T`.
    #[arg(short = 'T', long, alias = "no-TTY", conflicts_with = "tty")]
    pub no_tty: bool,
    #[command(flatten)]
    #[allow(missing_docs)]
    pub process: ProcessArgs,
    /// Command to run, followed by its arguments.
    #[arg(required = true, trailing_var_arg = true, value_name = "COMMAND")]
    pub command: Vec<String>,
}

/// The options that `jaco exec` and `jaco run` share.
#[derive(Debug, Args)]
pub struct ProcessArgs {
    /// Set an environment variable. If VALUE is omitted, the local value is used.
    #[arg(short, long, value_name = "NAME[=VALUE]")]
    pub env: Vec<String>,
    /// User to run the command as (default: the container's user).
    #[arg(short, long, value_name = "USER[:GROUP]")]
    pub user: Option<String>,
    /// Working directory for the command (default: the container's working directory).
    #[arg(short, long, value_name = "PATH")]
    pub workdir: Option<String>,
}

impl ProcessArgs {
    pub(super) fn to_command(&self, command: &[String]) -> ExecCommand {
        ExecCommand {
            command: command.to_vec(),
            environment: environment(&self.env, |name| std::env::var(name).ok()),
            user: self.user.clone(),
            working_dir: self.workdir.clone(),
            ..ExecCommand::default()
        }
    }
}

/// Runs the command until it ends. Its exit code becomes the exit code of this program.
///
/// # Errors
/// `replica_not_found`, `replica_not_running`, `exec_failed`; [`Error::Exited`] when the exit code is not 0.
pub async fn run(
    args: &ExecArgs,
    project: &ProjectArgs,
    client: &Client,
    out: &mut Output,
) -> Result<(), Error> {
    let container: Container = project.resolve(&args.container, client).await?;
    let interactive = args.interactive || args.no_tty;
    let terminal = args.tty.then(terminal_size);
    let command =
        ExecCommand { terminal, stdin: interactive, ..args.process.to_command(&args.command) };
    let exec = client.exec(&container.target(), &command).await?;
    let ended = connect(exec, interactive, args.tty, out).await;
    // By now, a caller that has no input has closed its pipe.
    if !interactive && (out.has_redirected_input)() {
        out.warn("standard input was not passed to the command; add -i to pass it");
    }
    match ended? {
        (0, is_silent) => {
            // A shell or database client without input ends like this.
            if is_silent && !interactive && out.can_ask() {
                out.hint("the command ended without output; for an interactive session, add -it");
            }
            Ok(())
        }
        (code, _) => Err(Error::Exited(code)),
    }
}

pub(super) fn terminal_size() -> TerminalSize {
    size().unwrap_or(DEFAULT_TERMINAL_SIZE)
}

/// Connects a command to this process until it ends. Returns its exit code, and true if it printed nothing.
pub(super) async fn connect(
    exec: Exec,
    interactive: bool,
    tty: bool,
    out: &mut Output,
) -> Result<(i32, bool), Error> {
    let raw = || TerminalMode::raw().map_err(Error::Terminal)?.ok_or(Error::NoTerminal);
    let _raw = (tty && interactive).then(raw).transpose()?;
    let typing = async {
        // If the command no longer accepts input, it has ended, and its output tells how.
        let _ = forward_input(interactive, tokio::io::stdin(), &exec.input).await;
        std::future::pending::<()>().await;
    };
    let mut is_silent = true;
    let code = tokio::select! {
        ended = print_output(exec.output, &mut is_silent, out) => ended,
        end = forward_signals(tty, &exec.input) => end,
        () = typing => Err(Error::ConnectionLost),
    };
    Ok((code?, is_silent))
}

/// Parses environment variables as `docker exec` does.
fn environment(set: &[String], here: impl Fn(&str) -> Option<String>) -> BTreeMap<String, String> {
    set.iter()
        .filter_map(|entry| match entry.split_once('=') {
            Some((name, value)) => Some((name.to_owned(), value.to_owned())),
            None => here(entry).map(|value| (entry.clone(), value)),
        })
        .collect()
}

/// Forwards input until it ends.
async fn forward_input(
    interactive: bool,
    mut input: impl AsyncRead + Unpin,
    to: &ExecInput,
) -> Result<(), Deaf> {
    if !interactive {
        return Ok(());
    }
    let mut piece = BytesMut::new();
    loop {
        piece.reserve(INPUT_CHUNK_BYTES);
        // An input that fails is at its end.
        match input.read_buf(&mut piece).await {
            Ok(0) | Err(_) => return to.end().await,
            Ok(_) => to.write(piece.split().freeze()).await?,
        }
    }
}

/// Forwards signals and changes of the terminal's size. Returns the exit code for this program on a second
/// signal or, with a terminal, on the first one: there, Ctrl-C is sent to the command as a key.
async fn forward_signals(tty: bool, to: &ExecInput) -> Result<i32, Error> {
    let listen = |kind| signal(kind).map_err(Error::Terminal);
    let mut resized = listen(SignalKind::window_change())?;
    let mut interrupted = listen(SignalKind::interrupt())?;
    let mut quit = listen(SignalKind::quit())?;
    let mut terminated = listen(SignalKind::terminate())?;
    let mut hung_up = listen(SignalKind::hangup())?;
    let mut reported = false;
    loop {
        let signal = tokio::select! {
            _ = resized.recv(), if tty => {
                if let Some(size) = size() {
                    // If the command does not accept this, it has ended.
                    let _ = to.resize(size).await;
                }
                continue;
            }
            _ = interrupted.recv() => Signal::Interrupt,
            _ = quit.recv() => Signal::Quit,
            _ = terminated.recv() => Signal::Terminate,
            _ = hung_up.recv() => Signal::Hangup,
        };
        if tty || std::mem::replace(&mut reported, true) {
            return Ok(128 + i32::from(signal.number()));
        }
        // The signal queues behind input. If the command does not read its input, the signal would wait
        // forever.
        let _ = tokio::time::timeout(SIGNAL_TIMEOUT, to.signal(signal)).await;
    }
}

/// Prints the output of the command and returns its exit code.
async fn print_output(
    mut output: ExecOutput,
    is_silent: &mut bool,
    out: &mut Output,
) -> Result<i32, Error> {
    while let Some(event) = output.next().await {
        match event? {
            ExecEvent::Stdout(bytes) => out.bytes(&bytes)?,
            ExecEvent::Stderr(bytes) => out.error_bytes(&bytes),
            ExecEvent::Exited(code) => return Ok(code),
        }
        *is_silent = false;
    }
    Err(Error::ConnectionLost)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn variables_are_given_or_taken_from_here() {
        let here = |name: &str| (name == "HOME").then(|| "/root".to_owned());
        let set = ["A=1", "B=", "C=x=y", "HOME", "NOPE"].map(str::to_owned);
        let expected = [("A", "1"), ("B", ""), ("C", "x=y"), ("HOME", "/root")];
        let expected = expected.map(|(k, v)| (k.to_owned(), v.to_owned())).into();
        assert_eq!(environment(&set, here), expected);
    }
}
