//! Connects the input and output of a command in a container of this node to the streams of the API.

use futures::{
    StreamExt as _,
    future::BoxFuture,
    stream::{self, BoxStream},
};
use jaco_control::rpc::{CommandInput, CommandOutput, RunningCommand};
use jaco_model::error::ApiError;
use jaco_runtime::container::{Exec, ExecOutput, RuntimeError, Signal};
use tokio::{
    io::{AsyncWrite, AsyncWriteExt as _},
    sync::mpsc,
};

use super::api::convert_runtime_error;

/// Output chunks that are buffered for the reader.
const OUTPUT_BUFFER_CHUNKS: usize = 8;
/// Input chunks that are buffered while the command does not read. Signals and terminal sizes still pass until
/// this buffer is full.
const INPUT_BUFFER_CHUNKS: usize = 64;

/// The caller has closed the connection.
struct CallerGone;

/// The two ways in which the connection to a process ends.
pub(super) struct ProcessEnd {
    /// Waits for the exit code.
    pub(super) exit_code: BoxFuture<'static, Result<i64, RuntimeError>>,
    /// Ends a process whose caller has gone.
    pub(super) abandon: BoxFuture<'static, Result<(), RuntimeError>>,
}

/// Returns the running command with its input and output as streams. If the caller goes away, the command gets a hangup
/// signal, like after the loss of its terminal.
pub(super) fn connect_streams(
    exec: Exec,
    input: BoxStream<'static, CommandInput>,
) -> RunningCommand {
    let awaited = exec.control.clone();
    let signalled = exec.control.clone();
    let end = ProcessEnd {
        exit_code: Box::pin(async move { awaited.wait().await }),
        abandon: Box::pin(async move { signalled.signal(Signal::Hangup).await }),
    };
    connect_process(exec, input, end)
}

/// Returns a process with its input and output as streams.
pub(super) fn connect_process(
    exec: Exec,
    input: BoxStream<'static, CommandInput>,
    end: ProcessEnd,
) -> RunningCommand {
    let (sender, output) = mpsc::channel(OUTPUT_BUFFER_CHUNKS);
    RunningCommand { output, work: Box::pin(copy_streams(exec, end, input, sender)) }
}

type OutputSender = mpsc::Sender<Result<CommandOutput, ApiError>>;

/// Copies input and output until the process ends or the caller goes away.
async fn copy_streams(
    exec: Exec,
    ProcessEnd { exit_code, abandon }: ProcessEnd,
    mut input: BoxStream<'static, CommandInput>,
    sender: OutputSender,
) {
    let Exec { input: mut stdin, mut output, control } = exec;
    let (stdin_sender, stdin_receiver) = mpsc::channel(INPUT_BUFFER_CHUNKS);
    let input_task = async {
        let mut stdin_sender = Some(stdin_sender);
        while let Some(input) = input.next().await {
            let result = match input {
                CommandInput::Stdin(bytes) => {
                    if let Some(stdin_sender) = &stdin_sender {
                        // If the command has closed its input, the rest is discarded.
                        let _ = stdin_sender.send(bytes).await;
                    }
                    Ok(())
                }
                CommandInput::End => {
                    stdin_sender = None;
                    Ok(())
                }
                CommandInput::Resize(size) => control.resize(size).await,
                CommandInput::Signal(signal) => control.signal(signal).await,
            };
            if let Err(error) = result {
                tracing::warn!(%error, "cannot send a signal or a terminal size to a command");
            }
        }
        drop(stdin_sender);
        std::future::pending::<()>().await;
    };
    let output_task = async {
        while let Some(chunk) = output.next().await {
            let chunk = chunk.map(convert_output).map_err(convert_runtime_error);
            let failed = chunk.is_err();
            sender.send(chunk).await.map_err(|_| CallerGone)?;
            if failed {
                return Ok(());
            }
        }
        let end = exit_code.await.map(CommandOutput::Exited).map_err(convert_runtime_error);
        sender.send(end).await.map_err(|_| CallerGone)
    };
    let feeding = async { tokio::join!(input_task, write_stdin(&mut stdin, stdin_receiver)) };
    let ended = tokio::select! {
        ended = output_task => ended,
        ((), ()) = feeding => Ok(()),
        () = sender.closed() => Err(CallerGone),
    };
    if ended.is_ok() {
        return;
    }
    // A process that cannot write its output may not be able to stop.
    let discarding = output.chain(stream::pending()).for_each(|_| async {});
    tokio::select! {
        result = abandon => if let Err(error) = result {
            tracing::warn!(%error, "cannot end a process whose caller has gone");
        },
        () = discarding => {}
    }
}

fn convert_output(chunk: ExecOutput) -> CommandOutput {
    if chunk.stderr {
        CommandOutput::Stderr(chunk.bytes)
    } else {
        CommandOutput::Stdout(chunk.bytes)
    }
}

/// Writes the caller's input to the command, and closes it at the end.
async fn write_stdin(
    stdin: &mut std::pin::Pin<Box<dyn AsyncWrite + Send>>,
    mut stdin_receiver: mpsc::Receiver<bytes::Bytes>,
) {
    while let Some(bytes) = stdin_receiver.recv().await {
        if stdin.write_all(&bytes).await.is_err() {
            // The command has closed its input or has ended. Its output shows which.
            return;
        }
        if stdin_receiver.is_empty() {
            let _ = stdin.flush().await;
        }
    }
    let _ = stdin.shutdown().await;
}
