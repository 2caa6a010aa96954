//! Starts, watches and stops one process.

use std::{
    io,
    os::unix::process::ExitStatusExt as _,
    process::{ExitStatus, Stdio},
    time::Duration,
};

use jaco_engine::api::model::ContainerSpec;
use rustix::process::{Pid, Signal, kill_process_group};
use tokio::{
    io::{AsyncBufReadExt, AsyncRead, BufReader},
    process::{Child, Command},
    sync::oneshot,
    time::timeout,
};

/// Starts the command of a service, in its own process group.
pub(crate) fn spawn(spec: &ContainerSpec) -> io::Result<Child> {
    let mut words = spec.entrypoint.iter().flatten().chain(spec.command.iter().flatten());
    let program = words.next().map_or("true", String::as_str);
    let mut command = Command::new(program);
    command.args(words).env_clear().env("PATH", "/usr/bin:/bin");
    let set = spec.environment.iter().filter_map(|(k, v)| v.as_ref().map(|v| (k, v)));
    command.envs(set).process_group(0).kill_on_drop(true);
    command.stdin(Stdio::null()).stdout(Stdio::piped()).stderr(Stdio::piped());
    command.spawn().map_err(|error| io::Error::new(error.kind(), format!("{program}: {error}")))
}

/// Waits until the process ends by itself, or stops it after a message with its grace period. Returns its exit code.
pub(crate) async fn wait_until_ended(mut child: Child, stop: oneshot::Receiver<Duration>) -> i64 {
    let group = child.id().and_then(|id| Pid::from_raw(id.try_into().ok()?));
    let send = |signal| {
        if let Some(group) = group {
            // The processes may have ended already.
            let _ = kill_process_group(group, signal);
        }
    };
    let ended = tokio::select! {
        ended = child.wait() => ended,
        Ok(grace_period) = stop => {
            // A real engine would send the stop signal of the service.
            send(Signal::TERM);
            match timeout(grace_period, child.wait()).await {
                Ok(ended) => ended,
                Err(_) => {
                    send(Signal::KILL);
                    child.wait().await
                }
            }
        }
    };
    ended.map_or(137, exit_code)
}

/// Returns the exit code as shells do: 128 and the signal if one has ended the process.
fn exit_code(status: ExitStatus) -> i64 {
    let signal = || status.signal().map(|signal| 128 + signal);
    status.code().or_else(signal).map_or(137, i64::from)
}

/// Calls `line` with every line of an output of the process.
pub(crate) async fn read_lines(
    output: Option<impl AsyncRead + Unpin>,
    mut line: impl FnMut(String),
) {
    let Some(output) = output else { return };
    let mut lines = BufReader::new(output).lines();
    while let Ok(Some(text)) = lines.next_line().await {
        line(text);
    }
}
