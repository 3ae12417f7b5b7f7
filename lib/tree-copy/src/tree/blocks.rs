//! Reads and hashes the blocks of a file. A block of zeros counts as a hole, and has no hash.

use std::fs::File;
use std::io;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use rustix::fs::SeekFrom;
use rustix::io::Errno;
use serde::{Deserialize, Serialize};
use twox_hash::XxHash3_128;

use crate::entry::Entry;
use crate::error::{Context, Result};

/// A page of PostgreSQL, two of SQLite, or half a page of InnoDB.
pub const BLOCK_BYTES: u64 = 8 << 10;
const CHUNK_BYTES: u64 = 512 << 10;

/// Smaller files are not worth starting threads for.
const PARALLEL_BYTES: u64 = 4 << 20;
const THREADS: usize = 2;
const CHUNKS_IN_FLIGHT: usize = 4 * THREADS;

/// XXH3's secret. It is random, so that nobody can prepare two blocks with the same hash.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct Key([[u8; 32]; 6]);

impl Key {
    pub fn random() -> Self {
        Self(rand::random())
    }

    fn hash(&self, bytes: &[u8]) -> u128 {
        XxHash3_128::oneshot_with_secret(self.0.as_flattened(), bytes).expect("the secret is long enough")
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Block {
    pub offset: u64,
    pub hash: u128,
}

/// A range of a file, which starts at the start of a block.
#[derive(Default)]
pub struct Chunk {
    pub range: Range<u64>,
    pub blocks: Vec<Block>,
    bytes: Vec<u8>,
    took: Duration,
}

impl Chunk {
    pub fn bytes(&self, range: &Range<u64>) -> &[u8] {
        &self.bytes[(range.start - self.range.start) as usize..(range.end - self.range.start) as usize]
    }

    fn fill(mut self, file: &File, key: &Key) -> io::Result<Self> {
        let started = Instant::now();
        self.bytes.resize((self.range.end - self.range.start) as usize, 0);
        read_padded(file, &mut self.bytes, self.range.start)?;

        self.blocks.clear();
        let offsets = self.range.clone().step_by(BLOCK_BYTES as usize);
        for (offset, bytes) in offsets.zip(self.bytes.chunks(BLOCK_BYTES as usize)) {
            if bytes != &[0; BLOCK_BYTES as usize][..bytes.len()] {
                self.blocks.push(Block { offset, hash: key.hash(bytes) });
            }
        }
        self.took = started.elapsed();
        Ok(self)
    }
}

/// A file that has shrunk meanwhile reads as zeros.
fn read_padded(file: &File, buffer: &mut [u8], offset: u64) -> io::Result<()> {
    let mut filled = 0;
    while filled < buffer.len() {
        match file.read_at(&mut buffer[filled..], offset + filled as u64)? {
            0 => break,
            length => filled += length,
        }
    }
    buffer[filled..].fill(0);
    Ok(())
}

pub struct Reader<'a> {
    file: &'a File,
    entry: &'a Entry,
    key: &'a Key,
    position: u64,
}

impl<'a> Reader<'a> {
    pub fn new(file: &'a File, entry: &'a Entry, key: &'a Key) -> Self {
        Self { file, entry, key, position: 0 }
    }

    /// Visits the chunks that may hold data, in order. Returns how long this would take if `each` took no time.
    pub fn for_each(mut self, mut each: impl FnMut(&Chunk) -> Result<()>) -> Result<Duration> {
        if self.entry.allocated >= PARALLEL_BYTES {
            return thread::scope(|scope| self.for_each_in_parallel(scope, each));
        }

        let mut took = Duration::ZERO;
        let mut chunk = Chunk::default();
        while let Some(range) = self.next_range()? {
            chunk = Chunk { range, ..chunk }.fill(self.file, self.key).context("read", &self.entry.path)?;
            took += chunk.took;
            each(&chunk)?;
        }
        Ok(took)
    }

    /// The threads get the chunks in turn, and are asked for them in the same order.
    fn for_each_in_parallel<'scope>(
        mut self,
        scope: &'scope thread::Scope<'scope, 'a>,
        mut each: impl FnMut(&Chunk) -> Result<()>,
    ) -> Result<Duration> {
        let Self { file, entry, key, .. } = self;
        let threads: [_; THREADS] = std::array::from_fn(|_| {
            let (requests, requested) = mpsc::channel::<Chunk>();
            let (filled, results) = mpsc::channel();
            scope.spawn(move || requested.iter().all(|chunk| filled.send(chunk.fill(file, key)).is_ok()));
            (requests, results)
        });

        let mut took = Duration::ZERO;
        let mut spare = Chunk::default();
        let mut in_flight = 0..0;
        loop {
            while in_flight.len() < CHUNKS_IN_FLIGHT
                && let Some(range) = self.next_range()?
            {
                let (requests, _) = &threads[in_flight.end % THREADS];
                let chunk = Chunk { range, ..std::mem::take(&mut spare) };
                requests.send(chunk).expect("a thread runs while its channels are open");
                in_flight.end += 1;
            }

            let Some(oldest) = in_flight.next() else { return Ok(took / THREADS as u32) };
            let (_, results) = &threads[oldest % THREADS];
            let chunk =
                results.recv().expect("a thread answers each request").context("read", &entry.path)?;
            took += chunk.took;
            each(&chunk)?;
            spare = chunk;
        }
    }

    fn next_range(&mut self) -> Result<Option<Range<u64>>> {
        if self.position >= self.entry.size {
            return Ok(None);
        }
        let data = match rustix::fs::seek(self.file, SeekFrom::Data(self.position)) {
            Err(Errno::NXIO) => return Ok(None),
            data => data.context("read", &self.entry.path)?,
        };

        let start = data - data % BLOCK_BYTES;
        self.position = self.entry.size.min(start + CHUNK_BYTES);
        Ok(Some(start..self.position).filter(|range| !range.is_empty()))
    }
}
