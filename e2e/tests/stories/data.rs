//! Data that survives its node: moves, backups and standbys.

mod databases;
mod failover;
mod freezes;
mod moves;
