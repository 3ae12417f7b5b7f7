//! The unlock key of an autolocked swarm, and sealing with it. It has the form `SWMKEY-1-<32 bytes in base 64>`, as in
//! SwarmKit.
//!
//! Invariant: only `Display` shows the key, for the commands that print it.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD_NO_PAD;
use seal::KEY_BYTES;
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

const PREFIX: &str = "SWMKEY-1-";

/// The error does not contain any part of the text.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the unlock key is not valid: it must look like {PREFIX}<43 characters>")]
pub struct Error;

#[derive(Clone)]
pub struct UnlockKey(Zeroizing<[u8; KEY_BYTES]>);

impl UnlockKey {
    pub fn generate() -> Self {
        Self(Zeroizing::new(rand::random()))
    }

    /// Reads the key from the bytes in the cluster object.
    pub fn from_bytes(bytes: &[u8]) -> Result<Self, Error> {
        let mut key = Zeroizing::new([0; KEY_BYTES]);
        if bytes.len() != KEY_BYTES {
            return Err(Error);
        }
        key.copy_from_slice(bytes);
        Ok(Self(key))
    }

    /// Returns the bytes of the key.
    pub fn expose_bytes(&self) -> &[u8] {
        self.0.as_slice()
    }

    /// Returns whether both are the same key. The time that this takes reveals nothing about them.
    pub fn matches(&self, other: &Self) -> bool {
        self.0.ct_eq(other.0.as_slice()).into()
    }

    /// Returns the nonce and the ciphertext.
    pub fn seal(&self, purpose: &[u8], plaintext: &[u8]) -> Vec<u8> {
        seal::seal(&self.0, rand::random(), purpose, plaintext)
    }

    /// Returns `None` if the ciphertext was altered, or was made with another key or for another purpose.
    pub fn open(&self, purpose: &[u8], sealed: &[u8]) -> Option<Zeroizing<Vec<u8>>> {
        seal::open(&self.0, purpose, sealed).map(Zeroizing::new)
    }
}

impl FromStr for UnlockKey {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        let digits = text.trim().strip_prefix(PREFIX).ok_or(Error)?;
        let bytes = Zeroizing::new(STANDARD_NO_PAD.decode(digits).map_err(|_| Error)?);
        Self::from_bytes(&bytes)
    }
}

/// Writes the whole key.
impl fmt::Display for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digits = Zeroizing::new(STANDARD_NO_PAD.encode(self.0.as_slice()));
        write!(f, "{PREFIX}{}", digits.as_str())
    }
}

impl fmt::Debug for UnlockKey {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("UnlockKey([redacted])")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn is_read_as_it_was_written() {
        // The example in the manual of Docker.
        let text = "SWMKEY-1-7c37Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8";
        let key: UnlockKey = text.parse().unwrap();
        assert_eq!(key.to_string(), text);
        assert!(key.matches(&UnlockKey::from_bytes(key.expose_bytes()).unwrap()));
        assert!(!key.matches(&UnlockKey::generate()));
        assert_eq!(format!("{key:?}"), "UnlockKey([redacted])");
    }

    #[test]
    fn what_is_no_key_is_refused_without_being_shown() {
        let short = format!("{PREFIX}7c37");
        for text in
            ["", "hello", "SWMTKN-1-a-b", &short, "SWMKEY-1-????Cc8654o6p38HnroywCi19pllOnGtbdZEgtKxZu8"]
        {
            let error = text.parse::<UnlockKey>().unwrap_err();
            assert!(!error.to_string().contains("7c37"), "{error}");
        }
    }

    #[test]
    fn opens_what_it_sealed_for_the_same_purpose_only() {
        let key = UnlockKey::generate();
        let sealed = key.seal(b"a", b"secret");
        assert!(!sealed.windows(6).any(|window| window == b"secret"));
        assert_eq!(key.open(b"a", &sealed).unwrap().as_slice(), b"secret");
        assert!(key.open(b"b", &sealed).is_none());
        assert!(UnlockKey::generate().open(b"a", &sealed).is_none());
        assert!(key.open(b"a", &sealed[1..]).is_none());
        assert!(key.open(b"a", b"").is_none());
    }
}
