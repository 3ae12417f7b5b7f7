//! Turns the zeros in restored files back into holes, which restic 0.14 cannot do.

use std::fs::{self, File, Metadata};
use std::io;
use std::os::unix::fs::{FileExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use nix::errno::Errno;
use nix::fcntl::{FallocateFlags, fallocate};

const BLOCK_BYTES: usize = 64 << 10;
static ZEROS: [u8; BLOCK_BYTES] = [0; BLOCK_BYTES];

/// Nothing else may write to the tree meanwhile. Dropping the future stops the work.
pub(crate) async fn punch(tree: &Path) -> io::Result<()> {
    let alive = Arc::new(());
    let caller = Arc::downgrade(&alive);
    let tree = tree.to_owned();
    tokio::task::spawn_blocking(move || punch_tree(tree, &caller)).await?
}

fn punch_tree(tree: PathBuf, caller: &Weak<()>) -> io::Result<()> {
    let mut folders = vec![tree];
    while let Some(folder) = folders.pop() {
        for entry in fs::read_dir(folder)? {
            let entry = entry?;
            let metadata = entry.metadata()?;
            // A write would strip the capabilities of a program.
            let is_program = metadata.mode() & 0o111 != 0;

            if metadata.is_dir() {
                folders.push(entry.path());
            } else if metadata.is_file() && !is_program && metadata.len() >= BLOCK_BYTES as u64 {
                punch_file(&entry.path(), &metadata, caller)?;
            }
        }
    }
    Ok(())
}

fn punch_file(path: &Path, metadata: &Metadata, caller: &Weak<()>) -> io::Result<()> {
    let file = File::options().read(true).write(true).open(path)?;
    let hole = FallocateFlags::FALLOC_FL_PUNCH_HOLE | FallocateFlags::FALLOC_FL_KEEP_SIZE;
    let mut block = vec![0; BLOCK_BYTES];

    for offset in (0..=metadata.len() - BLOCK_BYTES as u64).step_by(BLOCK_BYTES) {
        caller.upgrade().ok_or(io::ErrorKind::Interrupted)?;
        file.read_exact_at(&mut block, offset)?;
        if block == ZEROS {
            match fallocate(&file, hole, offset as i64, BLOCK_BYTES as i64) {
                Err(Errno::EOPNOTSUPP) => break,
                result => result?,
            }
        }
    }
    file.set_modified(metadata.modified()?)
}
