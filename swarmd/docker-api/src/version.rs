//! The version of the API that a client asks for in the path.

use std::fmt;

use crate::error::Error;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(pub u32, pub u32);

pub const OLDEST: Version = Version(1, 24);
pub const NEWEST: Version = Version(1, 50);
/// The release of Docker that introduced [`NEWEST`]. Tools refuse a server whose version is as low as swarmd's.
pub const DOCKER_RELEASE: &str = "28.2.0";

/// Takes a first segment such as `v1.41` off the path.
pub fn split<'a, 'b>(path: &'a [&'b str]) -> Result<(Version, &'a [&'b str]), Error> {
    let named = path.split_first().and_then(|(first, rest)| {
        let (major, minor) = first.strip_prefix('v')?.split_once('.')?;
        Some((Version(major.parse().ok()?, minor.parse().ok()?), rest))
    });
    // Clients look for Docker's wording.
    match named.unwrap_or((NEWEST, path)) {
        (version, _) if version > NEWEST => Err(Error::invalid(format!(
            "client version {version} is too new. Maximum supported API version is {NEWEST}"
        ))),
        (version, _) if version < OLDEST => Err(Error::invalid(format!(
            "client version {version} is too old. Minimum supported API version is {OLDEST}"
        ))),
        accepted => Ok(accepted),
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}.{}", self.0, self.1)
    }
}
