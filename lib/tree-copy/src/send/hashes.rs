//! The block hashes of an index. Successive indexes share one file and only append to it, so that a pass spends
//! nothing on the hashes of an unchanged file.

use std::fs::File;
use std::io::{BufReader, BufWriter, Read, Write};
use std::ops::Range;
use std::path::PathBuf;

use crate::error::{Context, Result};
use crate::tree::blocks::Block;

pub const RECORD_BYTES: u64 = 24;

pub struct HashWriter {
    path: PathBuf,
    file: BufWriter<File>,
    /// The hashes that were pushed since the last cut.
    pending: Range<u64>,
}

impl HashWriter {
    pub fn append_to(path: PathBuf) -> Result<Self> {
        let file = File::options().create(true).append(true).open(&path).context("open", &path)?;
        let end = file.metadata().context("inspect", &path)?.len();
        Ok(Self { path, file: BufWriter::with_capacity(64 << 10, file), pending: end..end })
    }

    pub fn push(&mut self, block: &Block) -> Result<()> {
        self.pending.end += RECORD_BYTES;
        self.file.write_all(&block.offset.to_le_bytes()).context("write", &self.path)?;
        self.file.write_all(&block.hash.to_le_bytes()).context("write", &self.path)
    }

    /// Ends the hashes of one file, and returns where they are.
    pub fn cut(&mut self) -> Range<u64> {
        let end = self.pending.end;
        std::mem::replace(&mut self.pending, end..end)
    }

    pub fn sync(&mut self) -> Result<()> {
        self.file.flush().and_then(|()| self.file.get_ref().sync_data()).context("write", &self.path)
    }
}

pub struct HashReader {
    path: PathBuf,
    file: BufReader<File>,
    unread: Range<u64>,
    next: Option<Block>,
}

impl HashReader {
    pub fn open(path: PathBuf) -> Result<Self> {
        let file = BufReader::new(File::open(&path).context("open", &path)?);
        Ok(Self { path, file, unread: 0..0, next: None })
    }

    /// Turns to the hashes of one file.
    pub fn select(&mut self, range: Range<u64>) -> Result<()> {
        self.next = None;
        if range.is_empty() {
            self.unread.end = self.unread.start;
            return Ok(());
        }
        self.file.seek_relative(range.start as i64 - self.unread.start as i64).context("read", &self.path)?;
        self.unread = range;
        Ok(())
    }

    /// Takes the next block if it starts before `end`.
    pub fn next_before(&mut self, end: u64) -> Result<Option<Block>> {
        if self.next.is_none() && !self.unread.is_empty() {
            let offset = u64::from_le_bytes(self.read_array()?);
            let hash = u128::from_le_bytes(self.read_array()?);
            self.next = Some(Block { offset, hash });
            self.unread.start += RECORD_BYTES;
        }
        Ok(self.next.take_if(|block| block.offset < end))
    }

    fn read_array<const N: usize>(&mut self) -> Result<[u8; N]> {
        let mut bytes = [0; N];
        self.file.read_exact(&mut bytes).context("read", &self.path)?;
        Ok(bytes)
    }
}
