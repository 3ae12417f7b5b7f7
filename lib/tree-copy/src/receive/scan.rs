//! Describes a side copy by reading all of it. This is how a copy resumes, and how a plain tree is adopted.

use rustix::fs::{Advice, OFlags};

use super::side_copy::SideCopy;
use crate::entry::Entry;
use crate::error::{Context, Result};
use crate::protocol::{Revision, Scanned, State};
use crate::tree::blocks::{Key, Reader};
use crate::tree::links::Links;
use crate::tree::walk::Walk;

pub fn scan(copy: &mut SideCopy, key: &Key, each: &mut dyn FnMut(Scanned) -> Result<()>) -> Result<Revision> {
    if let Some(state) = &copy.state {
        describe(copy, key, each)?;
        return Ok(state.revision);
    }

    copy.sync_tree()?;
    describe(copy, key, each)?;
    let revision = Revision::random();
    copy.set_state(&State { revision, generation: None })?;
    Ok(revision)
}

fn describe(copy: &SideCopy, key: &Key, each: &mut dyn FnMut(Scanned) -> Result<()>) -> Result<()> {
    let mut walk = Walk::new(&copy.data())?;
    let mut links = Links::new(&copy.folder)?;

    while let Some((path, stat)) = walk.next()? {
        if let Some((first, ())) = links.first_name(&stat)? {
            each(Scanned::Entry(Entry::hard_link(path, first)))?;
            continue;
        }
        let Some(entry) = walk.describe(&path, &stat)? else { continue };
        links.remember(&path, &stat, ())?;

        if entry.size > 0 {
            let file = walk.root.locate(&path).and_then(|place| place.open_file(OFlags::RDONLY));
            let file = file.context("open", &path)?;
            if copy.state.is_none() {
                // After a failed writeback, the page cache holds data that the disk lacks.
                rustix::fs::fadvise(&file, 0, None, Advice::DontNeed).context("read", &path)?;
            }
            Reader::new(&file, &entry, key).for_each(|chunk| each(Scanned::Blocks(chunk.blocks.clone())))?;
        }
        each(Scanned::Entry(entry))?;
    }
    Ok(())
}
