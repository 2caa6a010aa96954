//! Helpers for values that tasks share: locks that survive a panic, and updates that tell whether anything changed.

use std::sync::{Mutex, MutexGuard, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

/// Locks a [`Mutex`] whose data is valid after every statement, so that a panic of another thread does not matter.
pub trait LockExt<T: ?Sized> {
    /// Locks the data, even if a thread has panicked while it held the lock.
    fn lock_anyway(&self) -> MutexGuard<'_, T>;
}

impl<T: ?Sized> LockExt<T> for Mutex<T> {
    fn lock_anyway(&self) -> MutexGuard<'_, T> {
        self.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// The same for a [`RwLock`].
pub trait RwLockExt<T: ?Sized> {
    /// Locks the data for reading, even if a thread has panicked while it held the lock.
    fn read_anyway(&self) -> RwLockReadGuard<'_, T>;
    /// Locks the data for writing, even if a thread has panicked while it held the lock.
    fn write_anyway(&self) -> RwLockWriteGuard<'_, T>;
}

impl<T: ?Sized> RwLockExt<T> for RwLock<T> {
    fn read_anyway(&self) -> RwLockReadGuard<'_, T> {
        self.read().unwrap_or_else(PoisonError::into_inner)
    }
    fn write_anyway(&self) -> RwLockWriteGuard<'_, T> {
        self.write().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Replaces a value and returns true if the new one is different. Made for `send_if_modified` of watch channels.
pub fn replace_if_different<T: PartialEq>(current: &mut T, next: T) -> bool {
    let differs = *current != next;
    if differs {
        *current = next;
    }
    differs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_panic_does_not_lock_others_out() {
        let mutex = Mutex::new(1);
        let lock = RwLock::new(1);
        let panicked = std::thread::scope(|scope| {
            let holder = scope.spawn(|| {
                let _guards = (mutex.lock(), lock.write());
                panic!("while both are locked");
            });
            holder.join().is_err()
        });
        assert!(panicked && mutex.is_poisoned() && lock.is_poisoned());
        *mutex.lock_anyway() += 1;
        *lock.write_anyway() += 1;
        assert_eq!((*mutex.lock_anyway(), *lock.read_anyway()), (2, 2));
    }

    #[test]
    fn only_a_different_value_is_a_change() {
        let mut value = 1;
        assert!(!replace_if_different(&mut value, 1));
        assert!(replace_if_different(&mut value, 2) && value == 2);
    }
}
