//! Prints results to standard output and messages to standard error.
//!
//! A command describes its result once, and the format from the command line decides whether it becomes a
//! table, JSON or YAML. Progress is shown only on terminals.

mod layout;
pub mod log;
mod printable;
pub mod progress;
pub mod style;
pub mod table;

use std::{
    io::{self, BufRead, IsTerminal as _, Write},
    path::PathBuf,
    process::ExitCode,
    sync::{
        Arc, Mutex,
        atomic::{AtomicBool, Ordering},
    },
};

use jaco_manifest::Diagnostic;
use jaco_model::{
    model::{DeploymentName, Timestamp},
    sync::LockExt as _,
};
use jiff::tz::TimeZone;
pub use printable::Printable;
use serde::Serialize;

use crate::{
    cli::{ColorChoice, Format, GlobalArgs},
    dial::Environment,
    error::Error,
    shown_warnings::find_cache_directory,
};

/// The width of a terminal that does not report it.
const DEFAULT_WIDTH: u16 = 100;

/// Writes warnings, notices and errors to standard error. Clones share the same writer.
#[derive(Clone)]
pub struct StderrWriter {
    sink: Arc<Mutex<Box<dyn Write + Send>>>,
    color: bool,
    quiet: bool,
}

impl StderrWriter {
    fn line(&self, text: &Printable) {
        let mut sink = self.sink.lock_anyway();
        // If standard error is closed, the message is lost.
        let _ = writeln!(sink, "{text}");
    }

    /// Writes bytes unchanged.
    fn bytes(&self, bytes: &[u8]) {
        let mut sink = self.sink.lock_anyway();
        let _ = sink.write_all(bytes).and_then(|()| sink.flush());
    }

    /// Prints a warning.
    pub fn warn(&self, text: impl Into<Printable>) {
        self.line(&Printable::painted(style::WARNING, "warning:", self.color).and(" ").and(text));
    }

    /// Prints a notice, unless `-q` is set.
    pub fn say(&self, text: impl Into<Printable>) {
        if !self.quiet {
            self.line(&text.into());
        }
    }
}

/// True if the answers come from a node without a leader. Clones share the value.
#[derive(Clone, Default)]
pub(crate) struct OutdatedFlag(Arc<AtomicBool>);

impl OutdatedFlag {
    pub(crate) fn set(&self, is_outdated: bool) {
        self.0.store(is_outdated, Ordering::Relaxed);
    }

    pub(crate) fn is_set(&self) -> bool {
        self.0.load(Ordering::Relaxed)
    }
}

/// Prints the result and the messages of a command.
pub struct Output {
    out: Box<dyn Write + Send>,
    stderr: StderrWriter,
    /// The format of results; [`Format::Table`] for wide tables, too.
    pub format: Format,
    /// Prints tables without fitting them to the terminal.
    pub is_wide: bool,
    /// The cluster's name in messages, if it is known.
    pub cluster: Option<String>,
    /// Returns whether a pipe or file provides standard input.
    pub has_redirected_input: fn() -> bool,
    /// Hides progress and notices.
    pub quiet: bool,
    /// Prints more details.
    pub verbose: bool,
    /// Uses colours on standard output.
    pub color: bool,
    /// The width of the terminal on standard output; `None` if it is not a terminal.
    pub terminal: Option<Width>,
    /// True if progress can be drawn on standard error.
    pub draws: bool,
    /// True if printed commands for administrators need no `sudo`.
    pub is_root: bool,
    /// The source of answers to questions; `None` unless standard input and standard error are terminals.
    pub answers: Option<Box<dyn BufRead + Send>>,
    /// The directory that remembers which warnings were shown; `None` if nothing is remembered.
    pub cache_directory: Option<PathBuf>,
    /// Makes tables mark the states that may have changed.
    pub(crate) outdated: OutdatedFlag,
    /// Returns the local time zone.
    pub(crate) time_zone: fn() -> TimeZone,
    now: fn() -> Timestamp,
}

/// The width of a terminal.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Width {
    /// The width at the time when a table is printed.
    Detect,
    /// A fixed number of columns.
    Columns(u16),
}

impl Output {
    /// Writes to standard output and standard error of the process.
    #[must_use]
    pub fn of_process(global: &GlobalArgs, env: &Environment) -> Self {
        let out = io::stdout();
        let err = io::stderr();
        let colors = |terminal| match global.color {
            ColorChoice::Always => true,
            ColorChoice::Never => false,
            ColorChoice::Auto => {
                terminal
                    && env.var("NO_COLOR").is_none_or(|v| v.is_empty())
                    && env.var("TERM").is_none_or(|t| t != "dumb")
            }
        };
        let terminal = out.is_terminal();
        let is_interactive = io::stdin().is_terminal() && err.is_terminal();
        Self {
            color: colors(terminal),
            terminal: terminal.then_some(Width::Detect),
            draws: err.is_terminal() && !global.quiet,
            is_root: rustix::process::geteuid().is_root(),
            answers: is_interactive.then(|| Box::new(io::BufReader::new(io::stdin())) as _),
            cache_directory: find_cache_directory(env),
            outdated: OutdatedFlag::default(),
            stderr: StderrWriter {
                color: colors(err.is_terminal()),
                sink: Arc::new(Mutex::new(Box::new(err))),
                quiet: global.quiet,
            },
            out: Box::new(io::BufWriter::new(out)),
            format: global.output.without_width(),
            is_wide: global.output == Format::Wide,
            cluster: None,
            has_redirected_input: crate::terminal::has_redirected_input,
            quiet: global.quiet,
            verbose: global.verbose,
            time_zone: TimeZone::system,
            now: || Timestamp::from_system_time(std::time::SystemTime::now()),
        }
    }

    /// Writes to any two writers, without a terminal or colours and with a fixed time. For tests and embedding.
    #[must_use]
    pub fn to_writers(
        out: Box<dyn Write + Send>,
        err: Box<dyn Write + Send>,
        format: Format,
        now: fn() -> Timestamp,
    ) -> Self {
        Self {
            out,
            stderr: StderrWriter { sink: Arc::new(Mutex::new(err)), color: false, quiet: false },
            format: format.without_width(),
            is_wide: format == Format::Wide,
            cluster: None,
            has_redirected_input: || false,
            quiet: false,
            verbose: false,
            color: false,
            terminal: None,
            draws: false,
            is_root: false,
            answers: None,
            cache_directory: None,
            outdated: OutdatedFlag::default(),
            time_zone: || TimeZone::UTC,
            now,
        }
    }

    /// Returns the current time, from which ages are calculated.
    #[must_use]
    pub fn now(&self) -> Timestamp {
        (self.now)()
    }

    /// Names a deployment and its cluster for a message.
    #[must_use]
    pub fn locate(&self, deployment: &DeploymentName) -> String {
        let cluster = self.cluster.as_ref().map(|cluster| format!(" on {cluster}"));
        format!("deployment {deployment}{}", cluster.unwrap_or_default())
    }

    /// Returns the width that tables must fit, or `None` if there is no limit.
    #[must_use]
    pub fn table_width(&self) -> Option<u16> {
        Some(match self.terminal.filter(|_| !self.is_wide)? {
            Width::Columns(width) => width,
            Width::Detect => crate::terminal::size().map_or(DEFAULT_WIDTH, |size| size.columns),
        })
    }

    /// Returns the writer for standard error.
    #[must_use]
    pub fn stderr(&self) -> StderrWriter {
        self.stderr.clone()
    }

    /// Prints a warning to standard error.
    pub fn warn(&self, text: impl Into<Printable>) {
        self.stderr.warn(text);
    }

    /// Prints a notice to standard error, unless `-q` is set.
    pub fn say(&self, text: impl Into<Printable>) {
        self.stderr.say(text);
    }

    /// Prints advice to standard error, unless `-q` is set.
    pub fn hint(&self, text: &str) {
        let label = Printable::painted(style::HINT, "hint:", self.stderr.color);
        self.say(label.and(" ").and(text));
    }

    /// Returns whether a person can be asked. Commands with `-q` or with a format for programs never ask.
    #[must_use]
    pub fn can_ask(&self) -> bool {
        self.answers.is_some() && !self.quiet && self.format == Format::Table
    }

    /// Asks a question on standard error. Returns true only for the answer `y` or `yes`.
    pub fn confirm(&mut self, question: &str) -> bool {
        let Some(answers) = &mut self.answers else { return false };
        self.stderr.bytes(format!("{} [y/N] ", Printable::from(question)).as_bytes());
        let mut answer = String::new();
        // An answer that was not ended with Enter, or cannot be read, is a refusal.
        if answers.read_line(&mut answer).is_err() || !answer.ends_with('\n') {
            self.stderr.line(&Printable::default());
            return false;
        }
        matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes")
    }

    /// Prints a line of a result.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn line(&mut self, text: impl Into<Printable>) -> Result<(), Error> {
        writeln!(self.out, "{}", text.into()).map_err(Error::Output)
    }

    /// Prints text that ends with a newline.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn text(&mut self, text: &Printable) -> Result<(), Error> {
        write!(self.out, "{text}").map_err(Error::Output)
    }

    /// Clears the terminal, so that the next output replaces the previous one.
    ///
    /// # Errors
    /// When standard output cannot be written.
    pub fn clear_screen(&mut self) -> Result<(), Error> {
        self.out.write_all(b"\x1b[H\x1b[2J").map_err(Error::Output)
    }

    /// Writes bytes unchanged and flushes them.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn bytes(&mut self, bytes: &[u8]) -> Result<(), Error> {
        self.out.write_all(bytes).and_then(|()| self.out.flush()).map_err(Error::Output)
    }

    /// Writes bytes unchanged to standard error.
    pub fn error_bytes(&self, bytes: &[u8]) {
        self.stderr.bytes(bytes);
    }

    /// Prints the result: as JSON or YAML if requested, otherwise with `human`.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn result<T: Serialize>(
        &mut self,
        value: &T,
        human: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match self.format {
            Format::Table | Format::Wide => human(self),
            Format::Json => {
                let text = serde_json::to_string_pretty(value).map_err(json_error)?;
                self.line(Printable::from_document(&text))
            }
            Format::Yaml => {
                let text = yaml(value)?;
                self.text(&text)
            }
        }
    }

    /// Prints one of several results and flushes it: as a line of JSON, a YAML document, or with `human`.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn item<T: Serialize>(
        &mut self,
        value: &T,
        human: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        self.buffered_item(value, human)?;
        self.flush()
    }

    /// Works like [`Output::item`] but does not flush.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn buffered_item<T: Serialize>(
        &mut self,
        value: &T,
        human: impl FnOnce(&mut Self) -> Result<(), Error>,
    ) -> Result<(), Error> {
        match self.format {
            Format::Table | Format::Wide => human(self)?,
            Format::Json => {
                let text = serde_json::to_string(value).map_err(json_error)?;
                self.line(Printable::from_document(&text))?;
            }
            Format::Yaml => {
                let text = yaml(value)?;
                self.line("---")?;
                self.text(&text)?;
            }
        }
        Ok(())
    }

    /// Prints a value as YAML in every format.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn yaml<T: Serialize>(&mut self, value: &T) -> Result<(), Error> {
        let text = yaml(value)?;
        self.text(&text)
    }

    /// Flushes the buffer.
    ///
    /// # Errors
    /// When standard output is closed.
    pub fn flush(&mut self) -> Result<(), Error> {
        self.out.flush().map_err(Error::Output)
    }

    /// Prints the warnings of a manifest to standard error.
    pub fn warnings(&self, warnings: &[Diagnostic]) {
        if !warnings.is_empty() {
            self.stderr.say(self.render(warnings));
        }
    }

    /// Prints warnings about data to standard error, even with `-q`.
    pub fn data_warnings(&self, warnings: &[Diagnostic]) {
        if !warnings.is_empty() {
            self.stderr.line(&self.render(warnings));
        }
    }

    fn render(&self, warnings: &[Diagnostic]) -> Printable {
        Printable::from_colored(jaco_manifest::render(warnings, self.stderr.color).trim_end())
    }

    /// Prints the error of a command and returns its exit code. With `-o json` or `-o yaml`, the problems
    /// of a manifest are data: a list on standard output.
    pub fn fail(&mut self, error: &Error) -> ExitCode {
        let problems = error.problems_as_data();
        let as_data = self.format != Format::Table && !problems.is_empty();
        // If standard output is closed, the problems go to standard error.
        let as_data = as_data && self.result(&problems, |_| Ok(())).is_ok();
        // The result so far is printed before the error. If standard output is closed, that is already reported.
        let _ = self.out.flush();
        if let Some(report) = error.report(self.stderr.color, !as_data) {
            self.stderr.line(&Printable::from_colored(report.trim_end()));
        }
        ExitCode::from(error.exit_code())
    }
}

fn json_error(error: serde_json::Error) -> Error {
    Error::Output(error.into())
}

fn yaml<T: Serialize>(value: &T) -> Result<Printable, Error> {
    let mut text =
        serde_saphyr::to_string(value).map_err(|e| Error::Output(io::Error::other(e)))?;
    if !text.ends_with('\n') {
        text.push('\n');
    }
    Ok(Printable::from_document(&text))
}
