//! Selects records.

use std::collections::HashSet;
use std::time::SystemTime;

use crate::record::Record;

/// A record must match all fields. An empty field matches everything.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    pub service_ids: HashSet<String>,
    /// See [`names_route`].
    pub routes: Vec<String>,
    pub only_errors: bool,
    pub since: Option<SystemTime>,
    pub until: Option<SystemTime>,
}

/// A host name stands for all its routes. With a path, `name` stands for one route.
pub fn names_route(name: &str, location: &str) -> bool {
    name == location || name == host(location)
}

fn host(location: &str) -> &str {
    location.split_once('/').map_or(location, |(host, _)| host)
}

impl Filter {
    /// Returns the line's record, if it is one and matches.
    pub(crate) fn select(&self, line: &[u8]) -> Option<Record> {
        if !self.may_match(str::from_utf8(line).ok()?) {
            return None;
        }
        Record::from_line(line).filter(|record| self.matches(record))
    }

    /// Spares most other lines the parser, since a quiet route shares the log with busy ones.
    fn may_match(&self, line: &str) -> bool {
        (!self.only_errors || !line.contains(r#""status":2"#))
            && (self.routes.is_empty() || self.routes.iter().any(|name| line.contains(host(name))))
    }

    fn matches(&self, record: &Record) -> bool {
        let is_in_range = |time| {
            self.since.is_none_or(|since| since <= time) && self.until.is_none_or(|until| until > time)
        };

        (!self.only_errors || record.is_error())
            && (self.service_ids.is_empty() || self.service_ids.contains(&record.service_id))
            && (self.routes.is_empty() || self.routes.iter().any(|name| names_route(name, &record.route)))
            && record.ended_at().is_some_and(is_in_range)
    }
}
