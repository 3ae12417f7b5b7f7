//! Holds some space on the disk, so that the container that has filled it can be removed.
//!
//! containerd writes to its databases before it deletes any file.

use std::fs::File;
use std::io;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate, statvfs};

use crate::blocking::blocking;

const FILE: &str = "containerd.reserve";
const BYTES: u64 = 8 << 20;
/// The space is given back in parts, since another container may take each one.
const PART_BYTES: u64 = 512 << 10;

/// Takes the space if there is plenty.
pub(super) async fn fill(data_root: &Path) {
    let data_root = data_root.to_owned();
    if let Err(error) = blocking(move || grow(&data_root)).await {
        tracing::debug!(%error, "cannot hold space for containerd");
    }
}

/// Gives back a part of the space if the disk is full.
pub(super) async fn make_room(data_root: &Path) {
    let data_root = data_root.to_owned();
    if let Err(error) = blocking(move || shrink(&data_root)).await {
        tracing::debug!(%error, "cannot release space for containerd");
    }
}

fn grow(data_root: &Path) -> io::Result<()> {
    let path = data_root.join(FILE);
    let is_whole = path.metadata().is_ok_and(|file| file.len() >= BYTES);
    if !is_whole && free_bytes(data_root)? > 4 * BYTES {
        fallocate(File::create(path)?, FallocateFlags::empty(), 0, BYTES)?;
    }
    Ok(())
}

fn shrink(data_root: &Path) -> io::Result<()> {
    if free_bytes(data_root)? >= PART_BYTES {
        return Ok(());
    }

    // A file system may keep further blocks for root, and only an attempt shows whether any are left.
    let file = File::options().write(true).open(data_root.join(FILE))?;
    let held_bytes = file.metadata()?.len();
    match fallocate(&file, FallocateFlags::empty(), held_bytes, PART_BYTES) {
        Ok(()) => file.set_len(held_bytes),
        Err(_) => file.set_len(held_bytes.saturating_sub(PART_BYTES)),
    }
}

fn free_bytes(path: &Path) -> io::Result<u64> {
    let disk = statvfs(path)?;
    Ok(disk.f_bavail.saturating_mul(disk.f_frsize))
}
