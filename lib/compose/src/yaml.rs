//! Builds trees from YAML, with aliases and merge keys (`<<`) resolved.

use std::collections::HashMap;

use serde_saphyr::granit_parser::{self, Event, Parser, ScalarStyle, StrInput};

use crate::diagnostic::{Place, Result, suggestion};
use crate::node::{Map, NODE_BYTES, Node, Tag, Value};
use crate::reader::{File, MAX_DEPTH, Reader};

/// Returns the documents of a file, except for empty ones.
pub(crate) fn documents(reader: &mut Reader<'_>, file: &File) -> Result<Vec<Node>> {
    if let Some(index) = file.text.lines().position(has_misleading_space) {
        reader
            .warn(&file.place.line(index + 1), "YAML reads a no-break space as text; use an ordinary space");
    }
    let events = Parser::new_from_str(&file.text);
    let mut builder = Builder { reader, events, file: &file.place, anchors: HashMap::new() };
    let mut documents = Vec::new();
    loop {
        match builder.next()? {
            (Event::StreamEnd { .. }, _) => return Ok(documents),
            (event, line) if event.is_node() => {
                let document = builder.node(event, file.place.line(line), 0)?;
                documents.extend((!document.is_null()).then_some(document));
            }
            _ => {}
        }
    }
}

/// Text that was copied from a web page may have no-break spaces where YAML needs ordinary ones.
fn has_misleading_space(line: &str) -> bool {
    let text = line.trim_start_matches([' ', '-']);
    text.starts_with('\u{a0}') || text.split_once(":\u{a0}").is_some_and(|(key, _)| !key.contains([' ', '#']))
}

struct Builder<'a, 'r> {
    reader: &'a mut Reader<'r>,
    events: Parser<'a, StrInput<'a>>,
    file: &'a Place,
    anchors: HashMap<usize, Node>,
}

impl<'a> Builder<'a, '_> {
    /// Returns the next event and its line.
    fn next(&mut self) -> Result<(Event<'a>, usize)> {
        match self.events.next() {
            Some(Ok((event, span))) => Ok((event, span.start.line())),
            Some(Err(error)) => {
                Err(self.file.line(error.marker().line()).says(format!("invalid YAML: {}", error.info())))
            }
            None => Err(self.file.says("invalid YAML: the file ends too early")),
        }
    }

    fn node(&mut self, event: Event<'a>, place: Place, depth: usize) -> Result<Node> {
        check_depth(depth, &place)?;
        self.reader.charge(NODE_BYTES, &place)?;
        let (anchor, tag) = (event.anchor_id(), tag(event.tag(), &place)?);
        let is_text = event.tag().is_some_and(|tag| tag.is_yaml_core_schema_tag("str"));
        let value = match event {
            Event::Alias { anchor_id, .. } => return self.alias(anchor_id, place, depth),
            Event::Scalar { value, style: ScalarStyle::Plain { .. }, .. } if !is_text => match &*value {
                "" | "~" | "null" | "Null" | "NULL" => Value::Null,
                _ => Value::Plain(value.into()),
            },
            Event::Scalar { value, .. } => Value::Text(value.into()),
            Event::SequenceStart { .. } => Value::List(self.list(&place, depth)?),
            Event::MappingStart { .. } => Value::Map(self.map(&place, depth)?),
            _ => return Err(place.says("invalid YAML: expected a value")),
        };
        let node = match (tag, value) {
            (Some(Tag::Reset), _) | (Some(_), Value::Null) => {
                Node { tag: Some(Tag::Reset), ..Node::new(Value::Null, &place) }
            }
            (tag, value) => Node { tag, ..Node::new(value, &place) },
        };
        if let Some(anchor) = anchor {
            self.reader.charge(node.size_bytes(), &node.place)?;
            self.anchors.insert(anchor, node.clone());
        }
        Ok(node)
    }

    fn alias(&mut self, anchor: usize, place: Place, depth: usize) -> Result<Node> {
        let node =
            self.anchors.get(&anchor).ok_or_else(|| place.says("the alias is inside its own anchor"))?;
        self.reader.charge(node.size_bytes(), &place)?;
        check_depth(depth + node.depth(), &place)?;
        Ok(Node { place, ..node.clone() })
    }

    fn list(&mut self, place: &Place, depth: usize) -> Result<Vec<Node>> {
        let mut items = Vec::new();
        loop {
            let (event, line) = self.next()?;
            if matches!(event, Event::SequenceEnd { .. }) {
                items.retain(|item: &Node| item.tag != Some(Tag::Reset));
                return Ok(items);
            }
            items.push(self.node(event, place.item(items.len(), line), depth + 1)?);
        }
    }

    fn map(&mut self, place: &Place, depth: usize) -> Result<Map> {
        let (mut map, mut inherited) = (Map::new(), Map::new());
        loop {
            let (event, line) = self.next()?;
            if matches!(event, Event::MappingEnd { .. }) {
                inherited.append(&mut map);
                return Ok(inherited);
            }
            let (is_merge, key) = match self.node(event, place.line(line), depth + 1)?.value {
                Value::Plain(key) => (key == "<<", key),
                Value::Text(key) => (false, key),
                other => {
                    return Err(place.line(line).says(format!("expected a key, found {}", other.kind())));
                }
            };
            let event = self.next()?.0;
            let node = self.node(event, place.key(&key, line), depth + 1)?;
            if is_merge {
                inherit(&mut inherited, node)?;
            } else if let Some(first) = map.get(&key) {
                return Err(node.place.says(format!("this key is already at {}", first.place)));
            } else {
                map.insert(key, node);
            }
        }
    }
}

/// Adds the keys of a mapping, or of a list of them. The first value of a key wins.
fn inherit(inherited: &mut Map, from: Node) -> Result<()> {
    match from.value {
        Value::Map(map) => map.into_iter().for_each(|(key, node)| _ = inherited.entry(key).or_insert(node)),
        Value::List(items) => items.into_iter().try_for_each(|item| inherit(inherited, item))?,
        other => return Err(from.place.says(format!("expected a mapping to merge, found {}", other.kind()))),
    }
    Ok(())
}

fn tag(tag: Option<&granit_parser::Tag>, place: &Place) -> Result<Option<Tag>> {
    let Some(tag) = tag.filter(|tag| !tag.is_yaml_core_schema()) else { return Ok(None) };
    match tag.original().as_str() {
        "!reset" => Ok(Some(Tag::Reset)),
        "!override" => Ok(Some(Tag::Override)),
        "!!merge" => Ok(None),
        other => Err(place.says(format!(
            "unknown tag {other:?} (a text that starts with ! needs quotes){}",
            suggestion(other, ["!reset", "!override"])
        ))),
    }
}

fn check_depth(depth: usize, place: &Place) -> Result<()> {
    if depth > MAX_DEPTH {
        return Err(place.says(format!("values are nested more than {MAX_DEPTH} levels deep")));
    }
    Ok(())
}
