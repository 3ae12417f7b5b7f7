//! Moves a project that Compose runs on this machine's dockerd.
//!
//! `survey` observes both daemons, `plan` decides, and `move_in` carries the plan out. `undo` follows the
//! `record` that the move has left in Docker.

mod container;
mod image;
pub mod move_in;
mod plan;
mod record;
mod stack;
pub mod survey;
pub mod undo;
