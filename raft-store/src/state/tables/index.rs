//! A persistent map from a key to a set of values.

use imbl::{OrdMap, OrdSet};

#[derive(Clone)]
pub(super) struct Index<K, V>(OrdMap<K, OrdSet<V>>);

// A derived implementation would require `K: Default`.
impl<K, V> Default for Index<K, V> {
    fn default() -> Self {
        Self(OrdMap::new())
    }
}

impl<K: Ord, V: Ord> PartialEq for Index<K, V> {
    fn eq(&self, other: &Self) -> bool {
        self.0 == other.0
    }
}

impl<K: Ord + Clone, V: Ord + Clone> Index<K, V> {
    pub(super) fn insert(&mut self, key: &K, value: V) {
        match self.0.get_mut(key) {
            Some(values) => {
                values.insert(value);
            }
            None => {
                self.0.insert(key.clone(), OrdSet::unit(value));
            }
        }
    }

    pub(super) fn remove(&mut self, key: &K, value: &V) {
        let Some(values) = self.0.get_mut(key) else { return };
        values.remove(value);
        if values.is_empty() {
            self.0.remove(key);
        }
    }

    /// Replaces an object's entries. If they have not changed, nothing is copied.
    pub(super) fn replace<T: Copy, I: IntoIterator<Item = (K, V)>>(
        &mut self,
        before: Option<T>,
        after: Option<T>,
        entries: impl Fn(T) -> I,
    ) {
        let of = |object: Option<T>| object.into_iter().flat_map(&entries);
        if of(before).ne(of(after)) {
            of(before).for_each(|(key, value)| self.remove(&key, &value));
            of(after).for_each(|(key, value)| self.insert(&key, value));
        }
    }

    pub(super) fn get(&self, key: &K) -> Option<&OrdSet<V>> {
        self.0.get(key)
    }

    pub(super) fn values<'a>(&'a self, key: &K) -> impl Iterator<Item = &'a V> + use<'a, K, V> {
        self.get(key).into_iter().flatten()
    }

    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    pub(super) fn keys(&self) -> impl Iterator<Item = &K> {
        self.0.keys()
    }

    pub(super) fn pairs(&self) -> impl Iterator<Item = (&K, &V)> {
        self.0.iter().flat_map(|(key, values)| values.iter().map(move |value| (key, value)))
    }
}
