//! Lists a folder of any size in order, with bounded memory: a huge folder is read once for each batch of names.

use std::collections::BinaryHeap;
use std::os::fd::OwnedFd;

use rustix::fs::Dir;
use rustix::io;

type Name = Box<[u8]>;

/// The memory that a name takes besides its bytes.
const NAME_OVERHEAD: usize = 40;

#[derive(Default)]
pub struct Batch {
    pub names: std::vec::IntoIter<Name>,
    pub memory_bytes: usize,
    /// The first name of the next batch.
    pub next: Option<Name>,
}

impl Batch {
    pub fn of(name: &[u8]) -> Self {
        Self { names: vec![name.into()].into_iter(), ..Self::default() }
    }

    /// Reads the lowest names that fit into `max_bytes`, starting at `first`.
    pub fn read(folder: OwnedFd, first: &[u8], max_bytes: usize) -> io::Result<Self> {
        let mut lowest = BinaryHeap::<Name>::new();
        let mut memory_bytes = 0;
        let mut next: Option<Name> = None;

        for entry in Dir::new(folder)? {
            let entry = entry?;
            let name = entry.file_name().to_bytes();
            if matches!(name, b"." | b"..")
                || name < first
                || next.as_deref().is_some_and(|next| name >= next)
            {
                continue;
            }

            lowest.push(name.into());
            memory_bytes += name.len() + NAME_OVERHEAD;
            while memory_bytes > max_bytes
                && let Some(highest) = lowest.pop()
            {
                memory_bytes -= highest.len() + NAME_OVERHEAD;
                next = Some(highest);
            }
        }

        // A name that is removed and created again during the listing may appear twice.
        let mut names = lowest.into_vec();
        names.sort_unstable();
        names.dedup();
        names.pop_if(|last| Some(&*last) == next.as_ref());
        Ok(Self { names: names.into_iter(), memory_bytes, next })
    }
}
