//! Finds out which restic the machine has. Nothing is remembered, so it can be installed at any time.

use crate::error::{Error, ErrorKind};
use crate::process::Call;

/// The major and the minor number.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Version(u32, u32);

impl Version {
    /// Earlier ones cannot read compressed repositories.
    const OLDEST: Self = Self(0, 14);
    pub(crate) const RESTORES_HOLES: Self = Self(0, 15);
    pub(crate) const EXCLUDES_ATTRIBUTES: Self = Self(0, 18);

    /// Fails if restic is missing or too old.
    pub async fn installed() -> Result<Self, Error> {
        let mut call = Call::new("restic");
        call.command.arg("version");
        let output = call.output().await?;

        let text = String::from_utf8_lossy(&output);
        let version = Self::parse(&text).filter(|version| *version >= Self::OLDEST);
        version.ok_or_else(|| Error::new(ErrorKind::NotInstalled, format!("found {}", text.trim())))
    }

    fn parse(text: &str) -> Option<Self> {
        let mut numbers = text.split_whitespace().nth(1)?.split('.').map(|number| number.parse().ok());
        Some(Self(numbers.next()??, numbers.next()??))
    }
}
