//! Decides which backups of volumes are kept.

use std::{cmp::Reverse, collections::BTreeSet};

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use super::backup::VolumeBackup;

/// The numbers of backups to keep: the newest ones, and the newest one of each period that has any. Periods are in UTC.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
#[non_exhaustive]
#[allow(missing_docs)]
pub struct BackupRetention {
    pub last: u32,
    pub hourly: u32,
    pub daily: u32,
    pub weekly: u32,
    pub monthly: u32,
    pub yearly: u32,
}

impl BackupRetention {
    /// The retention of a volume without `keep`.
    pub const DEFAULT: Self =
        Self { last: 7, hourly: 0, daily: 7, weekly: 4, monthly: 0, yearly: 0 };

    /// The retention that removes no backup.
    #[doc(hidden)]
    pub const EVERYTHING: Self = Self { last: u32::MAX, ..Self::DEFAULT };

    /// Selects from backups that are sorted from the newest to the oldest.
    fn select<'a>(self, series: &[&'a VolumeBackup]) -> Vec<&'a VolumeBackup> {
        let periods = [
            (self.hourly, "%F %H"),
            (self.daily, "%F"),
            (self.weekly, "%G %V"),
            (self.monthly, "%Y %m"),
            (self.yearly, "%Y"),
        ];
        let mut kept: Vec<_> = series.iter().copied().take(self.last as usize).collect();
        for (count, period) in periods {
            let mut newest = series.to_vec();
            newest.dedup_by_key(|backup| {
                let time = jiff::Timestamp::from_millisecond(backup.taken_at.0.cast_signed())
                    .unwrap_or_default();
                time.to_zoned(TimeZone::UTC).strftime(period).to_string()
            });
            kept.extend(newest.into_iter().take(count as usize));
        }
        kept
    }
}

impl VolumeBackup {
    /// Returns the ids of the backups that this new one makes unnecessary under all of the `rules`.
    ///
    /// Backups of other volumes stay. So does the last backup in which a volume was more than twice as large, because a volume that
    /// has been emptied by accident still has successful backups.
    #[must_use]
    pub fn list_superseded(&self, all: &[Self], rules: &[BackupRetention]) -> Vec<String> {
        let is_covered = |old: &&Self| {
            old.is_dump == self.is_dump
                && old.volumes.iter().all(|v| self.find_volume(&v.volume.name).is_some())
        };
        let mut series: Vec<_> = all.iter().filter(is_covered).collect();
        series.sort_by_key(|backup| Reverse(backup.taken_at));
        let larger = self.volumes.iter().filter_map(|new| {
            series.iter().copied().find(|old| {
                old.find_volume(&new.volume.name).is_some_and(|old| old.bytes / 2 > new.bytes)
            })
        });
        let rules = if rules.is_empty() { &[BackupRetention::DEFAULT] } else { rules };
        let kept: BTreeSet<_> = rules
            .iter()
            .flat_map(|rule| rule.select(&series))
            .chain(larger)
            .chain([self])
            .map(|backup| &backup.id)
            .collect();
        series.iter().map(|backup| backup.id.clone()).filter(|id| !kept.contains(id)).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::{BackedUpVolume, Timestamp, VolumeRef};

    fn backup(day: u64, name: &str, bytes: u64) -> VolumeBackup {
        let volume =
            VolumeRef { id: name.into(), name: name.into(), deployment: "shop".parse().unwrap() };
        let volumes = vec![BackedUpVolume { volume, path: name.into(), bytes }];
        VolumeBackup {
            id: day.to_string(),
            taken_at: Timestamp(day * 86_400_000),
            volumes,
            ..VolumeBackup::default()
        }
    }

    /// Prunes after each backup, and returns the days that are left.
    fn replay(
        backups: impl IntoIterator<Item = VolumeBackup>,
        rules: &[BackupRetention],
    ) -> String {
        let mut all = Vec::new();
        for new in backups {
            all.push(new.clone());
            let superseded = new.list_superseded(&all, rules);
            all.retain(|backup| !superseded.contains(&backup.id));
        }
        Vec::from_iter(all.into_iter().map(|backup| backup.id)).join(" ")
    }

    #[test]
    fn each_period_keeps_its_newest_backup() {
        let nightly = || (0..70).map(|day| backup(day, "data", 100));
        assert_eq!(replay(nightly(), &[]), "52 59 63 64 65 66 67 68 69");
        let none = BackupRetention::default();
        assert_eq!(
            replay(
                nightly(),
                &[BackupRetention { monthly: 3, ..none }, BackupRetention { last: 2, ..none }]
            ),
            "30 58 68 69"
        );
    }

    #[test]
    fn the_new_backup_other_volumes_and_the_last_large_backup_always_stay() {
        let one = [BackupRetention { last: 1, ..BackupRetention::default() }];
        assert_eq!(
            replay([backup(999, "data", 9), backup(1, "data", 9)], &one),
            "999 1",
            "a clock was wrong"
        );
        assert_eq!(replay([backup(1, "other", 9), backup(2, "data", 9)], &one), "1 2");
        assert_eq!(
            replay((0..50).map(|day| backup(day, "data", if day < 5 { 100 } else { 0 })), &one),
            "4 49"
        );
    }
}
