//! Applies the options that add and remove entries of lists and labels, such as `--env-add` and `--label-rm`.

use std::collections::BTreeMap;

use proto::wire::container_spec::Ulimit;

/// Adds and removes environment variables. An added one replaces that with the same key; `removed` has keys
/// only.
pub fn change_environment(list: &mut Vec<String>, added: &[String], removed: &[String]) {
    let key = |entry: &str| entry.split('=').next().unwrap_or_default().to_owned();
    let dropped: Vec<String> = removed.iter().cloned().chain(added.iter().map(|entry| key(entry))).collect();
    list.retain(|entry| !dropped.contains(&key(entry)));
    list.extend_from_slice(added);
}

/// Adds, changes and removes labels.
pub fn change_map(map: &mut BTreeMap<String, String>, added: &[(String, String)], removed: &[String]) {
    removed.iter().for_each(|key| drop(map.remove(key)));
    map.extend(added.iter().cloned());
}

/// Removes values from a list and adds those that it does not have yet.
pub fn change_list<T: Clone + PartialEq>(list: &mut Vec<T>, added: &[T], removed: &[T]) {
    list.retain(|entry| !removed.contains(entry));
    change_by_key(list, added.iter().cloned(), T::clone);
}

/// Adds entries. One whose key the list has already takes the place of that entry, since another order would replace the
/// tasks.
pub fn change_by_key<T, K: PartialEq>(
    list: &mut Vec<T>,
    added: impl IntoIterator<Item = T>,
    key: impl Fn(&T) -> K,
) {
    for new in added {
        let wanted = key(&new);
        match list.iter_mut().find(|entry| key(entry) == wanted) {
            Some(entry) => *entry = new,
            None => list.push(new),
        }
    }
}

/// Adds, changes and removes resource limits. They are sorted, since Docker's client sorts them in each update.
pub fn change_ulimits(list: &mut Vec<Ulimit>, added: &[Ulimit], removed: &[String]) {
    list.retain(|limit| !removed.contains(&limit.name));
    change_by_key(list, added.iter().cloned(), |limit| limit.name.clone());
    if !added.is_empty() {
        list.sort_by(|a, b| a.name.cmp(&b.name));
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn environment_changes_by_key() {
        let mut list = vec!["A=1".into(), "B=2".into(), "C=3".into()];
        change_environment(&mut list, &["A=9".into()], &["B".into()]);
        assert_eq!(list, ["C=3", "A=9"]);
    }
}
