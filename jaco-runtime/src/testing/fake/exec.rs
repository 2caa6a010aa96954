//! Runs commands in containers of the engine in memory.

use std::{collections::BTreeMap, sync::Arc};

use async_trait::async_trait;
use futures::{StreamExt as _, stream};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, BufReader, DuplexStream},
    sync::{mpsc, watch},
};

use super::{
    FakeRuntime, Op,
    shell::{FakeShell, with_crlf},
};
use crate::container::{
    Exec, ExecCommand, ExecControl, ExecOutput, RuntimeError, Signal, TerminalSize,
};
use crate::testing::program::ProgramAction;

/// Bytes of a pipe, and pieces of output, that wait for a reader.
const PIPE_BYTES: usize = 16 << 10;
const MAX_QUEUED_PIECES: usize = 4;

/// The result of a command: its exit code, or the code and message when it could not be started.
type CommandEnd = Result<i64, (i64, String)>;

/// Controls a running command.
struct FakeProcess {
    engine: FakeRuntime,
    container: String,
    size: watch::Sender<TerminalSize>,
    signals: mpsc::UnboundedSender<Signal>,
    end: watch::Receiver<Option<CommandEnd>>,
}

#[async_trait]
impl ExecControl for FakeProcess {
    async fn resize(&self, size: TerminalSize) -> Result<(), RuntimeError> {
        self.size.send_replace(size);
        Ok(())
    }
    async fn signal(&self, signal: Signal) -> Result<(), RuntimeError> {
        self.engine.request(Op::Signal, &self.container).await?;
        // A command that has ended ignores the signal.
        let _ = self.signals.send(signal);
        Ok(())
    }
    async fn wait(&self) -> Result<i64, RuntimeError> {
        let mut end = self.end.clone();
        let gone = || RuntimeError::NotRunning { message: "the engine has ended".to_owned() };
        let end = end.wait_for(Option::is_some).await.map_err(|_| gone())?.clone();
        match end.ok_or_else(gone)? {
            Ok(code) => Ok(code),
            Err((exit_code, message)) => Err(RuntimeError::CannotExecute { exit_code, message }),
        }
    }
}

impl FakeRuntime {
    /// Lets the shell run the command of a container that has not started, instead of its program.
    fn take_main_command(&self, id: &str) -> Result<ExecCommand, RuntimeError> {
        let mut world = self.lock();
        let fake = world.container(id)?;
        fake.program.actions = vec![ProgramAction::Forever];
        let terminal = fake.request.spec.tty.then_some(TerminalSize { rows: 0, columns: 0 });
        let stdin = fake.request.spec.stdin_open;
        Ok(ExecCommand { command: fake.argv(), terminal, stdin, ..ExecCommand::default() })
    }

    /// Runs a command in a container. Without a request, runs the container's own command when it starts.
    pub(super) fn execute(
        &self,
        id: &str,
        request: Option<&ExecCommand>,
    ) -> Result<Exec, RuntimeError> {
        let is_main = request.is_none();
        let request = request.cloned().map_or_else(|| self.take_main_command(id), Ok)?;
        let (container, run, environment, directory, script) = {
            let mut world = self.lock();
            let script = FakeShell::script(&world.programs, &request.command);
            let fake = world.container(id)?;
            if !is_main && !fake.seen.status.is_alive() {
                let message = format!("Container {} is not running", fake.seen.id);
                return Err(RuntimeError::NotRunning { message });
            }
            let spec = &fake.request.spec;
            let own = spec.environment.iter();
            let own = own.filter_map(|(k, v)| Some((k.clone(), v.clone()?)));
            let environment: BTreeMap<_, _> = own.chain(request.environment.clone()).collect();
            let directory = request.working_dir.clone().or_else(|| spec.working_dir.clone());
            let directory = directory.unwrap_or_else(|| "/".to_owned());
            (fake.seen.id.clone(), fake.run, environment, directory, script)
        };
        let (typed, input) = tokio::io::duplex(PIPE_BYTES);
        let (output, written) = mpsc::channel(MAX_QUEUED_PIECES);
        let (signals, received) = mpsc::unbounded_channel();
        let first = request.terminal.unwrap_or(TerminalSize { rows: 0, columns: 0 });
        let (size, sized) = watch::channel(first);
        let (ended, end) = watch::channel(None);
        let input = match (request.stdin, request.terminal) {
            (false, _) => tokio::io::duplex(1).0,
            (true, None) => input,
            (true, Some(_)) => self.attach_terminal(input, signals.clone(), output.clone()),
        };
        let shell = FakeShell {
            engine: self.clone(),
            container: container.clone(),
            environment,
            directory,
            input: BufReader::new(input),
            output,
            terminal: request.terminal.map(|_| sized),
        };
        let engine = self.clone();
        let held = container.clone();
        tokio::spawn(async move {
            if is_main {
                // The start ends the run with the number 0.
                engine.wait_until_ended(&held, run).await;
            }
            let run = run + u64::from(is_main);
            let end = match script {
                Ok(script) => Ok(engine.run_until_ended(shell, script, &held, run, received).await),
                Err(refusal) => Err(refusal),
            };
            if is_main {
                let (Ok(code) | Err((code, _))) = end;
                engine.finish(&held, Some(run), code, false);
            }
            ended.send_replace(Some(end));
        });
        let output = stream::unfold(written, |mut written| async move {
            let piece: ExecOutput = written.recv().await?;
            Some((Ok(piece), written))
        });
        Ok(Exec {
            input: Box::pin(typed),
            output: output.boxed(),
            control: Arc::new(FakeProcess { engine: self.clone(), container, size, signals, end }),
        })
    }

    /// Runs a command until it ends, receives a signal or loses its container.
    async fn run_until_ended(
        &self,
        shell: FakeShell,
        script: String,
        container: &str,
        run: u64,
        mut received: mpsc::UnboundedReceiver<Signal>,
    ) -> i64 {
        let signalled = async {
            match received.recv().await {
                Some(signal) => signal,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            code = shell.run(&script) => code,
            signal = signalled => 128 + i64::from(signal.number()),
            () = self.wait_until_ended(container, run) => 137,
        }
    }

    /// Waits until a run of a container has ended.
    pub(super) async fn wait_until_ended(&self, container: &str, run: u64) {
        let mut changes = self.output.subscribe();
        loop {
            changes.mark_unchanged();
            let lives = self.lock().find_mut(container).is_some_and(|f| f.run == run);
            if !lives || changes.changed().await.is_err() {
                return;
            }
        }
    }

    /// Processes typed bytes as a terminal does: echoes them, converts line ends and sends signals.
    fn attach_terminal(
        &self,
        mut typed: DuplexStream,
        signals: mpsc::UnboundedSender<Signal>,
        output: mpsc::Sender<ExecOutput>,
    ) -> DuplexStream {
        const END: u8 = 4;
        let (mut lines, input) = tokio::io::duplex(PIPE_BYTES);
        let output = output.downgrade();
        tokio::spawn(async move {
            let mut bytes = vec![0; 1024];
            while let Ok(n @ 1..) = typed.read(&mut bytes).await {
                let mut text = Vec::new();
                for byte in &bytes[..n] {
                    match byte {
                        3 => drop(signals.send(Signal::Interrupt)),
                        28 => drop(signals.send(Signal::Quit)),
                        &END => return,
                        b'\r' => text.push(b'\n'),
                        byte => text.push(*byte),
                    }
                }
                if let Some(output) = output.upgrade() {
                    let shown = ExecOutput { stderr: false, bytes: with_crlf(&text) };
                    // The output may have no reader.
                    let _ = output.send(shown).await;
                }
                if lines.write_all(&text).await.is_err() {
                    return;
                }
            }
        });
        input
    }
}
