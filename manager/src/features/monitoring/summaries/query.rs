//! Selects, sorts and cuts the lists.

use std::cmp::Reverse;
use std::collections::HashSet;

use proto::model::Annotations;
use proto::stats::{Problem, ProblemCode, Query, Severity};

use crate::error::Error;
use crate::rules::validate::limits;

/// Finds a text in any letter case.
pub struct Search(String);

impl Search {
    pub fn new(text: &str) -> Self {
        Self(text.trim().to_lowercase())
    }

    pub fn matches(&self, text: &str) -> bool {
        self.0.is_empty() || text.to_lowercase().contains(&self.0)
    }
}

pub(super) struct Selection<'a> {
    query: &'a Query,
    ids: HashSet<&'a str>,
    search: Search,
}

impl<'a> Selection<'a> {
    pub fn new(query: &'a Query) -> Result<Self, Error> {
        limits::length("search", &query.search)?;
        limits::count("more_stacks", query.more_stacks.len())?;
        Ok(Self {
            query,
            ids: query.ids.iter().map(String::as_str).collect(),
            search: Search::new(&query.search),
        })
    }

    pub fn has(&self, id: &str, name: &str) -> bool {
        (self.ids.is_empty() || self.ids.contains(id) || self.ids.contains(name)) && self.search.matches(name)
    }

    pub fn is_whole_swarm(&self) -> bool {
        self.query.stack.is_empty()
    }

    pub fn has_stack_of(&self, object: &Annotations) -> bool {
        self.query.covers(object.stack())
    }

    /// Without a leader, the answer about any stack may be outdated.
    pub fn has_problem(&self, problem: &Problem) -> bool {
        let is_in_scope = self.query.covers(Some(problem.stack.as_str()).filter(|stack| !stack.is_empty()));
        (is_in_scope || problem.code() == ProblemCode::NoLeader) && self.has(&problem.id, &problem.name)
    }

    /// Returns the requested rows, and the number of all. Only problems come first, so that a row stays in its place while it
    /// is updated.
    pub fn page<T, K: Ord>(&self, mut rows: Vec<T>, key: impl Fn(&T) -> (Severity, K)) -> (Vec<T>, u32) {
        rows.sort_by_cached_key(|row| {
            let (severity, name) = key(row);
            (Reverse(severity.max(Severity::Changing)), name)
        });
        let total = rows.len() as u32;
        (window(rows, self.query.offset, self.query.limit).collect(), total)
    }
}

/// A `limit` of 0 means all.
pub fn window<T>(rows: Vec<T>, offset: u32, limit: u32) -> impl Iterator<Item = T> {
    rows.into_iter().skip(offset as usize).take(if limit == 0 { usize::MAX } else { limit as usize })
}
