//! Data that survives its node: moves, backups and standbys.

mod backups;
mod checkpoints;
mod databases;
mod defaults;
mod failover;
mod freezes;
mod moves;
pub mod peers;
mod recovery;
pub mod robustness;
mod standbys;
mod verification;
