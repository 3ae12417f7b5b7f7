//! Join tokens, `SWMTKN-1-<digest>-<secret>` as in SwarmKit, and access tokens, which begin with `SWMAPI-1-`.
//!
//! The client recognises the swarm by the digest before it sends anything. The manager recognises the client by the
//! secret, and gives it the role of the token that matches. Every token has exactly one form, so that a changed
//! character always gives an invalid format, another digest or another secret.

use std::fmt;
use std::marker::PhantomData;
use std::str::FromStr;

use num_bigint::BigUint;
use proto::model::TokenId;
use ring::digest::{SHA256, digest};
use ring::rand::{SecureRandom, SystemRandom};
use subtle::ConstantTimeEq;
use zeroize::Zeroizing;

use crate::root::RootDigest;

/// Digits of 256 bits in base 36.
const DIGEST_DIGITS: usize = 50;
/// Digits of 128 bits in base 36.
const SECRET_DIGITS: usize = 25;

#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the {kind} is not valid: {reason}")]
pub struct Error {
    kind: &'static str,
    reason: Reason,
}

/// The reason why a token is invalid, without any part of the token.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Reason {
    #[error("it must look like {0}<digest>-<secret>")]
    Form(&'static str),
    #[error("its digest has {0} digits instead of {DIGEST_DIGITS}: copy the whole token again")]
    DigestLength(usize),
    #[error("its secret has {0} digits instead of {SECRET_DIGITS}: copy the whole token again")]
    SecretLength(usize),
    #[error("digits are 0-9 and a-z")]
    Digit,
    #[error("its digest or its secret is too large a number")]
    TooLarge,
    #[error("no randomness from the system to make one")]
    Random,
}

pub trait Kind {
    const NAME: &str;
    const PREFIX: &str;
}

#[derive(Clone)]
pub enum Join {}

impl Kind for Join {
    const NAME: &str = "join token";
    const PREFIX: &str = "SWMTKN-1-";
}

#[derive(Clone)]
pub enum Access {}

impl Kind for Access {
    const NAME: &str = "access token";
    const PREFIX: &str = "SWMAPI-1-";
}

pub type JoinToken = Token<Join>;
pub type AccessToken = Token<Access>;

#[derive(Clone)]
pub struct Token<K> {
    kind: PhantomData<K>,
    digest: RootDigest,
    secret: Zeroizing<[u8; 16]>,
}

impl AccessToken {
    /// The hash under which managers store the token. The secret is random, so it needs no salt and no slow hash.
    pub fn id(&self) -> TokenId {
        let hash = digest(&SHA256, Zeroizing::new(self.to_string()).as_bytes());
        TokenId::from_random(u128::from_be_bytes(*hash.as_ref().first_chunk().expect("it has 32 bytes")))
    }
}

impl<K: Kind> Token<K> {
    /// Makes a token with a new secret for the swarm with this root.
    pub fn generate(digest: RootDigest) -> Result<Self, Error> {
        let mut secret = Zeroizing::new([0; 16]);
        SystemRandom::new()
            .fill(secret.as_mut())
            .map_err(|_| Error { kind: K::NAME, reason: Reason::Random })?;
        Ok(Self { kind: PhantomData, digest, secret })
    }

    /// Returns the digest of the root certificate of the swarm that the token is for.
    pub const fn root_digest(&self) -> RootDigest {
        self.digest
    }

    /// Returns whether both are the same token. The time that this takes reveals nothing about the secret.
    pub fn matches(&self, other: &Self) -> bool {
        let secrets_match: bool = self.secret.as_slice().ct_eq(other.secret.as_slice()).into();
        secrets_match && self.digest == other.digest
    }

    /// Returns whether `text`, which came over the network, is this token.
    pub fn matches_text(&self, text: &str) -> bool {
        text.parse().is_ok_and(|other| self.matches(&other))
    }
}

impl<K: Kind> FromStr for Token<K> {
    type Err = Error;

    fn from_str(text: &str) -> Result<Self, Error> {
        parse(text).map_err(|reason| Error { kind: K::NAME, reason })
    }
}

/// Writes the whole token, including its secret.
impl<K: Kind> fmt::Display for Token<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let digest = BigUint::from_bytes_be(self.digest.as_bytes()).to_str_radix(36);
        let secret = Zeroizing::new(BigUint::from_bytes_be(self.secret.as_slice()).to_str_radix(36));
        write!(f, "{}{digest:0>DIGEST_DIGITS$}-{:0>SECRET_DIGITS$}", K::PREFIX, secret.as_str())
    }
}

impl<K> fmt::Debug for Token<K> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Token({}, [redacted])", self.digest)
    }
}

fn parse<K: Kind>(text: &str) -> Result<Token<K>, Reason> {
    let (digest, secret) =
        text.strip_prefix(K::PREFIX).and_then(|rest| rest.split_once('-')).ok_or(Reason::Form(K::PREFIX))?;
    if digest.len() != DIGEST_DIGITS {
        return Err(Reason::DigestLength(digest.len()));
    }
    if secret.len() != SECRET_DIGITS {
        return Err(Reason::SecretLength(secret.len()));
    }
    Ok(Token {
        kind: PhantomData,
        digest: RootDigest::new(number(digest)?),
        secret: Zeroizing::new(number(secret)?),
    })
}

fn number<const BYTES: usize>(digits: &str) -> Result<[u8; BYTES], Reason> {
    if !digits.bytes().all(|digit| digit.is_ascii_digit() || digit.is_ascii_lowercase()) {
        return Err(Reason::Digit);
    }
    let number = BigUint::parse_bytes(digits.as_bytes(), 36).ok_or(Reason::Digit)?;
    let bytes = Zeroizing::new(number.to_bytes_be());
    let start = BYTES.checked_sub(bytes.len()).ok_or(Reason::TooLarge)?;
    let mut padded = [0; BYTES];
    padded[start..].copy_from_slice(&bytes);
    Ok(padded)
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    /// The example in the reference of the Docker Engine API.
    const DOCKERS: &str =
        "SWMTKN-1-3pu6hszjas19xyp7ghgosyx9k8atbfcr8p2is99znpy26u2lkl-7p73s1dx5in4tatdymyhg9hu2";

    fn token(digest: [u8; 32], secret: [u8; 16]) -> JoinToken {
        JoinToken { kind: PhantomData, digest: RootDigest::new(digest), secret: Zeroizing::new(secret) }
    }

    fn reason(text: &str) -> Reason {
        text.parse::<JoinToken>().unwrap_err().reason
    }

    #[test]
    fn is_written_as_it_was_read() {
        let token: JoinToken = DOCKERS.parse().unwrap();
        assert_eq!(token.to_string(), DOCKERS);
    }

    #[test]
    fn is_padded_to_full_length() {
        let zero = token([0; 32], [0; 16]);
        assert_eq!(zero.to_string(), format!("SWMTKN-1-{}-{}", "0".repeat(50), "0".repeat(25)));
        let top = token([0xff; 32], [0xff; 16]);
        assert_eq!(
            top.to_string(),
            "SWMTKN-1-6dp5qcb22im238nr3wvp0ic7q99w035jmy2iw7i6n43d37jtof-f5lxx1zz5pnorynqglhzmsp33"
        );
        assert!(top.matches_text(&top.to_string()));
    }

    #[test]
    fn says_what_is_wrong() {
        let digest = "0".repeat(50);
        let secret = "0".repeat(25);
        assert_eq!(reason("hello"), Reason::Form(Join::PREFIX));
        assert_eq!(reason(&format!("SWMTKN-2-{digest}-{secret}")), Reason::Form(Join::PREFIX));
        assert_eq!(reason(&format!("SWMTKN-1-0{digest}-{secret}")), Reason::DigestLength(51));
        assert_eq!(reason(&format!("SWMTKN-1-{digest}-{secret}-1")), Reason::SecretLength(27));
        assert_eq!(reason(&DOCKERS.to_uppercase()), Reason::Digit);
        assert_eq!(reason(&format!("SWMTKN-1-{}-{secret}", "z".repeat(50))), Reason::TooLarge);
        assert_eq!(reason(&format!("SWMTKN-1-{digest}-{}", "z".repeat(25))), Reason::TooLarge);
    }

    #[test]
    fn neither_debug_nor_errors_show_the_secret() {
        let token: JoinToken = DOCKERS.parse().unwrap();
        assert!(format!("{token:?}").ends_with("[redacted])"));
        let error = format!("{DOCKERS}x").parse::<JoinToken>().unwrap_err();
        assert!(!error.to_string().contains("7p73s1"));
    }

    proptest! {
        #[test]
        fn round_trips(digest: [u8; 32], secret: [u8; 16]) {
            let token = token(digest, secret);
            let again: JoinToken = token.to_string().parse().unwrap();
            prop_assert!(token.matches(&again));
            prop_assert_eq!(again.root_digest(), RootDigest::new(digest));
        }

        #[test]
        fn one_changed_character_never_matches(
            digest: [u8; 32], secret: [u8; 16], place in 0..85usize, replacement in "[ -~]",
        ) {
            let token = token(digest, secret);
            let mut text = token.to_string();
            prop_assume!(text[place..=place] != replacement);
            text.replace_range(place..=place, &replacement);
            prop_assert!(!token.matches_text(&text));
        }
    }
}
