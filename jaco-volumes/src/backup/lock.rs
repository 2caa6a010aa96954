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
        let lock = json!({"time": written_at.to_string(), "exclusive": true, "hostname": owner, "pid": std::process::id()});
        Ok(Self {
            id: repository.write_json("locks", &lock)?,
            repository: repository.clone(),
            owner: owner.to_owned(),
            written_at,
        })
    }

    /// Locks a repository. Other locks of the same owner are left over from a crash.
    pub(super) fn acquire(repository: &Repository, owner: &str) -> Result<Self> {
        // Of two writers that lock at the same time, at least one sees the other.
        let own = Self::write(repository, owner)?;
        for id in repository.list("locks")?.into_keys().filter(|id| *id != own.id) {
            let path = format!("locks/{id}");
            let lock: Value = tolerate_damage(repository.read_json(&path))?.unwrap_or_default();
            let [holder, time] =
                ["hostname", "time"].map(|key| lock[key].as_str().unwrap_or_default());
            if holder != owner
                && time.parse().is_ok_and(|time| own.written_at.duration_since(time) < LIFETIME)
            {
                return Err(CopyError::Locked(holder.to_owned()));
            }
            let _ = repository.store.remove(&path);
        }
        Ok(own)
    }

    /// Checks that the work may continue, and refreshes the lock if that is due.
    pub(super) fn keep(&mut self) -> Result<()> {
        self.repository.cancellation.check()?;
        match Timestamp::now().duration_since(self.written_at) {
            age if age > LIFETIME - REFRESH_INTERVAL => {
                Err(std::io::Error::other("the lock of the repository has expired").into())
            }
            age if age > REFRESH_INTERVAL => {
                Self::write(&self.repository, &self.owner).map(|next| *self = next)
            }
            _ => Ok(()),
        }
    }
}

impl Drop for RepositoryLock {
    fn drop(&mut self) {
        let _ = self.repository.store.remove(&format!("locks/{}", self.id));
    }
}
