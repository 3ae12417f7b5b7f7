//! Gives a host's data root a file system of its own, which can stall, fill up, or lose its page cache in a
//! power cut.

use std::path::PathBuf;

use crate::command::run;
use crate::{Host, Output};

/// The image is sparse.
const SIZE: &str = "4G";

/// A file system in a file of the host's folder. The lab unmounts it when it ends.
pub struct DataDisk<'a> {
    host: &'a Host,
    image: String,
    mount_point: String,
}

impl<'a> DataDisk<'a> {
    /// Makes an ext4. The host's daemon must not have run yet.
    pub fn attach(host: &'a Host) -> Self {
        Self::formatted(host, |image| run("mkfs.ext4", &["-q", "-m0", image, SIZE]))
    }

    /// Like [`attach`](Self::attach), with an XFS that has room for benchmarks.
    pub fn attach_xfs(host: &'a Host) -> Self {
        Self::formatted(host, |image| run("mkfs.xfs", &["-q", "-d", &format!("file,name={image},size=16g")]))
    }

    fn formatted(host: &'a Host, format: impl FnOnce(&str) -> Output) -> Self {
        let image = host.folder().join("disk.img").display().to_string();
        format(&image).ok();

        let disk = Self { host, image, mount_point: host.data_root().display().to_string() };
        disk.mount();
        disk
    }

    /// Cuts the host's power, and boots it with `swarmd` not yet started.
    pub fn cut_power(&self) {
        self.power_off();
        self.host.power_on();
    }

    /// Cuts the host's power, and leaves it off.
    pub fn power_off(&self) {
        // The daemon must not report the errors of a disk that has failed before it.
        if self.host.is_started() {
            self.host.freeze();
        }
        // From here on the file system writes nothing, not even its journal. This also works for ext4.
        run("xfs_io", &["-x", "-c", "shutdown", &self.mount_point]).ok();
        self.host.power_off();

        // Other mount namespaces may still hold the dead file system, which a mount of the same file would get.
        let copy = format!("{}.new", self.image);
        run("cp", &["--sparse=always", &self.image, &copy]).ok();
        run("mv", &[&copy, &self.image]).ok();
        self.mount();
    }

    /// Puts the names of all files on the disk, but not their unsynced contents, as any program's sync does.
    pub fn commit_journal(&self) {
        let file = format!("{}/unrelated", self.mount_point);
        run("touch", &[&file]).ok();
        run("sync", &[&file]).ok();
    }

    /// Makes every write to the disk wait, until the result is dropped.
    #[must_use]
    pub fn stall(&self) -> Stall<'_> {
        self.assert_mounted();
        run("fsfreeze", &["--freeze", &self.mount_point]).ok();
        Stall(&self.mount_point)
    }

    /// Leaves only `free_bytes` of the disk, until the result is dropped. The machine's own disk loses no
    /// space.
    #[must_use]
    pub fn fill(&self, free_bytes: u64) -> Filling {
        self.assert_mounted();
        let file = format!("{}/filling", self.mount_point);
        run("fallocate", &["--length", SIZE, &file]).fails("No space left");
        run("truncate", &[&format!("--size=-{free_bytes}"), &file]).ok();
        Filling(file.into())
    }

    /// Without its mount, the data root is on the machine's own disk.
    fn assert_mounted(&self) {
        run("findmnt", &["--noheadings", "--output=SOURCE", "--mountpoint", &self.mount_point])
            .prints("/dev/loop");
    }

    fn mount(&self) {
        run("mount", &["--mkdir", "-o", "loop", &self.image, &self.mount_point]).ok();
    }
}

pub struct Stall<'a>(&'a str);

impl Drop for Stall<'_> {
    fn drop(&mut self) {
        let _ = run("fsfreeze", &["--unfreeze", self.0]);
    }
}

pub struct Filling(PathBuf);

impl Drop for Filling {
    fn drop(&mut self) {
        let _ = std::fs::remove_file(&self.0);
    }
}
