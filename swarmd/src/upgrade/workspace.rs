//! The directory `upgrade` in the data root, with the received package, the old release and the job.

use std::fs::{self, DirBuilder, File};
use std::io::{self, Read as _, Seek as _, SeekFrom};
use std::os::unix::fs::{DirBuilderExt as _, FileExt as _};
use std::path::{Path, PathBuf};

use anyhow::{Context as _, Result, ensure};
use prost::Message as _;
use proto::upgrade::{self, Job, Piece};
use release::{Format, Package};

use super::{files, proof};

const MAX_PACKAGE_BYTES: u64 = 1 << 30;

pub struct Workspace(PathBuf);

impl Workspace {
    pub fn new(data_root: &Path) -> Self {
        Self(data_root.join("upgrade"))
    }

    pub fn path(&self) -> &Path {
        &self.0
    }

    pub fn package(&self) -> PathBuf {
        self.0.join("package")
    }

    /// The tree of the new package.
    pub fn unpacked(&self) -> PathBuf {
        self.0.join("unpacked")
    }

    /// Everything that a rollback needs.
    pub fn previous(&self) -> PathBuf {
        self.0.join("previous")
    }

    pub fn previous_tree(&self) -> PathBuf {
        self.previous().join("tree")
    }

    pub fn previous_package(&self) -> PathBuf {
        self.previous().join("package")
    }

    /// Holds what a failed rollback could not install. No later upgrade touches it, unless that fails in the same way.
    pub fn rescue(&self) -> PathBuf {
        self.0.join("rescue")
    }

    /// Moves the old release to [`rescue`](Self::rescue). Returns the path of its package, or else of its files.
    pub fn keep_previous(&self, format: Format) -> Result<PathBuf> {
        let package = self.rescue().join("swarmd").with_added_extension(format.extension());

        // After a power cut, it may have been moved already.
        if self.previous().exists() {
            files::remove(&self.rescue());
            fs::rename(self.previous(), self.rescue()).context("cannot keep the old release")?;
            // apt and dnf take a file only with its extension.
            let _ = fs::rename(self.rescue().join("package"), &package);
        }
        Ok(if package.exists() { package } else { self.rescue().join("tree") })
    }

    pub fn previous_record(&self) -> PathBuf {
        self.previous().join("node.json")
    }

    /// A damaged file counts as none.
    pub fn job(&self) -> Option<Job> {
        let job = Job::decode(&fs::read(self.0.join("job")).ok()?[..]).ok();
        job.filter(|job| job.package.is_some() && job.timing.is_some())
    }

    pub fn save_job(&self, job: &Job) -> Result<()> {
        files::write(&self.0.join("job"), &job.encode_to_vec())
    }

    /// The supervisor holds this lock as long as it runs.
    pub fn lock(&self) -> io::Result<File> {
        let directory = File::open(&self.0)?;
        directory.lock()?;
        Ok(directory)
    }

    pub fn is_locked(&self) -> bool {
        File::open(&self.0).is_ok_and(|directory| directory.try_lock().is_err())
    }

    pub fn write_piece(&self, piece: &Piece) -> Result<()> {
        ensure!(piece.offset < MAX_PACKAGE_BYTES, "the package is larger than 1 GiB");
        let path = self.package();

        let write = || {
            DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
            let file = File::options().write(true).create(true).truncate(piece.offset == 0).open(&path)?;
            file.write_all_at(&piece.data, piece.offset)
        };
        // Half a package must not keep the disk full.
        write()
            .inspect_err(|_| files::remove(&path))
            .with_context(|| format!("cannot write {}", path.display()))
    }

    pub fn read_piece(&self, offset: u64) -> Result<Vec<u8>> {
        let mut file = File::open(self.package()).context("it no longer has the package")?;
        file.seek(SeekFrom::Start(offset))?;

        let mut data = Vec::new();
        file.take(Piece::MAX_BYTES as u64).read_to_end(&mut data)?;
        Ok(data)
    }

    /// Fails unless the received package is `expected`, has the signature that it needs, and is on disk.
    pub fn check_package(&self, expected: &upgrade::File) -> Result<()> {
        proof::signer(expected)?;
        self.check_content(expected)
    }

    fn check_content(&self, expected: &upgrade::File) -> Result<()> {
        let is_intact = files::sha256(&self.package()) == expected.sha256;
        ensure!(is_intact, "its copy of {} does not match the checksum", expected.name);
        Ok(File::open(self.package())?.sync_all()?)
    }

    pub fn discard_package(&self) {
        files::remove(&self.package());
        files::remove(&self.unpacked());
    }
}

pub fn format_of(job: &Job) -> Result<Format> {
    let package = job.package.as_ref().and_then(|file| Package::from_name(&file.name));
    Ok(package.context("the job names no package")?.format)
}

#[cfg(test)]
mod tests {
    use release::Digest;

    use super::*;

    #[test]
    fn pieces_may_be_repeated_and_the_first_begins_a_new_file() {
        let root = tempfile::tempdir().unwrap();
        let workspace = Workspace::new(root.path());
        let write = |offset, data: &'static str| workspace.write_piece(&Piece { offset, data: data.into() });
        let expected =
            upgrade::File { name: "new".into(), sha256: Digest::of(b"abcd").to_string(), proof: None };

        write(0, "an earlier package").unwrap();
        write(0, "ab").unwrap();
        assert!(workspace.check_content(&expected).is_err());

        write(2, "cd").unwrap();
        write(2, "cd").unwrap();
        assert!(write(MAX_PACKAGE_BYTES, "e").is_err());
        workspace.check_content(&expected).unwrap();
        assert!(workspace.check_package(&expected).is_err(), "it has no proof");
        assert_eq!(workspace.read_piece(1).unwrap(), b"bcd");
    }

    #[test]
    fn the_old_release_is_kept_as_a_package_or_else_as_files() {
        let root = tempfile::tempdir().unwrap();
        let workspace = Workspace::new(root.path());
        files::write(&workspace.previous_package(), b"old").unwrap();

        for _ in 0..2 {
            let kept = workspace.keep_previous(Format::Deb).unwrap();
            assert!(kept.ends_with("rescue/swarmd.deb") && fs::read(kept).unwrap() == b"old");
        }

        files::write(&workspace.previous_tree().join("binary"), b"old").unwrap();
        assert!(workspace.keep_previous(Format::Rpm).unwrap().join("binary").exists());
    }

    #[test]
    fn a_damaged_job_blocks_no_later_upgrade() {
        let root = tempfile::tempdir().unwrap();
        for content in ["", "garbage"] {
            files::write(&root.path().join("upgrade/job"), content.as_bytes()).unwrap();
            assert_eq!(Workspace::new(root.path()).job(), None);
        }
    }
}
