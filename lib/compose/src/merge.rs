//! Merges a normalized tree into an earlier one, by the rules in the table of keys.
//!
//! Tags stay on the result. A service that `extends` another merges twice, with its base and with the earlier files, and its
//! `!reset` applies to both.

use std::collections::hash_map::{Entry, HashMap};
use std::mem;

use crate::node::{Map, Node, Value};
use crate::schema::{Key, Merge, Type, Unique};

pub(crate) fn merge(earlier: &mut Node, later: Node, kind: Type) {
    if later.tag.is_some() {
        *earlier = later;
        return;
    }
    match (kind.long(), &mut earlier.value, later.value) {
        (Type::Object(keys), Value::Map(map), Value::Map(later)) => {
            merge_maps(map, later, &|name, earlier, later| match Key::find(keys, name) {
                Some(key) => merge_key(earlier, later, key),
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
            Entry::Occupied(position) => kept[*position.get()] = item,
            Entry::Vacant(position) => {
                position.insert(kept.len());
                kept.push(item);
            }
        }
    }
    kept
}
