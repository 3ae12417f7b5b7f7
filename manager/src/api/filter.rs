//! Filters for lists of objects. An object must match every filter that is set, and of each filter one value.

use std::collections::BTreeMap;

use proto::model::Labels;

/// The filters that every list has.
pub struct CommonFilters<'a> {
    pub names: &'a [String],
    pub id_prefixes: &'a [String],
    pub labels: &'a BTreeMap<String, String>,
    pub name_prefixes: &'a [String],
}

impl CommonFilters<'_> {
    pub fn matches(&self, id: &str, name: &str, labels: &Labels) -> bool {
        matches_any(self.names, |wanted| wanted == name)
            && matches_any(self.id_prefixes, |prefix| id.starts_with(prefix.as_str()))
            && matches_any(self.name_prefixes, |prefix| name.starts_with(prefix.as_str()))
            && has_labels(labels, self.labels)
    }
}

/// A filter without values matches every object.
pub fn matches_any<T>(wanted: &[T], matches: impl Fn(&T) -> bool) -> bool {
    wanted.is_empty() || wanted.iter().any(matches)
}

/// The object must have each wanted label, and with the wanted value unless that is empty.
pub fn has_labels(labels: &Labels, wanted: &BTreeMap<String, String>) -> bool {
    wanted.iter().all(|(key, value)| labels.get(key).is_some_and(|has| value.is_empty() || has == value))
}

macro_rules! common {
    ($filters:expr) => {
        $crate::api::filter::CommonFilters {
            names: &$filters.names,
            id_prefixes: &$filters.id_prefixes,
            labels: &$filters.labels,
            name_prefixes: &$filters.name_prefixes,
        }
    };
}
pub(super) use common;

#[cfg(test)]
mod tests {
    use super::*;

    fn labels(pairs: &[(&str, &str)]) -> Labels {
        pairs.iter().map(|(key, value)| ((*key).to_owned(), (*value).to_owned())).collect()
    }

    #[test]
    fn every_filter_must_match() {
        let (names, prefixes) = (["web".to_owned(), "db".to_owned()], ["ab".to_owned()]);
        let wanted = labels(&[("tier", ""), ("zone", "east")]).to_map();
        let filter =
            CommonFilters { names: &names, id_prefixes: &prefixes, labels: &wanted, name_prefixes: &[] };
        let has = labels(&[("tier", "front"), ("zone", "east")]);
        assert!(filter.matches("abc", "db", &has));
        assert!(!filter.matches("xbc", "db", &has));
        assert!(!filter.matches("abc", "cache", &has));
        assert!(!filter.matches("abc", "db", &labels(&[("tier", "front"), ("zone", "west")])));
        assert!(!filter.matches("abc", "db", &labels(&[("zone", "east")])));
    }
}
