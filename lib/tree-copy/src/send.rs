//! The sending side. A pass has two halves: `survey` walks the metadata and lists what may have changed, and
//! `compare` reads these files, emits the changes, and writes the next `index`.

pub mod clones;
mod compare;
mod contents;
mod forecast;
mod hashes;
mod index;
mod member;
mod remote;
mod sender;
mod stamp;
mod survey;

pub use forecast::Prediction;
pub use member::Source;
pub use sender::{Report, Sender};
#[cfg(test)]
pub use stamp::{Stamp, Trust};
