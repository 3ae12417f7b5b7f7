//! The changes of one pass in a file, to be sent or applied later.

use std::fs::File;
use std::path::Path;

use crate::disk::Budget;
use crate::error::Result;
use crate::frame::Frames;
use crate::protocol::{Change, Data, Sink};

pub struct Spool {
    frames: Frames<File>,
    budget: Budget,
}

impl Spool {
    /// `frames` is an empty file in `folder`.
    pub fn new(frames: Frames<File>, folder: &Path) -> Self {
        Self { frames, budget: Budget::new(folder, 0) }
    }

    pub fn finish(mut self) -> Result<Frames<File>> {
        self.frames.write(&None::<Change>, &[])?;
        self.frames.rewind()?;
        Ok(self.frames)
    }
}

impl Sink for Spool {
    fn apply(&mut self, change: Change, data: Data<'_>) -> Result<()> {
        let length = self.frames.write(&Some(change), data.bytes)?;
        self.budget.spend(length)
    }
}

/// Reads a finished spool.
pub fn replay(mut frames: Frames<File>, mut each: impl FnMut(Change, Data<'_>) -> Result<()>) -> Result<()> {
    while let (Some(change), bytes) = frames.read_with_data()? {
        each(change, bytes.into())?;
    }
    Ok(())
}
