//! Reads an item of `routes`. In a mapping, the key `route` has the location, and each other key is an option.
//!
//! Invariant: an option without a value is an error, so an unset variable cannot open a route.

use std::collections::BTreeSet;

use compose::Node;
use proto::model::Route;
use proto::model::setting_labels::ROUTES;

use crate::Result;

const TARGET: &str = "route";

const NEEDS_QUOTES: &str =
    "put the route and its options in one pair of quotes, since YAML splits [...] at each comma";

/// Returns the text of the route.
pub(super) fn read(item: &Node) -> Result<String> {
    if item.is_mapping() {
        return Ok(read_mapping(item)?.to_string());
    }

    let text = item.to_text()?;
    if let Some(option) = text.split('=').next().and_then(Route::option_name) {
        return Err(item.says(format!("{option} is an option, not a route: {NEEDS_QUOTES}")));
    }
    Ok(text)
}

/// A later file adds to the list. Its route does not replace an earlier one, which could drop a protection unnoticed.
pub(super) fn check_unique(items: &[(&Node, String)]) -> Result<()> {
    let mut seen = BTreeSet::new();
    for (item, text) in items {
        let routes = Route::split_list(text).into_iter().filter_map(|text| text.parse::<Route>().ok());
        for location in routes.map(|route| route.location()) {
            if !seen.insert(location.clone()) {
                return Err(item.says(format!(
                    "{location} has a route already: give each host name and path once, or write \"routes: !override\" \
                     to replace the routes of an earlier file"
                )));
            }
        }
    }
    Ok(())
}

/// In `labels: [swarmd.routes=a:80,allow=::1]`, the protection is a label of its own, and the route is open.
pub(super) fn check_labels(service: &Node) -> Result<()> {
    let Some(labels) = service.at(&["deploy", "labels"]).filter(|labels| labels.get(ROUTES).is_some()) else {
        return Ok(());
    };

    for (key, label) in labels.own_entries() {
        if let Some(option @ ("basic-auth" | "forward-auth" | "allow")) = Route::option_name(key)
            && Route::with_options("any:80", [(option, label.text().unwrap_or_default())]).is_ok()
        {
            return Err(label.says(format!("as a label, {option} protects no route: {NEEDS_QUOTES}")));
        }
    }
    Ok(())
}

fn read_mapping(mapping: &Node) -> Result<Route> {
    let missing = || {
        mapping.says(format!(
            "expected the key {TARGET:?} with HOST[/PATH]:PORT; a route in one line needs quotes if it contains \": \""
        ))
    };
    let target = mapping.get(TARGET).ok_or_else(missing)?.to_text()?;

    let mut options = Vec::new();
    for (name, node) in mapping.own_entries().filter(|(name, _)| *name != TARGET) {
        let values = values(mapping, name, node)?;
        if values.is_empty() || values.iter().any(String::is_empty) {
            return Err(node.says("it is empty: give a value, or remove the option"));
        }
        options.extend(values.into_iter().map(|value| (name, value)));
    }

    Route::with_options(&target, options).map_err(|error| mapping.says(format!("{target:?}: {error}")))
}

fn values(mapping: &Node, name: &str, node: &Node) -> Result<Vec<String>> {
    match Route::option_name(name) {
        Some("request-header" | "response-header") if node.is_mapping() => {
            node.own_entries().map(|(header, value)| header_edit(header, value)).collect()
        }
        _ if node.is_list() => mapping.items(name).iter().map(Node::to_text).collect(),
        _ => Ok(vec![node.to_text()?]),
    }
}

fn header_edit(name: &str, value: &Node) -> Result<String> {
    if value.is_null() { Ok(format!("-{name}")) } else { Ok(format!("{name}:{}", value.to_text()?)) }
}
