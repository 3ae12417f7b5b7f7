//! Reads one file in blocks of whole lines. A line that exceeds a block is no record, and comes in pieces.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::unix::fs::{FileExt, MetadataExt, OpenOptionsExt};
use std::path::Path;

use nix::fcntl::OFlag;

const BLOCK_BYTES: u64 = 64 << 10;

pub struct LogFile {
    file: File,
    pub inode: u64,
    /// The beginning of the next block.
    pub offset: u64,
}

impl LogFile {
    /// Returns `None` if the file does not exist. A hijacked proxy could have put a link or a pipe in its place.
    pub fn open(path: &Path) -> io::Result<Option<Self>> {
        let flags = OFlag::O_NOFOLLOW | OFlag::O_NONBLOCK;
        let file = match File::options().read(true).custom_flags(flags.bits()).open(path) {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
            opened => opened?,
        };

        let metadata = file.metadata()?;
        if !metadata.is_file() {
            return Err(io::Error::other(format!("{} is not a regular file", path.display())));
        }
        Ok(Some(Self { file, inode: metadata.ino(), offset: 0 }))
    }

    pub fn size(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    /// Returns `None` at the end. An unfinished line waits for a later call.
    pub fn read_forwards(&mut self) -> io::Result<Option<Vec<u8>>> {
        let size = self.size()?;
        // logrotate's `copytruncate` empties the file.
        if size < self.offset {
            self.offset = 0;
        }

        let mut block = self.read(self.offset, size.min(self.offset + BLOCK_BYTES))?;
        match block.iter().rposition(is_line_break) {
            Some(last) => block.truncate(last + 1),
            None if block.len() as u64 == BLOCK_BYTES => {}
            None => return Ok(None),
        }
        self.offset += block.len() as u64;
        Ok(Some(block))
    }

    /// Returns the lines before `end`, which is above 0. The result is never empty.
    pub fn read_backwards(&self, end: u64) -> io::Result<Vec<u8>> {
        let start = end.saturating_sub(BLOCK_BYTES);
        let mut block = self.read(start, end)?;

        if start > 0
            && let Some(first) = block[..block.len() - 1].iter().position(is_line_break)
        {
            block.drain(..=first);
        }
        Ok(block)
    }

    fn read(&self, start: u64, end: u64) -> io::Result<Vec<u8>> {
        let mut block = vec![0; (end - start) as usize];
        self.file.read_exact_at(&mut block, start)?;
        Ok(block)
    }
}

/// Each line includes its line break.
pub fn lines(block: &[u8]) -> impl DoubleEndedIterator<Item = &[u8]> {
    block.split_inclusive(is_line_break)
}

const fn is_line_break(byte: &u8) -> bool {
    *byte == b'\n'
}
