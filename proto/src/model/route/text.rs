//! The text of a route in flags, labels and stack files: `host[/path]:port,option,option=value`.
//!
//! Double quotes protect commas and spaces. They enclose a whole option, as in CSV, or its value.

use std::fmt;
use std::str::FromStr;

use super::location::{parse_host, parse_path, split_target};
use super::{Route, require};
use crate::field::Expected;

impl Route {
    /// Reads only the location of a route, so the port may be missing.
    pub fn parse_location(text: &str) -> Result<String, Expected> {
        let (host, path, _) = split_target(text.split(',').next().unwrap_or_default())?;
        Ok(format!("{}{}", parse_host(host)?, parse_path(path)?))
    }

    /// Splits a list of routes at white space, except within quotes and next to the comma before an option.
    pub fn split_list(list: &str) -> Vec<&str> {
        let mut routes = Vec::new();
        let mut start = 0;
        let mut previous = "";

        for (offset, word) in split_unquoted(list, char::is_whitespace).filter(|(_, word)| !word.is_empty()) {
            if previous.ends_with(',') || word.starts_with(',') {
                routes.pop();
            } else {
                start = offset;
            }
            routes.push(&list[start..offset + word.len()]);
            previous = word;
        }
        routes
    }
}

impl FromStr for Route {
    type Err = Expected;

    fn from_str(text: &str) -> Result<Self, Expected> {
        require(text.matches('"').count().is_multiple_of(2), Expected("a closing double quote"))?;

        let mut fields = split_unquoted(text, |c| c == ',').map(|(_, field)| field.trim());
        let target = fields.next().unwrap_or_default();
        Self::with_options(target, fields.map(name_and_value))
    }
}

impl fmt::Display for Route {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.location())?;
        if self.redirect.is_none() {
            write!(f, ":{}", self.port)?;
        }
        self.options().iter().try_for_each(|option| write!(f, ",{option}"))
    }
}

/// Returns the parts with their offsets.
fn split_unquoted(text: &str, is_separator: fn(char) -> bool) -> impl Iterator<Item = (usize, &str)> {
    let mut parts = Vec::new();
    let mut start = 0;
    let mut is_quoted = false;

    for (offset, c) in text.char_indices() {
        is_quoted ^= c == '"';
        if !is_quoted && is_separator(c) {
            parts.push((start, &text[start..offset]));
            start = offset + c.len_utf8();
        }
    }
    parts.into_iter().chain([(start, &text[start..])])
}

fn name_and_value(field: &str) -> (String, String) {
    let unquoted = unquote(field);
    let option = unquoted.as_deref().unwrap_or(field);
    let (name, value) = option.split_once('=').unwrap_or((option, "true"));

    match unquote(value.trim()) {
        Some(value) if unquoted.is_none() => (name.into(), value),
        _ => (name.into(), value.into()),
    }
}

fn unquote(text: &str) -> Option<String> {
    Some(text.strip_prefix('"')?.strip_suffix('"')?.replace("\"\"", "\""))
}
