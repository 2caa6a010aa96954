//! Decides when a scheduled backup is due, and which files of former ones are deleted.
//!
//! In: the audit log, which has an event for each backup that was written and checked. Out: times and names. So a new
//! leader repeats no backup and skips none.

use std::time::Duration;

use jaco_model::{
    model::{AuditEvent, AuditKind, BackupSettings, ClusterId, CronSchedule, Timestamp, Timetable},
    pb::ScheduledBackup,
};
use jaco_state::{
    command::RecordAudit,
    state::{State, payload},
};

/// Maximum difference between the clocks of two leaders. A time that is further in the future comes from a clock that
/// was wrong.
const MAX_CLOCK_DIFFERENCE: Duration = Duration::from_secs(600);

/// Returns the command that records a backup in the audit log.
pub(crate) fn record(backup: &ScheduledBackup) -> RecordAudit {
    let mut facts = payload([
        ("location", backup.location.clone()),
        ("bytes", backup.bytes.to_string()),
        ("index", backup.index.to_string()),
        ("taken_at", Timestamp(backup.taken_at).to_string()),
    ]);
    if backup.on_network {
        facts.insert("on_network".to_owned(), "true".to_owned());
    }
    RecordAudit { kind: AuditKind::BackupTaken, payload: facts }
}

/// Reads what [`record`] has written. Backups that an operator has taken have no location.
fn read_record(event: &AuditEvent) -> Option<ScheduledBackup> {
    let fact = |key: &str| event.payload.get(key).filter(|_| event.kind == AuditKind::BackupTaken);
    Some(ScheduledBackup {
        location: fact("location")?.clone(),
        bytes: fact("bytes")?.parse().ok()?,
        index: fact("index")?.parse().ok()?,
        taken_at: fact("taken_at")?.parse::<Timestamp>().ok()?.0,
        on_network: fact("on_network").is_some(),
    })
}

/// Returns the last backup that the schedule has written.
pub fn last_backup(state: &State) -> Option<ScheduledBackup> {
    state.audit.iter().rev().find_map(|(_, event)| read_record(event))
}

/// The time after which the next backup is due. It stays known when the audit log no longer has its event.
#[derive(Debug, Default)]
pub(crate) struct ScheduleProgress {
    /// Position of the last event that was read.
    sequence: u64,
    /// Time of the last backup, or of the last change of the schedule or the last restoration if that was later.
    done_until: Option<Timestamp>,
    /// True if the target has changed since then, and so lacks a backup.
    has_new_target: bool,
}

impl ScheduleProgress {
    /// Returns the first scheduled time that has no backup yet.
    pub(crate) fn first_missing(&self, settings: &BackupSettings) -> Option<Timestamp> {
        Timetable::of(&CronSchedule::new(settings.schedule.as_deref()?))?
            .next_after(self.done_until?)
    }

    /// Reads the whole audit log.
    pub(crate) fn of(state: &State) -> Self {
        let mut progress = Self::default();
        progress.update(state);
        progress
    }

    /// Reads the events that are new.
    pub(crate) fn update(&mut self, state: &State) {
        for event in state.audit_after(self.sequence) {
            self.sequence = event.sequence;
            let sets = |setting: &str| {
                event.kind == AuditKind::SettingsChanged
                    && event.payload.get("key").is_some_and(|key| key == setting)
            };
            let is_schedule = sets("backup_schedule");
            // A restored cluster makes up for no missed backup. So an operator who only looks into a copy can turn its
            // schedule off before it writes to the target of the real cluster.
            let is_restoration = event.kind == AuditKind::RestoreCompleted;
            let backup = read_record(event).map(|backup| Timestamp(backup.taken_at));
            let done_until = if is_schedule || is_restoration { Some(event.at) } else { backup };
            self.has_new_target =
                sets("backup_target") || (self.has_new_target && done_until.is_none());
            self.done_until = done_until.or(self.done_until);
        }
    }

    /// Returns the time at which the next backup is due: now or earlier if it is due already. Of several missed times,
    /// only the last one counts. Returns `None` without a schedule.
    pub(crate) fn next_backup(
        &self,
        settings: &BackupSettings,
        now: Timestamp,
    ) -> Option<Timestamp> {
        let table = Timetable::of(&CronSchedule::new(settings.schedule.as_deref()?))?;
        if self.has_new_target {
            return Some(now);
        }

        let is_plausible = |time: &Timestamp| time.since(now) <= MAX_CLOCK_DIFFERENCE;
        let Some(done_until) = self.done_until.filter(is_plausible) else { return Some(now) };
        let missed = table.latest(now).filter(|time| *time > done_until);
        missed.or_else(|| table.next_after(now.max(done_until)))
    }
}

/// Returns the name of the file of a backup.
pub fn file_name(cluster: ClusterId, taken_at: Timestamp) -> String {
    format!("{cluster}-{}.tar.gz", basic_time(taken_at))
}

/// Formats a time like `20260525T030000Z`, the basic format of ISO 8601.
pub fn basic_time(time: Timestamp) -> String {
    let text = time.to_string();
    let seconds = text.split('.').next().unwrap_or_default();
    seconds.chars().filter(char::is_ascii_alphanumeric).chain(['Z']).collect()
}

/// Returns the files that are no longer kept. Ignores the files of other clusters and programs, and never returns
/// `newest`, even if a wrong clock has made it look old.
pub fn outdated_files(
    files: Vec<String>,
    cluster: ClusterId,
    newest: &str,
    keep: u32,
) -> Vec<String> {
    let mut own = files;
    own.retain(|file| file != newest && is_backup_of(cluster, file));
    own.sort_unstable();
    own.dedup();
    let others_kept = keep.saturating_sub(1) as usize;
    own.truncate(own.len().saturating_sub(others_kept));
    own
}

/// Returns whether [`file_name`] has made this name.
fn is_backup_of(cluster: ClusterId, file: &str) -> bool {
    let time = file.strip_prefix(&format!("{cluster}-"));
    let Some(time) = time.and_then(|rest| rest.strip_suffix(".tar.gz")) else { return false };
    let fits = |(position, byte): (usize, u8)| match position {
        8 => byte == b'T',
        15 => byte == b'Z',
        _ => byte.is_ascii_digit(),
    };
    time.len() == 16 && time.bytes().enumerate().all(fits)
}

#[cfg(test)]
mod tests {
    use jaco_model::model::Span;
    use jaco_raft::testing::world::World;
    use jaco_state::command::{Command, SetSetting};

    use super::*;

    const MINUTE: u64 = 60_000;

    /// Creates a cluster with this schedule at 00:16:40.
    fn world(schedule: &str) -> World {
        let mut world = World::new(&["a"]);
        let key = "backup_schedule".to_owned();
        let value = schedule.to_owned();
        world.command(Command::SetSetting(SetSetting { key, value }));
        world
    }

    fn backup(taken_at: u64) -> ScheduledBackup {
        let location = "a:/var/backups/jaco/x.tar.gz".to_owned();
        ScheduledBackup { taken_at, index: 7, bytes: 41_279, location, on_network: false }
    }

    fn next(world: &World, now: u64) -> u64 {
        let progress = ScheduleProgress::of(world.state());
        progress.next_backup(world.state().backup_settings(), Timestamp(now)).unwrap().0
    }

    #[test]
    fn a_time_is_neither_repeated_nor_skipped() {
        let mut world = world("*/10 * * * *");
        // The first backup is not due before the first time after the schedule was set.
        assert_eq!(next(&world, 17 * MINUTE), 20 * MINUTE);
        assert_eq!(next(&world, 20 * MINUTE), 20 * MINUTE);
        // Of several missed times, only the last one counts.
        assert_eq!(next(&world, 45 * MINUTE), 40 * MINUTE);
        let taken = backup(45 * MINUTE + 3);
        world.command(Command::RecordAudit(record(&taken)));
        assert_eq!(last_backup(world.state()), Some(taken));
        assert_eq!(next(&world, 45 * MINUTE + 4), 50 * MINUTE);
        // The clock of the next leader is some seconds behind.
        world.command(Command::RecordAudit(record(&backup(50 * MINUTE + 3))));
        assert_eq!(next(&world, 50 * MINUTE - 3_000), 60 * MINUTE);
    }

    #[test]
    fn a_new_target_gets_a_backup_at_once() {
        let mut world = world("@daily");
        let key = "backup_target".to_owned();
        let value = "/mnt/backups".to_owned();
        world.command(Command::SetSetting(SetSetting { key, value }));
        assert_eq!(next(&world, 17 * MINUTE), 17 * MINUTE);

        world.command(Command::RecordAudit(record(&backup(17 * MINUTE))));
        assert_eq!(next(&world, 18 * MINUTE), 24 * 60 * MINUTE);
    }

    #[test]
    fn a_restored_cluster_waits_for_the_next_time() {
        let mut world = world("@hourly");
        world.pass_time(Span::secs(3 * 60 * 60));
        assert_eq!(next(&world, 200 * MINUTE), 180 * MINUTE);
        let kind = AuditKind::RestoreCompleted;
        world.command(Command::RecordAudit(RecordAudit { kind, payload: Default::default() }));
        assert_eq!(next(&world, 200 * MINUTE), 240 * MINUTE);
    }

    #[test]
    fn only_backups_of_the_schedule_count() {
        let mut world = world("*/10 * * * *");
        let mut by_hand = record(&backup(20 * MINUTE + 3));
        by_hand.payload.remove("location");
        world.command(Command::RecordAudit(by_hand));
        assert_eq!(last_backup(world.state()), None);
        assert_eq!(next(&world, 21 * MINUTE), 20 * MINUTE);
    }

    #[test]
    fn a_clock_that_was_wrong_delays_no_backup() {
        let mut world = world("@hourly");
        let years = 20 * 365 * 24 * 60 * MINUTE;
        world.command(Command::RecordAudit(record(&backup(years))));
        assert_eq!(next(&world, 17 * MINUTE), 17 * MINUTE);
        world.command(Command::RecordAudit(record(&backup(17 * MINUTE))));
        assert_eq!(next(&world, 17 * MINUTE), 60 * MINUTE);
    }

    #[test]
    fn progress_outlives_its_event() {
        let mut world = world("@hourly");
        world.command(Command::RecordAudit(record(&backup(61 * MINUTE))));
        let mut progress = ScheduleProgress::of(world.state());
        let key = "audit_retention".to_owned();
        let value = "100".to_owned();
        world.command(Command::SetSetting(SetSetting { key, value }));
        let other = RecordAudit { kind: AuditKind::LeaderElected, payload: Default::default() };
        for _ in 0..100 {
            world.pass_time(Span::secs(1));
            world.command(Command::RecordAudit(other.clone()));
        }
        assert_eq!(last_backup(world.state()), None);
        progress.update(world.state());
        let settings = world.state().backup_settings();
        let due = progress.next_backup(settings, Timestamp(62 * MINUTE));
        assert_eq!(due, Some(Timestamp(120 * MINUTE)));
        let off = BackupSettings::default();
        assert_eq!(progress.next_backup(&off, Timestamp(62 * MINUTE)), None);
    }

    #[test]
    fn old_files_of_the_cluster_are_deleted_but_never_the_newest_backup() {
        let cluster = ClusterId(uuid::Uuid::from_u128(7));
        let file = |hour: u64| file_name(cluster, Timestamp(hour * 60 * MINUTE));
        assert_eq!(file(3), "00000000-0000-0000-0000-000000000007-19700101T030000Z.tar.gz");
        let foreign = [
            file_name(ClusterId(uuid::Uuid::from_u128(8)), Timestamp(0)),
            "cluster.tar.gz".to_owned(),
            format!("{cluster}-19700101T030000Z.tar.gz.part"),
            format!("{cluster}-before-the-upgrade.tar.gz"),
        ];
        let files = || (1..=4).rev().map(file).chain(foreign.clone()).collect::<Vec<_>>();
        let outdated = |newest, keep| outdated_files(files(), cluster, &file(newest), keep);
        assert_eq!(outdated(4, 2), [file(1), file(2)]);
        assert_eq!(outdated(4, 1), [file(1), file(2), file(3)]);
        assert_eq!(outdated(4, 4), [""; 0]);
        // The clock was set back before the newest backup.
        assert_eq!(outdated(1, 2), [file(2), file(3)]);
    }
}
