//! Types that several keys share.

use serde_json::Value as Json;

use super::types::Shown::{Always, IfSet};
use super::types::Type::{
    Count, Either, FileMode, Integer, List, Named, Object, Pairs, Short, ShortFor, Text, TextOrEmpty,
    Variable, Words,
};
use super::types::{Key, Type, Unique, key};
use crate::command;
use crate::node::Node;

pub(super) const TEXTS: Type = List(&Text, Unique::No);
/// Texts that are the same up to their first `=` count once.
pub(super) const SET: Type = List(&TextOrEmpty, Unique::By(before_equals));
pub(super) const SET_WITHOUT_EMPTY: Type = List(&Text, Unique::By(before_equals));
pub(super) const PAIRS: Type = Pairs(&Text);
pub(super) const VARIABLES: Type = Pairs(&Variable);
pub(super) const NATURAL: Type = Type::UpTo(i64::MAX);
pub(super) const COMMAND: Key = key("command", Short(command::words, &Words)).shown(Always);

pub(super) const ULIMITS: Type =
    named(&Either(&Integer, &Object(&[key("soft", Integer).required(), key("hard", Integer).required()])));

/// A service's use of a secret or config.
pub(super) const GRANT: Type = ShortFor(
    "source",
    &Object(&[
        key("source", Text).required(),
        key("target", Text),
        key("uid", Text),
        key("gid", Text),
        key("mode", FileMode).shown(IfSet),
    ]),
);

pub(super) const DEVICE_REQUESTS: Type = List(
    &Object(&[
        key("capabilities", TEXTS),
        key("count", Count),
        key("device_ids", TEXTS),
        key("driver", Text),
        key("options", PAIRS),
    ]),
    Unique::No,
);

pub(super) const fn named(value: &'static Type) -> Type {
    Named(value, || Json::Null)
}

fn before_equals(item: &Node) -> String {
    item.text().and_then(|text| text.split('=').next()).unwrap_or_default().into()
}
