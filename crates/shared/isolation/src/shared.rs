//! Shared state, which a panic must not leave half changed in a process that continues.

use crate::ISOLATED;
use std::io::Write;
use std::ops::{Deref, DerefMut};
use std::sync::{self, PoisonError, RwLock, RwLockReadGuard, RwLockWriteGuard};

fn abort() -> ! {
    // `eprintln!` would panic if the log is closed.
    let _ = writeln!(
        std::io::stderr(),
        "aborting: a panic interrupted a change of shared state"
    );
    std::process::abort()
}

/// Locks a mutex of the standard library. Aborts if it is poisoned.
pub fn lock<T>(mutex: &sync::Mutex<T>) -> sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(poisoned)
}

/// Like [`lock`], for reading.
pub fn read_lock<T>(lock: &RwLock<T>) -> RwLockReadGuard<'_, T> {
    lock.read().unwrap_or_else(poisoned)
}

/// Like [`lock`], for writing.
pub fn write_lock<T>(lock: &RwLock<T>) -> RwLockWriteGuard<'_, T> {
    lock.write().unwrap_or_else(poisoned)
}

/// Aborts. For the other calls that report a poisoned lock, such as the wait for a condition variable.
pub fn poisoned<T>(_: PoisonError<T>) -> T {
    abort()
}

/// See [`critical`].
#[derive(Debug)]
#[must_use = "the critical section ends when this is dropped"]
pub struct Critical(());

/// Until the result is dropped, a panic aborts even in isolated work. It may be held across `await`.
pub fn critical() -> Critical {
    Critical(())
}

impl Drop for Critical {
    fn drop(&mut self) {
        if std::thread::panicking() && ISOLATED.get() {
            abort();
        }
    }
}

/// An async mutex that is held in a [`critical`] section. Tokio's own is released by a panic without a trace.
#[derive(Debug, Default)]
pub struct Mutex<T>(tokio::sync::Mutex<T>);

/// A locked [`Mutex`].
#[derive(Debug)]
pub struct MutexGuard<'a, T> {
    /// Dropped first, so that no other thread gets the lock before the abort.
    _critical: Critical,
    guard: tokio::sync::MutexGuard<'a, T>,
}

impl<T> Mutex<T> {
    /// An unlocked mutex.
    pub fn new(value: T) -> Mutex<T> {
        Mutex(tokio::sync::Mutex::new(value))
    }

    /// Waits for the lock.
    pub async fn lock(&self) -> MutexGuard<'_, T> {
        let guard = self.0.lock().await;
        MutexGuard {
            _critical: critical(),
            guard,
        }
    }
}

impl<T> Deref for MutexGuard<'_, T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.guard
    }
}

impl<T> DerefMut for MutexGuard<'_, T> {
    fn deref_mut(&mut self) -> &mut T {
        &mut self.guard
    }
}
