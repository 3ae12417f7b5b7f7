//! The recovery key, and the names and passwords that follow from it.
//!
//! None of this may change between releases: the guide tells users how to derive it without swarmd.

use std::str::FromStr;

use ring::{digest, hmac};
use zeroize::Zeroizing;

use crate::error::Invalid;

/// The repository that only managers open. Every target has it from the start.
pub const SWARM_REPOSITORY: &str = "swarm";
/// The tag of its snapshots that hold the swarm's state, and the only file in them.
pub const STATE_TAG: &str = "state";
pub const STATE_FILE: &str = "swarm.snapshot";
/// The same for its lists of backups. The tag ends with the writer's id of the target.
pub const CATALOG_TAG_PREFIX: &str = "catalog=";
pub const CATALOG_FILE: &str = "catalog";

const PREFIX: &str = "SWMBAK-1-";
const KEY_BYTES: usize = 32;
const MAX_NAME_CHARS: usize = 128;

#[derive(Clone)]
pub struct RecoveryKey(Zeroizing<String>);

impl RecoveryKey {
    pub fn generate() -> Self {
        Self(format!("{PREFIX}{}", hex(&rand::random::<[u8; KEY_BYTES]>())).into())
    }

    pub fn expose(&self) -> &str {
        &self.0
    }

    /// The folder of the storage that holds this key's repositories.
    pub fn folder(&self) -> String {
        format!("swarmd-{}", &self.password("folder")[..8])
    }

    pub fn password(&self, repository: &str) -> String {
        let key = hmac::Key::new(hmac::HMAC_SHA256, self.0.as_bytes());
        hex(hmac::sign(&key, repository.as_bytes()).as_ref())
    }
}

impl FromStr for RecoveryKey {
    type Err = Invalid;

    /// Accepts a key that was typed from paper: in any letter case, with spaces and line breaks.
    fn from_str(text: &str) -> Result<Self, Invalid> {
        let compact = Zeroizing::new(text.replace(|it: char| !it.is_ascii_alphanumeric(), "").to_lowercase());
        match compact.strip_prefix("swmbak1") {
            Some(digits)
                if digits.len() == 2 * KEY_BYTES && digits.bytes().all(|it| it.is_ascii_hexdigit()) =>
            {
                Ok(Self(format!("{PREFIX}{digits}").into()))
            }
            _ => Err(Invalid(format!("invalid recovery key: expected {PREFIX} and 64 hexadecimal digits"))),
        }
    }
}

/// The name of a volume's repository. A name that is no plain file name, such as a host path's, gets a checksum.
pub fn volume_repository(volume: &str) -> String {
    let plain = |it: char| if it.is_ascii_alphanumeric() || "_.-".contains(it) { it } else { '-' };
    let name: String = volume.trim_start_matches('.').chars().map(plain).take(MAX_NAME_CHARS).collect();
    if name == volume {
        return format!("volumes/{name}");
    }

    // The separate folder keeps anybody from naming a volume after this repository.
    let checksum = digest::digest(&digest::SHA256, volume.as_bytes());
    format!("paths/{name}-{}", hex(&checksum.as_ref()[..8]))
}

/// The name of the repository that a volume gets after `damaged` of its repositories were given up.
pub fn successor_repository(volume: &str, damaged: u32) -> String {
    match damaged {
        0 => volume_repository(volume),
        _ => volume_repository(volume).replacen('/', &format!(".{}/", u64::from(damaged) + 1), 1),
    }
}

/// The tag of all snapshots of one backup.
pub fn backup_tag(id: &str) -> String {
    format!("backup={id}")
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_and_passwords_are_the_same_in_every_release() {
        let key: RecoveryKey = format!("\u{feff}swmbak-1-{}\r\n", "ABCD ".repeat(16)).parse().unwrap();

        assert_eq!(key.folder(), "swarmd-53338edd");
        assert!(key.password(&volume_repository("shop_db")).starts_with("ddf61a97cb3a8c6c"));
        assert_eq!(volume_repository("shop:/srv/a b"), "paths/shop--srv-a-b-8d6b41e81ec2c9ff");
        assert_eq!(successor_repository("shop_db", 0), "volumes/shop_db");
        assert_eq!(successor_repository("shop_db", 1), "volumes.2/shop_db");
    }
}
