//! A side copy on disk: a folder with the tree in `data`, its `state`, and perhaps its `history`.
//!
//! Invariant: once a copy is open, it has a state only if the tree durably equals that state's revision.

use std::fs;
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use super::journal::Journal;
use crate::disk::{self, Lock};
use crate::error::{Context, Error, Result};
use crate::frame;
use crate::history::History;
use crate::history::timeline::Timeline;
use crate::progress::Observer;
use crate::protocol::{Generation, Revision, State};
use crate::tree::root::Root;
use crate::tree::walk::measure;

const DATA: &str = "data";
const STATE: &str = "state";

/// The exclusive use of a side copy. The caller may keep files of its own in the same folder.
#[derive(Debug)]
pub struct SideCopy {
    pub(super) folder: PathBuf,
    pub(super) journal: Journal,
    pub(super) state: Option<State>,
    _lock: Lock,
}

impl SideCopy {
    /// Creates the copy if it is missing, and recovers it after a crash. To adopt a plain tree as the base for
    /// later passes, first move it to `data` in a new folder.
    pub fn open(folder: &Path) -> Result<Self> {
        let lock = Lock::acquire(folder)?;
        let mut copy =
            Self { folder: folder.to_owned(), journal: Journal::of(folder), state: None, _lock: lock };

        if !has_data(folder)? {
            // The tree may have been taken away, and an empty one must not inherit its generation.
            copy.unseal()?;
            copy.journal.discard()?;
            disk::ensure_folder(&copy.data())?;
        }
        if copy.journal.is_due()? {
            copy.journal.commit()?;
            copy.replay()?;
        }

        copy.journal.discard()?;
        copy.state = frame::load(&folder.join(STATE))?;
        Ok(copy)
    }

    /// Returns the generation that [`SideCopy::open`] would find, even while the copy is in use.
    pub fn peek(folder: &Path) -> Result<Option<Generation>> {
        if !has_data(folder)? {
            return Ok(None);
        }

        let journal = Journal::of(folder);
        if journal.is_due()?
            && let Some(next) = frame::load::<State>(&journal.next_state())?
        {
            return Ok(next.generation);
        }
        Ok(frame::load::<State>(&folder.join(STATE))?.and_then(|state| state.generation))
    }

    pub fn data(&self) -> PathBuf {
        self.folder.join(DATA)
    }

    /// Returns `None` unless the tree is whole and durable.
    pub fn generation(&self) -> Option<Generation> {
        self.state.as_ref()?.generation.clone()
    }

    pub(crate) fn folder(&self) -> &Path {
        &self.folder
    }

    pub(crate) fn revision(&self) -> Option<Revision> {
        self.state.as_ref().map(|state| state.revision)
    }

    pub(crate) fn history(&self) -> History {
        History::of(&self.folder)
    }

    pub(crate) fn timeline(&self) -> Result<Option<Timeline>> {
        self.revision().map_or(Ok(None), |revision| self.history().load(revision))
    }

    /// Returns whether there is a history, but its timeline or the copy's state is damaged.
    pub(crate) fn has_unreadable_history(&self) -> Result<bool> {
        Ok(self.history().has_timeline()? && (self.state.is_none() || self.history().peek()?.is_none()))
    }

    /// Like [`Self::timeline`], but walks the tree if its last point has no size yet.
    pub(crate) fn measured_timeline(&self, observer: &dyn Observer) -> Result<Option<Timeline>> {
        let mut timeline = self.timeline()?;
        if let Some(timeline) = timeline.as_mut().filter(|timeline| !timeline.is_measured()) {
            timeline.set_size(measure(&self.data(), observer)?.bytes);
            self.history().save(timeline)?;
        }
        Ok(timeline)
    }

    /// Forgets what the tree holds, and so its history too. Call this before anybody writes to it.
    pub fn unseal(&mut self) -> Result<()> {
        self.history().discard()?;
        self.state = None;
        let path = self.folder.join(STATE);
        disk::remove(&path).context("remove", &path)?;
        disk::sync(&self.folder)
    }

    /// Makes the tree durable as it is, and declares it a generation.
    pub fn seal(&mut self, generation: &Generation) -> Result<()> {
        self.seal_as(Revision::random(), generation)
    }

    pub(crate) fn seal_as(&mut self, revision: Revision, generation: &Generation) -> Result<()> {
        self.sync_tree()?;
        self.set_state(&State { revision, generation: Some(generation.clone()) })
    }

    pub(super) fn sync_tree(&self) -> Result<()> {
        let data = self.data();
        match fs::read_dir(&data).context("list", &data)?.next() {
            Some(_) => Root::open(&data)?.sync_file_system(),
            None => disk::sync(&data),
        }
    }

    pub(super) fn set_state(&mut self, state: &State) -> Result<()> {
        let draft = self.folder.join("state.new");
        frame::save(&draft, state)?;
        self.install_state(&draft)?;
        self.state = Some(state.clone());
        Ok(())
    }

    fn install_state(&self, draft: &Path) -> Result<()> {
        failpoint::reached("tree-copy: state");
        fs::rename(draft, self.folder.join(STATE)).context("rename", draft)?;
        disk::sync(&self.folder)
    }

    /// Applies a committed journal.
    pub(super) fn replay(&mut self) -> Result<()> {
        if let Err(error) = self.journal.replay(&self.data()) {
            if is_permanent(&error) {
                // The copy gives up its generation, so that the next session can repair it.
                self.unseal()?;
                self.journal.discard()?;
            }
            return Err(error);
        }
        self.history().adopt(&self.journal.history())?;
        self.install_state(&self.journal.next_state())
    }
}

/// Returns whether a journal is damaged or does not fit its tree, so that no later replay can succeed.
fn is_permanent(error: &Error) -> bool {
    use ErrorKind::{FileTooLarge, InvalidFilename, InvalidInput, NotADirectory, NotFound, TooManyLinks};

    match error {
        Error::Io { source, .. } => matches!(
            source.kind(),
            NotFound | NotADirectory | InvalidInput | InvalidFilename | FileTooLarge | TooManyLinks
        ),
        Error::Damaged { .. } | Error::Protocol(_) => true,
        _ => false,
    }
}

fn has_data(folder: &Path) -> Result<bool> {
    folder.join(DATA).try_exists().context("inspect", folder)
}
