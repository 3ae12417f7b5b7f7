//! Data that survives its node: moves, backups and standbys.

mod moves;
