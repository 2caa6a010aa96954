//! Parses points in time as people type them. Pure.

use std::{sync::LazyLock, time::Duration};

use jaco_model::model::Timestamp;
use jiff::{
    civil::{Date, Time},
    tz::{Offset, TimeZone},
};
use regex::{Captures, Regex};

/// A day, a time of day and a zone, each of which may be absent.
static CALENDAR_TIME: LazyLock<Regex> = LazyLock::new(|| {
    let pattern = r"(?x) ^
        (?<day> [0-9]{4}-[0-9]{2}-[0-9]{2} | (?i-u: today | yesterday ) )?
        (?:
            (?: ^ | [Tt] | \x20+ )
            (?<clock> [0-9]{1,2} : [0-9]{2} (?: : [0-9]{2} (?: \. [0-9]+ )? )? )
        )?
        \x20* (?<zone> [-+A-Za-z] [-+:/_0-9A-Za-z]* )?
    $";
    Regex::new(pattern).expect("the pattern is valid")
});

/// The reason why a text is not a point in time.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
pub enum InvalidTime {
    /// It has none of the forms.
    #[error(
        "{0:?} is not a time; write it like 2h ago, 23:46, yesterday, 2026-12-28 23:46 or \
         2026-12-28T23:46:00+01:00"
    )]
    Form(String),
    /// Its zone is unknown.
    #[error("{0:?} is not a known time zone; write it like UTC, local, +01:00 or Europe/Berlin")]
    Zone(String),
    /// The clocks change at that time.
    #[error("{0:?} is skipped or repeated when the clocks change; add an offset such as +01:00")]
    Ambiguous(String),
}

/// The way in which a time was written.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum TimeForm {
    /// An age such as `2h`, or a timestamp in UTC.
    Exact,
    /// A date alone, which has always meant midnight in UTC.
    Date,
    /// A date and a time with seconds but without a zone, which has always meant UTC.
    AssumedUtc,
    /// A time of day alone, which means its last occurrence.
    Clock,
    /// Any other form.
    Other,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct TypedTime {
    pub(super) instant: Timestamp,
    pub(super) form: TimeForm,
}

/// The instant for which `today` and `yesterday` stand.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum DayEdge {
    Start,
    End,
}

/// Everything besides the text that its meaning depends on.
#[derive(Debug, Clone, Copy)]
pub(super) struct TimeReader<'a> {
    pub(super) now: Timestamp,
    pub(super) zone: &'a TimeZone,
    pub(super) day_edge: DayEdge,
}

impl TimeReader<'_> {
    pub(super) fn read(&self, text: &str) -> Result<TypedTime, InvalidTime> {
        let text = text.trim();
        if let Some(time) = self.read_age(text).or_else(|| read_utc(text)) {
            return Ok(time);
        }

        let parts = CALENDAR_TIME.captures(text);
        let parts = parts.filter(|parts| parts.name("day").or(parts.name("clock")).is_some());
        let Some(parts) = parts else { return Err(InvalidTime::Form(text.to_owned())) };
        self.read_calendar_time(&parts)
    }

    fn read_age(&self, text: &str) -> Option<TypedTime> {
        // The case of a short unit matters: `M` is a month.
        let (age, form) = match text.rsplit_once(' ') {
            Some((age, word)) if word.eq_ignore_ascii_case("ago") => (age, TimeForm::Other),
            _ if text.eq_ignore_ascii_case("now") => ("0s", TimeForm::Other),
            _ => (text, TimeForm::Exact),
        };
        let age = humantime::parse_duration(age).ok()?;

        let instant = self.now.0.saturating_sub(count_milliseconds(age));
        Some(TypedTime { instant: Timestamp(instant), form })
    }

    fn read_calendar_time(&self, parts: &Captures<'_>) -> Result<TypedTime, InvalidTime> {
        let part = |name| parts.name(name).map(|part| part.as_str());
        let invalid = || InvalidTime::Form(parts[0].to_owned());

        let zone = match part("zone") {
            Some(name) => self.find_zone(name).ok_or_else(|| InvalidTime::Zone(name.to_owned()))?,
            None => self.zone.clone(),
        };
        let clock =
            part("clock").map(|clock| parse_clock(clock).ok_or_else(invalid)).transpose()?;
        let now = i64::try_from(self.now.0).ok();
        let now = now.and_then(|now| jiff::Timestamp::from_millisecond(now).ok());
        let now = zone.to_datetime(now.ok_or_else(invalid)?);

        let day = part("day").map(str::to_ascii_lowercase);
        let is_word = matches!(day.as_deref(), Some("today" | "yesterday"));
        let date = match day.as_deref() {
            Some("today") => Ok(now.date()),
            Some("yesterday") => now.date().yesterday(),
            Some(date) => date.parse::<Date>(),
            None if clock > Some(now.time()) => now.date().yesterday(),
            None => Ok(now.date()),
        };
        let date = date.map_err(|_| invalid())?;

        let instant = match clock {
            Some(clock) => {
                let instant = zone.to_ambiguous_timestamp(date.to_datetime(clock)).unambiguous();
                instant.map_err(|_| InvalidTime::Ambiguous(parts[0].to_owned()))?
            }
            None if is_word && self.day_edge == DayEdge::End => {
                let end = date.to_zoned_datetime(zone).and_then(|start| start.end_of_day());
                end.map_err(|_| invalid())?.timestamp()
            }
            None => date.to_zoned_datetime(zone).map_err(|_| invalid())?.timestamp(),
        };

        // Nothing is older than 1970.
        let instant = Timestamp(instant.as_millisecond().try_into().unwrap_or(0));
        let form = if day.is_some() { TimeForm::Other } else { TimeForm::Clock };
        Ok(TypedTime { instant, form })
    }

    fn find_zone(&self, name: &str) -> Option<TimeZone> {
        match &*name.to_ascii_lowercase() {
            "local" => Some(self.zone.clone()),
            "z" | "utc" | "gmt" => Some(TimeZone::UTC),
            region if region.contains('/') => TimeZone::get(region).ok(),
            other => parse_offset(other).or_else(|| self.expand(other)).map(TimeZone::fixed),
        }
    }

    /// Returns the offset for an abbreviation of the local zone, in winter or in summer. Others are
    /// not accepted, because one such as IST has several meanings.
    fn expand(&self, abbreviation: &str) -> Option<Offset> {
        let now = jiff::Timestamp::from_millisecond(self.now.0.try_into().ok()?).ok()?;
        let current = self.zone.to_offset_info(now);
        if current.abbreviation().eq_ignore_ascii_case(abbreviation) {
            return Some(current.offset());
        }

        let mut seasons = self.zone.preceding(now).take(2);
        let other = seasons.find(|season| season.abbreviation().eq_ignore_ascii_case(abbreviation));
        other.map(|season| season.offset())
    }
}

/// Reads the forms that are in UTC, with or without saying so.
fn read_utc(text: &str) -> Option<TypedTime> {
    if let Ok(instant) = text.parse() {
        let has_zone = text.ends_with('Z') || text.contains('+');
        let form = if has_zone { TimeForm::Exact } else { TimeForm::AssumedUtc };
        return Some(TypedTime { instant, form });
    }

    let instant = format!("{text}T00:00:00Z").parse().ok()?;
    Some(TypedTime { instant, form: TimeForm::Date })
}

/// Parses `9:05`, `09:05` or `09:05:30.5`.
fn parse_clock(text: &str) -> Option<Time> {
    let (hour, rest) = text.split_once(':')?;
    format!("{hour:0>2}:{rest}").parse().ok()
}

/// Parses `+01:00`, `+0100` or `+01`.
fn parse_offset(text: &str) -> Option<Offset> {
    let pieces = format!("1970-01-01T00:00{text}");
    jiff::fmt::temporal::Pieces::parse(&pieces).ok()?.to_numeric_offset()
}

fn count_milliseconds(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}
