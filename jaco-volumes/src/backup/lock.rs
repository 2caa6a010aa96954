//! Excludes other writers, including restic, through restic's lock files.

use jiff::{SignedDuration, Timestamp};
use serde_json::{Value, json};

use super::{Repository, crypto::ContentId, repository::tolerate_damage};
use crate::error::{CopyError, Result};

/// restic considers an older lock stale.
const LIFETIME: SignedDuration = SignedDuration::from_mins(30);
const REFRESH_INTERVAL: SignedDuration = SignedDuration::from_mins(5);

/// An exclusive lock. Dropping it unlocks the repository.
#[derive(Debug)]
pub(super) struct RepositoryLock {
    repository: Repository,
    owner: String,
    id: ContentId,
    written_at: Timestamp,
}

impl RepositoryLock {
    fn write(repository: &Repository, owner: &str) -> Result<Self> {
        let written_at = Timestamp::now();
        let lock = json!({
            "time": written_at.to_string(),
            "exclusive": true,
            "hostname": owner,
            "pid": std::process::id(),
        });
        let id = repository.write_json("locks", &lock)?;
        Ok(Self { repository: repository.clone(), owner: owner.to_owned(), id, written_at })
    }

    /// Locks a repository. Other locks of the same owner are left over from a crash.
    pub(super) fn acquire(repository: &Repository, owner: &str) -> Result<Self> {
        // Of two writers that lock at the same time, at least one sees the other.
        let own = Self::write(repository, owner)?;

        for id in repository.list("locks")?.into_keys() {
            if id == own.id {
                continue;
            }

            // A lock that is damaged, or was released after the listing, has no time and counts as
            // stale.
            let path = format!("locks/{id}");
            let lock: Value = tolerate_damage(repository.read_json(&path))?.unwrap_or_default();
            let holder = lock["hostname"].as_str().unwrap_or_default();
            let time = lock["time"].as_str().and_then(|time| time.parse().ok());
            let is_fresh = time.is_some_and(|time| own.written_at.duration_since(time) < LIFETIME);
            if holder != owner && is_fresh {
                return Err(CopyError::Locked(holder.to_owned()));
            }

            tracing::info!(holder, "removing a stale lock of the backup repository");
            // If the lock cannot be removed, the next writer ignores it too.
            let _ = repository.store.remove(&path);
        }
        Ok(own)
    }

    /// Checks that the work may continue, and refreshes the lock if that is due.
    pub(super) fn keep(&mut self) -> Result<()> {
        self.repository.cancellation.check()?;

        // The writer gives up some time before others may consider its lock stale.
        let age = Timestamp::now().duration_since(self.written_at);
        if age > LIFETIME - REFRESH_INTERVAL {
            return Err(std::io::Error::other("the lock of the repository has expired").into());
        }

        if age > REFRESH_INTERVAL {
            // The previous lock is dropped, and thereby removed, after the new one is written.
            *self = Self::write(&self.repository, &self.owner)?;
        }
        Ok(())
    }
}

impl Drop for RepositoryLock {
    fn drop(&mut self) {
        let _ = self.repository.store.remove(&format!("locks/{}", self.id));
    }
}
