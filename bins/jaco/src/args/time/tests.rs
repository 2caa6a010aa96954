//! Tests times as they are typed in Berlin, on 2026-12-29 at 00:10.

use std::{
    io::{self, Write},
    sync::{Arc, Mutex},
};

use super::*;
use crate::cli::Format;

fn now() -> Timestamp {
    "2026-12-28T23:10:00Z".parse().unwrap()
}

fn berlin() -> TimeZone {
    TimeZone::get("Europe/Berlin").unwrap()
}

fn read(text: &str, day_edge: DayEdge) -> Result<String, InvalidTime> {
    let time = TimeReader { now: now(), zone: &berlin(), day_edge }.read(text)?;
    Ok(time.instant.to_string().replace(".000Z", ""))
}

#[derive(Clone, Default)]
struct Messages(Arc<Mutex<Vec<u8>>>);

impl Write for Messages {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.0.lock().unwrap().write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Returns the result of a command, and its standard error.
fn run<T>(command: impl FnOnce(&Output) -> Result<T, Error>) -> (T, String) {
    let messages = Messages::default();
    let stderr = Box::new(messages.clone());
    let mut out = Output::to_writers(Box::new(io::sink()), stderr, Format::Table, now);
    out.time_zone = berlin;

    let result = command(&out).unwrap();
    (result, String::from_utf8(messages.0.lock().unwrap().clone()).unwrap())
}

#[test]
fn released_forms_keep_their_meaning() {
    for (text, expected) in [
        ("1h30m", "2026-12-28T21:40:00"),
        ("2026-12-28T22:46:00Z", "2026-12-28T22:46:00"),
        ("2026-12-28T22:46:00+00:00", "2026-12-28T22:46:00"),
        ("2026-12-28 22:46:00", "2026-12-28T22:46:00"),
        ("2026-12-28T22:46:00.250", "2026-12-28T22:46:00.250Z"),
        ("2026-12-28", "2026-12-28T00:00:00"),
    ] {
        assert_eq!(read(text, DayEdge::End).unwrap(), expected, "{text}");
    }
}

#[test]
fn one_instant_has_many_forms() {
    for text in [
        "2026-12-28T23:46:00+01:00",
        "2026-12-28t23:46:00+0100",
        "2026-12-28 23:46:00 +0100",
        "2026-12-28 17:46-05",
        "2026-12-28 23:46",
        "2026-12-28T23:46",
        "2026-12-28 23:46:00 local",
        "2026-12-28 22:46 UTC",
        "2026-12-29 7:46 asia/tokyo",
        "2026-12-28 23:46:00 CET",
        "2026-12-29 00:46 cest",
        "23:46",
        " 23:46:00\r",
        "22:46z",
        "Yesterday 23:46",
        "24m ago",
        "24 minutes AGO",
    ] {
        assert_eq!(read(text, DayEdge::Start).unwrap(), "2026-12-28T22:46:00", "{text}");
    }
}

#[test]
fn days_and_times_of_day_are_local_and_lie_in_the_past() {
    for (text, day_edge, expected) in [
        ("0:05", DayEdge::Start, "2026-12-28T23:05:00"),
        ("today", DayEdge::Start, "2026-12-28T23:00:00"),
        ("yesterday", DayEdge::Start, "2026-12-27T23:00:00"),
        ("yesterday", DayEdge::End, "2026-12-28T22:59:59.999Z"),
        ("2026-07-01 local", DayEdge::End, "2026-06-30T22:00:00"),
        ("now", DayEdge::End, "2026-12-28T23:10:00"),
    ] {
        assert_eq!(read(text, day_edge).unwrap(), expected, "{text}");
    }
}

#[test]
fn a_text_that_is_not_one_instant_is_refused_with_its_cause() {
    for text in ["", "never", "ago", "2026-13-01", "2026-12", "24:10", "28.12.2026", "٢٣:٤٦"] {
        assert_eq!(read(text, DayEdge::Start), Err(InvalidTime::Form(text.to_owned())));
    }
    for (text, zone) in [("23:46 IST", "IST"), ("11:46pm", "pm"), ("23:46+99:00", "+99:00")] {
        assert_eq!(read(text, DayEdge::Start), Err(InvalidTime::Zone(zone.to_owned())));
    }
    for text in ["2026-10-25 02:30", "2026-03-29 02:30"] {
        assert_eq!(read(text, DayEdge::Start), Err(InvalidTime::Ambiguous(text.to_owned())));
    }
}

#[test]
fn a_restore_says_which_instant_it_has_understood() {
    let describe = |text| run(|out| read_backup_choice(text, out)).1;
    assert_eq!(
        describe("23:46"),
        "--at means 2026-12-28T22:46:00.000Z (2026-12-28 23:46:00 CET)\n"
    );
    assert_eq!(
        describe("2026-12-28 23:55:00"),
        "warning: --at has no zone, and is read as UTC: 2026-12-28T23:55:00.000Z \
         (2026-12-29 00:55:00 CET); add `local` or `UTC` to choose\n"
    );
    assert!(describe("2026-12-28").ends_with("\"2026-12-28 23:59\" includes the day\n"));
}

#[test]
fn the_id_of_a_backup_is_not_an_age() {
    for (text, id) in [("5D41402A", "5d41402a"), ("1234567d", "1234567d")] {
        let (choice, _) = run(|out| read_backup_choice(text, out));
        assert_eq!(choice, BackupChoice::Id(id.into()));
    }
}

#[test]
fn a_range_ends_after_its_start_and_an_age_prints_nothing_for_scripts() {
    let ((_, until), messages) = run(|out| read_range(Some("00:05"), Some("02:00"), out));
    assert_eq!(until, "2026-12-29T01:00:00Z".parse().ok());
    assert_eq!(messages.lines().count(), 2);

    assert_eq!(run(|out| read_since(Some("5m"), out)).1, "");
}
