//! Encodes access log lines in the JSON and text formats of `tracing-subscriber`, at a fraction of
//! its cost.

use std::{
    cell::RefCell,
    fmt,
    io::Write as _,
    time::{SystemTime, UNIX_EPOCH},
};

use tracing::{
    Event,
    field::{Field, Visit},
};
use tracing_subscriber::fmt::{
    FormatFields as _,
    format::{DefaultFields, Writer},
};

pub(super) fn encode_json(event: &Event<'_>, line: &mut Vec<u8>) {
    line.extend_from_slice(br#"{"timestamp":""#);
    append_time(SystemTime::now(), line);
    line.extend_from_slice(br#"","level":"INFO","fields":{"#);
    event.record(&mut JsonFields(line));
    line.pop_if(|last| *last == b',');
    line.extend_from_slice(br#"},"target":""#);
    line.extend_from_slice(event.metadata().target().as_bytes());
    line.extend_from_slice(b"\"}\n");
}

pub(super) fn encode_text(event: &Event<'_>, line: &mut Vec<u8>) {
    append_time(SystemTime::now(), line);
    let _ = writeln!(line, "  INFO {}: {}", event.metadata().target(), format_fields(event));
}

/// Returns the message followed by the values.
pub(super) fn format_fields(event: &Event<'_>) -> String {
    let mut message = String::with_capacity(256);
    // If a value cannot be formatted, the line has those before it.
    let _ = DefaultFields::new().format_fields(Writer::new(&mut message), event);
    message
}

/// The date and time of a whole second, which many lines share.
struct FormattedSecond {
    /// In Unix seconds.
    second: Option<u64>,
    /// RFC 3339 without the final `Z`.
    text: [u8; 19],
}

thread_local! {
    static LAST_SECOND: RefCell<FormattedSecond> =
        const { RefCell::new(FormattedSecond { second: None, text: [0; 19] }) };
}

/// Appends a time in RFC 3339, with microseconds.
fn append_time(time: SystemTime, line: &mut Vec<u8>) {
    let since_epoch = time.duration_since(UNIX_EPOCH).unwrap_or_default();
    let second = Some(since_epoch.as_secs());

    LAST_SECOND.with_borrow_mut(|last| {
        if last.second != second {
            last.second = second;
            let formatted = humantime::format_rfc3339_seconds(UNIX_EPOCH + since_epoch);
            // This fails at the final `Z`, which does not fit.
            let _ = write!(&mut last.text[..], "{formatted}");
        }
        line.extend_from_slice(&last.text);
    });

    // Adding a million and skipping its digit yields the leading zeros.
    let mut digits = itoa::Buffer::new();
    let micros = digits.format(1_000_000 + since_epoch.subsec_micros());
    line.push(b'.');
    line.extend_from_slice(&micros.as_bytes()[1..]);
    line.push(b'Z');
}

/// Appends `"name":value,` for each field.
struct JsonFields<'a>(&'a mut Vec<u8>);

impl JsonFields<'_> {
    fn append_name(&mut self, field: &Field) {
        self.0.push(b'"');
        self.0.extend_from_slice(field.name().as_bytes());
        self.0.extend_from_slice(b"\":");
    }

    fn append_string(&mut self, field: &Field, write: impl FnOnce(&mut Vec<u8>)) {
        self.append_name(field);
        self.0.push(b'"');
        let start = self.0.len();
        write(self.0);

        // Most values need no escaping. The others are taken out again, with their opening quote.
        let needs_escaping =
            self.0[start..].iter().any(|byte| matches!(byte, ..b' ' | b'"' | b'\\'));
        if needs_escaping {
            let text = self.0.split_off(start - 1);
            let _ = serde_json::to_writer(&mut *self.0, &String::from_utf8_lossy(&text[1..]));
        } else {
            self.0.push(b'"');
        }
        self.0.push(b',');
    }
}

impl Visit for JsonFields<'_> {
    fn record_u64(&mut self, field: &Field, value: u64) {
        self.append_name(field);
        self.0.extend_from_slice(itoa::Buffer::new().format(value).as_bytes());
        self.0.push(b',');
    }

    fn record_str(&mut self, field: &Field, value: &str) {
        self.append_string(field, |line| line.extend_from_slice(value.as_bytes()));
    }

    fn record_debug(&mut self, field: &Field, value: &dyn fmt::Debug) {
        self.append_string(field, |line| {
            let _ = write!(line, "{value:?}");
        });
    }
}

#[cfg(test)]
mod tests {
    use std::{fs, time::Duration};

    use jaco_ingress::proxy::ACCESS_LOG;
    use tracing_subscriber::{Layer, layer::SubscriberExt as _, registry};

    use super::{
        super::{
            access::{AccessLog, Encode},
            queue::{LineQueue, LogKind},
        },
        *,
    };

    #[test]
    fn lines_are_the_same_as_with_the_library() {
        for is_json in [true, false] {
            let (mut file, path) = tempfile::NamedTempFile::new().unwrap().into_parts();
            let library = tracing_subscriber::fmt::layer()
                .with_ansi(false)
                .with_writer(file.try_clone().unwrap());
            let (library, encode): (_, Encode) = if is_json {
                (library.json().boxed(), encode_json)
            } else {
                (library.boxed(), encode_text)
            };
            let (queue, guard) = LineQueue::start(LogKind::Access, move |batch| {
                file.write_all(&batch.bytes).unwrap()
            })
            .unwrap();
            let own = AccessLog { queue, encode };
            for layer in [library, own.boxed()] {
                tracing::subscriber::with_default(registry().with(layer), || {
                    tracing::info!(target: ACCESS_LOG, a = %"x\"", path = "/é\\\n\u{1}", id = None::<&str>, n = 2_u16, "request");
                });
            }
            drop(guard);
            let text = fs::read_to_string(&path).unwrap();
            let lines: Vec<_> = text
                .lines()
                .map(|line| line.split_once('Z').map(|(time, rest)| (time.len(), rest)))
                .collect();
            assert_eq!(lines, [lines[0]; 2]);
        }
    }

    #[test]
    fn times_have_microseconds() {
        for micros in [7, 999_999, 1_800_000_000_000_450] {
            let time = UNIX_EPOCH + Duration::from_micros(micros);
            let mut line = Vec::new();
            append_time(time, &mut line);
            assert_eq!(line, humantime::format_rfc3339_micros(time).to_string().as_bytes());
        }
    }
}
