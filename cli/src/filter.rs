//! The option `--filter`, which the Engine API evaluates.

use std::collections::BTreeMap;

use clap::Args;
use serde_json::json;

#[derive(Debug, Args)]
pub struct Filters {
    /// Only show what meets a condition, such as label=stage=test
    #[arg(short, long, value_name = "NAME=VALUE", value_parser = condition)]
    filter: Vec<(String, String)>,
}

impl Filters {
    pub fn parameter(&self) -> Option<String> {
        parameter(&self.filter)
    }
}

pub fn condition(text: &str) -> Result<(String, String), String> {
    let (name, value) = text.split_once('=').ok_or_else(|| format!("{text:?}: expected <name>=<value>"))?;
    Ok((name.trim().to_ascii_lowercase(), value.trim().to_owned()))
}

/// The value of the parameter `filters`, if there are conditions.
pub fn parameter(conditions: &[(String, String)]) -> Option<String> {
    let mut filters: BTreeMap<&str, BTreeMap<&str, bool>> = BTreeMap::new();
    for (name, value) in conditions {
        filters.entry(name).or_default().insert(value, true);
    }
    (!filters.is_empty()).then(|| json!(filters).to_string())
}
