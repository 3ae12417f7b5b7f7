//! The options that a list of routes shows.

use proto::model::{Route, RouteOption};

const DECIDING: [&str; 8] =
    ["basic-auth", "forward-auth", "allow", "rate-limit", "max-body", "redirect", "maintenance", "weight"];

/// The options that decide who gets a request, most of them without their values.
pub fn deciding(route: &Route) -> Vec<String> {
    let brief = |option: RouteOption| match option.name {
        "weight" | "redirect" => option.to_string(),
        name => name.into(),
    };

    let listed = route.options().into_iter().filter(|option| DECIDING.contains(&option.name));
    let mut words = Vec::from_iter(listed.map(brief));
    words.dedup();
    words
}
