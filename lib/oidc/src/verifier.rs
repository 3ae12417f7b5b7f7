//! The secret that ties a callback to the browser that has begun the sign-in.

use std::ops::RangeInclusive;
use std::str::FromStr;

use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine as _};
use openidconnect::{PkceCodeChallenge, PkceCodeVerifier};
use ring::digest::{SHA256, digest};

use crate::error::Error;

/// RFC 7636, section 4.1.
const LENGTH: RangeInclusive<usize> = 43..=128;

/// PKCE's code verifier. The state and the nonce are derived from it, so nobody needs to store them.
pub struct Verifier(String);

impl Verifier {
    pub fn generate() -> Self {
        let (_challenge, verifier) = PkceCodeChallenge::new_random_sha256();
        Self(verifier.into_secret())
    }

    pub fn into_secret(self) -> String {
        self.0
    }

    pub(crate) fn pkce(&self) -> PkceCodeVerifier {
        PkceCodeVerifier::new(self.0.clone())
    }

    /// Returns a value that may appear in a URL, since it does not reveal the verifier.
    pub(crate) fn derive(&self, context: &[&str]) -> String {
        let input = format!("{}\n{}", context.join("\n"), self.0);
        BASE64_URL_SAFE_NO_PAD.encode(digest(&SHA256, input.as_bytes()))
    }
}

impl FromStr for Verifier {
    type Err = Error;

    fn from_str(secret: &str) -> Result<Self, Error> {
        if LENGTH.contains(&secret.len()) { Ok(Self(secret.into())) } else { Err(Error::ForeignCallback) }
    }
}
