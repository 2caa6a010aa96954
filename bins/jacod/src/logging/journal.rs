//! Writes log lines to the journal of systemd, in its native protocol.
//!
//! `journalctl` shows only the field `MESSAGE`, so that contains the whole line. Each value is also a field of its own, for
//! searches.

use std::{fmt, io, os::unix::net::UnixDatagram, path::Path, sync::Arc};

use rustix::net::{SendFlags, SocketAddrUnix, sendto};
use tracing::{Event, Level, Subscriber, field::Field};
use tracing_subscriber::{Layer, field::Visit, layer::Context};

use super::{
    lines::format_fields,
    queue::{Batch, LineQueue},
};

/// The socket of the journal.
pub(crate) const SOCKET: &str = "/run/systemd/journal/socket";
/// Longer values are cut, so that an entry fits into a datagram.
const MAX_VALUE_BYTES: usize = 16 * 1024;

pub(crate) struct Journal {
    socket: UnixDatagram,
    /// The socket is not connected, because the journal may restart. Each entry is sent to this address.
    address: SocketAddrUnix,
}

impl Journal {
    /// Fails if nothing listens at the path.
    pub(crate) fn connect(path: &Path) -> io::Result<Self> {
        UnixDatagram::unbound()?.connect(path)?;
        Ok(Self { socket: UnixDatagram::unbound()?, address: SocketAddrUnix::new(path)? })
    }

    /// Blocks for as long as the journal does not read.
    pub(super) fn send(&self, batch: &Batch) {
        for entry in batch.lines() {
            // A failure to log cannot be logged.
            let _ = sendto(&self.socket, entry, SendFlags::empty(), &self.address);
        }
    }
}

/// The layer that queues events as entries of the journal.
pub(super) struct JournalLayer(pub(super) Arc<LineQueue>);

impl<S: Subscriber> Layer<S> for JournalLayer {
    fn on_event(&self, event: &Event<'_>, _: Context<'_, S>) {
        let mut entry = Vec::new();
        encode(event, &mut entry);
        self.0.push(&entry);
    }
}

/// Appends the fields of a log line.
pub(super) fn encode(event: &Event<'_>, bytes: &mut Vec<u8>) {
    let metadata = event.metadata();
    let mut entry = JournalEntry(bytes);
    entry.add("MESSAGE", &format_fields(event));
    entry.add("PRIORITY", priority(*metadata.level()));
    entry.add("SYSLOG_IDENTIFIER", "jacod");
    entry.add("TARGET", metadata.target());
    if let (Some(file), Some(line)) = (metadata.file(), metadata.line()) {
        entry.add("CODE_FILE", file);
        entry.add("CODE_LINE", itoa::Buffer::new().format(line));
    }
    event.record(&mut entry);
}

struct JournalEntry<'a>(&'a mut Vec<u8>);

impl JournalEntry<'_> {
    /// Writes the value with its length, so that a line break in it cannot begin another field.
    fn add(&mut self, name: &str, value: &str) {
        self.0.extend(
            name.bytes().map(|byte| if byte == b'.' { b'_' } else { byte.to_ascii_uppercase() }),
        );
        let value = &value[..value.floor_char_boundary(MAX_VALUE_BYTES)];
        let length = (value.len() as u64).to_le_bytes();
        for part in [b"\n", &length[..], value.as_bytes(), b"\n"] {
            self.0.extend_from_slice(part);
        }
    }
}

impl Visit for JournalEntry<'_> {
    fn record_str(&mut self, field: &Field, value: &str) {
        if field.name() != "message" {
            self.0.extend_from_slice(b"F_");
            self.add(field.name(), value);
        }
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.record_str(field, &format!("{value:?}"));
    }
}

/// Returns the priority of syslog for a level.
fn priority(level: Level) -> &'static str {
    match level {
        Level::ERROR => "3",
        Level::WARN => "4",
        Level::INFO => "5",
        Level::DEBUG => "6",
        Level::TRACE => "7",
    }
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeMap;

    use tracing_subscriber::layer::SubscriberExt as _;

    use super::*;
    use crate::logging::queue::{FlushGuard, LogKind};

    fn log_to(path: &Path, log: impl FnOnce()) -> FlushGuard {
        let journal = Journal::connect(path).unwrap();
        let send = move |batch: &Batch| journal.send(batch);
        let (queue, guard) = LineQueue::start(LogKind::Daemon, send).unwrap();
        let subscriber = tracing_subscriber::registry().with(JournalLayer(queue));
        tracing::subscriber::with_default(subscriber, log);
        guard
    }

    /// Logs to a journal that reads nothing meanwhile. Returns the entries that it has got.
    fn entries_of(log: impl FnOnce()) -> Vec<BTreeMap<String, String>> {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let socket = UnixDatagram::bind(&path).unwrap();
        drop(log_to(&path, log));
        socket.set_nonblocking(true).unwrap();
        let mut buffer = vec![0; 1 << 20];
        std::iter::from_fn(|| socket.recv(&mut buffer).ok().map(|n| decode(&buffer[..n]))).collect()
    }

    fn decode(mut rest: &[u8]) -> BTreeMap<String, String> {
        let text = |bytes: &[u8]| String::from_utf8(bytes.to_vec()).unwrap();
        let mut fields = BTreeMap::new();
        while let Some(end) = rest.iter().position(|byte| *byte == b'\n') {
            let (length, after) = rest[end + 1..].split_first_chunk().unwrap();
            let (value, after) = after.split_at(u64::from_le_bytes(*length).try_into().unwrap());
            fields.insert(text(&rest[..end]), text(value));
            rest = after.strip_prefix(b"\n").unwrap();
        }
        fields
    }

    #[test]
    fn the_message_contains_the_values() {
        let entries = entries_of(|| tracing::warn!(error = %"disk full", n = 2, "cannot write"));
        let [entry] = &entries[..] else { panic!("{entries:?}") };
        assert_eq!(entry["MESSAGE"], "cannot write error=disk full n=2");
        assert_eq!(entry["F_ERROR"], "disk full");
        assert_eq!(entry["F_N"], "2");
        assert_eq!(entry["PRIORITY"], "4");
    }

    #[test]
    fn a_value_stays_in_its_field() {
        let long = "€".repeat(1 << 20);
        let entries = entries_of(|| tracing::info!(path = "/\nPRIORITY=0", long, "request"));
        assert_eq!(entries[0]["F_PATH"], "/\nPRIORITY=0");
        assert_eq!(entries[0]["PRIORITY"], "5");
        assert_eq!(entries[0]["F_LONG"], "€".repeat(MAX_VALUE_BYTES / 3));
    }

    #[test]
    fn a_stalled_journal_blocks_nobody_and_gets_every_line_later() {
        let dir = tempfile::tempdir().unwrap();
        let path = dir.path().join("socket");
        let socket = UnixDatagram::bind(&path).unwrap();

        let _guard = log_to(&path, || (0..2000).for_each(|n| tracing::warn!(n, "cannot write")));

        let mut buffer = [0; 1024];
        for n in 0..2000 {
            let length = socket.recv(&mut buffer).unwrap();
            assert_eq!(decode(&buffer[..length])["F_N"], n.to_string());
        }
    }

    #[test]
    fn a_missing_journal_is_an_error() {
        let dir = tempfile::tempdir().unwrap();
        assert!(Journal::connect(&dir.path().join("socket")).is_err());
    }
}
