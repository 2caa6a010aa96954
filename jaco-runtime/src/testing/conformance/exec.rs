//! Commands in containers.

use std::sync::Arc;

use futures::StreamExt as _;

use tokio::io::AsyncWriteExt as _;

use super::engine_test::{BrokenRule, EngineTest, check};
use crate::container::{Exec, ExecCommand, RuntimeError, Signal, TerminalSize};

/// The size of a usual terminal.
const TERMINAL: TerminalSize = TerminalSize { rows: 24, columns: 80 };

fn command(words: &[&str]) -> ExecCommand {
    let command = words.iter().map(|w| (*w).to_owned()).collect();
    ExecCommand { command, ..ExecCommand::default() }
}

fn script(text: &str) -> ExecCommand {
    command(&["sh", "-c", text])
}

/// Returns the rule that is broken if the input of a command cannot be written.
fn not_read(should: &str, error: &std::io::Error) -> BrokenRule {
    BrokenRule::new(should, format!("writing the input failed: {error}"))
}

/// Output and result of a command.
#[derive(Debug)]
struct FinishedCommand {
    out: String,
    err: String,
    exit_code: Result<i64, RuntimeError>,
}

impl FinishedCommand {
    fn exited_with(&self, code: i64) -> bool {
        self.exit_code.as_ref().is_ok_and(|found| *found == code)
    }
}

impl EngineTest<'_> {
    /// Starts a container and returns its id.
    async fn run_sleeping(&self) -> Result<String, BrokenRule> {
        self.run(&self.request("c", "sleep 1000")).await
    }

    async fn exec(&self, id: &str, request: &ExecCommand) -> Result<Exec, BrokenRule> {
        self.ask("run a command in a container", self.engine.exec(id, request)).await
    }

    /// Runs a command to its end.
    async fn finish(&self, id: &str, request: &ExecCommand) -> Result<FinishedCommand, BrokenRule> {
        let exec = self.exec(id, request).await?;
        self.read_to_end(exec).await
    }

    /// Reads the output of a command until it ends.
    async fn read_to_end(&self, mut exec: Exec) -> Result<FinishedCommand, BrokenRule> {
        let should = "return the output of a command to its end";
        self.begin(should);
        let mut out = Vec::new();
        let mut err = Vec::new();
        while let Some(piece) = exec.output.next().await {
            let piece = self.accept(should, piece)?;
            let to = if piece.stderr { &mut err } else { &mut out };
            to.extend_from_slice(&piece.bytes);
        }
        self.begin("return the exit code of a command");
        let exit_code = exec.control.wait().await;
        let text = |bytes: Vec<u8>| String::from_utf8_lossy(&bytes).into_owned();
        Ok(FinishedCommand { out: text(out), err: text(err), exit_code })
    }

    /// Reads until the output contains `text`.
    async fn read_until(&self, exec: &mut Exec, text: &str) -> Result<String, BrokenRule> {
        let should = format!("return the output {text:?} of a command");
        let mut seen = String::new();
        self.begin(&should);
        while !seen.contains(text) {
            let Some(piece) = exec.output.next().await else {
                return Err(BrokenRule::new(&should, format!("the output ended after {seen:?}")));
            };
            seen.push_str(&String::from_utf8_lossy(&self.accept(&should, piece)?.bytes));
        }
        Ok(seen)
    }

    /// Types into a command.
    async fn write(&self, exec: &mut Exec, bytes: &[u8]) -> Result<(), BrokenRule> {
        let should = "pass the input on to a command";
        self.begin(should);
        exec.input.write_all(bytes).await.map_err(|error| not_read(should, &error))
    }
}

pub(super) async fn output(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_sleeping().await?;
    let ended = test.finish(&id, &script("echo out; echo err >&2; exit 3")).await?;
    let is_separate = ended.out == "out\n" && ended.err == "err\n";
    check(is_separate, "return `out` as standard output and `err` as standard error", &ended)?;
    check(ended.exited_with(3), "return exit code 3 of a command", &ended)?;
    let ended = test.finish(&id, &command(&["true"])).await?;
    let is_silent = ended.out.is_empty() && ended.exited_with(0);
    check(is_silent, "return no output and exit code 0 of the command `true`", &ended)?;
    test.remove(&id).await
}

pub(super) async fn input(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_sleeping().await?;
    let mut exec = test.exec(&id, &ExecCommand { stdin: true, ..command(&["cat"]) }).await?;
    // The input is larger than all buffers, so reading and writing must happen at the same time.
    let long = "0123456789abcdef\n".repeat(40_000);
    let mut input = exec.input;
    exec.input = Box::pin(tokio::io::sink());
    let should = "pass a long input on to a command, up to its end";
    let written = async {
        input.write_all(long.as_bytes()).await.map_err(|error| not_read(should, &error))?;
        input.shutdown().await.map_err(|error| not_read(should, &error))
    };
    let (ended, ()) = tokio::try_join!(test.read_to_end(exec), written)?;
    let found = ended.out.len();
    let expected = long.len();
    let is_same = ended.out == long && ended.exited_with(0);
    check(is_same, should, &format!("{found} of {expected} bytes, {:?}", ended.exit_code))?;
    let ended = test.finish(&id, &command(&["cat"])).await?;
    let is_empty = ended.out.is_empty() && ended.exited_with(0);
    check(is_empty, "end the input of a command at once if none is requested", &ended)?;
    test.remove(&id).await
}

pub(super) async fn attach(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let mut request = test.request("c", "echo first; cat; echo err >&2; exit 3");
    let spec = Arc::make_mut(&mut request.spec);
    spec.stdin_open = true;
    spec.mark_attached();
    let id = test.create(&request).await?;
    let mut process = test.ask("attach to a created container", test.engine.attach(&id)).await?;
    test.start(&id).await?;
    test.write(&mut process, b"typed\n").await?;
    let should = "return the output and the exit code of an attached container";
    process.input.shutdown().await.map_err(|error| not_read(should, &error))?;
    let ended = test.read_to_end(process).await?;
    check(
        ended.out == "first\ntyped\n" && ended.err == "err\n" && ended.exited_with(3),
        should,
        &ended,
    )?;
    test.remove(&id).await
}

pub(super) async fn environment(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_sleeping().await?;
    // The image may not have this directory yet.
    test.finish(&id, &command(&["mkdir", "-p", "/tmp"])).await?;
    let request = ExecCommand {
        environment: [("GREETING".to_owned(), "hello = world".to_owned())].into(),
        working_dir: Some("/tmp".to_owned()),
        ..script("echo $GREETING; pwd")
    };
    let ended = test.finish(&id, &request).await?;
    let should = "run a command in `/tmp` with the variable `GREETING=hello = world`";
    check(ended.out == "hello = world\n/tmp\n" && ended.err.is_empty(), should, &ended)?;
    test.remove(&id).await
}

pub(super) async fn terminal(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_sleeping().await?;
    let request = ExecCommand {
        terminal: Some(TerminalSize { rows: 33, columns: 101 }),
        stdin: true,
        ..script("read a; stty size; echo err >&2; read b; stty size; exit 4")
    };
    let mut exec = test.exec(&id, &request).await?;
    test.write(&mut exec, b"\r").await?;
    let seen = test.read_until(&mut exec, "err\r\n").await?;
    check(seen.contains("33 101\r\n"), "create a terminal with 33 rows and 101 columns", &seen)?;
    let resized = exec.control.resize(TerminalSize { rows: 40, columns: 120 }).await;
    test.accept("resize a terminal", resized)?;
    test.write(&mut exec, b"\r").await?;
    let ended = test.read_to_end(exec).await?;
    let is_resized = ended.out.contains("40 120\r\n");
    check(is_resized, "resize a terminal to 40 rows and 120 columns", &ended)?;
    let should = "return one output of a terminal, and exit code 4 of its command";
    check(ended.err.is_empty() && ended.exited_with(4), should, &ended)?;

    // Bytes that look like a frame of output, then Ctrl-C.
    let request = ExecCommand { terminal: Some(TERMINAL), stdin: true, ..command(&["cat"]) };
    let mut exec = test.exec(&id, &request).await?;
    test.write(&mut exec, b"\x01\x02\x01 typed\r").await?;
    test.read_until(&mut exec, "typed").await?;
    test.write(&mut exec, b"\x03").await?;
    let ended = test.read_to_end(exec).await?;
    check(ended.exited_with(130), "end a command in a terminal by Ctrl-C, with code 130", &ended)?;
    test.remove(&id).await
}

pub(super) async fn missing_program(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    const PROGRAM: &str = "/nonexistent/program";
    let id = test.run_sleeping().await?;
    for terminal in [None, Some(TERMINAL)] {
        let request = ExecCommand { terminal, ..command(&[PROGRAM]) };
        let ended = test.finish(&id, &request).await?;
        let is_refused = match &ended.exit_code {
            Err(RuntimeError::CannotExecute { exit_code: 126 | 127, message }) => {
                message.contains(PROGRAM)
            }
            _ => false,
        };
        let is_silent = ended.out.is_empty() && ended.err.is_empty();
        let should = "return `CannotExecute` with the path of a missing program, and no output";
        check(is_refused && is_silent, should, &ended)?;
    }
    // A shell that does not find a program is a command that ran.
    for code in [126, 127] {
        let ended = test.finish(&id, &script(&format!("echo no; exit {code}"))).await?;
        let should = format!("return the output and exit code {code} of a command that ran");
        check(ended.out == "no\n" && ended.exited_with(code), &should, &ended)?;
    }
    test.remove(&id).await
}

pub(super) async fn stopped(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.create(&test.request("c", "sleep 1000")).await?;
    let command = command(&["true"]);
    let exec = || test.engine.exec(&id, &command);
    let is_stopped = |error: &RuntimeError| matches!(error, RuntimeError::NotRunning { .. });
    let should = "return `NotRunning` for a command in a container that was never started";
    test.refuse(should, exec(), is_stopped).await?;
    test.start(&id).await?;
    let ended = test.finish(&id, &command).await?;
    check(ended.exited_with(0), "run a command in a running container", &ended)?;
    test.ask("stop a container", test.engine.stop(&id)).await?;
    let should = "return `NotRunning` for a command in a stopped container";
    test.refuse(should, exec(), is_stopped).await?;
    test.remove(&id).await?;
    let should = "return `NotFound` for a command in a missing container";
    test.refuse(should, exec(), RuntimeError::is_not_found).await
}

pub(super) async fn end(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_sleeping().await?;
    let request = script("echo here; sleep 1000");
    let mut exec = test.exec(&id, &request).await?;
    test.read_until(&mut exec, "here").await?;
    test.ask("stop a container", test.engine.stop(&id)).await?;
    let ended = test.read_to_end(exec).await?;
    check(ended.exited_with(137), "return exit code 137 if the container stops", &ended)?;

    test.start(&id).await?;
    let mut exec = test.exec(&id, &request).await?;
    test.read_until(&mut exec, "here").await?;
    test.remove(&id).await?;
    let ended = test.read_to_end(exec).await?;
    let has_ended = matches!(ended.exit_code, Ok(137) | Err(RuntimeError::NotRunning { .. }));
    let should = "return exit code 137 or `NotRunning` if the container is removed";
    check(has_ended, should, &ended)
}

pub(super) async fn signal(test: &EngineTest<'_>) -> Result<(), BrokenRule> {
    let id = test.run_sleeping().await?;
    for (signal, code) in [(Signal::Terminate, 143), (Signal::Interrupt, 130), (Signal::Kill, 137)]
    {
        let exec = test.exec(&id, &command(&["sleep", "1000"])).await?;
        let control = Arc::clone(&exec.control);
        test.ask("send a signal to a command", control.signal(signal)).await?;
        let ended = test.read_to_end(exec).await?;
        let should = format!("return exit code {code} of a command that ended by {signal:?}");
        check(ended.exited_with(code), &should, &ended)?;
        test.ask("ignore a signal to a command that has ended", control.signal(signal)).await?;
    }
    let seen = test.inspect(&id).await?;
    check(seen.status.is_alive(), "send a signal to the command, not to its container", &seen)?;
    test.remove(&id).await
}
