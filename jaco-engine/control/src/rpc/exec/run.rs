//! Runs commands in containers of this node.

use std::sync::Arc;

use futures::{StreamExt as _, stream::BoxStream};
use jaco_model::{
    error::ApiError,
    model::{ExecCommand, ReplicaId},
    pb::{self, exec_input, exec_output},
};
use tonic::{Response, Status};

use super::super::{Api, CommandInput, CommandOutput, RunningCommand};
use crate::rpc::transport::stream::{Answers, Gone, StreamClient, answers};

/// Maximum number of characters of a program's name in the audit log.
const MAX_PROGRAM_CHARS: usize = 64;

/// Returns the facts about a command for the audit log: the program and its number of arguments.
pub(in crate::rpc) fn facts(command: &ExecCommand) -> [(&'static str, String); 4] {
    let program = command.command.first().map(String::as_str).unwrap_or_default();
    // A command line in a single word may contain secrets: only its first part is the name.
    let program = program.split_whitespace().next().unwrap_or_default();
    let program: String = program.chars().take(MAX_PROGRAM_CHARS).collect();
    let arguments = command.command.len().saturating_sub(1);
    [
        ("action", "run".to_owned()),
        ("program", program),
        ("arguments", arguments.to_string()),
        ("terminal", command.terminal.is_some().to_string()),
    ]
}

/// Returns the input that the caller sends, up to the first message that cannot be read.
pub(in super::super) fn inputs(
    messages: BoxStream<'static, Option<pb::ExecInput>>,
) -> BoxStream<'static, CommandInput> {
    messages
        .map(|message| match message?.input? {
            exec_input::Input::Stdin(bytes) => Some(CommandInput::Stdin(bytes)),
            exec_input::Input::End(_) => Some(CommandInput::End),
            exec_input::Input::Resize(size) => Some(CommandInput::Resize(size.try_into().ok()?)),
            exec_input::Input::Signal(signal) => {
                let signal = pb::ExecSignal::try_from(signal).ok()?.try_into().ok()?;
                Some(CommandInput::Signal(signal))
            }
            exec_input::Input::Start(_) => None,
        })
        .take_while(|input| std::future::ready(input.is_some()))
        .filter_map(std::future::ready)
        .boxed()
}

/// Runs a command in a container of this node.
pub(in super::super) async fn run(
    api: &Arc<Api>,
    replica: &ReplicaId,
    container: &str,
    command: ExecCommand,
    inputs: BoxStream<'static, CommandInput>,
) -> Result<Response<Answers<pb::ExecOutput>>, Status> {
    let running = api.containers.run(container, command, inputs).await?;
    let own = Arc::clone(api);
    let replica = replica.clone();
    Ok(answers(api, |client| {
        Box::pin(async move {
            match send_output(&own, &replica, running, &client).await? {
                Ok(code) => send_exit_code(code, &client).await?,
                Err(error) => client.fail(error).await,
            }
            Ok(())
        })
    }))
}

/// Tells the client where its process has started.
pub(in crate::rpc) async fn announce(
    api: &Api,
    replica: &ReplicaId,
    client: &StreamClient<pb::ExecOutput>,
) -> Result<(), Gone> {
    let place = pb::ReplicaPlace { replica: replica.to_string(), node: api.node.to_string() };
    client.send(pb::ExecOutput { output: Some(exec_output::Output::Started(place)) }).await
}

/// Sends the output of a process to its client. Returns the exit code, or the reason why there is none.
pub(in crate::rpc) async fn send_output(
    api: &Api,
    replica: &ReplicaId,
    RunningCommand { mut output, work }: RunningCommand,
    client: &StreamClient<pb::ExecOutput>,
) -> Result<Result<i64, ApiError>, Gone> {
    // This task does not end with the listener: it must end the process when the output is dropped.
    api.streams.spawn(work);
    announce(api, replica, client).await?;
    loop {
        let next = tokio::select! {
            next = output.recv() => next.ok_or(Gone)?,
            () = client.gone() => return Err(Gone),
        };
        let output = match next {
            Ok(CommandOutput::Stdout(bytes)) => exec_output::Output::Stdout(bytes),
            Ok(CommandOutput::Stderr(bytes)) => exec_output::Output::Stderr(bytes),
            Ok(CommandOutput::Exited(code)) => return Ok(Ok(code)),
            Err(error) => return Ok(Err(error)),
        };
        client.send(pb::ExecOutput { output: Some(output) }).await?;
    }
}

pub(in crate::rpc) async fn send_exit_code(
    code: i64,
    client: &StreamClient<pb::ExecOutput>,
) -> Result<(), Gone> {
    let code = exec_output::Output::ExitCode(i32::try_from(code).unwrap_or(i32::MAX));
    client.send(pb::ExecOutput { output: Some(code) }).await
}
