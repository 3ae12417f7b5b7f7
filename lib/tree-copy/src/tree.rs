//! Reads a tree that others may change at any moment, even with bad intent.

pub mod blocks;
pub mod links;
mod listing;
pub mod root;
pub mod walk;
pub mod xattrs;
