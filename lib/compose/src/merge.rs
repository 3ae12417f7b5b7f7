//! Merges a normalized tree into an earlier one, by the rules in the table of keys.
//!
//! Tags stay on the result. A service that `extends` another merges twice, with its base and with the earlier files, and its
//! `!reset` applies to both.
//!
//! Only [`SECTION`] has rules that Compose lacks, so that a later file removes no restriction by accident.

use std::collections::hash_map::{Entry, HashMap};
use std::mem;

use crate::node::{Map, Node, Tag, Value};
use crate::schema::{Key, Merge, Type, Unique};

/// The extension that has swarmd's own settings.
pub const SECTION: &str = "x-swarmd";

/// The keys of [`SECTION`] under which a single value stands for a list.
const SECTION_LISTS: [&str; 11] = [
    "after-copy",
    "allow",
    "allow-egress",
    "allow-from",
    "before-copy",
    "devices",
    "pinned-configs",
    "pinned-secrets",
    "routes",
    "scale-on",
    "standby-node",
];

pub(crate) fn merge(earlier: &mut Node, later: Node, kind: Type) {
    if later.tag.is_some() {
        *earlier = later;
        return;
    }
    match (kind.long(), &mut earlier.value, later.value) {
        (Type::Object(keys), Value::Map(map), Value::Map(later)) => {
            merge_maps(map, later, &|name, earlier, later| match Key::find(keys, name) {
                Some(key) => merge_key(earlier, later, key),
                None if name == SECTION => merge_sections(earlier, later),
                None => merge(earlier, later, Type::Any),
            });
        }
        (
            Type::Pairs(&kind) | Type::Named(&kind, _) | kind @ Type::Any,
            Value::Map(map),
            Value::Map(later),
        ) => {
            merge_maps(map, later, &|_, earlier, later| merge(earlier, later, kind));
        }
        (Type::List(_, unique), Value::List(items), Value::List(later)) => {
            items.extend(later);
            *items = deduplicate(mem::take(items), unique);
        }
        (Type::Any, Value::List(items), Value::List(later)) => items.extend(later),
        (Type::Hosts, Value::List(hosts), Value::List(later)) => {
            hosts.extend(later);
            hosts.sort_by(|a, b| a.text().cmp(&b.text()));
            hosts.dedup_by(|a, b| a.text() == b.text());
        }
        (Type::Object(_) | Type::Any, _, Value::Null) => {}
        (_, _, value) => *earlier = Node::new(value, &later.place),
    }
}

fn merge_maps(map: &mut Map, later: Map, merge: &dyn Fn(&str, &mut Node, Node)) {
    for (name, node) in later {
        match map.get_mut(&name) {
            Some(earlier) => merge(&name, earlier, node),
            None => _ = map.insert(name, node),
        }
    }
}

fn merge_key(earlier: &mut Node, mut later: Node, key: &Key) {
    let drivers = (earlier.text_of("driver"), later.text_of("driver"));
    let is_other_driver = matches!(drivers, (Some(old), Some(new)) if old != new);
    match (key.merge, key.kind, &earlier.value, &mut later.value) {
        (Merge::IfSameDriver, ..) if is_other_driver => *earlier = later,
        (Merge::BySubnet, Type::List(&kind, _), Value::List(old), Value::List(pools))
            if later.tag.is_none() =>
        {
            let mut old: HashMap<_, _> = old.iter().map(|pool| (pool.text_of("subnet"), pool)).collect();
            let subnets = Vec::from_iter(pools.iter().map(|pool| pool.text_of("subnet").map(String::from)));
            for (pool, subnet) in pools.iter_mut().zip(&subnets) {
                if let Some(same) = old.remove(&subnet.as_deref()) {
                    let changes = mem::replace(pool, same.clone());
                    merge(pool, changes, kind);
                }
            }
            *earlier = later;
        }
        _ => merge(earlier, later, key.kind),
    }
}

pub(crate) fn deduplicate(items: Vec<Node>, unique: Unique) -> Vec<Node> {
    let Unique::By(identity) = unique else { return items };
    let (mut kept, mut positions) = (Vec::new(), HashMap::new());
    for item in items {
        match positions.entry(identity(&item)) {
            Entry::Occupied(position) => replace_item(&mut kept[*position.get()], item),
            Entry::Vacant(position) => {
                position.insert(kept.len());
                kept.push(item);
            }
        }
    }
    kept
}

/// The section of the earlier item stays, unless the later item has a tag.
fn replace_item(earlier: &mut Node, mut later: Node) {
    if later.tag.is_none()
        && let Some(mut section) = earlier.remove(SECTION)
    {
        if let Some(changes) = later.remove(SECTION) {
            merge_sections(&mut section, changes);
        }
        later.map_mut().insert(SECTION.into(), section);
    }
    *earlier = later;
}

fn merge_sections(earlier: &mut Node, mut later: Node) {
    // What the earlier section has reset must not take the later settings with it.
    if earlier.tag == Some(Tag::Reset) {
        *earlier = later;
        return;
    }

    for key in SECTION_LISTS {
        if let (Some(old), Some(new)) = (earlier.get_mut(key), later.get_mut(key)) {
            wrap_in_list(new);
            if old.tag == Some(Tag::Reset) || allows_nothing(key, new) {
                old.value = Value::Null;
            }
            wrap_in_list(old);
        }
    }
    merge(earlier, later, Type::Any);
}

/// Added to the earlier rules, such a list would leave them all in force.
fn allows_nothing(key: &str, list: &Node) -> bool {
    let Value::List(rules) = &list.value else { return false };
    let is_none = |rule: &Node| rule.text().is_some_and(|text| text.eq_ignore_ascii_case("none"));
    matches!(key, "allow-from" | "allow-egress") && rules.iter().all(is_none)
}

fn wrap_in_list(node: &mut Node) {
    if !node.is_list() && !node.is_null() {
        let item = Node::new(mem::replace(&mut node.value, Value::Null), &node.place);
        node.value = Value::List(vec![item]);
    }
}
