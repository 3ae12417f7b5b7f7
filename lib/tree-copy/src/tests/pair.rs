//! A tree and its side copy.

use std::fs;
use std::os::unix::net::UnixStream;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant, SystemTime};

use super::disk::{Disk, sh};
use crate::send::{Stamp, Trust};
use crate::{Generation, Mode, Observer, Progress, Report, Result, Sender, SideCopy, Source, receive};

pub struct Pair {
    pub source: Source,
    pub copy: PathBuf,
}

impl Pair {
    pub fn new(from: &Disk, to: &Disk) -> Self {
        Self::at(&from.path, &to.path)
    }

    pub fn at(from: &Path, to: &Path) -> Self {
        let source = Source { tree: from.join("tree"), work: from.join("work") };
        fs::create_dir_all(&source.tree).unwrap();
        Self { source, copy: to.join("copy") }
    }

    #[track_caller]
    pub fn sh(&self, script: &str) -> String {
        sh(&self.source.tree, script)
    }

    pub fn data(&self) -> PathBuf {
        self.copy.join("data")
    }

    pub fn generation(&self) -> Option<String> {
        let announced = SideCopy::peek(&self.copy).unwrap();
        assert_eq!(SideCopy::open(&self.copy).unwrap().generation(), announced);
        announced.map(|generation| generation.id)
    }

    /// Waits until all stamps are old enough to be trusted.
    pub fn settle(&self) {
        let folder = self.source.tree.parent().unwrap();
        let now = Stamp::from(&crate::tree::root::stat(tempfile::tempfile_in(folder).unwrap()).unwrap());
        while let trust @ Trust::SettledAt(_) = Trust::observe(folder, folder).unwrap()
            && !trust.covers(&now)
        {
            std::thread::sleep(Duration::from_millis(5));
        }
    }

    pub fn local(&self, mode: Mode, observer: impl Observer + 'static) -> Sender {
        let copies = vec![SideCopy::open(&self.copy).unwrap()];
        Sender::local(vec![self.source.clone()], copies, mode, Arc::new(observer)).unwrap()
    }

    pub fn remote<T>(
        &self,
        mode: Mode,
        observer: impl Observer + 'static,
        session: impl FnOnce(Sender) -> T,
    ) -> T {
        let (near, far) = UnixStream::pair().unwrap();
        let copies = vec![SideCopy::open(&self.copy).unwrap()];
        std::thread::scope(|scope| {
            scope.spawn(|| receive(far, copies, mode, &()));
            session(Sender::remote(vec![self.source.clone()], near, Arc::new(observer)).unwrap())
        })
    }

    /// Updates the copy as a standby is updated.
    pub fn refresh(&self, id: &str) -> Result<Report> {
        self.settle();
        self.remote(Mode::Journalled, (), |sender| complete(sender, id))
    }

    #[track_caller]
    pub fn assert_equal(&self) {
        assert_same(&self.source.tree, &self.data());
    }
}

pub fn complete(mut sender: Sender, id: &str) -> Result<Report> {
    sender.pass()?;
    if sender.unchanged().is_none() {
        sender.capture(far_future())?;
    }
    sender.commit(&generation(id))
}

pub fn generation(id: &str) -> Generation {
    Generation { id: id.into(), taken_at: SystemTime::UNIX_EPOCH }
}

pub fn far_future() -> Instant {
    Instant::now() + Duration::from_secs(3600)
}

#[track_caller]
pub fn assert_same(tree: &Path, copy: &Path) {
    let local_xattrs = "-f '-x trusted.SGI_*' -f '-x btrfs.*' -f '-x system.*'";
    let rsync = format!("rsync -naHAXci --numeric-ids --delete {local_xattrs} ./ {}/", copy.display());
    assert_eq!(sh(tree, &rsync), "");

    // rsync overlooks nanoseconds, and hard links that only the copy has.
    let list = r"find . -printf '%p %T@' \( -type d -printf '\n' -o -printf ' %n\n' \) | LC_ALL=C sort";
    assert_eq!(sh(tree, list), sh(copy, list));
}

/// Acts in the middle of a pass.
pub struct OnProgress<F>(pub F);

impl<F: Fn(Progress) + Send + Sync> Observer for OnProgress<F> {
    fn progress(&self, progress: Progress) {
        self.0(progress);
    }
}
