//! The types in which the table of keys is written.

use crate::node::Node;
use crate::short_forms::Expand;

/// The values that a key accepts. Unless a type says otherwise, a later file replaces the value.
#[derive(Clone, Copy)]
pub(crate) enum Type {
    Text,
    /// A text that stays in its list even if it is empty.
    TextOrEmpty,
    /// A text, or null to take the value from the variable with the same name.
    Variable,
    Choice(&'static [&'static str]),
    Bool,
    Integer,
    /// A whole number from 0 to this limit.
    UpTo(i64),
    Decimal,
    Bytes,
    Duration,
    FileMode,
    /// A number, or `all`, which becomes -1.
    Count,
    /// An IP address.
    Address,
    /// A path on the client's machine, which is made absolute.
    Path,
    /// A `Path` or a URL.
    Location,
    /// A `Path` if the mount's type is `bind`, and a name otherwise.
    MountSource,
    /// A path in the container.
    Target,
    /// The words of a command, or null for the image's own.
    Words,
    /// A sorted list of `HOST=ADDRESS`, to which later files add.
    Hosts,
    /// An extension (`x-…`). Its mappings merge, and its lists are appended.
    Any,
    /// A single value stands for a list of one. Later files append to it.
    List(&'static Type, Unique),
    /// A mapping, or a list of `KEY=VALUE`. It merges by key.
    Pairs(&'static Type),
    /// A mapping from names, or a list of names, for each of which the function makes the value. It merges by name.
    Named(&'static Type, fn() -> serde_json::Value),
    /// It merges by key.
    Object(&'static [Key]),
    /// A single value of the first type, or a mapping of the second.
    Either(&'static Type, &'static Type),
    /// A single value stands for a mapping with this one key.
    ShortFor(&'static str, &'static Type),
    /// A single value is a short form, which the function expands.
    Short(Expand, &'static Type),
}

/// The rule for duplicates in a list. A later item replaces an earlier one with the same identity.
#[derive(Clone, Copy)]
pub(crate) enum Unique {
    No,
    By(fn(&Node) -> String),
}

#[derive(Clone, Copy)]
pub(crate) struct Key {
    pub name: &'static str,
    pub kind: Type,
    pub missing: Missing,
    pub merge: Merge,
    pub shown: Shown,
}

/// The result of leaving a key out: nothing, an error, or a default value.
#[derive(Clone, Copy)]
pub(crate) enum Missing {
    Allowed,
    Refused,
    Text(&'static str),
    True,
}

/// Exceptions to the way in which the key's type merges.
#[derive(Clone, Copy)]
pub(crate) enum Merge {
    ByType,
    /// A mapping with another `driver` replaces the earlier one.
    IfSameDriver,
    /// The later list decides which items remain, and those with the same `subnet` merge.
    BySubnet,
}

/// The condition under which a key appears in Compose's JSON.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Shown {
    /// Unless it is false, zero or empty. An `Object` counts even without keys.
    UnlessEmpty,
    IfSet,
    /// If it is missing, as null or as an empty object.
    Always,
    IfFalse,
    Never,
    /// With a capital first letter.
    Capitalized,
    /// As a list of `KEY=VALUE`.
    AsList,
}

pub(super) const fn key(name: &'static str, kind: Type) -> Key {
    Key { name, kind, missing: Missing::Allowed, merge: Merge::ByType, shown: Shown::UnlessEmpty }
}

impl Key {
    pub(super) const fn required(self) -> Self {
        self.or(Missing::Refused)
    }

    pub(super) const fn or(self, missing: Missing) -> Self {
        Self { missing, ..self }
    }

    pub(super) const fn merged(self, merge: Merge) -> Self {
        Self { merge, ..self }
    }

    pub(super) const fn shown(self, shown: Shown) -> Self {
        Self { shown, ..self }
    }

    pub fn find(keys: &'static [Self], name: &str) -> Option<&'static Self> {
        keys.iter().find(|key| key.name == name)
    }
}

impl Type {
    /// The type of the long form.
    pub fn long(self) -> Self {
        match self {
            Self::ShortFor(_, long) | Self::Short(_, long) => long.long(),
            other => other,
        }
    }
}
