//! Keeps a private key in the kernel's keyring (keyrings(7)), where it outlives this process but not a reboot.
//!
//! The keyring is neither swapped out nor part of a file system, so the key gets onto no disk and into no backup.

use linux_keyutils::{Key, KeyError, KeyPermissionsBuilder, KeyRing, KeyRingIdentifier, Permission};
use zeroize::Zeroizing;

use crate::PrivateKey;

/// A P-256 key has about 240 bytes as PEM.
const MAX_BYTES: usize = 1024;

/// A place for one key in the keyring of this user.
#[derive(Clone, Debug)]
pub struct KernelKey {
    pub name: String,
}

impl KernelKey {
    /// Replaces the key, or removes it. The node works without the keyring, so a failure is only logged.
    pub fn set(&self, key: Option<&PrivateKey>) {
        let changed = match key {
            Some(key) => self.store(key),
            None => self.find().map_or(Ok(()), |stored| stored.invalidate()),
        };
        if let Err(error) = changed {
            tracing::warn!(%error, "cannot change this node's key in the kernel's keyring");
        }
    }

    pub fn get(&self) -> Option<PrivateKey> {
        let mut pem = Zeroizing::new([0; MAX_BYTES]);
        let length = self.find().and_then(|stored| stored.read(&mut *pem)).ok()?;
        PrivateKey::from_pem(str::from_utf8(pem.get(..length)?).ok()?).ok()
    }

    fn find(&self) -> Result<Key, KeyError> {
        KeyRing::from_special_id(KeyRingIdentifier::User, false)?.search(&self.name)
    }

    /// Only a process that possesses a key may set its permissions, and a service of systemd does not possess the keyring
    /// of its user. So the key is created in the keyring of this thread, and moved afterwards.
    fn store(&self, key: &PrivateKey) -> Result<(), KeyError> {
        let thread = KeyRing::from_special_id(KeyRingIdentifier::Thread, true)?;
        let stored = thread.add_key(&self.name, key.expose_pem())?;
        stored.set_perms(
            KeyPermissionsBuilder::builder().posessor(Permission::ALL).user(Permission::ALL).build(),
        )?;
        KeyRing::from_special_id(KeyRingIdentifier::User, true)?.link_key(stored)?;
        thread.unlink_key(stored)
    }
}
