//! Encrypts with the data key everything that a manager writes about the state of the swarm.
//!
//! Every manager has a key of its own.
//!
//! A key can be replaced while the store is in use: the newest key encrypts, and the earlier ones still decrypt until
//! `rekey` has replaced all files that need them. The keys may be sealed on disk ([`file`]) by an implementation of
//! [`Seal`].
//!
//! Invariant: a key is durable on disk before it is used.

mod file;

use std::fmt;
use std::path::{Path, PathBuf};
use std::sync::{Arc, Weak};

use parking_lot::{Mutex, MutexGuard, RwLock};
use seal::KEY_BYTES;
use zeroize::Zeroizing;

use super::disk;
use crate::host::random;

pub(super) const LOST_KEY_REMEDY: &str = "restore the file data-key. If the swarm has other managers, you can instead remove this manager \
                               from the swarm and join it again; on the only manager, that deletes the state of the swarm";

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot read or write the data key")]
    Disk(#[from] disk::Error),
    #[error("data key {path} has {found} bytes instead of {KEY_BYTES}: {LOST_KEY_REMEDY}")]
    Length { path: String, found: usize },
    #[error("data key {path} is damaged: {LOST_KEY_REMEDY}")]
    Damaged { path: String },
    #[error(
        "data key {path} has format {found}, but this version reads format {}: use the version that wrote it",
        file::FORMAT
    )]
    Format { path: String, found: u32 },
    #[error("data key {path} is sealed with another unlock key than the one given")]
    Sealed { path: String },
}

/// Seals the data key on disk.
pub trait Seal: Send + Sync {
    fn seal(&self, plaintext: &[u8]) -> Vec<u8>;
    /// Returns `None` if `sealed` was sealed by another seal.
    fn open(&self, sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>>;
}

/// The seal of one copy of the keys on disk; `None` if the copy is not sealed.
pub(crate) type Envelope = Option<Arc<dyn Seal>>;

/// Cheap to clone; all clones are the same keys.
#[derive(Clone)]
pub(crate) struct DataKey(Arc<Shared>);

struct Shared {
    path: PathBuf,
    ring: RwLock<Arc<KeyRing>>,
    /// The seals of the copies on disk, which hold the same keys. The lock is held while the file is replaced.
    envelopes: Mutex<Vec<Envelope>>,
    /// Earlier key rings that files in progress still use.
    replaced: Mutex<Vec<Weak<KeyRing>>>,
}

/// Keys, the newest first; never empty.
#[derive(Clone)]
pub(crate) struct KeyRing(Vec<Key>);

#[derive(Clone)]
struct Key {
    bytes: Zeroizing<[u8; KEY_BYTES]>,
    /// The number of the key in this process. The oldest key in the file at start has number 0.
    epoch: u64,
}

impl DataKey {
    /// Reads a key that is not sealed, or makes one that only the owner may read.
    #[cfg(test)]
    pub(crate) fn load_or_create(path: &Path) -> Result<Self, Error> {
        Self::load(path, None)
    }

    /// Reads the key, which may be sealed, or makes one.
    pub(crate) fn load(path: &Path, seal: Envelope) -> Result<Self, Error> {
        let found = file::read(path, seal.as_deref())?;
        let (is_new, is_settled) = (found.is_none(), found.as_ref().is_none_or(|found| found.settled));
        let keys = found.map_or_else(|| vec![Zeroizing::new(random())], |found| found.keys);
        let newest = keys.len().saturating_sub(1) as u64;
        let numbered = keys.into_iter().zip((0..=newest).rev());
        let ring = KeyRing(numbered.map(|(bytes, epoch)| Key { bytes, epoch }).collect());
        let envelopes = vec![seal.clone()];
        if is_new {
            file::write(path, &ring, &envelopes)?;
        }
        let key = Self(Arc::new(Shared {
            path: path.into(),
            ring: RwLock::new(Arc::new(ring)),
            envelopes: Mutex::new(envelopes),
            replaced: Mutex::default(),
        }));
        if !is_settled {
            // A change of the seal was interrupted.
            key.replace_envelopes(seal)?;
        }
        Ok(key)
    }

    fn ring(&self) -> Arc<KeyRing> {
        self.0.ring.read().clone()
    }

    fn envelopes(&self) -> MutexGuard<'_, Vec<Envelope>> {
        self.0.envelopes.lock()
    }

    /// Returns the present keys, for a file that must be written with one key from start to end.
    pub(crate) fn pinned(&self) -> Arc<KeyRing> {
        self.ring()
    }

    /// Returns whether a file in progress uses keys from before `epoch`.
    pub(crate) fn is_pinned_before(&self, epoch: u64) -> bool {
        let mut replaced = self.0.replaced.lock();
        replaced.retain(|ring| ring.strong_count() > 0);
        replaced.iter().filter_map(Weak::upgrade).any(|ring| ring.epoch() < epoch)
    }

    /// Returns the epoch of the key that encrypts.
    pub(crate) fn epoch(&self) -> u64 {
        self.ring().epoch()
    }

    /// Returns whether earlier keys are still kept for decryption.
    pub(crate) fn is_changing(&self) -> bool {
        self.ring().0.len() > 1
    }

    /// Adds a copy of the keys with the seal `envelope` to the file. Each of the seals then opens the file.
    pub(crate) fn add_envelope(&self, envelope: Envelope) -> Result<(), Error> {
        let mut envelopes = self.envelopes();
        let mut both = envelopes.clone();
        both.push(envelope);
        file::write(&self.0.path, &self.ring(), &both)?;
        *envelopes = both;
        Ok(())
    }

    /// Seals the keys on disk with `envelope` alone. With a seal, a new key encrypts from now on; without one, the key
    /// stays.
    pub(crate) fn replace_envelopes(&self, envelope: Envelope) -> Result<(), Error> {
        let mut envelopes = self.envelopes();
        let mut ring = KeyRing::clone(&self.ring());
        if envelope.is_some() {
            let key = Key { bytes: Zeroizing::new(random()), epoch: ring.0[0].epoch + 1 };
            ring.0.insert(0, key);
        }
        self.replace(ring, &mut envelopes, vec![envelope])
    }

    /// Removes the keys before `epoch`. No file that is still in use may need them.
    pub(crate) fn retire(&self, epoch: u64) -> Result<(), Error> {
        let mut envelopes = self.envelopes();
        let mut ring = KeyRing::clone(&self.ring());
        ring.0.retain(|key| key.epoch >= epoch);
        let same = envelopes.clone();
        self.replace(ring, &mut envelopes, same)
    }

    fn replace(
        &self,
        ring: KeyRing,
        current: &mut Vec<Envelope>,
        envelopes: Vec<Envelope>,
    ) -> Result<(), Error> {
        file::write(&self.0.path, &ring, &envelopes)?;
        *current = envelopes;
        let mut replaced = self.0.replaced.lock();
        let mut now = self.0.ring.write();
        replaced.push(Arc::downgrade(&now));
        *now = Arc::new(ring);
        Ok(())
    }

    /// Makes a key that is not stored on disk.
    pub(crate) fn of(bytes: &[u8; KEY_BYTES]) -> Self {
        let key = Key { bytes: Zeroizing::new(*bytes), epoch: 0 };
        Self(Arc::new(Shared {
            path: PathBuf::new(),
            ring: RwLock::new(Arc::new(KeyRing(vec![key]))),
            envelopes: Mutex::new(vec![None]),
            replaced: Mutex::default(),
        }))
    }

    /// Returns the nonce and the ciphertext.
    pub(crate) fn seal(&self, purpose: &[u8], plaintext: &[u8]) -> Vec<u8> {
        self.ring().seal(purpose, plaintext)
    }

    /// Returns `None` if the ciphertext was altered, or was made with another key or for another purpose.
    pub(crate) fn open(&self, purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.ring().open(purpose, sealed)
    }
}

impl KeyRing {
    /// Encrypts with the newest key, and returns the nonce and the ciphertext.
    pub(crate) fn seal(&self, purpose: &[u8], plaintext: &[u8]) -> Vec<u8> {
        seal::seal(&self.0[0].bytes, random(), purpose, plaintext)
    }

    pub(crate) fn open(&self, purpose: &[u8], sealed: &[u8]) -> Option<Vec<u8>> {
        self.0.iter().find_map(|key| seal::open(&key.bytes, purpose, sealed))
    }

    /// Returns the epoch of the newest key.
    pub(crate) fn epoch(&self) -> u64 {
        self.0[0].epoch
    }

    pub(crate) fn oldest_epoch(&self) -> u64 {
        self.0[self.0.len() - 1].epoch
    }
}

impl fmt::Debug for KeyRing {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

impl fmt::Debug for DataKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("[redacted]")
    }
}

#[cfg(test)]
pub(crate) mod tests;
