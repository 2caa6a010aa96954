//! Decides which backups of volumes are kept.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use jiff::tz::TimeZone;
use serde::{Deserialize, Serialize};

use super::{
    backup::{BackedUpVolume, VolumeBackup},
    ids::StorageName,
    lineage::Lineage,
    transfer::VolumeRef,
};

/// The least time for which a backup stays that an operator has started.
const MANUAL_LIFETIME: Duration = Duration::from_hours(30 * 24);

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
        // A node that cannot report a backup stores it again, which must not displace older ones.
        let instants = series.chunk_by(|a, b| a.taken_at == b.taken_at);
        let mut kept = Vec::from_iter(instants.take(self.last as usize).flatten().copied());
        for (count, period) in periods {
            let mut newest = series.to_vec();
            newest.dedup_by_key(|backup| {
                let time = jiff::Timestamp::from_millisecond(backup.taken_at.0.cast_signed())
                    .unwrap_or_default();
                time.to_zoned_datetime(TimeZone::UTC).strftime(period).to_string()
            });
            kept.extend(newest.into_iter().take(count as usize));
        }
        kept
    }
}

/// The data of one volume through the backups that one rule counts.
struct BackupSeries<'a> {
    /// The newest first.
    backups: Vec<&'a VolumeBackup>,
    name: &'a StorageName,
}

impl<'a> BackupSeries<'a> {
    /// Finds the series to which a volume in a backup belongs.
    fn find(all: &'a [VolumeBackup], member: &VolumeBackup, name: &'a StorageName) -> Self {
        let lineage = member.lineages.of(name);
        let belongs = |other: &&VolumeBackup| {
            other.is_dump == member.is_dump
                && other.is_manual == member.is_manual
                && other.find_lineage(name).is_some_and(|theirs| theirs.is_related_to(&lineage))
        };

        let mut backups: Vec<_> = all.iter().filter(belongs).collect();
        backups.sort_by(|a, b| b.compare_age(a));
        Self { backups, name }
    }

    /// Returns the ids of the backups that stay under these rules.
    ///
    /// They include the last one in which the volume was more than twice as large as now, because a
    /// volume that has been emptied by accident still has successful backups.
    fn select(&self, rules: &[BackupRetention], new: &'a VolumeBackup) -> BTreeSet<&'a str> {
        let measure =
            |backup: &VolumeBackup| backup.find_volume(self.name).map(|stored| stored.bytes);
        let newest = self.backups.first().copied();
        let current = measure(new).or_else(|| measure(newest?)).unwrap_or_default();
        let mut backups = self.backups.iter().copied();
        let larger = backups.find(|old| measure(old).is_some_and(|bytes| bytes / 2 > current));

        // A damaged backup expires like any other, but does not take the place of a whole one.
        let mut whole = self.backups.clone();
        whole.retain(|backup| !backup.is_damaged);

        let selected = rules
            .iter()
            .flat_map(|rule| [rule.select(&self.backups), rule.select(&whole)].concat());
        selected.chain(larger).chain(newest).map(|backup| backup.id.as_str()).collect()
    }
}

impl VolumeBackup {
    /// Returns the ids of the backups that this new one makes unnecessary under all of the `rules`.
    ///
    /// Backups of other volumes stay. So does the last backup in which a volume was more than twice
    /// as large, because a volume that has been emptied by accident still has successful backups.
    #[must_use]
    pub fn list_superseded(&self, all: &[Self], rules: &[BackupRetention]) -> Vec<String> {
        let rules = if rules.is_empty() { &[BackupRetention::DEFAULT] } else { rules };
        self.list_expired(all, |volume, lineage| {
            let own = self.find_lineage(&volume.name)?;
            own.is_related_to(lineage).then(|| rules.to_vec())
        })
    }

    /// Returns the ids of the backups that may be deleted now that this one exists, the newest
    /// first. `find_rules` returns the rules for some data, or `None` if nobody knows them.
    ///
    /// A backup may be deleted only if the rules of each of its volumes permit that.
    #[doc(hidden)]
    #[must_use]
    pub fn list_expired(
        &self,
        all: &[Self],
        find_rules: impl Fn(&VolumeRef, &Lineage) -> Option<Vec<BackupRetention>>,
    ) -> Vec<String> {
        // Selecting is costly, and many backups belong to the same few series.
        let mut selections = BTreeMap::new();
        let mut expired = Vec::new();

        for old in all.iter().filter(|old| self.may_supersede(old)) {
            let is_needed = old.volumes.iter().any(|BackedUpVolume { volume, .. }| {
                let lineage = old.lineages.of(&volume.name);
                let series = (&volume.name, lineage.origin.clone(), old.is_manual);
                let selected = selections.entry(series).or_insert_with(|| {
                    let rules = find_rules(volume, &lineage)?;
                    Some(BackupSeries::find(all, old, &volume.name).select(&rules, self))
                });
                selected.as_ref().is_none_or(|selected| selected.contains(old.id.as_str()))
            });
            if !is_needed {
                expired.push(old);
            }
        }

        expired.sort_by(|a, b| b.compare_age(a));
        expired.into_iter().map(|backup| backup.id.clone()).collect()
    }

    fn may_supersede(&self, old: &Self) -> bool {
        let is_spared =
            old.is_kept || (old.is_manual && self.taken_at.since(old.taken_at) < MANUAL_LIFETIME);
        let overlaps =
            old.volumes.iter().any(|stored| self.find_volume(&stored.volume.name).is_some());
        old.id != self.id && old.is_dump == self.is_dump && overlaps && !is_spared
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::model::Timestamp;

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
    fn repetitions_of_a_backup_count_as_one() {
        let three = [BackupRetention { last: 3, ..BackupRetention::default() }];
        let repeat = |id: &str| VolumeBackup { id: id.to_owned(), ..backup(2, "data", 100) };
        let days = (0..3).map(|day| backup(day, "data", 100));
        let repeated = days.chain(["2a", "2b", "2c"].map(repeat));
        assert_eq!(replay(repeated, &three), "0 1 2 2a 2b 2c");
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

    const ONE: BackupRetention =
        BackupRetention { last: 1, hourly: 0, daily: 0, weekly: 0, monthly: 0, yearly: 0 };

    fn with_lineage(mut backup: VolumeBackup, lineage: &Lineage) -> VolumeBackup {
        backup.lineages.0.insert("data".into(), lineage.clone());
        backup
    }

    #[test]
    fn backups_prune_those_of_their_ancestors_but_not_of_a_namesake() {
        let first = Lineage::new("first", Timestamp(0), None);
        let namesake = Lineage::new("second", Timestamp(0), None);
        let restored = first.fork("third", Timestamp(0), None);

        let history = [(1, &first), (2, &first), (3, &namesake), (4, &namesake), (5, &restored)];
        let backups = history.map(|(day, lineage)| with_lineage(backup(day, "data", 9), lineage));
        assert_eq!(replay(backups[..4].to_vec(), &[ONE]), "2 4");
        assert_eq!(replay(backups, &[ONE]), "4 5");
    }

    #[test]
    fn a_backup_stays_while_the_rule_of_any_of_its_volumes_keeps_it_or_is_unknown() {
        let both = |day| {
            let mut both = backup(day, "data", 9);
            both.volumes.extend(backup(day, "cache", 9).volumes);
            both
        };
        let all: Vec<_> = (1..=4).map(both).collect();
        let expire = |of_data: Option<BackupRetention>| {
            all[3].list_expired(&all, |volume, _| {
                Some(vec![if volume.name == "data" { of_data? } else { ONE }])
            })
        };

        assert_eq!(expire(Some(BackupRetention { last: 3, ..ONE })), ["1"]);
        assert!(expire(None).is_empty());
    }

    #[test]
    fn manual_backups_are_counted_apart_and_stay_for_thirty_days() {
        let take = |day| VolumeBackup { is_manual: day < 3, ..backup(day, "data", 9) };

        assert_eq!(replay((1..=30).map(take), &[ONE]), "1 2 30");
        assert_eq!(replay((1..=99).map(take), &[ONE]), "2 99");
    }

    #[test]
    fn a_kept_backup_stays_for_good() {
        let take = |day| VolumeBackup { is_kept: day == 1, ..backup(day, "data", 9) };
        assert_eq!(replay((1..=99).map(take), &[ONE]), "1 99");
    }

    #[test]
    fn a_backup_from_the_future_ages_like_any_other() {
        let take = |(sequence, day)| VolumeBackup { sequence, ..backup(day, "data", 9) };
        assert_eq!(replay([(Some(1), 999), (Some(2), 5)].map(take), &[ONE]), "5");
    }

    #[test]
    fn a_damaged_backup_does_not_take_the_place_of_a_whole_one() {
        let damaged = VolumeBackup { is_damaged: true, ..backup(2, "data", 9) };
        let backups = [backup(0, "data", 9), backup(1, "data", 9), damaged, backup(3, "data", 9)];
        assert_eq!(replay(backups, &[BackupRetention { last: 2, ..ONE }]), "1 2 3");
    }

    #[test]
    fn a_larger_backup_stays_only_if_it_is_more_than_twice_as_large() {
        for (bytes, kept) in [(200, "2"), (202, "1 2")] {
            assert_eq!(replay([backup(1, "data", bytes), backup(2, "data", 100)], &[ONE]), kept);
        }
    }

    #[test]
    fn a_manual_backup_is_spared_until_its_thirtieth_day() {
        let manual = |day| VolumeBackup { is_manual: true, ..backup(day, "data", 9) };
        assert_eq!(replay([0, 1, 30].map(manual), &[ONE]), "1 30");
    }
}
