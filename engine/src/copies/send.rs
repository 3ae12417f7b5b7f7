//! Copies the live data of a group, to side copies on this node or into a stream.
//!
//! Invariant: a generation is committed only if nothing could write during its last pass, or nothing has changed.

use std::io::ErrorKind;
use std::num::NonZeroU64;
use std::path::PathBuf;
use std::sync::{Arc, LazyLock};
use std::time::{Duration, Instant, SystemTime};

use metrics::Histogram;
use proto::copy::Copied;
use proto::copy::progress::Phase;
use proto::model::FreezeOptions;
use tree_copy::{Mode, Prediction, Sender, Source};

use super::group::Group;
use super::job::Meter;
use super::live::Live;
use super::store::Generation;
use super::stream::BlockingStream;
use super::{Copies, Error, Job, SideCopyRef, Stream, metadata};
use crate::runtime::containerd::MountFilter;

/// The tree in a sender's folder with the volume's current metadata.
const METADATA: &str = "metadata";

static PAUSES: LazyLock<Histogram<0>> = LazyLock::new(|| {
    let help = "Time for which a copy of volumes has frozen their containers.";
    Histogram::global("swarm_volume_copy_pause_seconds", help, [], &[0.01, 0.1, 0.5, 1.0, 5.0, 10.0, 60.0])
});

pub struct CopyRequest {
    pub copies: Vec<SideCopyRef>,
    pub last_pass: LastPass,
    /// It does not apply while the containers are frozen or stopped.
    pub bytes_per_second: Option<NonZeroU64>,
}

pub enum LastPass {
    /// A later command completes the generation.
    Deferred,
    Frozen(FreezeOptions),
    /// The caller has stopped all writers.
    Stopped,
}

/// The live side of one copy.
struct Session<'a> {
    copies: &'a Copies,
    request: &'a CopyRequest,
    job: &'a Job,
    group: &'a Group<'a>,
    /// The sender's folder for each volume.
    folders: Vec<PathBuf>,
}

/// The instant that a copy shows.
struct Snapshot {
    taken_at: SystemTime,
    pause: Option<Duration>,
}

impl Copies {
    /// Brings the side copies up to date: those at the other end of `peer`, or else those on this node.
    pub async fn copy(
        &self,
        request: CopyRequest,
        peer: Option<Box<dyn Stream>>,
        job: &Job,
    ) -> Result<Copied, Error> {
        let job = job.child();
        let side = if peer.is_some() { "outgoing/" } else { "" };
        let keys = request.copies.iter().map(|copy| format!("{side}{}", copy.key())).collect();
        let claim = self.claims.take_for(keys, job.cancel.clone()).await;

        self.on_thread(move |copies| {
            let _claim = claim;
            let group = Group::locate(&copies.runtime, request.copies.iter().map(|copy| &copy.volume))?;
            let mut session =
                Session { copies, request: &request, job: &job, group: &group, folders: Vec::new() };
            session.check_sources()?;

            let sender = match peer {
                Some(stream) => session.open_remote(stream)?,
                None => session.open_local()?,
            };
            session.run(sender)
        })
        .await
    }
}

impl Session<'_> {
    fn open_remote(&mut self, stream: Box<dyn Stream>) -> Result<Sender, Error> {
        for copy in &self.request.copies {
            self.folders.push(self.copies.store.outgoing(copy)?);
        }
        self.export_metadata()?;

        let stream = BlockingStream::new(stream, self.job.cancel.clone());
        Ok(Sender::remote(self.sources(), stream, self.meter())?)
    }

    fn open_local(&mut self) -> Result<Sender, Error> {
        let mut trees = Vec::new();
        for (copy, live) in self.request.copies.iter().zip(&self.group.members) {
            let mut stored = self.copies.store.ensure(copy, live)?;
            trees.extend(stored.open()?);
            self.folders.push(stored.folder.join("work"));
        }
        self.export_metadata()?;

        Ok(Sender::local(self.sources(), trees, Mode::InPlace, self.meter())?)
    }

    /// Each volume has two trees: its files, and then its metadata.
    fn sources(&self) -> Vec<Source> {
        let mut sources = Vec::new();
        for (live, folder) in self.group.members.iter().zip(&self.folders) {
            sources.push(Source { tree: live.files.clone(), work: folder.join("files-index") });
            sources.push(Source { tree: folder.join(METADATA), work: folder.join("metadata-index") });
        }
        sources
    }

    fn meter(&self) -> Arc<Meter> {
        let limit =
            self.request.bytes_per_second.filter(|_| !matches!(self.request.last_pass, LastPass::Stopped));
        Arc::new(Meter::new(self.job.clone(), limit))
    }

    fn run(&self, mut sender: Sender) -> Result<Copied, Error> {
        self.job.enter(Phase::Copying);
        let snapshot = match &self.request.last_pass {
            LastPass::Deferred => sender.converge().map(|_| None)?,
            LastPass::Stopped => Some(self.copy_stopped(&mut sender)?),
            LastPass::Frozen(options) => Some(self.copy_with_hooks(&mut sender, options)?),
        };
        // A pass would take the removal of a volume for the removal of its files.
        self.check_sources()?;

        let names = self.group.members.iter().map(|live| live.volume.name.clone());
        let size_bytes = names.zip(sender.usage().iter().step_by(2).map(|files| files.bytes)).collect();
        let Some(Snapshot { taken_at, pause }) = snapshot else {
            return Ok(Copied { size_bytes, sent_bytes: sender.close()?.sent_bytes, ..Copied::default() });
        };

        self.job.enter(Phase::Committing);
        let generation = Generation::random(taken_at);
        let report = sender.commit(&generation.for_tree())?;
        Ok(Copied {
            generation: generation.number,
            taken_at: Some(taken_at.into()),
            size_bytes,
            sent_bytes: report.sent_bytes,
            pause: pause.and_then(|pause| pause.try_into().ok()),
        })
    }

    fn copy_stopped(&self, sender: &mut Sender) -> Result<Snapshot, Error> {
        let exclusion = self.group.exclude(MountFilter::Writable)?;
        exclusion.check_unused()?;

        self.export_metadata()?;
        sender.last_pass()?;
        Ok(Snapshot { taken_at: SystemTime::now(), pause: None })
    }

    fn copy_with_hooks(&self, sender: &mut Sender, options: &FreezeOptions) -> Result<Snapshot, Error> {
        let limit = options.pause_limit();
        if !options.has_hooks() {
            return self.copy_running(sender, limit);
        }
        // The bulk goes first, since a hook may put the service into maintenance.
        sender.pass()?;
        self.copies.hooks.around(self.group, options, self.job, || self.copy_running(sender, limit))
    }

    fn copy_running(&self, sender: &mut Sender, limit: Duration) -> Result<Snapshot, Error> {
        self.job.enter(Phase::Copying);
        let begun_at = SystemTime::now();
        sender.converge()?;
        if sender.unchanged().is_some() {
            return Ok(Snapshot { taken_at: begun_at, pause: None });
        }

        let Prediction { duration: predicted, entries, read_bytes, .. } = sender.predict()?;
        if predicted > limit {
            return Err(Error::PauseTooLong { predicted, entries, read_bytes, limit });
        }

        let exclusion = self.group.exclude(MountFilter::Writable)?;
        self.export_metadata()?;
        self.job.enter(Phase::Frozen);
        let taken_at = SystemTime::now();
        let captured = match &exclusion.running()[..] {
            [] => sender.capture(Instant::now() + limit).map(|()| None).map_err(Error::from),
            writers => self.capture_frozen(sender, writers, limit).map(Some),
        };

        match captured {
            Ok(pause) => Ok(Snapshot { taken_at, pause }),
            Err(Error::Tree(tree_copy::Error::Deadline)) => Err(Error::PauseExceeded { limit }),
            Err(Error::Freeze(error)) if error.kind() == ErrorKind::TimedOut => {
                Err(Error::PauseExceeded { limit })
            }
            Err(error) => Err(error),
        }
    }

    /// Returns the length of the pause.
    fn capture_frozen(
        &self,
        sender: &mut Sender,
        writers: &[&str],
        limit: Duration,
    ) -> Result<Duration, Error> {
        let mut captured = Ok(());
        let capture = &mut |deadline| {
            failpoint::reached("copy: frozen");
            captured = sender.capture(deadline);
        };
        let pause = self.copies.runtime.while_frozen(writers, limit, capture).map_err(Error::Freeze)?;

        PAUSES.observe([], pause.unwrap_or(limit));
        let pause = pause.ok_or(Error::PauseExceeded { limit })?;
        captured?;
        Ok(pause)
    }

    fn check_sources(&self) -> Result<(), Error> {
        self.group.members.iter().try_for_each(Live::check_present)
    }

    fn export_metadata(&self) -> Result<(), Error> {
        for (live, folder) in self.group.members.iter().zip(&self.folders) {
            metadata::export(live, &folder.join(METADATA))
                .map_err(Error::io("copy the state of", &live.state))?;
        }
        Ok(())
    }
}
