//! Tells a file that its sender has deleted from one that the sender never had.
//!
//! Each entry of an archive names its origin, in the field for the group's name, which earlier versions ignore.

use std::path::PathBuf;

const GIT: &str = "git";
const OVERWRITES: &str = "!";

/// The directory of a project on one machine.
#[derive(Clone, Debug, Default)]
pub struct Checkout {
    pub id: u64,
    /// The user wants these absolute paths as they are here, whatever the copy has.
    pub overwritten: Vec<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) enum Origin {
    /// The sender was 0.4 or earlier.
    #[default]
    Unknown,
    /// Every checkout has the entry, so one that lacks it has deleted it.
    Git,
    /// Only this checkout has it. The root always names the sender.
    Checkout(u64),
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Mark {
    pub origin: Origin,
    /// The entry and all below it replace whatever the copy has there.
    pub overwrites: bool,
}

impl Mark {
    pub fn parse(text: &str) -> Self {
        let plain = text.strip_suffix(OVERWRITES);
        let origin = match plain.unwrap_or(text) {
            GIT => Origin::Git,
            id if id.len() == 16 => u64::from_str_radix(id, 16).map_or(Origin::Unknown, Origin::Checkout),
            _ => Origin::Unknown,
        };
        Self { origin, overwrites: plain.is_some() }
    }

    pub fn text(self) -> String {
        let origin = match self.origin {
            Origin::Unknown => String::new(),
            Origin::Git => GIT.into(),
            Origin::Checkout(id) => format!("{id:016x}"),
        };
        if self.overwrites { origin + OVERWRITES } else { origin }
    }
}

/// The fate of an entry of unknown origin that a new version lacks.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(crate) enum Unknown {
    /// In a volume, which may have the only copy.
    Stays,
    Goes,
}
