//! Tells empty values, which Docker leaves out of its answers.

pub fn is_empty<T: Default + PartialEq>(value: &T) -> bool {
    *value == T::default()
}

/// Returns `None` for an empty value. Docker writes most empty lists and maps as `null`.
pub fn non_empty<T: Default + PartialEq>(value: T) -> Option<T> {
    (!is_empty(&value)).then_some(value)
}
