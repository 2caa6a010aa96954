//! Records the events of a run: as lines for people, and as a hash to compare two runs of a seed.

use std::{
    collections::VecDeque,
    fmt::{self, Write as _},
    time::Duration,
};

use jaco_model::hash::{FNV_START, fnv1a};

/// The number of lines for the report of a failure.
const KEPT: usize = 60;

/// The recorded events.
#[derive(Debug)]
pub struct Trace {
    hash: u64,
    lines: u64,
    last: VecDeque<String>,
    /// Prints each line at once.
    prints: bool,
    line: String,
}

impl Trace {
    /// Creates an empty trace.
    #[must_use]
    pub fn new(prints: bool) -> Self {
        Self { hash: FNV_START, lines: 0, last: VecDeque::new(), prints, line: String::new() }
    }

    /// Records an event with its simulated time. The text must only depend on the seed, so it must not
    /// contain keys, real times or memory addresses.
    pub fn note(&mut self, at: Duration, what: fmt::Arguments<'_>) {
        self.line.clear();
        // Writing to a string cannot fail.
        let _ = write!(self.line, "{:>9.3} {what}", at.as_secs_f64());
        self.hash = fnv1a(self.hash, self.line.bytes());
        self.lines += 1;
        if self.prints {
            #[allow(clippy::print_stdout, reason = "the caller has requested the output")]
            {
                println!("{}", self.line);
            }
        }
        if self.last.len() == KEPT {
            self.last.pop_front();
        }
        self.last.push_back(self.line.clone());
    }

    /// Returns the hash, which is equal for two runs with the same events.
    #[must_use]
    pub fn hash(&self) -> u64 {
        self.hash
    }
    /// Returns the number of lines.
    #[must_use]
    pub fn lines(&self) -> u64 {
        self.lines
    }
    /// Returns the last lines.
    pub fn last(&self) -> impl Iterator<Item = &str> {
        self.last.iter().map(String::as_str)
    }
}
