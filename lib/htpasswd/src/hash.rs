//! The hash of one password. Parsing limits its cost, because any stranger can make the proxy compute it.

use std::fmt;
use std::str::FromStr;

use base64::prelude::{BASE64_STANDARD, Engine as _};
use ring::digest::{SHA1_FOR_LEGACY_USE_ONLY, SHA1_OUTPUT_LEN, digest};
use sha_crypt::{PasswordHashRef, PasswordVerifier as _, ShaCrypt};
use subtle::ConstantTimeEq as _;

use crate::md5_crypt;

/// This is Caddy's default, and takes about a second.
const MAX_BCRYPT_COST: u32 = 14;
const MAX_SHA_CRYPT_ROUNDS: u32 = 1_000_000;

/// `htpasswd` accepts no more. The cost of SHA-crypt grows with the square of the length.
const MAX_PASSWORD_BYTES: usize = 256;

#[derive(Clone, PartialEq, Eq)]
pub struct Hash(Scheme);

#[derive(Clone, PartialEq, Eq)]
enum Scheme {
    Bcrypt(String),
    ShaCrypt(String),
    Md5Crypt { prefix: String, salt: String, checksum: String },
    Sha1 { checksum: Vec<u8>, salt: Vec<u8> },
}

#[derive(Debug, PartialEq, Eq, thiserror::Error)]
pub enum HashError {
    #[error("a plain password, an unknown kind of hash, or a hash whose dollar signs a shell has expanded")]
    Unknown,
    #[error("a damaged hash")]
    Damaged,
    #[error("a plain password or a DES hash, which checks only 8 characters")]
    Des,
    #[error("a bcrypt hash with a cost above {MAX_BCRYPT_COST}")]
    BcryptCost,
    #[error("a hash with more than {MAX_SHA_CRYPT_ROUNDS} rounds")]
    ShaCryptRounds,
}

impl Hash {
    /// The bytes that tell this hash from any other. They are as secret as the hash.
    pub fn checksum(&self) -> &[u8] {
        match &self.0 {
            Scheme::Bcrypt(text) | Scheme::ShaCrypt(text) | Scheme::Md5Crypt { checksum: text, .. } => {
                text.as_bytes()
            }
            Scheme::Sha1 { checksum, .. } => checksum,
        }
    }

    /// Blocks the thread, for up to a few seconds.
    pub fn verify(&self, password: &[u8]) -> bool {
        if password.len() > MAX_PASSWORD_BYTES {
            return false;
        }

        match &self.0 {
            Scheme::Bcrypt(hash) => bcrypt::verify(password, hash).unwrap_or(false),
            Scheme::ShaCrypt(hash) => ShaCrypt::default().verify_password(password, hash.as_str()).is_ok(),
            Scheme::Md5Crypt { prefix, salt, checksum } => {
                md5_crypt::checksum(password, prefix, salt).ct_eq(checksum.as_bytes()).into()
            }
            Scheme::Sha1 { checksum, salt } => {
                let salted = [password, salt.as_slice()].concat();
                digest(&SHA1_FOR_LEGACY_USE_ONLY, &salted).as_ref().ct_eq(checksum).into()
            }
        }
    }
}

impl FromStr for Hash {
    type Err = HashError;

    fn from_str(text: &str) -> Result<Self, HashError> {
        if let Some(encoded) = text.strip_prefix("{SHA}").or_else(|| text.strip_prefix("{SSHA}")) {
            return parse_sha1(encoded).map(Self);
        }

        // A hash that was copied from a Compose file has its dollar signs doubled.
        let text = if text.starts_with("$$") { text.replace("$$", "$") } else { text.into() };
        let scheme = match Vec::from_iter(text.split('$')).as_slice() {
            ["", "2a" | "2b" | "2x" | "2y", ..] => parse_bcrypt(&text),
            ["", id @ ("1" | "apr1"), fields @ ..] => parse_md5_crypt(id, fields),
            ["", "5", fields @ ..] => parse_sha_crypt(&text, fields, 43),
            ["", "6", fields @ ..] => parse_sha_crypt(&text, fields, 86),
            [whole] if is_checksum(whole, 13) => Err(HashError::Des),
            _ => Err(HashError::Unknown),
        };
        scheme.map(Self)
    }
}

fn parse_sha1(encoded: &str) -> Result<Scheme, HashError> {
    let bytes = BASE64_STANDARD.decode(encoded).map_err(|_| HashError::Damaged)?;
    let (checksum, salt) = bytes.split_at_checked(SHA1_OUTPUT_LEN).ok_or(HashError::Damaged)?;
    Ok(Scheme::Sha1 { checksum: checksum.into(), salt: salt.into() })
}

fn parse_bcrypt(text: &str) -> Result<Scheme, HashError> {
    match text.parse::<bcrypt::HashParts>().map(|parts| parts.get_cost()) {
        Err(_) | Ok(..4) => Err(HashError::Damaged),
        Ok(4..=MAX_BCRYPT_COST) => Ok(Scheme::Bcrypt(text.into())),
        Ok(_) => Err(HashError::BcryptCost),
    }
}

fn parse_md5_crypt(id: &str, fields: &[&str]) -> Result<Scheme, HashError> {
    match *fields {
        [salt, checksum] if salt.len() <= 8 && is_checksum(checksum, 22) => {
            Ok(Scheme::Md5Crypt { prefix: format!("${id}$"), salt: salt.into(), checksum: checksum.into() })
        }
        _ => Err(HashError::Damaged),
    }
}

fn parse_sha_crypt(text: &str, fields: &[&str], checksum_length: usize) -> Result<Scheme, HashError> {
    let (rounds, checksum) = match *fields {
        [salt, checksum] if !salt.starts_with("rounds=") => ("rounds=5000", checksum),
        [rounds, _salt, checksum] => (rounds, checksum),
        _ => return Err(HashError::Damaged),
    };
    if !is_checksum(checksum, checksum_length) || PasswordHashRef::new(text).is_err() {
        return Err(HashError::Damaged);
    }

    match rounds.strip_prefix("rounds=").and_then(|rounds| rounds.parse::<u32>().ok()) {
        None | Some(..1000) => Err(HashError::Damaged),
        Some(1000..=MAX_SHA_CRYPT_ROUNDS) => Ok(Scheme::ShaCrypt(text.into())),
        Some(_) => Err(HashError::ShaCryptRounds),
    }
}

fn is_checksum(text: &str, length: usize) -> bool {
    text.len() == length && text.bytes().all(|byte| md5_crypt::ALPHABET.contains(&byte))
}

impl fmt::Debug for Hash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_tuple("Hash").finish_non_exhaustive()
    }
}
