//! A lock for each key, so that work on one object does not wait for work on another.
//!
//! [`LockMap`] holds any value that contains locks, and keeps it while it is in use or not empty. [`KeyedLocks`] is the
//! simplest case: a mutex for each name, without data.

use std::collections::BTreeMap;
use std::ops::Deref;
use std::sync::Arc;

use parking_lot::Mutex;
use tokio::sync::OwnedMutexGuard;

/// A value that is removed from the map when it is empty and not in use.
pub trait LockMapValue: Default {
    fn is_empty(&self) -> bool;
}

#[derive(Debug)]
pub struct LockMap<K, V> {
    // Held for look-ups only, never across an await.
    map: Arc<Mutex<BTreeMap<K, Arc<V>>>>,
}

impl<K, V> Default for LockMap<K, V> {
    fn default() -> Self {
        Self { map: Arc::default() }
    }
}

impl<K: Ord + Clone, V: LockMapValue> LockMap<K, V> {
    pub fn get(&self, key: &K) -> LockMapEntry<K, V> {
        let value = Arc::clone(self.map.lock().entry(key.clone()).or_default());
        LockMapEntry { map: self.map.clone(), key: key.clone(), value: Some(value) }
    }

    /// Returns whether an entry whose key matches is in use.
    pub fn is_any_in_use(&self, matches: impl Fn(&K) -> bool) -> bool {
        self.map.lock().iter().any(|(key, value)| Arc::strong_count(value) > 1 && matches(key))
    }
}

/// The value of one key. Dropping the last entry of a key removes an empty value from the map.
pub struct LockMapEntry<K: Ord + Clone, V: LockMapValue> {
    map: Arc<Mutex<BTreeMap<K, Arc<V>>>>,
    key: K,
    /// `None` only during the drop.
    value: Option<Arc<V>>,
}

impl<K: Ord + Clone, V: LockMapValue> Deref for LockMapEntry<K, V> {
    type Target = V;

    fn deref(&self) -> &V {
        self.value.as_ref().expect("only the drop takes it")
    }
}

impl<K: Ord + Clone, V: LockMapValue> Drop for LockMapEntry<K, V> {
    fn drop(&mut self) {
        // The reference is released under the lock, so that the last of two concurrent drops sees that it is the last.
        let mut map = self.map.lock();
        self.value = None;
        if map.get(&self.key).is_some_and(|value| Arc::strong_count(value) == 1 && value.is_empty()) {
            map.remove(&self.key);
        }
    }
}

impl<T> LockMapValue for tokio::sync::Mutex<Option<T>> {
    fn is_empty(&self) -> bool {
        self.try_lock().is_ok_and(|value| value.is_none())
    }
}

type SharedMutex = Arc<tokio::sync::Mutex<()>>;

impl LockMapValue for SharedMutex {
    fn is_empty(&self) -> bool {
        true
    }
}

#[derive(Default)]
pub struct KeyedLocks(LockMap<String, SharedMutex>);

/// Dropping it releases the lock.
pub struct KeyGuard {
    _guard: OwnedMutexGuard<()>,
    _entry: LockMapEntry<String, SharedMutex>,
}

impl KeyedLocks {
    pub async fn lock(&self, key: &str) -> KeyGuard {
        let entry = self.0.get(&key.to_owned());
        KeyGuard { _guard: Arc::clone(&entry).lock_owned().await, _entry: entry }
    }

    /// Returns `None` if the lock is held.
    pub fn try_lock(&self, key: &str) -> Option<KeyGuard> {
        let entry = self.0.get(&key.to_owned());
        Some(KeyGuard { _guard: Arc::clone(&entry).try_lock_owned().ok()?, _entry: entry })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Default)]
    struct Value(Mutex<Option<u32>>);

    impl LockMapValue for Value {
        fn is_empty(&self) -> bool {
            self.0.lock().is_none()
        }
    }

    #[test]
    fn a_key_is_locked_alone_and_forgotten_afterwards() {
        let locks = KeyedLocks::default();
        let held = locks.try_lock("a");
        assert!(held.is_some() && locks.try_lock("a").is_none() && locks.try_lock("b").is_some());
        drop(held);
        assert!(locks.0.map.lock().is_empty());
    }

    #[test]
    fn unused_empty_values_are_removed() {
        let locks: LockMap<u8, Value> = LockMap::default();
        let (one, two) = (locks.get(&1), locks.get(&1));
        *one.0.lock() = Some(1450);
        drop(one);
        assert_eq!(*two.0.lock(), Some(1450));
        assert!(locks.is_any_in_use(|key| *key == 1));
        drop(two);
        assert!(!locks.is_any_in_use(|_| true), "it is not in use");
        assert_eq!(locks.map.lock().len(), 1, "a value that is not empty stays");
        *locks.get(&1).0.lock() = None;
        assert!(locks.map.lock().is_empty());
    }
}
