//! Checks a tree against the table of keys, and brings it into one form: long, typed, and with absolute paths.
//!
//! Invariant: later steps see only known keys, with values of their types.

use std::collections::BTreeSet;
use std::net::IpAddr;
use std::path::Path;

use serde_json::json;

use crate::diagnostic::{Diagnostic, Place, Result, suggestion};
use crate::interpolate::Variables;
use crate::merge::SECTION;
use crate::node::{Map, NODE_BYTES, Node, Tag, Value};
use crate::reader::Reader;
use crate::schema::{Key, Type, Unique};
use crate::{merge, paths, scalar, short_forms};

pub(crate) struct Normalizer<'a, 'r> {
    pub reader: &'a mut Reader<'r>,
    /// Relative paths start here.
    pub directory: &'a Path,
    pub variables: &'a Variables,
}

impl Normalizer<'_, '_> {
    pub fn node(&mut self, node: Node, kind: Type) -> Result<Node> {
        let is_relative = |path: &str| !path.starts_with(['/', '~']) && !paths::has_drive_letter(path);
        let was_relative =
            node.was_relative || (matches!(kind, Type::Path) && node.text().is_some_and(is_relative));
        let Node { value, place, tag, had_variable, .. } = node;
        let value = if tag == Some(Tag::Reset) { value } else { self.value(value, &place, kind)? };
        Ok(Node { value, place, tag, was_relative, had_variable })
    }

    fn value(&mut self, value: Value, place: &Place, kind: Type) -> Result<Value> {
        let is_single = !matches!(value, Value::Null | Value::List(_) | Value::Map(_));
        match (kind, value) {
            (Type::Any, value) => Ok(any(value)),
            (Type::Words, Value::Null) => Ok(Value::Null),
            (Type::Short(expand, long), value) if is_single => self.short(&value, place, expand, *long),
            (Type::ShortFor(key, long), value) if is_single => {
                self.value(Value::Map(Map::from([(key.into(), Node::new(value, place))])), place, *long)
            }
            (Type::Either(single, _), value) if is_single => self.value(value, place, *single),
            (Type::Short(_, long) | Type::ShortFor(_, long) | Type::Either(_, long), value) => {
                self.value(value, place, *long)
            }
            (Type::Object(keys), Value::Map(map)) => self.object(map, keys).map(Value::Map),
            (Type::Pairs(kind), Value::Map(map)) => self.pairs(map, *kind).map(Value::Map),
            (Type::Pairs(kind), Value::List(items)) => self.pairs(split_pairs(items)?, *kind).map(Value::Map),
            (Type::Named(kind, _), Value::Map(map)) => self.named(map, *kind).map(Value::Map),
            (Type::Named(kind, listed), Value::List(names)) => {
                let entry = |name: &Node| {
                    Ok((single(&name.value, &name.place)?, Node::from_json(listed(), &name.place)))
                };
                self.named(names.iter().map(entry).collect::<Result<_>>()?, *kind).map(Value::Map)
            }
            (Type::Hosts, value) => self.hosts(value, place),
            (Type::Words, Value::List(words)) => self.list(words, Type::Text, Unique::No),
            (Type::List(kind, unique), Value::List(items)) => self.list(items, *kind, unique),
            (Type::List(kind, _), Value::Text(text))
                if text.is_empty() && !matches!(kind, Type::TextOrEmpty) =>
            {
                Ok(Value::List(Vec::new()))
            }
            (Type::List(kind, unique), value) if is_single => {
                self.list(vec![Node::new(value, place)], *kind, unique)
            }
            (Type::List(..) | Type::Words, value) => Err(expected("a list", &value, place)),
            (Type::Pairs(_), value) => Err(expected("a mapping or a list of KEY=VALUE", &value, place)),
            (Type::Object(_) | Type::Named(..), value) => Err(expected("a mapping", &value, place)),
            (_, value) => self.scalar(&value, place, kind),
        }
    }

    fn short(
        &mut self,
        value: &Value,
        place: &Place,
        expand: short_forms::Expand,
        long: Type,
    ) -> Result<Value> {
        let mut warnings = Vec::new();
        let expanded = expand(&single(value, place)?, &mut warnings).map_err(|error| place.says(error))?;
        warnings.iter().for_each(|warning| self.reader.warn(place, warning));
        let expanded = Node::from_json(expanded, place);
        self.reader.charge(expanded.size_bytes(), place)?;
        match (expanded.value, long) {
            // One short form can stand for several items of a list.
            (Value::List(items), Type::Object(_)) => self.list(items, long, Unique::No),
            (value, _) => self.value(value, place, long),
        }
    }

    fn object(&mut self, map: Map, keys: &'static [Key]) -> Result<Map> {
        let is_bind = map.get("type").and_then(Node::text) == Some("bind");
        let mut object = Map::new();
        for (name, node) in map {
            let kind = match Key::find(keys, &name).map(|key| key.kind) {
                Some(Type::MountSource) if is_bind => Type::Path,
                Some(kind) => kind,
                None if name.starts_with("x-") => Type::Any,
                None => return Err(unknown_key(&name, &node, keys)),
            };
            // A key without a value is as good as missing, but a null command undoes an earlier one.
            if !node.is_null() || node.tag.is_some() || matches!(kind.long(), Type::Words | Type::Any) {
                object.insert(name, self.node(node, kind)?);
            }
        }
        Ok(object)
    }

    fn pairs(&mut self, map: Map, kind: Type) -> Result<Map> {
        let pair = |(key, mut node): (String, Node)| {
            if node.is_null() && node.tag.is_none() && matches!(kind, Type::Text) {
                node.value = Value::Text(String::new());
            }
            Ok((key, if node.is_null() { node } else { self.node(node, kind)? }))
        };
        map.into_iter().map(pair).collect()
    }

    fn named(&mut self, map: Map, kind: Type) -> Result<Map> {
        let entry = |(name, node): (String, Node)| {
            if name.is_empty() || !name.chars().all(|c| c.is_ascii_alphanumeric() || "._-".contains(c)) {
                return Err(node.place.says(format!(
                    "{name:?} is not a valid name: use letters, digits, dots, hyphens and underscores"
                )));
            }
            Ok((name, if node.is_null() { node } else { self.node(node, kind)? }))
        };
        map.into_iter().map(entry).collect()
    }

    fn list(&mut self, items: Vec<Node>, kind: Type, unique: Unique) -> Result<Value> {
        let keeps_empty = matches!(unique, Unique::No) || matches!(kind, Type::TextOrEmpty);
        let mut list = Vec::new();
        for item in items {
            match self.node(item, kind)? {
                Node { value: Value::List(several), .. } => list.extend(several),
                // An unset variable leaves an empty entry, as in `dns: [$DNS]`.
                item if item.text() == Some("") && !keeps_empty => {}
                item => list.push(item),
            }
        }
        Ok(Value::List(merge::deduplicate(list, unique)))
    }

    fn hosts(&mut self, value: Value, place: &Place) -> Result<Value> {
        let mut entries = Vec::new();
        match value {
            Value::List(items) => {
                for item in items {
                    entries.push((single(&item.value, &item.place)?, item.place));
                }
            }
            Value::Map(map) => {
                for (host, node) in map.into_iter().filter(|(_, node)| node.tag.is_none() || !node.is_null())
                {
                    let addresses = match &node.value {
                        Value::List(items) => {
                            items.iter().map(|item| single(&item.value, &item.place)).collect()
                        }
                        other => single(other, &node.place).map(|address| vec![address]),
                    };
                    entries.push((format!("{host}={}", addresses?.join(",")), node.place));
                }
            }
            other => return Err(expected("a mapping or a list of HOST=ADDRESS", &other, place)),
        }
        let mut hosts = BTreeSet::new();
        for (entry, place) in &entries {
            for host in short_forms::hosts(entry).map_err(|error| place.says(error))? {
                self.reader.charge(NODE_BYTES + host.len(), place)?;
                hosts.insert(host);
            }
        }
        Ok(Node::from_json(json!(hosts), place).value)
    }

    fn scalar(&mut self, value: &Value, place: &Place, kind: Type) -> Result<Value> {
        let text = single(value, place)?;
        if let (Type::Text | Type::TextOrEmpty | Type::Variable, Value::Plain(written)) = (kind, value)
            && !written.eq_ignore_ascii_case(&text)
        {
            self.reader
                .warn(place, "YAML reads this value as a number, which changes its text; put it in quotes");
        }
        let is_number = matches!(value, Value::Plain(_));
        let value = self.convert(text, is_number, kind).map_err(|error| place.says(error))?;
        if let (Type::Path | Type::Location, Value::Text(path)) = (kind, &value) {
            self.reader.charge(path.len(), place)?;
        }
        Ok(value)
    }

    fn convert(&self, text: String, is_number: bool, kind: Type) -> Result<Value, String> {
        Ok(match kind {
            Type::Bool => Value::Bool(scalar::boolean(&text)?),
            Type::Count if text.eq_ignore_ascii_case("all") => Value::Integer(-1),
            Type::Integer | Type::Count => Value::Integer(scalar::integer(&text)?),
            Type::UpTo(limit) => match scalar::integer(&text)? {
                ..0 => return Err(format!("{text} is negative")),
                number if number > limit => return Err(format!("{number} is more than {limit}")),
                number => Value::Integer(number),
            },
            Type::Decimal => Value::Decimal(scalar::decimal(&text)?),
            Type::Bytes => Value::Text(scalar::bytes(&text)?),
            Type::Duration => Value::Text(scalar::duration(&text)?),
            Type::FileMode => Value::Text(scalar::file_mode(&text, is_number)?),
            Type::Choice(words) if !words.contains(&text.as_str()) => {
                let hint = suggestion(&text, words.iter().copied());
                return Err(format!("expected one of {}, found {text:?}{hint}", words.join(", ")));
            }
            Type::Address if !text.is_empty() && text.parse::<IpAddr>().is_err() => {
                return Err(format!("{text:?} is not an IP address"));
            }
            Type::Location if paths::is_remote(&text) => Value::Text(text),
            Type::Path | Type::Location => {
                Value::Text(paths::resolve(&text, self.directory, self.variables)?)
            }
            Type::Target => Value::Text(paths::clean(Path::new(&text)).to_string_lossy().into()),
            _ => Value::Text(text),
        })
    }
}

impl Node {
    /// Returns any single value as text. The values of an extension have the types that YAML implies.
    pub fn to_text(&self) -> Result<String> {
        single(&self.value, &self.place)
    }
}

fn any(value: Value) -> Value {
    let child = |node: Node| Node { value: any(node.value), ..node };
    match value {
        Value::Plain(plain) => scalar::implied(&plain),
        Value::List(items) => Value::List(items.into_iter().map(child).collect()),
        Value::Map(map) => Value::Map(map.into_iter().map(|(key, node)| (key, child(node))).collect()),
        other => other,
    }
}

/// Turns a list of `KEY=VALUE` into a mapping. A key alone gets null.
fn split_pairs(items: Vec<Node>) -> Result<Map> {
    let pair = |item: Node| {
        let text =
            scalar::text(&item.value).ok_or_else(|| expected("KEY=VALUE", &item.value, &item.place))?;
        let (key, value) = match text.split_once('=') {
            Some((key, value)) => (key, Value::Text(value.into())),
            None => (text.as_str(), Value::Null),
        };
        Ok((key.into(), Node { had_variable: item.had_variable, ..Node::new(value, &item.place) }))
    };
    items.into_iter().map(pair).collect()
}

fn single(value: &Value, place: &Place) -> Result<String> {
    scalar::text(value).ok_or_else(|| expected("a single value", value, place))
}

fn expected(what: &str, found: &Value, place: &Place) -> Diagnostic {
    place.says(format!("expected {what}, found {}", found.kind()))
}

fn unknown_key(name: &str, node: &Node, keys: &'static [Key]) -> Diagnostic {
    let is_service = node.get("image").or(node.get("build")).is_some();
    if is_service && Key::find(keys, "services").is_some() {
        return node.place.says("unknown key; if this is a service, put it under \"services\"");
    }

    let known = keys.iter().map(|key| key.name).chain([SECTION]);
    node.place.says(format!("unknown key{}", suggestion(name, known)))
}
