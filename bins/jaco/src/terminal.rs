//! Controls the terminal that this program runs in.

use std::io::{self, IsTerminal as _};

use jaco_model::model::TerminalSize;
use rustix::{
    event::{PollFd, PollFlags, Timespec, poll},
    fs::{FileType, fstat},
    termios::{self, LocalModes, OptionalActions, Termios},
};

/// Another mode of the terminal on standard input. Restores the old mode when dropped.
pub(crate) struct TerminalMode {
    before: Termios,
}

impl TerminalMode {
    /// Enables raw mode, so that keys are read as they are typed. Returns `None` if there is no terminal.
    pub(crate) fn raw() -> io::Result<Option<Self>> {
        Self::change(Termios::make_raw)
    }

    /// Hides what is typed. Returns `None` if there is no terminal.
    pub(crate) fn hidden() -> io::Result<Option<Self>> {
        Self::change(|mode| mode.local_modes.remove(LocalModes::ECHO))
    }

    fn change(change: impl FnOnce(&mut Termios)) -> io::Result<Option<Self>> {
        let stdin = io::stdin();
        if !stdin.is_terminal() {
            return Ok(None);
        }
        let before = termios::tcgetattr(&stdin)?;
        let mut changed = before.clone();
        change(&mut changed);
        termios::tcsetattr(&stdin, OptionalActions::Drain, &changed)?;
        Ok(Some(Self { before }))
    }
}

impl Drop for TerminalMode {
    fn drop(&mut self) {
        // If the terminal is gone, there is nothing to restore.
        let _ = termios::tcsetattr(io::stdin(), OptionalActions::Drain, &self.before);
    }
}

/// Returns the size of the terminal on standard output or standard input.
pub(crate) fn size() -> Option<TerminalSize> {
    let size = termios::tcgetwinsize(io::stdout()).or_else(|_| termios::tcgetwinsize(io::stdin()));
    let size = size.ok().filter(|size| size.ws_row > 0 && size.ws_col > 0)?;
    Some(TerminalSize { rows: size.ws_row, columns: size.ws_col })
}

/// Returns whether standard input is a file with content, or a pipe that has not been closed empty.
pub(crate) fn has_redirected_input() -> bool {
    fstat(io::stdin()).is_ok_and(|stat| match FileType::from_raw_mode(stat.st_mode) {
        FileType::Fifo => {
            let stdin = io::stdin();
            let mut pipe = [PollFd::new(&stdin, PollFlags::IN)];
            poll(&mut pipe, Some(&Timespec::default())).is_ok()
                && pipe[0].revents() != PollFlags::HUP
        }
        FileType::RegularFile => stat.st_size > 0,
        _ => false,
    })
}
