//! Public keys in minisign's format.

use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use minisign_verify::PublicKey;

pub(crate) const COMMENT: &str = "untrusted comment:";

/// It prints as the one line that `minisign -P` takes.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    line: String,
    id: KeyId,
    pub(crate) public: PublicKey,
}

/// A key's maker chooses its id, so only the whole key identifies it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct KeyId(u64);

/// No variant repeats the text, which may be a secret key.
#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum InvalidKey {
    #[error("it is a secret key: give the public one, whose file ends with .pub")]
    Secret,
    #[error("it is not a public key of minisign, which has 56 characters and begins with RW")]
    Malformed,
}

impl Key {
    /// The size limit for key files and signature files.
    pub const MAX_FILE_BYTES: usize = 16 << 10;

    pub fn id(&self) -> KeyId {
        self.id
    }
}

/// Reads a key's file, or only the key in it.
impl FromStr for Key {
    type Err = InvalidKey;

    fn from_str(text: &str) -> Result<Self, InvalidKey> {
        let mut lines = text.lines().map(str::trim).filter(|it| !it.is_empty() && !it.starts_with(COMMENT));
        let line = lines.next().filter(|_| lines.next().is_none()).ok_or(InvalidKey::Malformed)?;

        match (PublicKey::from_base64(line), KeyId::within(line)) {
            (Ok(public), Some(id)) => Ok(Self { line: line.into(), id, public }),
            _ if text.contains("secret key") => Err(InvalidKey::Secret),
            _ => Err(InvalidKey::Malformed),
        }
    }
}

impl fmt::Display for Key {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.line)
    }
}

impl KeyId {
    /// In keys and signatures alike, the id follows the two bytes of the algorithm. The library hides it.
    pub(crate) fn within(base64: &str) -> Option<Self> {
        let bytes = BASE64_STANDARD.decode(base64).ok()?;
        Some(Self(u64::from_le_bytes(*bytes.get(2..)?.first_chunk()?)))
    }

    /// Reads an id, or takes it from a whole key.
    pub fn named_by(text: &str) -> Option<Self> {
        text.parse().map(|key: Key| key.id).or_else(|_| u64::from_str_radix(text, 16).map(Self)).ok()
    }

    /// Older releases of minisign print no leading zeros.
    pub fn is_spelled(self, text: &str) -> bool {
        u64::from_str_radix(text, 16) == Ok(self.0)
    }
}

impl fmt::Display for KeyId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:016X}", self.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::fixtures::{KEY, KEY_FILE, OTHER_KEY};

    #[test]
    fn a_key_is_read_from_its_file_or_its_line_and_has_the_id_that_minisign_shows() {
        let key: Key = KEY_FILE.parse().unwrap();

        assert_eq!(format!(" {KEY}\r\n\n").parse(), Ok(key.clone()));
        assert_eq!(key.to_string(), KEY);
        assert!(KEY_FILE.contains(&key.id().to_string()));
        assert_eq!([KEY, &key.id().to_string()].map(KeyId::named_by), [Some(key.id()); 2]);
        assert!(key.id().is_spelled(&key.id().to_string().to_lowercase()));
    }

    #[test]
    fn other_text_is_refused() {
        for text in ["", &KEY[1..], &format!("{KEY}\n{OTHER_KEY}")] {
            assert_eq!(text.parse::<Key>(), Err(InvalidKey::Malformed), "{text}");
        }

        let secret = format!("{COMMENT} minisign encrypted secret key\n{KEY}{KEY}\n");
        assert_eq!(secret.parse::<Key>(), Err(InvalidKey::Secret));
    }
}
