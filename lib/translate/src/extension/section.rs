//! Reads one `x-swarmd` section with tables of settings. An error names the line of the wrong value.

use std::collections::HashSet;

use compose::{Node, SECTION};
use settings::{Setting, Shape};

use super::route;
use crate::Result;

pub(super) struct Section<'a> {
    /// The mapping that may have the section.
    parent: &'a Node,
    /// The names in the tables that were read.
    known: Vec<&'static str>,
}

/// Reads a section that has only one table.
pub(super) fn read_whole<T>(parent: &Node, table: &[Setting<T>], mut target: T) -> Result<T> {
    let mut section = Section::of(parent)?;
    section.read(table, &mut target)?;
    section.finish()?;
    Ok(target)
}

impl<'a> Section<'a> {
    pub fn of(parent: &'a Node) -> Result<Self> {
        match parent.get(SECTION) {
            Some(section) if !section.is_mapping() => Err(section.says("expected a mapping of settings")),
            _ => Ok(Self { parent, known: Vec::new() }),
        }
    }

    pub fn read<T>(&mut self, table: &[Setting<T>], target: &mut T) -> Result<()> {
        let Some(section) = self.parent.get(SECTION) else { return Ok(()) };

        for setting in table {
            self.known.push(setting.name);
            for (place, text) in values(section, setting.name, setting.shape)? {
                setting.read(target, &text).map_err(|error| place.says(error.reason))?;
            }
        }
        Ok(())
    }

    /// Refuses a key that none of the tables has.
    pub fn finish(self) -> Result<()> {
        let unknown = self.parent.entries(SECTION).find(|(key, _)| !self.known.contains(&key.as_str()));
        let Some((key, node)) = unknown else { return Ok(()) };

        Err(node.says(match compose::suggestion(key, self.known.iter().copied()).as_str() {
            "" => format!("unknown key; expected one of {}", self.known.join(", ")),
            suggestion => format!("unknown key{suggestion}"),
        }))
    }
}

/// Returns the texts under `key`, each with its place. An empty list means the same as an empty label.
fn values<'a>(section: &'a Node, key: &str, shape: Shape) -> Result<Vec<(&'a Node, String)>> {
    let Some(node) = section.get(key) else { return Ok(Vec::new()) };
    if shape == Shape::Single || !node.is_list() {
        return Ok(vec![(node, node.to_text()?)]);
    }

    // The lists of several files are joined, so an item may be repeated.
    let mut seen = HashSet::new();
    let mut values = Vec::new();
    for item in section.filled_items(key) {
        let text = match key {
            "routes" => route::read(item)?,
            _ => item.to_text()?,
        };
        if seen.insert(text.clone()) {
            values.push((item, text));
        }
    }

    if key == "routes" {
        route::check_unique(&values)?;
    }
    if values.is_empty() {
        values.push((node, String::new()));
    }
    Ok(values)
}
