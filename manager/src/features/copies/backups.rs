//! Backs volumes up with restic, and restores them. See `docs/internals/backups.md`.
//!
//! | Topic | Pure | With effects |
//! |---|---|---|
//! | targets | `targets` | `target_setup`, `repositories`, `catalog` |
//! | making a backup | `coverage`, `remainder`, `records` | `saving`, `finisher`, `swarm_state`, `image_archive` |
//! | schedules | `schedules`, `timetable`, `shadows` | |
//! | checking backups | `losses`, `lapses` | `inspection`, `checker` |
//! | removing backups | `retention` | `pruner`, `journal` |
//! | restoring | `restore_plan` | `restoring` |

pub(crate) mod catalog;
pub(crate) mod checker;
pub(crate) mod coverage;
pub(crate) mod finisher;
#[cfg(test)]
pub(crate) mod fixtures;
mod image_archive;
mod inspection;
pub(crate) mod journal;
pub(crate) mod lapses;
pub(crate) mod losses;
pub(crate) mod pruner;
pub(crate) mod records;
mod remainder;
pub(crate) mod repositories;
mod restore_plan;
pub(crate) mod restoring;
pub(crate) mod retention;
pub(crate) mod saving;
pub(crate) mod schedules;
pub(crate) mod service;
mod shadows;
pub(crate) mod swarm_state;
mod target_setup;
pub(crate) mod targets;
#[cfg(test)]
mod tests;
pub(crate) mod timetable;
