//! Data that survives its node: moves, backups and standbys.

mod failover;
mod moves;
