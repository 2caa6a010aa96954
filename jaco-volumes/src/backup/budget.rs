//! Limits what the upkeep of a repository downloads from a store that charges for downloads.

use std::time::{SystemTime, UNIX_EPOCH};

use serde::{Deserialize, Serialize};

use super::{Repository, crypto::ContentId, repository::tolerate_damage};
use crate::error::Result;

/// The file with the [`BudgetRecord`]. restic ignores it.
const RECORD_PATH: &str = "budget";
/// A percentage of a small repository would be less than one blob.
const MIN_DAILY_BYTES: u64 = 1 << 20;
const SECONDS_PER_DAY: u64 = 86_400;

/// The share of a repository that may be downloaded each day to check it, and again to repack it.
#[doc(hidden)]
#[derive(Debug, Clone, Copy)]
pub struct DownloadBudget {
    percent: u8,
    /// Days count in UTC, as the caps of providers do.
    today: u64,
}

impl DownloadBudget {
    /// Creates the budget for the day of `now`.
    #[must_use]
    pub fn new(percent: u8, now: SystemTime) -> Self {
        let seconds = now.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs();
        Self { percent, today: seconds / SECONDS_PER_DAY }
    }

    /// Returns the bytes for one day in a repository of this size.
    pub(super) fn measure(self, total_bytes: u64) -> u64 {
        if self.percent == 0 {
            return 0;
        }
        let share = total_bytes.saturating_mul(self.percent.into()) / 100;
        share.max(MIN_DAILY_BYTES).min(total_bytes)
    }
}

/// The place at which the check of the packs continues. It visits them in the order of their ids.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(super) struct CheckPosition {
    pub(super) pack: ContentId,
    /// The offset of a blob.
    pub(super) offset: u64,
}

/// The use of one day's budget. It is in the repository, because any node may write the next backup.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct BudgetRecord {
    day: u64,
    pub(super) checked_bytes: u64,
    /// True once the space of deleted snapshots was freed.
    pub(super) is_swept: bool,
    pub(super) position: Option<CheckPosition>,
}

impl Repository {
    /// Returns today's record.
    pub(super) fn read_budget_record(&self, budget: DownloadBudget) -> Result<BudgetRecord> {
        let stored: BudgetRecord =
            tolerate_damage(self.read_json(RECORD_PATH))?.unwrap_or_default();
        if stored.day == budget.today {
            return Ok(stored);
        }
        Ok(BudgetRecord { day: budget.today, position: stored.position, ..BudgetRecord::default() })
    }

    pub(super) fn write_budget_record(&self, record: &BudgetRecord) -> Result<()> {
        self.write_checked(RECORD_PATH, &self.seal_json(record)?)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_budget_is_a_share_of_at_least_one_mebibyte() {
        for (percent, total_bytes, expected) in [
            (1, 400 << 20, 4 << 20),
            (1, 20 << 20, 1 << 20),
            (1, 5000, 5000),
            (100, 400 << 20, 400 << 20),
            (0, 400 << 20, 0),
        ] {
            assert_eq!(DownloadBudget::new(percent, UNIX_EPOCH).measure(total_bytes), expected);
        }
    }
}
