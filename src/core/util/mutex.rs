//! Locks a mutex, also after a holder has panicked.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// Use it only for data that a panic leaves valid.
pub fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
