//! Converts the engine's frames of output to lines.

use std::{
    collections::VecDeque,
    mem,
    sync::{Arc, Mutex},
};

use bollard::{
    container::LogOutput,
    errors::Error,
    query_parameters::{InspectContainerOptions, LogsOptionsBuilder},
};
use bytes::Bytes;
use futures::{Stream, StreamExt, stream};
use jaco_model::{model::Timestamp, sync::LockExt};

use super::{
    DockerRuntime, error,
    error::EngineResult as _,
    log_gaps::{describe_gap, recover_end},
};
use crate::container::{ContainerLogLine, ContainerLogQuery, LogStream, RuntimeError};

/// A longer line is split.
const MAX_LINE_BYTES: usize = 64 * 1024;

/// Start of a frame in which the engine says that it cannot read a log. The client library does not know this kind of
/// frame, and returns it with its header.
const ERROR_FRAME_START: [u8; 4] = [3, 0, 0, 0];
const FRAME_HEADER_BYTES: usize = 8;

/// Returns the engine's message about a log that it cannot read as an error.
fn check_frame(frame: LogOutput) -> Result<LogOutput, Error> {
    match &frame {
        LogOutput::Console { message } if message.starts_with(&ERROR_FRAME_START) => {
            let text = message.get(FRAME_HEADER_BYTES..).unwrap_or_default();
            let error = String::from_utf8_lossy(text).trim().to_owned();
            Err(Error::DockerStreamError { error })
        }
        _ => Ok(frame),
    }
}

/// Joins frames to lines, separately for each of the two streams.
#[derive(Default)]
struct LineAssembler {
    partial: [Option<(Timestamp, Vec<u8>)>; 2],
    ready: VecDeque<ContainerLogLine>,
}

impl LineAssembler {
    fn add_frame(&mut self, frame: LogOutput) {
        let (stderr, message) = match frame {
            LogOutput::StdErr { message } => (true, message),
            LogOutput::StdOut { message }
            | LogOutput::Console { message }
            | LogOutput::StdIn { message } => (false, message),
        };
        // A frame is one entry of the engine's log: its time, then a line or a part of one.
        let (at, text) = split_time(&message);
        let (begun, mut line) =
            self.partial[usize::from(stderr)].take().unwrap_or((at, Vec::new()));
        line.extend_from_slice(text);
        if line.ends_with(b"\n") || line.len() >= MAX_LINE_BYTES {
            self.push(begun, stderr, &line);
        } else {
            self.partial[usize::from(stderr)] = Some((begun, line));
        }
    }

    fn finish(&mut self) {
        for (stderr, partial) in mem::take(&mut self.partial).into_iter().enumerate() {
            if let Some((at, line)) = partial {
                self.push(at, stderr == 1, &line);
            }
        }
    }

    fn push(&mut self, at: Timestamp, stderr: bool, line: &[u8]) {
        let line = line.strip_suffix(b"\n").unwrap_or(line);
        let line = line.strip_suffix(b"\r").unwrap_or(line);
        let text = String::from_utf8_lossy(line).into_owned();
        self.ready.push_back(ContainerLogLine { at, stderr, text });
    }
}

fn split_time(message: &Bytes) -> (Timestamp, &[u8]) {
    let space = message.iter().position(|b| *b == b' ');
    let time = space.and_then(|end| std::str::from_utf8(&message[..end]).ok()?.parse().ok());
    match (time, space) {
        (Some(at), Some(end)) => (at, &message[end + 1..]),
        _ => (Timestamp::default(), message),
    }
}

fn lines<E: Send + 'static>(
    frames: impl Stream<Item = Result<LogOutput, E>> + Send + 'static,
) -> impl Stream<Item = Result<ContainerLogLine, E>> + Send {
    let state = (Box::pin(frames), LineAssembler::default(), false);
    stream::unfold(state, |(mut frames, mut lines, mut over)| async move {
        loop {
            if let Some(line) = lines.ready.pop_front() {
                return Some((Ok(line), (frames, lines, over)));
            }
            if over {
                return None;
            }
            match frames.next().await {
                Some(Ok(frame)) => lines.add_frame(frame),
                Some(Err(error)) => return Some((Err(error), (frames, lines, true))),
                None => {
                    lines.finish();
                    over = true;
                }
            }
        }
    })
}

impl DockerRuntime {
    pub(super) async fn read_logs(
        &self,
        id: &str,
        query: &ContainerLogQuery,
    ) -> Result<LogStream, RuntimeError> {
        let lines = self.open_log(id, query).await?;
        if query.follow || query.tail == Some(0) {
            return Ok(lines);
        }

        // The last line shows whether the engine stops before the end.
        let Some(newest) = self.read_tail(id, query, 1).await.pop() else { return Ok(lines) };
        let seen = Arc::new(Mutex::new(None));
        let noted = Arc::clone(&seen);
        let lines = lines.inspect(move |line| {
            let mut seen = noted.lock_anyway();
            *seen = (*seen).max(line.as_ref().ok().map(|line| line.at));
        });

        let runtime = self.clone();
        let id = id.to_owned();
        let query = query.clone();
        let rest = stream::once(async move {
            let seen = *seen.lock_anyway();
            let mut rest = Vec::new();
            if seen < Some(newest.at) {
                tracing::warn!(container = id, "the engine's log file is damaged");
                let read_tail = |count| runtime.read_tail(&id, &query, count);
                rest = recover_end(seen, newest.at, read_tail).await;
                rest.insert(0, describe_gap(rest.first().map_or(newest.at, |line| line.at)));
            }
            stream::iter(rest).map(Ok)
        });
        Ok(lines.chain(rest.flatten()).boxed())
    }

    /// Reads the last lines up to the first error.
    async fn read_tail(
        &self,
        id: &str,
        query: &ContainerLogQuery,
        count: u32,
    ) -> Vec<ContainerLogLine> {
        let query = ContainerLogQuery { tail: Some(count), ..query.clone() };
        let mut lines = Vec::new();
        if let Ok(mut tail) = self.open_log(id, &query).await {
            while let Some(Ok(line)) = tail.next().await {
                lines.push(line);
            }
        }
        lines
    }

    async fn open_log(
        &self,
        id: &str,
        query: &ContainerLogQuery,
    ) -> Result<LogStream, RuntimeError> {
        let client = self.client().await?;
        // The stream is lazy, so a missing container is detected here.
        let found = client.inspect_container(id, None::<InspectContainerOptions>).await;
        found.engine(self, "inspect")?;
        let since = query.since.unwrap_or_default();
        let options = LogsOptionsBuilder::default()
            .follow(query.follow)
            .stdout(true)
            .stderr(true)
            .timestamps(true)
            .since(i32::try_from(since.0 / 1000).unwrap_or(i32::MAX))
            .tail(&query.tail.map_or_else(|| "all".to_owned(), |n| n.to_string()))
            .build();
        let frames = client.logs(id, Some(options)).map(|frame| frame.and_then(check_frame));
        let runtime = self.clone();
        // The engine's own `since` has whole seconds only.
        Ok(lines(frames)
            .map(move |line| line.map_err(|e| error::from(e, &runtime, "logs")))
            .filter(move |line| {
                futures::future::ready(line.as_ref().map_or(true, |line| line.at >= since))
            })
            .boxed())
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::{
        super::mock::{Answer, MockEngine},
        *,
    };
    use crate::container::ContainerRuntime as _;

    fn out(text: &str) -> Result<LogOutput, ()> {
        Ok(LogOutput::StdOut { message: Bytes::copy_from_slice(text.as_bytes()) })
    }
    fn err(text: &str) -> Result<LogOutput, ()> {
        Ok(LogOutput::StdErr { message: Bytes::copy_from_slice(text.as_bytes()) })
    }

    #[tokio::test]
    async fn parts_of_a_line_are_joined_per_stream_and_the_last_needs_no_end() {
        const AT: &str = "2026-01-02T03:04:05.006000000Z";
        let frames = [
            out(&format!("{AT} one ")),
            err(&format!("{AT} oops\r\n")),
            out(&format!("{AT} line\n")),
            out(&format!("{AT} last")),
        ];
        let got: Vec<ContainerLogLine> =
            lines(stream::iter(frames)).map(Result::unwrap).collect().await;
        let at = AT.parse().unwrap();
        let line = |stderr, text: &str| ContainerLogLine { at, stderr, text: text.into() };
        assert_eq!(got, [line(true, "oops"), line(false, "one line"), line(false, "last")]);
    }

    #[tokio::test]
    async fn a_log_that_cannot_be_read_is_an_error() {
        const FOUND: Answer = ("GET /containers/c/json", &["{}"]);
        const LOGS: Answer = (
            "GET /containers/c/logs",
            &["\u{3}\0\0\0\0\0\0\u{22}Error grabbing logs: no such file\n"],
        );
        let engine = MockEngine::start("1.47", json!({}), &[FOUND, LOGS]);
        let query = ContainerLogQuery { since: Some(Timestamp(1)), ..Default::default() };
        let mut lines = engine.runtime().logs("c", &query).await.unwrap();
        let error = lines.next().await.unwrap().unwrap_err();
        assert_eq!(error.to_string(), "Error grabbing logs: no such file");
        assert!(lines.next().await.is_none());
    }
}
