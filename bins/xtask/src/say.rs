//! Prints to the terminal. No other module does.

use std::{
    error::Error,
    io::{IsTerminal, Write},
};

/// Prints a heading to standard error, like all messages.
pub(crate) fn step(text: &str) {
    let (on, off) = if std::io::stderr().is_terminal() { ("\x1b[1m", "\x1b[0m") } else { ("", "") };
    note(&format!("\n{on}==> {text}{off}"));
}

/// Prints a message.
pub(crate) fn note(text: &str) {
    // A closed terminal is not a reason to stop.
    let _ = writeln!(std::io::stderr(), "{text}");
}

/// Prints a message while another program runs. On a terminal, it replaces that program's progress bar, which is drawn again.
pub(crate) fn meanwhile(text: &str) {
    let clear_line = if std::io::stderr().is_terminal() { "\r\x1b[K" } else { "" };
    note(&format!("{clear_line}{text}"));
}

/// Prints a message that must not be overlooked.
pub(crate) fn loud(text: &str) {
    let rule = "!".repeat(80);
    note(&format!("\n{rule}\n{text}\n{rule}"));
}

/// Prints a line of a result to standard output.
pub(crate) fn data(text: &str) {
    let _ = writeln!(std::io::stdout(), "{text}");
}

/// Prints an error and its causes.
pub(crate) fn error(error: &dyn Error) {
    note(&format!("error: {error}"));
    let mut cause = error.source();
    while let Some(error) = cause {
        note(&format!("  because: {error}"));
        cause = error.source();
    }
}
