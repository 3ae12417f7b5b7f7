//! A second copy of a worker's identity, which nobody else could give back to it.
//!
//! Invariant: a manager has no copy, since its key may have to be sealed. It signs a new certificate instead.

use std::path::{Path, PathBuf};
use std::{fs, io};

use proto::model::Role;
use zeroize::Zeroizing;

use crate::{NodeCertificate, NodeIdentity, PrivateKey, RootCertificate, durable_file};

/// Stands between the root, the chain and the key.
const SEPARATOR: &str = "\n#\n";

pub(super) struct Spare {
    pub path: PathBuf,
}

impl Spare {
    pub fn beside(directory: &Path) -> Self {
        Self { path: directory.with_extension("spare") }
    }

    /// Only logs an error, so that a node starts with a full disk.
    pub fn ensure(&self, identity: &NodeIdentity, root: &RootCertificate) {
        let ensured = match identity.subject().role {
            Role::Worker => self.write(identity, root),
            Role::Manager => self.remove(),
        };
        if let Err(error) = ensured {
            tracing::warn!(%error, "cannot update {}", self.path.display());
        }
    }

    /// Returns `None` unless there is an intact copy.
    pub fn load(&self) -> Option<(NodeIdentity, RootCertificate)> {
        let text = self.read()?;
        let mut parts = text.rsplitn(3, SEPARATOR);
        let key = PrivateKey::from_pem(parts.next()?).ok()?;
        let certificate = NodeCertificate::from_pem(parts.next()?).ok()?;
        let root = RootCertificate::from_pem(parts.next()?).ok()?;
        Some((NodeIdentity::new(certificate, key).ok()?, root))
    }

    pub fn remove(&self) -> io::Result<()> {
        durable_file::remove(&self.unfinished())?;
        durable_file::remove(&self.path)
    }

    fn write(&self, identity: &NodeIdentity, root: &RootCertificate) -> io::Result<()> {
        let parts = [root.pem(), identity.certificate().pem(), identity.key().expose_pem()];
        let text = Zeroizing::new(parts.join(SEPARATOR));
        if self.read().as_ref() == Some(&text) {
            return Ok(());
        }
        durable_file::replace(&self.path, &self.unfinished(), 0o600, text.as_bytes())
    }

    fn read(&self) -> Option<Zeroizing<String>> {
        fs::read_to_string(&self.path).ok().map(Zeroizing::new)
    }

    fn unfinished(&self) -> PathBuf {
        self.path.with_extension("spare.new")
    }
}
