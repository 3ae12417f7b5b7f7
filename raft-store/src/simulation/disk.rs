//! A simulated disk. After a power failure it keeps everything that was durable, and any part of the rest.
//!
//! A write without a sync may survive in any part, in pieces of `PIECE` bytes. Changes of names survive in order up to
//! any point, as with a journal. The power may fail in the middle of every operation, and the disk may be full. After a
//! failed sync the contents still appear to be written, but are not durable, as on Linux.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::path::{Path, PathBuf};

use parking_lot::Mutex;
use rand::RngExt;
use rand::rngs::SmallRng;

use super::world;

const PIECE: usize = 512;

const BROKEN_SYNC: &str = "the sync failed";

/// Returns whether the error comes from a simulated failure of a sync.
pub(super) fn is_broken_sync(error: &str) -> bool {
    error.contains(BROKEN_SYNC)
}

#[derive(Debug)]
pub(crate) struct Disk {
    machine: usize,
    inner: Mutex<Inner>,
}

#[derive(Debug, Default)]
struct Inner {
    off: bool,
    full: bool,
    next_sync_fails: Option<Loss>,
    /// The number of operations until a death, its kind, and whether the last operation is completed.
    dies: Option<(u32, Death, Option<bool>)>,
    files: BTreeMap<u64, Contents>,
    created: u64,
    names: BTreeMap<PathBuf, u64>,
    durable_names: BTreeMap<PathBuf, u64>,
    undurable: Vec<NameChange>,
}

#[derive(Debug, Default)]
struct Contents {
    now: Vec<u8>,
    durable: Vec<u8>,
    undurable: Vec<ContentChange>,
}

#[derive(Debug)]
enum ContentChange {
    Write(usize, Vec<u8>),
    Resize(usize),
}

#[derive(Debug)]
enum NameChange {
    Link(PathBuf, u64),
    Rename(PathBuf, PathBuf),
    Unlink(PathBuf),
}

/// The part of the data without a sync that a power failure destroys.
#[derive(Clone, Copy, Debug)]
pub(crate) enum Loss {
    Everything,
    Parts,
}

#[derive(Clone, Copy, Debug)]
pub(crate) enum Death {
    /// The written data is still there, and no more durable than before.
    Process,
    Power,
}

impl Disk {
    pub(super) fn new(machine: usize) -> Self {
        Self { machine, inner: Mutex::default() }
    }

    pub(super) fn is_full(&self) -> bool {
        self.inner.lock().full
    }

    pub(super) fn power_on(&self) {
        let mut inner = self.inner.lock();
        (inner.off, inner.dies) = (false, None);
    }

    /// Replaces the disk with an empty one.
    pub(super) fn replace(&self) {
        *self.inner.lock() = Inner::default();
    }

    /// Makes the machine die in the middle of the operation after `operations` others.
    pub(super) fn die_in(&self, operations: u32, death: Death) {
        self.inner.lock().dies = Some((operations, death, None));
    }

    /// Does the same, and determines whether that operation is completed.
    pub(super) fn die_in_or_after(&self, operations: u32, death: Death, done: bool) {
        self.inner.lock().dies = Some((operations, death, Some(done)));
    }

    pub(super) fn set_full(&self, full: bool) {
        self.inner.lock().full = full;
    }

    pub(super) fn power_off(&self, loss: Loss) {
        let world = world().expect("a simulated disk is part of a simulation");
        world.draw(|chance| self.inner.lock().power_off(loss, chance));
        world.note(format_args!("m{} has no power: {loss:?}", self.machine));
        world.machines[self.machine].kill();
    }

    /// Ends the process or the power in the middle of an operation.
    fn die(&self, death: Death) {
        let world = world().expect("a simulated disk is part of a simulation");
        match death {
            Death::Process => {
                self.inner.lock().off = true;
                world.machines[self.machine].kill();
            }
            Death::Power => self.power_off(if world.happens(0.2) { Loss::Everything } else { Loss::Parts }),
        }
    }

    /// Does the work. If the power fails at this moment, the work may be done or not.
    fn operate<T>(&self, grows: bool, work: impl FnOnce(&mut Inner) -> io::Result<T>) -> io::Result<T> {
        let no_power = || io::Error::other("the power is off");
        let mut inner = self.inner.lock();
        if inner.off {
            return Err(no_power());
        }
        let world = world().expect("a simulated disk is part of a simulation");
        match inner.dies {
            Some((0, death, done)) => {
                if done.unwrap_or_else(|| world.happens(0.5)) {
                    let _ = work(&mut inner);
                }
                drop(inner);
                self.die(death);
                return Err(no_power());
            }
            Some((left, death, done)) => inner.dies = Some((left - 1, death, done)),
            None => {}
        }
        if inner.full && grows {
            return Err(ErrorKind::StorageFull.into());
        }
        work(&mut inner)
    }

    fn note(&self, event: std::fmt::Arguments<'_>) {
        if let Some(world) = world() {
            world.note(format_args!("m{} disk: {event}", self.machine));
        }
    }

    pub(super) fn write(&self, number: u64, bytes: &[u8], offset: u64) -> io::Result<()> {
        self.note(format_args!(
            "write {} at {offset} of {number}: {:08x}",
            bytes.len(),
            crc32fast::hash(bytes)
        ));
        // Overwriting data with the same data needs no space.
        let is_there = self.inner.lock().holds(number, bytes, place(offset));
        self.operate(!is_there, |inner| {
            inner.change(number, ContentChange::Write(place(offset), bytes.to_vec()))
        })
    }

    pub(super) fn set_len(&self, number: u64, bytes: u64) -> io::Result<()> {
        self.note(format_args!("resize {number} to {bytes}"));
        self.operate(false, |inner| inner.change(number, ContentChange::Resize(place(bytes))))
    }

    /// Makes the next sync fail, or not if `loss` is `None`.
    pub(super) fn fail_next_sync(&self, loss: Option<Loss>) {
        self.inner.lock().next_sync_fails = loss;
    }

    pub(super) fn sync(&self, number: u64) -> io::Result<()> {
        self.note(format_args!("sync {number}"));
        let world = world().expect("a simulated disk is part of a simulation");
        self.operate(false, |inner| {
            let fails = inner.next_sync_fails.take();
            let contents = inner.contents(number)?;
            if let Some(loss) = fails {
                world.note(format_args!("m{} disk: {BROKEN_SYNC}", self.machine));
                world.draw(|chance| contents.fail_to_sync(loss, chance));
                return Err(io::Error::other(BROKEN_SYNC));
            }
            let Contents { durable, undurable, .. } = contents;
            undurable.drain(..).for_each(|change| change.apply(durable));
            Ok(())
        })
    }

    pub(super) fn read(&self, number: u64, bytes: &mut [u8], offset: u64) -> io::Result<()> {
        self.operate(false, |inner| {
            let start = place(offset);
            let found = inner.contents(number)?.now.get(start..start + bytes.len());
            bytes.copy_from_slice(found.ok_or(ErrorKind::UnexpectedEof)?);
            Ok(())
        })
    }

    pub(super) fn len(&self, number: u64) -> io::Result<u64> {
        self.operate(false, |inner| Ok(inner.contents(number)?.now.len() as u64))
    }

    pub(super) fn create(&self, path: &Path) -> io::Result<u64> {
        self.note(format_args!("create {}", path.display()));
        self.operate(true, |inner| {
            if let Some(&number) = inner.names.get(path) {
                inner.change(number, ContentChange::Resize(0))?;
                return Ok(number);
            }
            inner.created += 1;
            let number = inner.created;
            inner.files.insert(number, Contents::default());
            inner.rename(NameChange::Link(path.into(), number));
            Ok(number)
        })
    }

    pub(super) fn open(&self, path: &Path) -> io::Result<u64> {
        self.operate(false, |inner| inner.names.get(path).copied().ok_or_else(|| ErrorKind::NotFound.into()))
    }

    pub(super) fn list(&self, dir: &Path) -> io::Result<Vec<PathBuf>> {
        self.operate(false, |inner| {
            Ok(inner.names.keys().filter(|path| path.parent() == Some(dir)).cloned().collect())
        })
    }

    pub(super) fn remove(&self, path: &Path) -> io::Result<()> {
        self.note(format_args!("remove {}", path.display()));
        self.operate(false, |inner| {
            if !inner.names.contains_key(path) {
                return Err(ErrorKind::NotFound.into());
            }
            inner.rename(NameChange::Unlink(path.into()));
            Ok(())
        })
    }

    pub(super) fn rename(&self, from: &Path, to: &Path) -> io::Result<()> {
        self.note(format_args!("rename {} to {}", from.display(), to.display()));
        self.operate(false, |inner| {
            if !inner.names.contains_key(from) {
                return Err(ErrorKind::NotFound.into());
            }
            inner.rename(NameChange::Rename(from.into(), to.into()));
            Ok(())
        })
    }

    pub(super) fn sync_dir(&self) -> io::Result<()> {
        self.note(format_args!("sync names"));
        self.operate(false, |inner| {
            let Inner { durable_names, undurable, .. } = inner;
            undurable.drain(..).for_each(|change| change.apply(durable_names));
            Ok(())
        })
    }
}

fn place(offset: u64) -> usize {
    usize::try_from(offset).expect("simulated files are small")
}

impl Inner {
    fn contents(&mut self, number: u64) -> io::Result<&mut Contents> {
        self.files.get_mut(&number).ok_or_else(|| ErrorKind::NotFound.into())
    }

    fn holds(&self, number: u64, bytes: &[u8], offset: usize) -> bool {
        self.files.get(&number).and_then(|contents| contents.now.get(offset..offset + bytes.len()))
            == Some(bytes)
    }

    fn change(&mut self, number: u64, change: ContentChange) -> io::Result<()> {
        let contents = self.contents(number)?;
        change.apply(&mut contents.now);
        contents.undurable.push(change);
        Ok(())
    }

    fn rename(&mut self, change: NameChange) {
        change.apply(&mut self.names);
        self.undurable.push(change);
    }

    fn power_off(&mut self, loss: Loss, chance: &mut SmallRng) {
        self.off = true;
        let mut survives = |of: usize| match loss {
            Loss::Everything => 0,
            Loss::Parts => chance.random_range(0..=of),
        };
        let kept = survives(self.undurable.len());
        self.undurable.drain(..).take(kept).for_each(|change| change.apply(&mut self.durable_names));
        self.names = self.durable_names.clone();
        for contents in self.files.values_mut() {
            contents.power_off(loss, chance);
        }
        let named: std::collections::BTreeSet<u64> = self.names.values().copied().collect();
        self.files.retain(|number, _| named.contains(number));
    }
}

impl Contents {
    fn fail_to_sync(&mut self, loss: Loss, chance: &mut SmallRng) {
        let cached = self.now.clone();
        self.power_off(loss, chance);
        // The length of the file is in the journal, which is written again.
        self.undurable.push(ContentChange::Resize(cached.len()));
        self.now = cached;
    }

    fn power_off(&mut self, loss: Loss, chance: &mut SmallRng) {
        let lost = |chance: &mut SmallRng| match loss {
            Loss::Everything => true,
            Loss::Parts => chance.random_bool(0.5),
        };
        for change in self.undurable.drain(..) {
            match change {
                ContentChange::Write(offset, bytes) => {
                    for (number, piece) in bytes.chunks(PIECE).enumerate() {
                        if !lost(chance) {
                            // A piece may itself be torn.
                            let torn = matches!(loss, Loss::Parts) && chance.random_bool(0.1);
                            let length =
                                if torn { chance.random_range(0..=piece.len()) } else { piece.len() };
                            let piece = piece[..length].to_vec();
                            ContentChange::Write(offset + number * PIECE, piece).apply(&mut self.durable);
                        }
                    }
                }
                resize if !lost(chance) => resize.apply(&mut self.durable),
                ContentChange::Resize(_) => {}
            }
        }
        self.now = self.durable.clone();
    }
}

impl ContentChange {
    fn apply(&self, contents: &mut Vec<u8>) {
        match self {
            Self::Write(offset, bytes) => {
                let end = offset + bytes.len();
                if contents.len() < end {
                    contents.resize(end, 0);
                }
                contents[*offset..end].copy_from_slice(bytes);
            }
            Self::Resize(bytes) => contents.resize(*bytes, 0),
        }
    }
}

impl NameChange {
    fn apply(&self, names: &mut BTreeMap<PathBuf, u64>) {
        match self {
            Self::Link(path, number) => {
                names.insert(path.clone(), *number);
            }
            Self::Rename(from, to) => {
                if let Some(number) = names.remove(from) {
                    names.insert(to.clone(), number);
                }
            }
            Self::Unlink(path) => {
                names.remove(path);
            }
        }
    }
}
