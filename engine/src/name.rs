//! The ids and names of the objects that users create.

/// 64 hexadecimal digits.
pub(super) fn random_id() -> String {
    format!("{:032x}{:032x}", rand::random::<u128>(), rand::random::<u128>())
}

/// Docker's rule for the names of containers and volumes. Such a name is neither a path nor an option.
pub(super) fn is_name(name: &str, max_bytes: usize) -> bool {
    name.len() <= max_bytes
        && name.starts_with(|first: char| first.is_ascii_alphanumeric())
        && name.chars().all(|c| c.is_ascii_alphanumeric() || "_.-".contains(c))
}
