//! Reads consecutive steps as one, which leads back across all of them.
//!
//! Where several steps know a path or a byte, the oldest one is right.

use std::path::PathBuf;

use super::step::{Reader, Record, Visitor};
use crate::error::Result;
use crate::path::TreePath;

/// The most steps that are open at a time.
pub const MAX_STEPS: usize = 64;

struct Layer {
    reader: Reader,
    /// The latest path at which this step replaces everything, so that newer steps do not count there.
    replaced: Option<TreePath>,
}

/// The oldest step comes first.
pub fn visit(steps: &[PathBuf], visitor: &mut dyn Visitor) -> Result<()> {
    let open = |folder: &PathBuf| Ok(Layer { reader: Reader::open(folder)?, replaced: None });
    let mut layers = steps.iter().map(open).collect::<Result<Vec<_>>>()?;

    while let Some(path) = layers.iter().filter_map(|it| it.reader.record()).map(Record::path).min().cloned()
    {
        visit_path(&mut layers, &path, visitor)?;
        layers.iter_mut().try_for_each(|layer| layer.reader.skip_contents())?;
    }
    Ok(())
}

fn visit_path(layers: &mut [Layer], path: &TreePath, visitor: &mut dyn Visitor) -> Result<()> {
    let mut merged = None;
    let mut readers = Vec::new();
    let mut is_hidden = false;

    for layer in layers {
        let record = layer.take(path)?;
        let replaces = layer.replaces(path);
        if let Some(record) = record.filter(|_| !is_hidden) {
            merged = Some(combine(merged, record));
            readers.push(&mut layer.reader);
        }
        is_hidden |= replaces;
    }

    let Some(record) = merged else { return Ok(()) };
    visitor.record(&record)?;
    match record {
        Record::Absent(_) => Ok(()),
        Record::Whole(entry) | Record::Edited(entry) => visit_contents(readers, entry.size, visitor),
    }
}

fn combine(older: Option<Record>, newer: Record) -> Record {
    match (older, newer) {
        (Some(Record::Edited(entry)), Record::Whole(_)) => Record::Whole(entry),
        (Some(older), _) => older,
        (None, newer) => newer,
    }
}

fn visit_contents(mut readers: Vec<&mut Reader>, size: u64, visitor: &mut dyn Visitor) -> Result<()> {
    // Only a whole file has a base, and that hides all newer steps.
    if let Some(newest) = readers.last_mut()
        && let Some(file) = newest.base()?
    {
        visitor.base(&file)?;
        newest.advance()?;
    }

    let mut position = 0;
    while position < size {
        position = visit_extent(&mut readers, position, size, visitor)?;
    }
    Ok(())
}

/// Visits the oldest extent at `start`, if there is one, until an older one begins. Returns where to continue.
fn visit_extent(
    readers: &mut [&mut Reader],
    start: u64,
    mut end: u64,
    visitor: &mut dyn Visitor,
) -> Result<u64> {
    for reader in readers {
        while reader.extent().is_some_and(|extent| extent.range().end <= start) {
            reader.advance()?;
        }
        let Some(extent) = reader.extent() else { continue };

        let range = extent.range();
        if range.start <= start {
            end = end.min(range.end);
            visitor.extent(extent.slice(start..end))?;
            break;
        }
        end = end.min(range.start);
    }
    Ok(end)
}

impl Layer {
    fn take(&mut self, path: &TreePath) -> Result<Option<Record>> {
        let Some(record) = self.reader.record().filter(|record| record.path() == path).cloned() else {
            return Ok(None);
        };
        self.reader.advance()?;

        if !matches!(record, Record::Edited(_)) && !self.replaces(path) {
            self.replaced = Some(path.clone());
        }
        Ok(Some(record))
    }

    fn replaces(&self, path: &TreePath) -> bool {
        self.replaced.as_ref().is_some_and(|replaced| path == replaced || path.is_below(replaced))
    }
}
