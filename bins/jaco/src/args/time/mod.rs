//! Reads points in time on the command line, and tells the user how it has understood them.

mod grammar;

use jaco_model::model::{Timestamp, VolumeBackupId};
use jiff::tz::TimeZone;

pub use self::grammar::InvalidTime;
use self::grammar::{DayEdge, TimeForm, TimeReader, TypedTime};
use crate::{error::Error, output::Output};

const DAY: std::time::Duration = std::time::Duration::from_hours(24);
/// The number of digits that `jaco volume backups` shows of an id.
const SHORT_ID_DIGITS: usize = 8;

/// The backup that `--at` asks for.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum BackupChoice {
    /// The newest one up to this time.
    UpTo(Timestamp),
    /// The one with this id.
    Id(VolumeBackupId),
}

/// Reads `--since`.
///
/// # Errors
/// When the text is not a time.
pub fn read_since(text: Option<&str>, out: &Output) -> Result<Option<Timestamp>, Error> {
    Ok(read_range(text, None, out)?.0)
}

/// Reads `--since` and `--until`.
///
/// # Errors
/// When a text is not a time.
pub fn read_range(
    since: Option<&str>,
    until: Option<&str>,
    out: &Output,
) -> Result<(Option<Timestamp>, Option<Timestamp>), Error> {
    let zone = (out.time_zone)();
    let reader = TimeReader { now: out.now(), zone: &zone, day_edge: DayEdge::Start };
    let start = since.map(|text| reader.read(text)).transpose()?;
    let mut end = until.map(|text| reader.read(text)).transpose()?;

    // At 11:00, `--since 10:00 --until 12:00` does not end yesterday.
    if let (Some(start), Some(early), Some(text)) = (start, end, until)
        && early.form == TimeForm::Clock
        && early.instant < start.instant
    {
        end = Some(TimeReader { now: start.instant.after(DAY), ..reader }.read(text)?);
    }

    for (option, time) in [("--since", start), ("--until", end)] {
        // Scripts that merge the two streams get no new line for a time that is beyond doubt.
        if let Some(time) = time.filter(|time| time.form != TimeForm::Exact || out.draws) {
            report(option, time, &zone, out);
        }
    }
    Ok((start.map(|time| time.instant), end.map(|time| time.instant)))
}

/// Reads `--at`.
///
/// # Errors
/// When the text is neither a time nor the id of a backup.
pub fn read_backup_choice(text: &str, out: &Output) -> Result<BackupChoice, Error> {
    let id = text.trim().to_ascii_lowercase();
    if id.len() >= SHORT_ID_DIGITS && id.bytes().all(|digit| digit.is_ascii_hexdigit()) {
        return Ok(BackupChoice::Id(id.as_str().into()));
    }

    let zone = (out.time_zone)();
    let time = TimeReader { now: out.now(), zone: &zone, day_edge: DayEdge::End }.read(text)?;
    report("--at", time, &zone, out);
    if time.form == TimeForm::Date {
        let date = text.trim();
        out.hint(&format!("a date stands for its start; \"{date} 23:59\" includes the day"));
    }
    Ok(BackupChoice::UpTo(time.instant))
}

fn report(option: &str, time: TypedTime, zone: &TimeZone, out: &Output) {
    let TypedTime { instant, form } = time;
    let local = jiff::Timestamp::from_millisecond(instant.0.try_into().unwrap_or(i64::MAX))
        .map(|instant| instant.to_zoned_datetime(zone.clone()));
    let Some(local) = local.ok().filter(|local| !local.offset().is_zero()) else {
        return out.say(&format!("{option} means {instant}"));
    };

    let meaning = format!("{instant} ({})", local.strftime("%Y-%m-%d %H:%M:%S %Z"));
    if matches!(form, TimeForm::Date | TimeForm::AssumedUtc) {
        out.warn(&format!(
            "{option} has no zone, and is read as UTC: {meaning}; add `local` or `UTC` to choose"
        ));
    } else {
        out.say(&format!("{option} means {meaning}"));
    }
}

#[cfg(test)]
mod tests;
