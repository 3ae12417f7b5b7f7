//! File systems in memory, which only the test's own thread and its children see.

use std::path::{Path, PathBuf};
use std::process::Command;

use nix::mount::{MntFlags, umount2};
use nix::sched::{CloneFlags, unshare};
use tempfile::TempDir;

pub const MIB: u64 = 1 << 20;

#[track_caller]
pub fn sh(folder: &Path, script: &str) -> String {
    let script = format!("PATH=$PATH:/usr/sbin:/sbin; {script}");
    let output = Command::new("bash").args(["-ec", &script]).current_dir(folder).output().unwrap();
    assert!(output.status.success(), "{script}: {}", String::from_utf8_lossy(&output.stderr));
    String::from_utf8_lossy(&output.stdout).into()
}

pub struct Disk {
    pub path: PathBuf,
    folder: TempDir,
}

impl Disk {
    pub fn new(file_system: &str) -> Self {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let folder = tempfile::tempdir().unwrap();
        sh(folder.path(), "mount --make-rslave /; mount -t tmpfs tmpfs $PWD; mkdir $PWD/disk");

        if file_system != "tmpfs" {
            let options = if file_system == "ext4" { "-b4096 -m0" } else { "" };
            let format = format!("truncate -s 320M image; mkfs.{file_system} -q {options} image");
            sh(folder.path(), &format!("{format}; mount -o loop image disk"));
        }
        Self { path: folder.path().join("disk"), folder }
    }

    /// Loses all unsynced contents. Names and sizes survive, as they do after any other program's sync.
    pub fn cut_power(&self) {
        let script = "touch disk/unrelated; sync disk/unrelated; xfs_io -xc shutdown disk; umount -l disk
            cp image survivor; mv survivor image; mount -o loop image disk";
        sh(self.folder.path(), script);
    }

    pub fn available(&self) -> u64 {
        sh(&self.path, "sync -f .");
        crate::available(&self.path).unwrap()
    }

    pub fn fill_but(&self, bytes: u64) {
        sh(&self.path, &format!("fallocate -l {} filling", self.available() - bytes));
    }

    pub fn make_room(&self) {
        sh(&self.path, "rm filling; sync -f .");
    }
}

impl Drop for Disk {
    fn drop(&mut self) {
        let _ = umount2(self.folder.path(), MntFlags::MNT_DETACH);
    }
}
