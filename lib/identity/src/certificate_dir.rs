//! Stores the identity of a node in `<data-root>/certificates`, with the file names of SwarmKit.
//!
//! - `swarm-root-ca.crt`: the root certificate that it trusts
//! - `swarm-node.crt`: its certificate chain
//! - `swarm-node.key`: its private key (mode 0600), sealed by [`key_file`] on an autolocked manager
//!
//! The certificate and the key are two files that must change together, which no file system does in one step. So the
//! new key is first added to the key file, then the certificate is replaced, and then the old key is removed. Loading
//! uses the key that matches the certificate.
//!
//! The managers decide which unlock key seals the private key. All clones of a directory share it. The key of a worker
//! is never sealed. A sealed key is also kept in the kernel, for the worker of a manager that restarts and is locked.
//!
//! Invariant: after a crash at any instant the directory holds a complete identity, either the old or the new one.

mod kernel_key;
mod key_file;
mod spare;

use std::fs::{self, DirBuilder, Permissions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, PermissionsExt};
use std::path::{Path, PathBuf};
use std::sync::Arc;

use parking_lot::{Mutex, MutexGuard};
use zeroize::Zeroizing;

use crate::certificate::{self, NodeCertificate, NodeIdentity};
use crate::root::{self, RootCertificate};
use crate::{PrivateKey, UnlockKey, durable_file, private_key};
use kernel_key::KernelKey;
use key_file::{Autolock, KeyFile, Sealed};
use spare::Spare;

const ROOT: &str = "swarm-root-ca.crt";
const CERTIFICATE: &str = "swarm-node.crt";
const KEY: &str = "swarm-node.key";

const PUBLIC: u32 = 0o644;
const PRIVATE: u32 = 0o600;

#[derive(Debug, thiserror::Error)]
pub enum Error {
    #[error("cannot {verb} {}", path.display())]
    Io { verb: &'static str, path: PathBuf, source: io::Error },
    #[error("{} is unusable", path.display())]
    Root { path: PathBuf, source: root::Error },
    #[error("{} is unusable", path.display())]
    Certificate { path: PathBuf, source: certificate::Error },
    #[error("{} is unusable", path.display())]
    Key { path: PathBuf, source: private_key::Error },
    #[error("{} holds no key that matches the certificate of this node", .0.display())]
    NoKey(PathBuf),
    #[error("the private key of this node is sealed: the unlock key is needed")]
    Locked,
    #[error("the unlock key does not open this node's key")]
    WrongUnlockKey,
}

impl Error {
    /// Returns whether the contents of a file are at fault.
    pub fn is_damage(&self) -> bool {
        match self {
            Self::Root { .. } | Self::Certificate { .. } | Self::Key { .. } | Self::NoKey(_) => true,
            Self::Io { source, .. } => source.kind() == io::ErrorKind::InvalidData,
            Self::Locked | Self::WrongUnlockKey => false,
        }
    }
}

#[derive(Clone, Debug)]
pub struct CertificateDir {
    path: PathBuf,
    /// The unlock key. The lock is held while files are read or replaced.
    lock: Arc<Mutex<Autolock>>,
    kernel_key: Option<KernelKey>,
}

/// A file to replace.
struct FileUpdate {
    name: &'static str,
    mode: u32,
    contents: Zeroizing<String>,
}

impl CertificateDir {
    pub fn new(data_root: &Path) -> Self {
        Self { path: data_root.join("certificates"), lock: Arc::default(), kernel_key: None }
    }

    /// Keeps the private key under `name` in the kernel's keyring while it is sealed on disk.
    pub fn with_keyring(self, name: String) -> Self {
        Self { kernel_key: Some(KernelKey { name }), ..self }
    }

    fn update_keyring(&self, identity: Option<&NodeIdentity>, lock: &Autolock) {
        if let Some(kernel_key) = &self.kernel_key {
            let sealed = identity.filter(|identity| lock.of(identity.subject().role).is_some());
            kernel_key.set(sealed.map(NodeIdentity::key));
        }
    }

    fn lock(&self) -> MutexGuard<'_, Autolock> {
        self.lock.lock()
    }

    /// Opens the sealed key of a manager after its start. A damaged key file accepts any unlock key, which the
    /// store must then confirm.
    pub fn unlock(&self, key: &UnlockKey) -> Result<(), Error> {
        let mut lock = self.lock();
        let opened = Autolock { key: Some(key.clone()), version: 0 };
        let file = match self.key_file(&opened) {
            Err(error) if error.is_damage() => KeyFile::default(),
            file => file?,
        };
        if file.sealed.is_some() {
            return Err(Error::WrongUnlockKey);
        }
        *lock = Autolock { version: file.version, ..opened };
        Ok(())
    }

    /// Returns the unlock key that seals the keys of this node, if there is one, and the version of the cluster object
    /// that it is from.
    pub fn unlock_key(&self) -> (Option<UnlockKey>, u64) {
        let lock = self.lock();
        (lock.key.clone(), lock.version)
    }

    /// Seals the present and all later keys with `key`, or stores them unsealed if it is `None`.
    pub fn seal(&self, key: Option<UnlockKey>, version: u64) -> Result<(), Error> {
        let mut lock = self.lock();
        let next = Autolock { key, version };
        if let Some((identity, _)) = self.load_with(&lock)? {
            self.update_keyring(Some(&identity), &next);
            self.apply(&key_step(&[(identity.key(), next.of(identity.subject().role))], version))?;
        }
        *lock = next;
        Ok(())
    }

    /// Loads the identity of the node. Returns `None` if it has not joined a swarm, or if joining was interrupted.
    pub fn load(&self) -> Result<Option<(NodeIdentity, RootCertificate)>, Error> {
        let mut lock = self.lock();
        let loaded = self.load_with(&lock)?;
        if let Some((identity, root)) = &loaded {
            Spare::beside(&self.path).ensure(identity, root);
            self.update_keyring(Some(identity), &lock);
            lock.version = self.key_file(&lock)?.version;
        }
        Ok(loaded)
    }

    /// Loads the identity of a locked manager with the key in the kernel's keyring. Returns `None` if the manager has not
    /// run since the machine was booted.
    pub fn load_from_keyring(&self) -> Result<Option<(NodeIdentity, RootCertificate)>, Error> {
        let parts = self.certificate()?.zip(self.kernel_key.as_ref().and_then(KernelKey::get));
        let identity = parts.and_then(|(certificate, key)| NodeIdentity::new(certificate, key).ok());
        Ok(identity.zip(self.root()?))
    }

    fn root(&self) -> Result<Option<RootCertificate>, Error> {
        let unusable = |source| Error::Root { path: self.path.join(ROOT), source };
        self.read(ROOT)?.map(|pem| RootCertificate::from_pem(&pem).map_err(unusable)).transpose()
    }

    /// Loads the certificate, which is never sealed.
    pub fn certificate(&self) -> Result<Option<NodeCertificate>, Error> {
        let Some(chain) = self.read(CERTIFICATE)? else { return Ok(None) };
        let unusable = |source| Error::Certificate { path: self.path.join(CERTIFICATE), source };
        NodeCertificate::from_pem(&chain).map(Some).map_err(unusable)
    }

    fn load_with(&self, lock: &Autolock) -> Result<Option<(NodeIdentity, RootCertificate)>, Error> {
        let Some(certificate) = self.certificate()? else { return Ok(None) };
        let Some(root) = self.root()? else { return Ok(None) };
        let file = self.key_file(lock)?;
        for key in file.keys {
            if let Ok(identity) = NodeIdentity::new(certificate.clone(), key) {
                return Ok(Some((identity, root)));
            }
        }
        Err(match file.sealed {
            None => Error::NoKey(self.path.join(KEY)),
            Some(Sealed::Locked) => Error::Locked,
            Some(Sealed::WrongUnlockKey) => Error::WrongUnlockKey,
        })
    }

    /// Replaces the identity. Blocks until all files are durable.
    pub fn save(&self, identity: &NodeIdentity, root: &RootCertificate) -> Result<(), Error> {
        let lock = self.lock();
        self.ensure()?;
        let old = self.key_file(&lock).map(|file| file.keys).unwrap_or_default();
        plan(identity, root, &old, &lock).iter().try_for_each(|step| self.apply(step))?;
        Spare::beside(&self.path).ensure(identity, root);
        self.update_keyring(Some(identity), &lock);
        Ok(())
    }

    /// Replaces a worker's damaged files with their spare copy. Returns `None` if there is no intact copy.
    pub fn restore(&self) -> Result<Option<(NodeIdentity, RootCertificate)>, Error> {
        let Some((identity, root)) = Spare::beside(&self.path).load() else { return Ok(None) };
        self.save(&identity, &root)?;
        Ok(Some((identity, root)))
    }

    /// Removes the identity after the node has left its swarm.
    pub fn clear(&self) -> Result<(), Error> {
        *self.lock() = Autolock::default();
        self.update_keyring(None, &Autolock::default());

        let spare = Spare::beside(&self.path);
        spare.remove().map_err(|source| Error::Io { verb: "remove", path: spare.path, source })?;

        // The certificate is removed first: without it the other files are ignored.
        for name in [CERTIFICATE, KEY, ROOT] {
            for path in [self.path.join(name), self.unfinished(name)] {
                durable_file::remove(&path).map_err(|source| Error::Io { verb: "remove", path, source })?;
            }
        }
        if self.path.exists() { self.sync(&self.path) } else { Ok(()) }
    }

    fn ensure(&self) -> Result<(), Error> {
        let failed = |source| Error::Io { verb: "create", path: self.path.clone(), source };
        DirBuilder::new().recursive(true).mode(0o700).create(&self.path).map_err(failed)?;
        fs::set_permissions(&self.path, Permissions::from_mode(0o700)).map_err(failed)?;
        self.path.parent().map_or(Ok(()), |parent| self.sync(parent))
    }

    fn key_file(&self, lock: &Autolock) -> Result<KeyFile, Error> {
        let text = Zeroizing::new(self.read(KEY)?.unwrap_or_default());
        let unusable = |source| Error::Key { path: self.path.join(KEY), source };
        KeyFile::read(&text, lock.key.as_ref()).map_err(unusable)
    }

    fn read(&self, name: &str) -> Result<Option<String>, Error> {
        let path = self.path.join(name);
        match fs::read_to_string(&path) {
            Ok(text) => Ok(Some(text)),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
            Err(source) => Err(Error::Io { verb: "read", path, source }),
        }
    }

    fn apply(&self, step: &FileUpdate) -> Result<(), Error> {
        let path = self.path.join(step.name);
        let unfinished = self.unfinished(step.name);
        let replaced = durable_file::replace(&path, &unfinished, step.mode, step.contents.as_bytes());
        replaced.map_err(|source| Error::Io { verb: "write", path, source })
    }

    /// The file to which the next contents of a file are written first. A crash can leave it behind with a private key,
    /// so the name must stay the same in all versions: the next one then replaces or removes it.
    fn unfinished(&self, name: &str) -> PathBuf {
        self.path.join(format!(".{name}.new"))
    }

    fn sync(&self, directory: &Path) -> Result<(), Error> {
        let synced = durable_file::sync_directory(directory);
        synced.map_err(|source| Error::Io { verb: "sync", path: directory.to_owned(), source })
    }
}

/// Returns the files to replace, in an order in which every prefix leaves a complete identity.
fn plan(
    identity: &NodeIdentity,
    root: &RootCertificate,
    old: &[PrivateKey],
    lock: &Autolock,
) -> Vec<FileUpdate> {
    let public =
        |name, text: &str| FileUpdate { name, mode: PUBLIC, contents: Zeroizing::new(text.to_owned()) };
    let new = (identity.key(), lock.of(identity.subject().role));
    let old = old.iter().map(|key| (key, lock.key.as_ref()));
    let both: Vec<_> = std::iter::once(new).chain(old).collect();
    vec![
        public(ROOT, root.pem()),
        key_step(&both, lock.version),
        public(CERTIFICATE, identity.certificate().pem()),
        key_step(&[new], lock.version),
    ]
}

fn key_step(keys: &[(&PrivateKey, Option<&UnlockKey>)], version: u64) -> FileUpdate {
    FileUpdate { name: KEY, mode: PRIVATE, contents: key_file::write(keys, version) }
}

#[cfg(test)]
mod tests;
