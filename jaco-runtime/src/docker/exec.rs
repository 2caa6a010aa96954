//! Runs commands in containers of the Docker engine.

use std::{
    fs,
    sync::{Arc, OnceLock},
    time::Duration,
};

use async_trait::async_trait;
use bollard::{
    models::{ExecConfig, ExecInspectResponse},
    query_parameters::ResizeExecOptionsBuilder,
};
use futures::{Stream, StreamExt, stream};
use rustix::process::{
    Pid, PidfdFlags, getpgid, kill_process_group, pidfd_open, pidfd_send_signal,
};
use tokio::{io::ReadHalf, time::Instant};
use tokio_util::{codec::FramedRead, io::ReaderStream};

use super::{
    DockerRuntime,
    error::EngineResult as _,
    hijack::{FrameDecoder, RawStream, hijack},
};
use crate::container::{
    Exec, ExecCommand, ExecControl, ExecOutput, ExecStream, RuntimeError, Signal, TerminalSize,
};

const MIN_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// A command may close its output long before it ends.
const MAX_POLL_INTERVAL: Duration = Duration::from_secs(1);
/// A command stays pending for good if its container stops or is paused at the wrong moment.
const MAX_PENDING_TIME: Duration = Duration::from_secs(10);

impl DockerRuntime {
    pub(super) async fn run_command(
        &self,
        id: &str,
        request: &ExecCommand,
    ) -> Result<Exec, RuntimeError> {
        let client = self.client().await?;
        let created = client.create_exec(id, config(request)).await;
        let exec = match created.engine(self, "exec") {
            Ok(created) => created.id,
            // The container is stopped, paused or restarting.
            Err(RuntimeError::Conflict { message }) => {
                return Err(RuntimeError::NotRunning { message });
            }
            Err(error) => return Err(error),
        };
        let path = format!("/v{}/exec/{exec}/start", client.client_version());
        let terminal = request.terminal.is_some();
        let body = serde_json::json!({ "Detach": false, "Tty": terminal }).to_string();
        let started = hijack(self.socket(), &path, body, "exec").await;
        let stream = started.map_err(|error| match error {
            RuntimeError::Conflict { message } => RuntimeError::NotRunning { message },
            error => error,
        })?;
        let (reader, writer) = tokio::io::split(stream);
        let running = Arc::new(DockerExec {
            runtime: self.clone(),
            exec,
            terminal,
            refusal: OnceLock::new(),
        });
        if let Some(size) = request.terminal {
            running.set_initial_size(size).await;
        }
        let pieces = self.decode_output(reader, terminal);
        let output = Arc::clone(&running).without_refusal(pieces);
        Ok(Exec { input: Box::pin(writer), output, control: running })
    }

    /// Decodes the output of a process. The engine sends a terminal's output without frames.
    pub(super) fn decode_output(&self, reader: ReadHalf<RawStream>, terminal: bool) -> ExecStream {
        let endpoint = self.socket().display().to_string();
        let broken = move |e: std::io::Error| RuntimeError::Unreachable {
            endpoint: endpoint.clone(),
            source: e.into(),
        };
        if terminal {
            let plain = |bytes| ExecOutput { stderr: false, bytes };
            ReaderStream::new(reader).map(move |b| b.map(plain).map_err(&broken)).boxed()
        } else {
            FramedRead::new(reader, FrameDecoder::default())
                .map(move |f| f.map_err(&broken))
                .boxed()
        }
    }
}

fn config(request: &ExecCommand) -> ExecConfig {
    let environment = request.environment.iter().map(|(key, value)| format!("{key}={value}"));
    ExecConfig {
        attach_stdin: Some(request.stdin),
        attach_stdout: Some(true),
        attach_stderr: Some(true),
        // Engines before API 1.42 ignore this: see `set_initial_size`.
        console_size: request.terminal.map(|t| vec![t.rows.into(), t.columns.into()]),
        tty: Some(request.terminal.is_some()),
        env: Some(environment.collect::<Vec<_>>()).filter(|e| !e.is_empty()),
        cmd: Some(request.command.clone()),
        user: request.user.clone(),
        working_dir: request.working_dir.clone(),
        privileged: Some(request.privileged),
        ..ExecConfig::default()
    }
}

/// A command that the engine has started or refused to start.
struct DockerExec {
    runtime: DockerRuntime,
    exec: String,
    terminal: bool,
    /// The message that the engine wrote instead of output because it could not start the command.
    refusal: OnceLock<String>,
}

fn is_running(seen: &ExecInspectResponse) -> bool {
    seen.running.unwrap_or_default()
}

/// Returns whether the engine has yet to start the command. It opens the streams before it does.
fn is_pending(seen: &ExecInspectResponse) -> bool {
    !is_running(seen) && seen.exit_code.is_none()
}

fn process_id(seen: &ExecInspectResponse) -> Option<Pid> {
    seen.pid.and_then(|p| p.try_into().ok()).and_then(Pid::from_raw)
}

/// Returns the exit code of a command that has ended without ever having a process.
fn start_refusal(seen: &ExecInspectResponse) -> Option<i64> {
    let code = seen.exit_code.filter(|code| matches!(code, 126 | 127))?;
    (!is_running(seen) && process_id(seen).is_none()).then_some(code)
}

fn next_poll_interval(interval: Duration) -> Duration {
    (interval * 2).min(MAX_POLL_INTERVAL)
}

impl DockerExec {
    async fn inspect_command(&self) -> Result<ExecInspectResponse, RuntimeError> {
        let client = self.runtime.client().await?;
        match client.inspect_exec(&self.exec).await.engine(&self.runtime, "exec") {
            Err(RuntimeError::NotFound { .. }) => Err(RuntimeError::NotRunning {
                message: "the container has ended and was removed".to_owned(),
            }),
            other => other,
        }
    }

    /// Waits until the command has a process or has ended without one.
    async fn wait_until_started(&self) -> Result<ExecInspectResponse, RuntimeError> {
        let began = Instant::now();
        let mut interval = MIN_POLL_INTERVAL;
        loop {
            let seen = self.inspect_command().await?;
            let may_start = is_pending(&seen) && began.elapsed() < MAX_PENDING_TIME;
            let is_starting = is_running(&seen) && process_id(&seen).is_none();
            if !may_start && !is_starting {
                return Ok(seen);
            }
            tokio::time::sleep(interval).await;
            interval = next_poll_interval(interval);
        }
    }

    /// Sets the size of the terminal, for engines that ignore it at the start. A command that ends at once needs no
    /// size.
    async fn set_initial_size(&self, size: TerminalSize) {
        let resized = match self.wait_until_started().await {
            Ok(seen) if is_running(&seen) => self.resize(size).await,
            other => other.map(drop),
        };
        if let Err(error) = resized {
            tracing::debug!(%error, "cannot set the size of the terminal");
        }
    }

    /// Returns the output without the engine's message about a command that could not be started. The message looks
    /// like output, and only the state of the command reveals it. It is kept for [`ExecControl::wait`].
    fn without_refusal(
        self: Arc<Self>,
        pieces: impl Stream<Item = Result<ExecOutput, RuntimeError>> + Send + Unpin + 'static,
    ) -> ExecStream {
        let state = (self, pieces, true);
        stream::unfold(state, |(running, mut pieces, first)| async move {
            let piece = pieces.next().await?;
            if first && let Ok(output) = &piece {
                let seen = running.inspect_command().await;
                if seen.is_ok_and(|seen| start_refusal(&seen).is_some()) {
                    let mut words = output.bytes.to_vec();
                    while let Some(Ok(more)) = pieces.next().await {
                        words.extend_from_slice(&more.bytes);
                    }
                    let words = String::from_utf8_lossy(&words).trim().to_owned();
                    // The first piece comes only once, so the message is set only once.
                    let _ = running.refusal.set(words);
                    return None;
                }
            }
            Some((piece, (running, pieces, false)))
        })
        .boxed()
    }
}

#[async_trait]
impl ExecControl for DockerExec {
    async fn resize(&self, size: TerminalSize) -> Result<(), RuntimeError> {
        if !self.terminal {
            return Ok(());
        }
        let options =
            ResizeExecOptionsBuilder::default().h(size.rows.into()).w(size.columns.into()).build();
        let client = self.runtime.client().await?;
        client.resize_exec(&self.exec, options).await.engine(&self.runtime, "resize")
    }

    /// Sends the signal directly, because the engine has no request for it. The process is found by its id on this
    /// host, and must be in a control group of its container. This fails for an engine on another host.
    async fn signal(&self, signal: Signal) -> Result<(), RuntimeError> {
        let seen = self.wait_until_started().await?;
        let (true, Some(pid)) = (is_running(&seen), process_id(&seen)) else { return Ok(()) };
        let failed = |message: String| RuntimeError::Refused { status: 500, message };
        let handle = match pidfd_open(pid, PidfdFlags::empty()) {
            Ok(handle) => handle,
            Err(rustix::io::Errno::SRCH) => return Ok(()),
            Err(e) => return Err(failed(format!("cannot signal process {pid:?}: {e}"))),
        };
        let container = seen.container_id.unwrap_or_default();
        let groups = fs::read_to_string(format!("/proc/{}/cgroup", pid.as_raw_nonzero()));
        if container.is_empty() || !groups.is_ok_and(|text| text.contains(&container)) {
            let message = "this node does not see the processes of this container".to_owned();
            return Err(failed(message));
        }

        // As on a terminal, a hangup also reaches the commands that a shell has started.
        let sent = if signal == Signal::Hangup && getpgid(Some(pid)) == Ok(pid) {
            kill_process_group(pid, number(signal))
        } else {
            pidfd_send_signal(&handle, number(signal))
        };
        match sent {
            Ok(()) | Err(rustix::io::Errno::SRCH) => Ok(()),
            Err(e) => Err(failed(format!("cannot signal process {pid:?}: {e}"))),
        }
    }

    async fn wait(&self) -> Result<i64, RuntimeError> {
        let mut interval = MIN_POLL_INTERVAL;
        loop {
            let seen = self.inspect_command().await?;
            if let Some(exit_code) = start_refusal(&seen) {
                let unsaid = || "the command could not be started".to_owned();
                let message = self.refusal.get().cloned().unwrap_or_else(unsaid);
                return Err(RuntimeError::CannotExecute { exit_code, message });
            }
            if let (false, Some(code)) = (is_running(&seen), seen.exit_code) {
                return Ok(code);
            }
            tokio::time::sleep(interval).await;
            interval = next_poll_interval(interval);
        }
    }
}

fn number(signal: Signal) -> rustix::process::Signal {
    use rustix::process::Signal as S;
    match signal {
        Signal::Hangup => S::HUP,
        Signal::Interrupt => S::INT,
        Signal::Quit => S::QUIT,
        Signal::Kill => S::KILL,
        Signal::User1 => S::USR1,
        Signal::User2 => S::USR2,
        Signal::Terminate => S::TERM,
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::docker::mock::{Answer, MockEngine};

    const INSPECT: &str = "GET /exec/a/json";
    const PENDING: Answer = (INSPECT, &[r#"{"Running": false, "ExitCode": null, "Pid": 0}"#]);
    const STARTING: Answer = (INSPECT, &[r#"{"Running": true, "ExitCode": null, "Pid": 0}"#]);
    const RUNNING: Answer = (INSPECT, &[r#"{"Running": true, "ExitCode": null, "Pid": 7}"#]);
    const REFUSED: Answer = (INSPECT, &[r#"{"Running": false, "ExitCode": 126, "Pid": 0}"#]);

    async fn wait_for_start(answers: &'static [Answer]) -> ExecInspectResponse {
        let engine = MockEngine::start("1.47", json!({}), answers);
        let command = DockerExec {
            runtime: engine.runtime(),
            exec: "a".to_owned(),
            terminal: false,
            refusal: OnceLock::new(),
        };
        command.wait_until_started().await.unwrap()
    }

    #[tokio::test]
    async fn a_pending_command_is_not_mistaken_for_one_that_has_ended() {
        assert_eq!(wait_for_start(&[PENDING, STARTING, RUNNING]).await.pid, Some(7));
        assert_eq!(wait_for_start(&[PENDING, REFUSED]).await.exit_code, Some(126));
    }
}
